"""Parses ``x-amz-copy-source``: a percent-encoded ``/bucket/key?versionId=…`` or a path-style URL.

The version ID is split off before decoding, so a key may contain an encoded question mark. As in a
query, ``+`` is a space and ``%2B`` is a plus sign, because some clients use HTML form encoding.
The version ID is exempt, because it never contains a space and boto3 does not encode it.
Source: S3 API Reference, "CopyObject".
"""

from __future__ import annotations

import re
from dataclasses import dataclass

from rucket.model.errors import InvalidArgument, InvalidURI
from rucket.model.names import ObjectKey, check_object_key
from rucket.wire.http.percent_encoding import percent_decode

_VERSION_PARAMETER = "?versionId="
_ARN_PREFIX = "arn:"
_ADDRESS = re.compile(r"\Ahttps?://[^/?#%]+(?=/)", re.IGNORECASE)
"""Matches a leading scheme and host in a copy source, but not a URL within the object key."""


@dataclass(frozen=True, slots=True)
class CopySource:
    """The source of a copy. ``version_id`` is None for the current version."""

    bucket: str
    key: ObjectKey
    version_id: str | None = None


def parse_copy_source(header: str) -> CopySource:
    """Parses ``x-amz-copy-source``.

    Args:
        header: the latin-1 header value. Unescaped UTF-8 bytes are decoded as UTF-8.

    Raises:
        InvalidArgument: the value lacks a bucket or a key.
        KeyTooLongError: the key is longer than 1,024 bytes.
    """
    path, separator, raw_version_id = header.strip(" \t").partition(_VERSION_PARAMETER)
    path = _ADDRESS.sub("", path, count=1)
    bucket, slash, key = _decode(path.replace("+", " "), header).removeprefix("/").partition("/")
    version_id = _decode(raw_version_id, header) if separator else None
    if not bucket or not slash or not key or bucket.startswith(_ARN_PREFIX) or version_id == "":
        raise _invalid(header)
    return CopySource(bucket, check_object_key(key), version_id)


def _decode(text: str, header: str) -> str:
    try:
        return percent_decode(text.encode("latin-1", "replace"))
    except InvalidURI as error:
        raise _invalid(header) from error


def _invalid(header: str) -> InvalidArgument:
    return InvalidArgument(
        "Copy Source must mention the source bucket and key: sourcebucket/sourcekey",
        ArgumentName="x-amz-copy-source",
        ArgumentValue=header,
    )
