"""Converts documents in the JSON format of the AWS CLI to typed configurations."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeVar

import msgspec
import msgspec.inspect

from rucket.model.buckets.configurations import Configuration
from rucket.model.invalid_field import InvalidField

if TYPE_CHECKING:
    from collections.abc import Mapping


T = TypeVar("T", bound=Configuration)


def from_cli_format(document: Mapping[str, Any], kind: type[T], *, strict: bool = True) -> T:
    """Parses a document written in the AWS CLI's JSON format.

    The keys are the XML element names, with an ``s`` appended for repeated elements. Unless
    `strict` is set, numbers may be written as strings.

    Raises:
        InvalidField: A key is unknown, or a value has the wrong type.
    """
    values = _renamed(msgspec.to_builtins(document), msgspec.inspect.type_info(kind), "")
    try:
        return msgspec.convert(values, kind, strict=strict)
    except msgspec.ValidationError as error:
        raise InvalidField("", str(error)) from None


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
            raise InvalidField("", f"the key {key_path} is unknown. Use one of {', '.join(fields)}")
        renamed[fields[key].encode_name] = _renamed(child, fields[key].type, key_path)
    for key, field in fields.items():
        if field.required and key not in value:
            raise InvalidField(key, "this field is missing").below(path)
    return renamed
