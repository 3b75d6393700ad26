"""Converts between lifecycle rules and HTML form fields."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any, Final

from rucket.console.inputs import parse_prefix, parse_tag
from rucket.console.page import FormError
from rucket.console.pages.buckets.frame import if_allowed, validate_whole_number
from rucket.console.pages.buckets.rules import Fields, RuleEditor, lines
from rucket.console.pages.buckets.stored import LIFECYCLE
from rucket.console.pages.buckets.tags import tag_node, tags_in
from rucket.console.pages.buckets.xml_text import leaf, node, optional_leaf, optional_node
from rucket.model.objects.storage_classes import CLASSES_BY_COLDNESS
from rucket.validation.lifecycle import DAYS_MAX

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from xml.etree.ElementTree import Element

    from rucket.console.page import Page

_PATHS: Final = {
    "id": "ID",
    "prefix": ".//Prefix",
    "larger_than": ".//ObjectSizeGreaterThan",
    "smaller_than": ".//ObjectSizeLessThan",
    "expire_days": "Expiration/Days",
    "transition_days": "Transition/Days",
    "transition_class": "Transition/StorageClass",
    "noncurrent_days": "NoncurrentVersionExpiration/NoncurrentDays",
    "noncurrent_kept": "NoncurrentVersionExpiration/NewerNoncurrentVersions",
    "noncurrent_transition_days": "NoncurrentVersionTransition/NoncurrentDays",
    "noncurrent_transition_class": "NoncurrentVersionTransition/StorageClass",
    "abort_days": "AbortIncompleteMultipartUpload/DaysAfterInitiation",
}
_NUMBERS: Final = {
    "larger_than": ("The minimum size", 0),
    "smaller_than": ("The maximum size", 1),
    "expire_days": ("The number of days until objects expire", 1),
    "transition_days": ("The number of days until objects move", 0),
    "noncurrent_days": ("The number of days until previous versions expire", 1),
    "noncurrent_kept": ("The number of versions to keep", 0),
    "noncurrent_transition_days": ("The number of days until previous versions move", 0),
    "abort_days": ("The number of days until uploads are aborted", 1),
}
"""The label and the lowest value of each numeric field."""


def _to_fields(rule: Element) -> Fields:
    removes_markers = rule.findtext("Expiration/ExpiredObjectDeleteMarker") == "true"
    return {
        **{name: rule.findtext(path, "") for name, path in _PATHS.items()},
        "enabled": "on" if rule.findtext("Status") == "Enabled" else "",
        "tags": "\n".join(f"{key}={value}" for key, value in tags_in(rule)),
        "remove_markers": "on" if removes_markers else "",
    }


def _from_fields(submitted: Fields) -> Element:
    fields = submitted | {
        name: validate_whole_number(
            submitted[name], label, minimum, None if name.endswith("_than") else DAYS_MAX, name
        )
        for name, (label, minimum) in _NUMBERS.items()
    }
    if fields["expire_days"] and fields["remove_markers"]:
        raise FormError(
            "You cannot select both expiration and delete marker removal in the same rule. "
            "Select only expiration, which already includes delete marker removal."
        )
    actions = (
        optional_node(
            "Expiration",
            optional_leaf("Days", fields["expire_days"]),
            optional_leaf("ExpiredObjectDeleteMarker", fields["remove_markers"] and "true"),
        ),
        _transition(fields, "transition", "Transition", "Days"),
        _transition(
            fields, "noncurrent_transition", "NoncurrentVersionTransition", "NoncurrentDays"
        ),
        optional_node(
            "NoncurrentVersionExpiration",
            optional_leaf("NoncurrentDays", fields["noncurrent_days"]),
            optional_leaf("NewerNoncurrentVersions", fields["noncurrent_kept"]),
        ),
        optional_node(
            "AbortIncompleteMultipartUpload",
            optional_leaf("DaysAfterInitiation", fields["abort_days"]),
        ),
    )
    if all(action is None for action in actions):
        raise FormError("Choose at least one action for this rule.")
    status = leaf("Status", "Enabled" if fields["enabled"] else "Disabled")
    return node("Rule", optional_leaf("ID", fields["id"]), _filter(fields), status, *actions)


def _parse_tags(text: str, field: str, _bucket: str) -> str:
    tags = [line.partition("=") for line in lines(text)]
    if not all(key and equals for key, equals, _ in tags):
        raise FormError("Write each tag on its own line as key=value.", field)
    return "\n".join("=".join(parse_tag(key, value, field)) for key, _, value in tags)


def _filter(fields: Fields) -> Element:
    tags = [line.partition("=") for line in lines(fields["tags"])]
    conditions = node(
        "And",
        optional_leaf("Prefix", fields["prefix"]),
        *(tag_node(key, value) for key, _, value in tags),
        optional_leaf("ObjectSizeGreaterThan", fields["larger_than"]),
        optional_leaf("ObjectSizeLessThan", fields["smaller_than"]),
    )
    return node("Filter", conditions) if len(conditions) > 1 else node("Filter", *conditions)


def _transition(fields: Fields, name: str, tag: str, days_tag: str) -> Element | None:
    days, storage_class = fields[f"{name}_days"], fields[f"{name}_class"]
    if bool(days) != bool(storage_class):
        raise FormError("To move objects, choose both a storage class and a number of days.")
    return optional_node(
        tag, optional_leaf(days_tag, days), optional_leaf("StorageClass", storage_class)
    )


def _normalize(parts: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Normalizes a filter, which can be written in three equivalent ways."""
    for path, text in parts:
        plain = re.sub("^Filter/(And/)?", "", path)
        if text or plain not in ("Prefix", "Filter"):
            yield plain, text


async def _choices(page: Page) -> dict[str, Any]:
    features = await if_allowed(page.api.admin("GET", "/_admin/v1/account/features"))
    classes = features["transition_classes"] if features else CLASSES_BY_COLDNESS
    return {"classes": [(name, name) for name in classes]}


EDITOR: Final = RuleEditor(
    "lifecycle",
    LIFECYCLE,
    _to_fields,
    _from_fields,
    parsers={"prefix": parse_prefix, "tags": _parse_tags},
    multiline=frozenset({"tags"}),
    defaults={"enabled": "on"},
    normalize=_normalize,
    choices=_choices,
)
