"""Divides a folder into pages, in name order or sorted.

S3 lists only forwards and only by name. A page's URL therefore carries the markers of a few earlier
pages, and any other order requires reading the whole folder.
"""

from __future__ import annotations

import re
from operator import attrgetter
from typing import TYPE_CHECKING, Final, NamedTuple
from urllib.parse import quote

from rucket.console.pages.objects.listings import Listing, list_objects, list_versions

if TYPE_CHECKING:
    from rucket.console.page import Page

PAGE_SIZE: Final = 100
SORTED_ENTRIES_MAX: Final = 5000
_PAGES_PER_LISTING: Final = 10
_PAGES_REREAD_MAX: Final = 1000
_TRAIL_LENGTH_MAX: Final = 1000
_SORT_FIELDS: Final = {"name": "key", "size": "size_bytes", "modified": "modified"}


class FolderPage(NamedTuple):
    """A page of a folder.

    Attributes:
        sort: The column that the page is sorted by, with a minus sign for descending order.
        links: The query parameters of the first, previous and next pages, if they exist.
    """

    listing: Listing
    number: int
    sort: str
    links: dict[str, dict[str, object]]
    is_too_large_to_sort: bool = False


async def read_page(page: Page, prefix: str) -> FolderPage:
    """Reads the page that the request's query selects."""
    sort, text = page.query.get("sort", "name"), page.query.get("page", "")
    number = int(text) if re.fullmatch(r"[1-9][0-9]{0,8}", text) else 1
    if sort == "name" or sort.removeprefix("-") not in _SORT_FIELDS:
        return await _page_by_name(page, prefix, number)
    whole = await _read_whole_folder(page, prefix)
    if whole is None:
        return (await _page_by_name(page, prefix, 1))._replace(is_too_large_to_sort=True)
    folders = sorted(whole.folders, reverse=sort == "-name")
    field = attrgetter(_SORT_FIELDS[sort.removeprefix("-")])
    entries = sorted(whole.entries, key=field, reverse=sort.startswith("-"))
    start, stop = (number - 1) * PAGE_SIZE, number * PAGE_SIZE
    links: dict[str, dict[str, object]] = {}
    if number > 1:
        links = {"first": {"sort": sort}, "previous": {"sort": sort, "page": number - 1}}
    if stop < len(folders) + len(entries):
        links["next"] = {"sort": sort, "page": number + 1}
    entries = entries[max(0, start - len(folders)) : max(0, stop - len(folders))]
    return FolderPage(Listing(folders[start:stop], entries, {}), number, sort, links)


async def _page_by_name(page: Page, prefix: str, number: int) -> FolderPage:
    after, trail = page.query.get("after"), page.query.getlist("back")
    if not after:
        number, after = await _find_marker(page, prefix, min(number, _PAGES_REREAD_MAX))
    listing = await _read(page, prefix, PAGE_SIZE, after)
    links: dict[str, dict[str, object]] = {}
    if after:
        links["first"] = {}
        if trail or 1 < number <= _PAGES_REREAD_MAX:
            links["previous"] = {"page": number - 1, "after": trail[-1:], "back": trail[:-1]}
        trail = [*trail, after][-_PAGES_PER_LISTING:]
    while len(quote("".join(trail))) > _TRAIL_LENGTH_MAX:
        del trail[0]
    if listing.next_query:
        links["next"] = {"page": number + 1, "after": listing.next_query["after"], "back": trail}
    return FolderPage(listing, number, "name", links)


async def _find_marker(page: Page, prefix: str, wanted: int) -> tuple[int, str | None]:
    """Returns the number and marker of a page, or of an earlier page if the folder has shrunk."""
    number, after = 1, None
    while number < wanted:
        count = min(wanted - number, _PAGES_PER_LISTING)
        listing = await _read(page, prefix, count * PAGE_SIZE, after)
        if not listing.next_query:
            break
        number, after = number + count, listing.next_query["after"]
    return number, after


async def _read_whole_folder(page: Page, prefix: str) -> Listing | None:
    """Returns None if the folder is too large to sort."""
    whole, after, limit = Listing([], [], {}), None, _PAGES_PER_LISTING * PAGE_SIZE
    for _ in range(SORTED_ENTRIES_MAX // limit):
        listing = await _read(page, prefix, limit, after)
        whole.folders.extend(listing.folders)
        whole.entries.extend(listing.entries)
        if (after := listing.next_query.get("after")) is None:
            return whole
    return None


async def _read(page: Page, prefix: str, limit: int, after: str | None) -> Listing:
    if page.query.get("deleted") == "1":
        return await list_versions(
            page, prefix, limit, delimiter="/", after=after, latest_only=True
        )
    return await list_objects(page, prefix, limit, delimiter="/", after=after)
