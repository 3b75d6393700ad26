"""Follows the pages of a listing from another S3 server, without I/O.

The import, bucket replication and backups all use `ListingCursor`, so that a workaround for one
server's paging applies to all of them.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote_plus

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

EMPTY_PAGES_MAX: Final = 1000
"""The maximum number of consecutive pages without a new entry. S3 returns such pages while it skips
delete markers.
"""

_MARKERS_KEPT: Final = 64
"""A longer cycle of markers has no new entries, and ends at `EMPTY_PAGES_MAX`."""


class IncompleteListingError(Exception):
    """The server reports more entries, but provides no way to get them."""


def decode_key(text: str) -> str:
    """Decodes a key from a response with ``encoding-type=url``. Escapes invalid UTF-8."""
    return unquote_plus(text, errors="backslashreplace") if "%" in text or "+" in text else text


class ListingCursor:
    """The position in one listing.

    Attributes:
        marker: The query parameters that select the next page, or None after the last page.
    """

    def __init__(self, *, has_versions: bool) -> None:
        self.marker: dict[str, str] | None = {}
        self._has_versions = has_versions
        self._recent: deque[dict[str, str]] = deque(maxlen=_MARKERS_KEPT)
        self._empty_count = 0

    def advance(
        self,
        fields: Mapping[str, str],
        names: Sequence[tuple[str, str]],
        *,
        has_new_entries: bool,
        rewind: dict[str, str] | None = None,
    ) -> None:
        """Moves past a page.

        Args:
            fields: The text of the page's top-level elements, by name.
            names: The decoded key and the version ID of each entry, in the page's order.
            has_new_entries: Whether the page had an entry that no earlier page had.
            rewind: A position inside the page, to use instead of the server's marker.

        Raises:
            IncompleteListingError: The next page cannot be requested, or the listing has stopped
                making progress.
        """
        marker = _server_marker(fields, names)
        flag = fields.get("IsTruncated", "").strip().lower()
        if flag == "false" or not (flag or marker):
            self.marker = None
            return
        marker = rewind or marker
        if names and not marker and not self._has_versions:
            marker = {"start-after": names[-1][0]}
            if "KeyCount" not in fields:  # The server may support only the first ListObjects.
                marker["marker"] = names[-1][0]
        if not marker:
            raise IncompleteListingError("a truncated page has no continuation token")
        if marker in self._recent:
            raise IncompleteListingError("the server repeated a continuation token")
        self._recent.append(marker)
        self._empty_count = 0 if has_new_entries else self._empty_count + 1
        if self._empty_count > EMPTY_PAGES_MAX:
            raise IncompleteListingError(
                f"the server returned more than {EMPTY_PAGES_MAX} consecutive pages without a new "
                "entry"
            )
        self.marker = marker


def _server_marker(fields: Mapping[str, str], names: Sequence[tuple[str, str]]) -> dict[str, str]:
    key = fields.get("NextKeyMarker")
    if not key:
        token = fields.get("NextContinuationToken")
        return {"continuation-token": token} if token else {}
    # Older Ceph releases encode the keys, but not the marker.
    is_plain = bool(names) and key in (names[-1][0], max(names)[0])
    if fields.get("EncodingType") == "url" and not is_plain:
        key = decode_key(key)
    # A key marker alone would skip the key's remaining versions.
    version_id = fields.get("NextVersionIdMarker") or next(
        (version_id for name, version_id in reversed(names) if name == key), ""
    )
    return (
        {"key-marker": key, "version-id-marker": version_id} if version_id else {"key-marker": key}
    )
