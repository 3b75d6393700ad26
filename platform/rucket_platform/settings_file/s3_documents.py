"""Parses S3 API documents that a stack file declares in YAML, using the API's field names.

The documents are validated against botocore's model of the S3 API. An unknown field causes an error
that gives its path.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from datetime import UTC, datetime
from functools import cache
from typing import TYPE_CHECKING, Any

from botocore.loaders import Loader
from botocore.model import ListShape, ServiceModel, StringShape, StructureShape

from rucket.model.invalid_field import InvalidField
from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from botocore.model import Shape

# The server does not support these newer fields and would silently ignore them, as S3 does.
_UNSUPPORTED_FIELDS = frozenset({"BlockedEncryptionTypes", "DefaultEventHold"})


@contextmanager
def checking(path: str) -> Iterator[None]:
    """Report an error from the server's validators as an error in the field at `path`."""
    try:
        yield
    except InvalidField as error:
        raise TopologyError(error.below(path).path, error.reason) from None


def read_document(operation: str, parameter: str, value: object, path: str) -> dict[str, Any]:
    """Validate an operation's input document, and normalize its numbers and dates.

    Args:
        operation: The S3 operation, such as `PutBucketCors`.
        parameter: The operation's parameter, such as `CORSConfiguration`, or `PARAMETER.FIELD`.
        value: The value from the stack file.
        path: The path of the value, for error messages.

    Raises:
        TopologyError: A field is invalid or missing. The error names the first such field.
    """
    document: dict[str, Any] = _read(value, _shape(operation, parameter), path)
    return document


@cache
def _s3() -> ServiceModel:
    return ServiceModel(Loader().load_service_model("s3", "service-2"), "s3")


def _shape(operation: str, parameter: str) -> Shape:
    shape = _s3().operation_model(operation).input_shape
    assert shape is not None, "each supported operation must have an input document"
    name, _, child = parameter.partition(".")
    member = shape.members[name]
    return member.members[child] if child and isinstance(member, StructureShape) else member


def _read(value: object, shape: Shape, path: str) -> Any:
    if isinstance(shape, StructureShape):
        return _read_structure(value, shape, path)
    if isinstance(shape, ListShape):
        if not isinstance(value, list):
            raise TopologyError(path, "the value must be a list")
        return [_read(item, shape.member, f"{path}[{n}]") for n, item in enumerate(value)]
    if isinstance(shape, StringShape):
        return _read_text(value, shape, path)
    if shape.type_name == "boolean":
        if isinstance(value, bool):
            return value
        raise TopologyError(path, f"the value must be true or false, not {value!r}")
    if shape.type_name == "timestamp":
        return read_date(value, path)
    # Pulumi passes the integers of a stack file as floats.
    if isinstance(value, float) and value.is_integer():
        return int(value)
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    raise TopologyError(path, f"the value must be a whole number, not {value!r}")


def _read_structure(value: object, shape: StructureShape, path: str) -> dict[str, Any]:
    if not isinstance(value, Mapping):
        raise TopologyError(path, "the value must be a mapping")
    members = {
        name: item for name, item in shape.members.items() if name not in _UNSUPPORTED_FIELDS
    }
    for name in value:
        if name not in members:
            known = ", ".join(members)
            raise TopologyError(
                f"{path}.{name}", f"this is not a valid key. The valid keys are {known}"
            )
    for name in shape.required_members:
        if value.get(name) is None:
            raise TopologyError(f"{path}.{name}", "this field is missing")
    return {
        name: _read(item, members[name], f"{path}.{name}")
        for name, item in value.items()
        if item is not None
    }


def _read_text(value: object, shape: StringShape, path: str) -> str:
    if not isinstance(value, str):
        raise TopologyError(path, f"the value must be a string (in quotes), not {value!r}")
    if shape.enum and value not in shape.enum:
        raise TopologyError(
            path, f"the value must be one of {', '.join(shape.enum)}, not {value!r}"
        )
    return value


def read_date(value: object, path: str) -> str:
    """Normalize a date to the form `2030-01-01T00:00:00Z`, so that dates can be compared."""
    try:
        moment = datetime.fromisoformat(without_zone(value) if isinstance(value, str) else "")
    except ValueError:
        raise TopologyError(
            path, f"the value must be a date such as 2030-01-01, not {value!r}"
        ) from None
    if moment.tzinfo is None:
        moment = moment.replace(tzinfo=UTC)
    return moment.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%SZ")


def without_zone(text: str) -> str:
    """Remove the time zone suffix that Pulumi adds to an unquoted YAML date."""
    return text.removesuffix(" +0000 UTC")
