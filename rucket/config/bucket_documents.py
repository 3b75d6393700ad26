"""Converts the settings of a declared bucket to the documents that S3 operations store."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

import msgspec
import msgspec.inspect

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.config.declare import Anonymous

_READ: Final = ("s3:GetObject",)
_WRITE: Final = (
    "s3:AbortMultipartUpload",
    "s3:DeleteObject",
    "s3:ListMultipartUploadParts",
    "s3:PutObject",
)
_LOCATE: Final = ("s3:GetBucketLocation",)
_ANONYMOUS_ACTIONS: Final = {
    "read": (_LOCATE, _READ),
    "download": ((*_LOCATE, "s3:ListBucket"), _READ),
    "upload": ((*_LOCATE, "s3:ListBucketMultipartUploads"), _WRITE),
    "public": ((*_LOCATE, "s3:ListBucket", "s3:ListBucketMultipartUploads"), (*_READ, *_WRITE)),
}
"""The bucket actions and object actions allowed at each anonymous access level.

All levels except ``read`` have the same names and actions as in ``mc anonymous set``.
"""


def anonymous_policy(bucket: str, access: Anonymous) -> dict[str, Any]:
    """Builds the bucket policy that grants the given access level to anonymous users."""
    arn = f"arn:aws:s3:::{bucket}"
    statements = [
        {"Effect": "Allow", "Principal": {"AWS": ["*"]}, "Action": actions, "Resource": [resource]}
        for actions, resource in zip(_ANONYMOUS_ACTIONS[access], (arn, f"{arn}/*"), strict=True)
    ]
    return {"Version": "2012-10-17", "Statement": statements}


def json_bytes(document: Mapping[str, Any]) -> bytes:
    """Encodes a table as JSON. TOML dates become strings."""
    return json.dumps(msgspec.to_builtins(document), separators=(",", ":")).encode()
