"""Converts the settings of a declared bucket to the documents that S3 operations store."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec
import msgspec.inspect

from rucket.model.configurations import Configuration

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.config.declare import Anonymous

T = TypeVar("T", bound=Configuration)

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


def from_cli_format(document: Mapping[str, Any], kind: type[T]) -> T:
    """Parses a document written in the AWS CLI's JSON format.

    The keys are the XML element names, with an ``s`` appended for repeated elements.

    Raises:
        ValueError: A key is unknown, or a value has the wrong type.
    """
    values = _renamed(msgspec.to_builtins(document), msgspec.inspect.type_info(kind), "")
    try:
        return msgspec.convert(values, kind)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None


def _renamed(value: Any, kind: msgspec.inspect.Type, path: str) -> Any:
    if isinstance(kind, msgspec.inspect.UnionType):
        kind = next(each for each in kind.types if not isinstance(each, msgspec.inspect.NoneType))
    if isinstance(kind, msgspec.inspect.VarTupleType) and isinstance(value, list | tuple):
        return [_renamed(item, kind.item_type, f"{path}[{n}]") for n, item in enumerate(value)]
    if not (isinstance(kind, msgspec.inspect.StructType) and isinstance(value, dict)):
        return value
    fields = {
        field.encode_name + "s" * isinstance(field.type, msgspec.inspect.VarTupleType): field
        for field in kind.fields
    }
    renamed = {}
    for key, child in value.items():
        key_path = f"{path}.{key}".removeprefix(".")
        if key not in fields:
            raise ValueError(f"the key {key_path} is unknown. Use one of {', '.join(fields)}")
        renamed[fields[key].encode_name] = _renamed(child, fields[key].type, key_path)
    for key, field in fields.items():
        if field.required and key not in value:
            raise ValueError(f"the key {f'{path}.{key}'.removeprefix('.')} is missing")
    return renamed
