"""Erases the conflicts that the races between regions have caused.

Rucket keeps the loser of a conflict even after its bucket is deleted. The conflicts of a run would
stay in the status for days, and hide the real conflicts.
"""

from __future__ import annotations

from typing import TYPE_CHECKING
from urllib.parse import urlencode

from rucket_platform.clients.admin import AdminClient
from rucket_platform.errors import PlatformError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket_platform.verify.subject import Region


class _ConflictClient(AdminClient):
    def affected_buckets(self, on_progress: Callable[[], None]) -> set[str]:
        """Return the buckets, including deleted buckets, whose versions have lost a conflict."""
        names: set[str] = set()
        after = ""
        while True:
            page = self._request("GET", f"/_geo/conflicts?{urlencode({'after': after})}", base="")
            names.update(version["bucket"] for version in page["versions"])
            on_progress()
            if not (after := page.get("next_after", "")):
                return names

    def erase(self, bucket: str) -> None:
        """Erase one page of a bucket's hidden versions in every region."""
        self._request("POST", "/_geo/conflicts/erase", {"bucket": bucket}, base="")


def erase_conflicts(
    sites: Sequence[Region], buckets: set[str], on_progress: Callable[[], None]
) -> str:
    """Erase the conflicts of these buckets. Return why some may remain, or an empty string."""
    try:
        for site in sites:
            client = _ConflictClient(site.connection())
            for name in (names := client.affected_buckets(on_progress) & buckets):
                client.erase(name)
                on_progress()
            if names and (remaining := client.affected_buckets(on_progress) & buckets):
                return f"region {site.name or site.target.s3_region} lists {min(remaining)}"
    except PlatformError as error:
        return str(error).rstrip(".")
    return ""
