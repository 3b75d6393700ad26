"""Detects when a paginated listing from another S3 server can never finish."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.wire.xml.reader import Element

EMPTY_PAGES_MAX: Final = 1000
"""The maximum number of consecutive pages without a new entry. S3 returns such pages while it skips
delete markers.
"""


class IncompleteListingError(Exception):
    """The server reports more entries, but provides no way to get them."""


def is_truncated(page: Element, token_name: str) -> bool:
    """Whether another page follows. If the response has no `IsTruncated` element, a continuation
    token indicates that there is another page.
    """
    flag = (page.optional_text("IsTruncated") or "").strip().lower()
    return flag != "false" if flag else bool(page.optional_text(token_name))


class ListingProgress:
    """Tracks the pages of one listing."""

    def __init__(self) -> None:
        self._markers: set[tuple[tuple[str, str], ...]] = set()
        self._empty_count = 0

    def advance(self, marker: Mapping[str, str], *, has_new_entries: bool) -> None:
        """Records a truncated page.

        Args:
            marker: the query parameters that select the next page; empty if there are none.
            has_new_entries: whether the page had an entry that no earlier page had.

        Raises:
            IncompleteListingError: the next page cannot be requested, or the listing has stopped
                making progress.
        """
        if not marker:
            raise IncompleteListingError("a truncated page has no continuation token")
        position = tuple(marker.items())
        if position in self._markers:
            raise IncompleteListingError("the server repeated a continuation token")
        self._markers.add(position)
        self._empty_count = 0 if has_new_entries else self._empty_count + 1
        if self._empty_count > EMPTY_PAGES_MAX:
            raise IncompleteListingError(
                f"the server returned more than {EMPTY_PAGES_MAX} consecutive pages without a new "
                "entry"
            )
