"""A bucket's overview."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.console.pages.buckets import stored as kinds
from rucket.console.pages.buckets.frame import TITLES, if_allowed
from rucket.console.pages.buckets.listing import summary_of
from rucket.console.pages.buckets.tags import tags_in

if TYPE_CHECKING:
    from collections.abc import Callable

    from starlette.responses import Response

    from rucket.console.page import Page
    from rucket.console.pages.buckets.stored import StoredConfiguration, Subresource


def _count(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'' if number == 1 else 's'}" if number else ""


def _rules(stored: StoredConfiguration) -> str:
    return _count(sum(child.tag != "Role" for child in stored.xml), "rule")


def _lock(stored: StoredConfiguration) -> str:
    return stored.xml.findtext(".//Mode", "").capitalize() or stored.xml.findtext(
        "ObjectLockEnabled", ""
    )


def _encryption(stored: StoredConfiguration) -> str:
    algorithm = stored.xml.findtext(".//SSEAlgorithm", "")
    return {"AES256": "SSE-S3", "aws:kms": "SSE-KMS"}.get(algorithm, algorithm)


_SUMMARIES: Final[dict[str, tuple[Subresource, Callable[[StoredConfiguration], str]]]] = {
    "versioning": (kinds.VERSIONING, lambda stored: stored.xml.findtext("Status", "")),
    "lock": (kinds.OBJECT_LOCK, _lock),
    "encryption": (kinds.ENCRYPTION, _encryption),
    "lifecycle": (kinds.LIFECYCLE, _rules),
    "policy": (kinds.POLICY, lambda stored: "Set" if stored.text else ""),
    "cors": (kinds.CORS, _rules),
    "notifications": (kinds.NOTIFICATION, _rules),
    "replication": (kinds.REPLICATION, _rules),
}


async def show_overview(page: Page) -> Response:
    """Shows a bucket's size, and each setting that the user may read."""
    summary = await summary_of(page)
    settings = []
    for name, (subresource, summarize) in _SUMMARIES.items():
        stored = await if_allowed(subresource.load(page))
        settings.append((name, TITLES[name], None if stored is None else summarize(stored)))
    tagging = await if_allowed(kinds.TAGGING.load(page))
    return page.render(
        "buckets/overview.html",
        bucket=page.params["bucket"],
        summary=summary,
        settings=settings,
        tags=[] if tagging is None else tags_in(tagging.xml),
    )
