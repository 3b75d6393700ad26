"""A generic XML reader and writer for bucket configurations.

The types in `rucket.model.buckets.configurations` mirror the XML structure, so the same code
handles all of them.
"""

from __future__ import annotations

import types
import typing
from functools import cache
from typing import Any, NamedTuple

import msgspec

from rucket.model.buckets.configurations import Configuration
from rucket.model.encoding.decoders import convert_to_type
from rucket.model.errors import MalformedXML, OperationNotImplemented
from rucket.wire.xml.escaping import escape
from rucket.wire.xml.reader import Element, parse_document
from rucket.wire.xml.writer import NAMESPACE, document

CONFIGURATION_SIZE_BYTES_MAX = 1024 * 1024


class _Field(NamedTuple):
    name: str
    element: str
    repeats: bool
    kind: type[Configuration] | None  # the type of nested elements, or None for text
    preserves_whitespace: bool  # whether whitespace is significant


def read_configuration[T: Configuration](body: bytes, root: str, kind: type[T]) -> T:
    """Parses a request document into a configuration.

    Raises:
        MalformedXML: the document does not match `kind`.
        OperationNotImplemented: the document has an element that `kind` lacks. Ignoring it would
            store a different configuration than the client intended.
        MaxMessageLengthExceeded: the document is longer than `CONFIGURATION_SIZE_BYTES_MAX`.
    """
    element = parse_document(body, root, CONFIGURATION_SIZE_BYTES_MAX)
    try:
        return convert_to_type(_read(element, kind), kind, strict=False)
    except msgspec.ValidationError as error:
        raise MalformedXML(f"{error}") from error


def write_configuration(
    configuration: Configuration, root: str, namespace: str = NAMESPACE
) -> bytes:
    """Renders a configuration as a response document."""
    return document(root, _write(configuration), namespace=namespace)


def _read(element: Element, kind: type[Configuration]) -> dict[str, Any]:
    values: dict[str, Any] = {}
    known = {field.element for field in _fields(kind)}
    for child in element.children:
        if child.name not in known:
            raise OperationNotImplemented(
                f"The element {child.name} is not supported in {element.name}.",
                ResourceType=child.name,
            )
    for field in _fields(kind):
        found = [_read_value(child, field) for child in element.children_named(field.element)]
        if field.repeats:
            values[field.element] = found
        elif len(found) > 1:
            raise MalformedXML
        elif found:
            values[field.element] = found[0]
    return values


def _read_value(element: Element, field: _Field) -> Any:
    if field.kind is not None:
        return _read(element, field.kind)
    if element.children:
        raise MalformedXML
    return element.text if field.preserves_whitespace else element.text.strip()


def _write(configuration: Configuration) -> str:
    elements = []
    for field in _fields(type(configuration)):
        value = getattr(configuration, field.name)
        for item in value if field.repeats else (value,):
            if item is not None:
                text = _write(item) if field.kind is not None else _text(item)
                attributes = item.xml_attributes if field.kind is not None else ""
                elements.append(f"<{field.element}{attributes}>{text}</{field.element}>")
    return "".join(elements)


def _text(value: object) -> str:
    return str(value).lower() if isinstance(value, bool) else escape(str(value))


@cache
def _fields(kind: type[Configuration]) -> tuple[_Field, ...]:
    hints = typing.get_type_hints(kind)
    fields = []
    for field in msgspec.structs.fields(kind):
        options = _options(hints[field.name])
        repeats = typing.get_origin(options[0]) is tuple
        item = typing.get_args(options[0])[0] if repeats else options[0]
        is_nested = isinstance(item, type) and issubclass(item, Configuration)
        fields.append(
            _Field(field.name, field.encode_name, repeats, item if is_nested else None, item is str)
        )
    return tuple(fields)


def _options(hint: Any) -> list[Any]:
    """Returns the members of a type hint, excluding None."""
    is_union = typing.get_origin(hint) in (types.UnionType, typing.Union)
    options = typing.get_args(hint) if is_union else (hint,)
    return [option for option in options if option is not type(None)]
