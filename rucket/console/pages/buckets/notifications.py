"""Converts between notification rules and HTML form fields."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.console.inputs import parse_prefix, parse_suffix
from rucket.console.page import FormError
from rucket.console.pages.buckets.rules import Fields, RuleEditor, lines
from rucket.console.pages.buckets.stored import NOTIFICATION
from rucket.console.pages.buckets.xml_text import leaf, node, optional_leaf, optional_node, texts
from rucket.model.buckets.notifications import EVENT_NAMES

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator
    from xml.etree.ElementTree import Element

    from rucket.console.page import Page

_FILTERS: Final = ("prefix", "suffix")
_TARGET_TAGS: Final = ("Queue", "Topic", "CloudFunction")


def _to_fields(rule: Element) -> Fields:
    filters = {
        each.findtext("Name", "").lower(): each.findtext("Value", "")
        for each in rule.iter("FilterRule")
    }
    return {
        "id": rule.findtext("Id", ""),
        "target": "".join(rule.findtext(tag, "") for tag in _TARGET_TAGS),
        "events": "\n".join(texts(rule, "Event")),
        **{name: filters.get(name, "") for name in _FILTERS},
    }


def _from_fields(fields: Fields) -> Element:
    if not fields["target"] or not lines(fields["events"]):
        raise FormError("Choose a target and at least one event.")
    filters = (
        node("FilterRule", leaf("Name", name), leaf("Value", fields[name]))
        for name in _FILTERS
        if fields[name]
    )
    return node(
        "QueueConfiguration",
        optional_leaf("Id", fields["id"]),
        leaf("Queue", fields["target"]),
        *(leaf("Event", event) for event in lines(fields["events"])),
        optional_node("Filter", optional_node("S3Key", *filters)),
    )


def _normalize(parts: Iterable[tuple[str, str]]) -> Iterator[tuple[str, str]]:
    """Normalizes the case of filter names, and ignores the empty filter that `mc` sends."""
    for path, text in parts:
        if text or path not in ("Filter", "Filter/S3Key"):
            yield path, text.lower() if path.endswith("FilterRule/Name") else text


async def _choices(page: Page) -> dict[str, Any]:
    reply = await page.api.s3("GET", page.params["bucket"], query={"notification-targets": ""})
    targets = {
        each.findtext("Arn"): f"{each.findtext('Name')} ({each.findtext('Type')})"
        for each in reply.xml.iterfind("Target")
    }
    return {"targets": targets, "event_names": [*EVENT_NAMES]}


EDITOR: Final = RuleEditor(
    "notifications",
    NOTIFICATION,
    _to_fields,
    _from_fields,
    parsers={"prefix": parse_prefix, "suffix": lambda text, field, _: parse_suffix(text, field)},
    multiline=frozenset({"events"}),
    defaults={"events": "s3:ObjectCreated:*"},
    normalize=_normalize,
    choices=_choices,
)
