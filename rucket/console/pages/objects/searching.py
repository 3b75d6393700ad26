"""Searches all keys under a prefix. The browser requests one batch at a time."""

from __future__ import annotations

import unicodedata
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote

from rucket.console.pages.objects.listings import list_objects
from rucket.console.pages.objects.locations import ObjectLocation

if TYPE_CHECKING:
    from starlette.responses import Response

    from rucket.console.page import Page

KEYS_PER_LISTING: Final = 1000
LISTINGS_PER_STEP: Final = 5


async def search_page(page: Page) -> Response:
    """Shows the page that runs a search."""
    location, text = ObjectLocation(page), page.query.get("q", "")
    # A form changes line breaks, so the search box sends its prefix percent-encoded.
    location.prefix = unquote(page.query.get("in", "")) or location.prefix
    if not text.strip():
        return page.redirect(location.url(prefix=location.prefix))
    return page.render("objects/search.html", place=location, text=text)


async def search_step(page: Page) -> Response:
    """Returns the next batch of keys that contain every word of the search text, ignoring case."""
    location, token = ObjectLocation(page), page.query.get("token")
    words = _folded(page.query.get("q", "")).split()
    matches: list[dict[str, object]] = []
    scanned_count = 0
    for _ in range(LISTINGS_PER_STEP):
        listing = await list_objects(page, location.prefix, KEYS_PER_LISTING, after=token)
        scanned_count += len(listing.entries)
        for entry in listing.entries:
            name = entry.key[len(location.prefix) :]
            folded = _folded(name)
            if all(word in folded for word in words):
                is_folder = entry.key.endswith("/") and not entry.size_bytes
                url = (
                    location.url(prefix=entry.key)
                    if is_folder
                    else location.url("details", key=entry.key)
                )
                matches.append(
                    {
                        "name": location.label(name),
                        "url": url,
                        "icon": "folder" if is_folder else "file",
                        "size_bytes": entry.size_bytes,
                        "modified": entry.modified,
                    }
                )
        token = listing.next_query.get("after")
        if token is None or matches:
            break
    return page.json_response(
        {"matches": matches, "scanned_count": scanned_count, "next_token": token}
    )


def _folded(text: str) -> str:
    return unicodedata.normalize("NFC", text).casefold()
