"""The value types of a stack file.

These types never convert between strings and numbers. A float such as 3.0 is accepted as an
integer, because Pulumi passes every number in a stack file as a float.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, ClassVar

from pydantic import (
    BaseModel,
    BeforeValidator,
    ConfigDict,
    PlainValidator,
    Strict,
    WithJsonSchema,
    model_validator,
)
from pydantic_core import PydanticCustomError

ENCRYPTED = {
    "type": "object",
    "description": "A value that `pulumi config set --secret` has encrypted.",
    "properties": {"secure": {"type": "string"}},
    "required": ["secure"],
    "additionalProperties": False,
}
"""The JSON Schema of a secret in the file. The program receives the decrypted string."""

_STRING = {"type": "string"}


class Section(BaseModel):
    """A mapping in a stack file. Unknown keys are errors, and a null value means the default."""

    model_config = ConfigDict(
        extra="forbid", frozen=True, hide_input_in_errors=True, use_attribute_docstrings=True
    )

    never_null: ClassVar[tuple[str, ...]] = ()

    @model_validator(mode="before")
    @classmethod
    def _drop_nulls(cls, value: Any) -> Any:
        if not isinstance(value, Mapping):
            return value
        return {
            str(key): item
            for key, item in value.items()
            if item is not None or key not in cls.model_fields or key in cls.never_null
        }


def one_of(*words: str) -> WithJsonSchema:
    """List a string's allowed values in the JSON Schema, so that editors can suggest them.

    The value itself is checked when the topology is validated.
    """
    return WithJsonSchema({"type": "string", "enum": list(words)})


def _int_if_whole(value: object) -> object:
    return int(value) if isinstance(value, float) and value.is_integer() else value


def _string_keys(value: object) -> object:
    return {str(key): item for key, item in value.items()} if isinstance(value, Mapping) else value


def _setting(value: object) -> object:
    if isinstance(value, str | bool | int | float):
        return _int_if_whole(value)
    if isinstance(value, list | tuple) and all(isinstance(item, str) for item in value):
        return list(value)
    if isinstance(value, list | tuple) and all(isinstance(item, Mapping) for item in value):
        return [{str(key): _setting(each) for key, each in item.items()} for item in value]
    raise PydanticCustomError(
        "setting_type", "Input should be a string, a number, a Boolean or a list of strings"
    )


Text = Annotated[str, Strict()]
Flag = Annotated[bool, Strict()]
Number = Annotated[float, Strict()]
Integer = Annotated[int, Strict(), BeforeValidator(_int_if_whole)]
Size = Annotated[Any, WithJsonSchema({"anyOf": [{"type": "integer"}, _STRING]})]
Secret = Annotated[Text, WithJsonSchema({"anyOf": [_STRING, ENCRYPTED]})]
# Released stack files may have any empty value, such as "" or {}, in place of an empty list.
Texts = Annotated[Sequence[Text], BeforeValidator(lambda value: value or ())]
Document = Annotated[Mapping[str, Any], BeforeValidator(_string_keys)]
Tags = Annotated[Mapping[str, Text], BeforeValidator(_string_keys)]

_Setting = Annotated[
    str | int | float | bool | list[str] | list[dict[str, Any]],
    PlainValidator(_setting),
    WithJsonSchema(
        {
            "anyOf": [
                {"type": ["string", "number", "boolean"]},
                {"type": "array", "items": {"anyOf": [_STRING, ENCRYPTED]}},
                {"type": "array", "items": {"type": "object"}},
                ENCRYPTED,
            ]
        }
    ),
]
Settings = Annotated[
    Mapping[str, Annotated[Mapping[str, _Setting], BeforeValidator(_string_keys)]],
    BeforeValidator(_string_keys),
]
