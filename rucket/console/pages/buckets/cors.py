"""Converts between CORS rules and HTML form fields."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.inputs import parse_list, parse_origin
from rucket.console.page import FormError
from rucket.console.pages.buckets.frame import validate_whole_number
from rucket.console.pages.buckets.rules import Fields, RuleEditor, lines
from rucket.console.pages.buckets.stored import CORS
from rucket.console.pages.buckets.xml_text import leaf, node, optional_leaf, texts

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

_MAX_AGE_S_MAX: Final = 2**31 - 1
_LISTS: Final = {
    "headers": "AllowedHeader",
    "methods": "AllowedMethod",
    "origins": "AllowedOrigin",
    "exposed": "ExposeHeader",
}


def _to_fields(rule: Element) -> Fields:
    return {
        "id": rule.findtext("ID", ""),
        "max_age": rule.findtext("MaxAgeSeconds", ""),
        **{name: "\n".join(texts(rule, tag)) for name, tag in _LISTS.items()},
    }


def _from_fields(fields: Fields) -> Element:
    if not lines(fields["origins"]) or not lines(fields["methods"]):
        raise FormError("Enter at least one origin, and choose at least one method.")
    max_age = validate_whole_number(
        fields["max_age"], "The cache time", maximum=_MAX_AGE_S_MAX, field="max_age"
    )
    return node(
        "CORSRule",
        optional_leaf("ID", fields["id"]),
        *(leaf(tag, value) for name, tag in _LISTS.items() for value in lines(fields[name])),
        optional_leaf("MaxAgeSeconds", max_age),
    )


def _parse_origins(text: str, field: str, _bucket: str) -> str:
    return "\n".join(parse_origin(origin, field) for origin in parse_list(text))


def _parse_headers(text: str, _field: str, _bucket: str) -> str:
    return "\n".join(parse_list(text))


EDITOR: Final = RuleEditor(
    "cors",
    CORS,
    _to_fields,
    _from_fields,
    parsers={"origins": _parse_origins, "headers": _parse_headers, "exposed": _parse_headers},
    multiline=frozenset(_LISTS),
    defaults={"methods": "GET\nHEAD", "headers": "*", "exposed": "ETag", "max_age": "3600"},
)
