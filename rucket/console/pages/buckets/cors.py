"""Converts between CORS rules and HTML form fields."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.page import FormError
from rucket.console.pages.buckets.frame import validate_whole_number
from rucket.console.pages.buckets.rules import Fields, RuleEditor, lines
from rucket.console.pages.buckets.stored import CORS
from rucket.console.pages.buckets.xml_text import leaf, node, optional_leaf, texts

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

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
    for origin in lines(fields["origins"]):
        if "/" in origin.partition("://")[2]:
            raise FormError(
                f"The origin {origin} would never match, because browsers send no path. "
                "Remove everything after the host name and port."
            )
    return node(
        "CORSRule",
        optional_leaf("ID", fields["id"]),
        *(leaf(tag, value) for name, tag in _LISTS.items() for value in lines(fields[name])),
        optional_leaf("MaxAgeSeconds", validate_whole_number(fields["max_age"], "The cache time")),
    )


EDITOR: Final = RuleEditor(
    "cors",
    CORS,
    _to_fields,
    _from_fields,
    multiline=frozenset(_LISTS),
    defaults={"methods": "GET\nHEAD", "headers": "*", "exposed": "ETag", "max_age": "3600"},
)
