"""Paginates S3 listings, and raises an error if a listing is incomplete.

boto3's paginators stop silently at a truncated page that has no token, and never stop if tokens
repeat in a cycle.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final
from urllib.parse import unquote_plus

from botocore.exceptions import PaginationError

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

    from mypy_boto3_s3.client import S3Client

EMPTY_PAGES_MAX: Final = 1000
"""The maximum number of consecutive pages without a new entry.

S3 returns such pages while it skips delete markers.
"""

_MARKERS: Final = {
    "list_buckets": {"ContinuationToken": "ContinuationToken"},
    "list_objects_v2": {"ContinuationToken": "NextContinuationToken"},
    "list_object_versions": {
        "KeyMarker": "NextKeyMarker",
        "VersionIdMarker": "NextVersionIdMarker",
    },
    "list_multipart_uploads": {
        "KeyMarker": "NextKeyMarker",
        "UploadIdMarker": "NextUploadIdMarker",
    },
}
"""Maps each operation's pagination parameters to the response fields that supply them."""

_ENTRIES: Final = ("Buckets", "Contents", "CommonPrefixes", "Versions", "DeleteMarkers", "Uploads")


class IncompleteListingError(PaginationError):
    """The server reports more entries, but provides no way to get them."""

    fmt = "{message}"


class ListingProgress:
    """Tracks the pages of one listing.

    Args:
        description: The name to use for the listing in error messages.
    """

    def __init__(self, description: str) -> None:
        self._description = description
        self._markers: set[tuple[str, ...]] = set()
        self._entries: object = None
        self._empty_count = 0

    def advance(self, marker: tuple[str, ...], entries: list[Any]) -> None:
        """Record a truncated page, given the marker of the next page and the page's entries.

        Raises:
            IncompleteListingError: The marker is missing, or the listing is making no progress.
        """
        if entries and entries != self._entries:
            self._entries, self._empty_count = entries, 0
        else:
            self._empty_count += 1
        if not any(marker):
            reason = "a truncated page has no continuation token"
        elif marker in self._markers:
            reason = "the server repeated a continuation token"
        elif self._empty_count > EMPTY_PAGES_MAX:
            reason = f"more than {EMPTY_PAGES_MAX} consecutive pages had no new entry"
        else:
            self._markers.add(marker)
            return
        raise IncompleteListingError(
            message=(
                f"{self._description} is incomplete: {reason}. Try again, and check the server "
                "if the error persists."
            )
        )


def pages_of(client: S3Client, operation: str, **parameters: Any) -> Iterator[Mapping[str, Any]]:
    """Yield every page of a listing, including empty pages.

    Args:
        operation: The name of the client's method, such as `list_objects_v2`.

    Raises:
        IncompleteListingError: The server's pagination is broken.
    """
    bucket = f" of bucket {parameters['Bucket']}" if "Bucket" in parameters else ""
    progress = ListingProgress(f"{operation}{bucket}")
    marker: dict[str, str] = {}
    while True:
        page = getattr(client, operation)(**(parameters | marker))
        yield page
        fields = _MARKERS[operation].items()
        marker = {parameter: page[field] for parameter, field in fields if page.get(field)}
        if not page.get("IsTruncated", bool(marker)):
            return
        # boto3 decodes keys only if boto3 itself requested the encoding.
        if "EncodingType" in parameters and page.get("EncodingType") and "KeyMarker" in marker:
            marker["KeyMarker"] = unquote_plus(marker["KeyMarker"])
        entries = [entry for name in _ENTRIES for entry in page.get(name, [])]
        progress.advance(tuple(marker.values()), entries)


def keys_of(client: S3Client, **parameters: Any) -> Iterator[str]:
    """Yield the keys that ListObjectsV2 returns. Pages are requested only as they are needed."""
    for page in pages_of(client, "list_objects_v2", **parameters):
        for entry in page.get("Contents", []):
            yield entry["Key"]
