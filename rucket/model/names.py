"""Name and ID types, and validation of bucket names and object keys.

Source: S3 User Guide, "General purpose bucket naming rules" and "Naming Amazon S3 objects".
"""

from __future__ import annotations

import re
import string
from typing import NewType

from rucket.model.errors import InvalidBucketName, KeyTooLongError

BucketName = NewType("BucketName", str)
ObjectKey = NewType("ObjectKey", str)
BlobId = NewType("BlobId", bytes)  # 16 bytes, opaque outside rucket.store.blobs.blob_ids

ID_SIZE_BYTES = 16
OBJECT_KEY_SIZE_BYTES_MAX = 1024

_LABEL_EDGE = frozenset(string.ascii_lowercase + string.digits)
_BUCKET_CHARACTERS = _LABEL_EDGE | frozenset("-.")
_BUCKET_NAME_LENGTH_MIN = 3
_BUCKET_NAME_LENGTH_MAX = 63
_FORBIDDEN_PREFIXES = ("xn--", "sthree-", "amzn-s3-demo-")
_FORBIDDEN_SUFFIXES = ("-s3alias", "--ol-s3", ".mrap", "--x-s3")

BUCKET_ARN_PREFIX = "arn:aws:s3:::"
"""The prefix of a bucket's ARN in policies."""

REGION_NAME = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")

RESERVED_BUCKET_NAMES = frozenset({"minio"})
"""``/minio/health/…`` serves health checks, so no bucket can be named ``minio``."""


def check_bucket_name(name: str) -> BucketName:
    """Validates `name` and returns it as a bucket name.

    Raises:
        InvalidBucketName: the name violates S3's naming rules or is reserved.
    """
    acceptable = (
        _BUCKET_NAME_LENGTH_MIN <= len(name) <= _BUCKET_NAME_LENGTH_MAX
        and _BUCKET_CHARACTERS.issuperset(name)
        and name[0] in _LABEL_EDGE
        and name[-1] in _LABEL_EDGE
        and not any(pair in name for pair in ("..", ".-", "-."))
        and not _looks_like_ipv4(name)
        and not name.startswith(_FORBIDDEN_PREFIXES)
        and not name.endswith(_FORBIDDEN_SUFFIXES)
        and name not in RESERVED_BUCKET_NAMES
    )
    if not acceptable:
        raise InvalidBucketName(BucketName=name)
    return BucketName(name)


def check_object_key(key: str) -> ObjectKey:
    """Validates `key` and returns it as an object key.

    Raises:
        KeyTooLongError: the key is longer than 1,024 bytes in UTF-8.
    """
    size_bytes = len(key.encode("utf-8", "surrogatepass"))
    if size_bytes > OBJECT_KEY_SIZE_BYTES_MAX:
        raise KeyTooLongError(Size=str(size_bytes), MaxSizeAllowed=str(OBJECT_KEY_SIZE_BYTES_MAX))
    return ObjectKey(key)


def _looks_like_ipv4(name: str) -> bool:
    octets = name.split(".")
    return len(octets) == 4 and all(octet.isdigit() for octet in octets)  # noqa: PLR2004
