"""The form for a bucket's tags."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.inputs import parse_tag
from rucket.console.page import FormError
from rucket.console.pages.buckets.frame import redirect_after_save, render_setting
from rucket.console.pages.buckets.stored import TAGGING
from rucket.console.pages.buckets.xml_text import leaf, node, serialize

if TYPE_CHECKING:
    from xml.etree.ElementTree import Element

    from starlette.responses import Response

    from rucket.console.page import Page

_TAGS_MAX: Final = 50


def tags_in(element: Element) -> list[tuple[str, str]]:
    """Returns the key and the value of every tag below an element."""
    return [(tag.findtext("Key", ""), tag.findtext("Value", "")) for tag in element.iter("Tag")]


def tag_node(key: str, value: str) -> Element:
    """Builds the XML element for a tag."""
    return node("Tag", leaf("Key", key), leaf("Value", value))


async def show_tags(page: Page) -> Response:
    """Shows the tags."""
    stored = await TAGGING.load(page)
    return render_setting(page, "tags", "tags", tags=tags_in(stored.xml), revision=stored.revision)


async def save_tags(page: Page) -> Response:
    """Replaces the tags. Empty rows are ignored."""
    form = await page.form()
    stored = await TAGGING.load_unchanged(page, form.get("revision", ""))
    keys, values = form.getlist("key"), form.getlist("value")
    if len(keys) != len(values):
        raise FormError("Every tag needs a key.")
    unchanged = tags_in(stored.xml)
    rows = [row for row in zip(keys, values, strict=True) if "".join(row).strip()]
    tags = [row if row in unchanged else parse_tag(*row, "") for row in rows]
    if len(tags) > _TAGS_MAX:
        raise FormError(f"A bucket can have at most {_TAGS_MAX} tags.")
    tag_set = node("TagSet", *(tag_node(key, value) for key, value in tags))
    await stored.replace(page, serialize(node(TAGGING.root, tag_set)))
    return redirect_after_save(page, "tags", "Saved the tags.")
