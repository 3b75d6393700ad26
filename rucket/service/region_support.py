"""Reports which other regions cannot store IAM records yet."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.state.notes import RAW, Note

if TYPE_CHECKING:
    from collections.abc import Iterable

    from rucket.ports.index import Snapshot

REGION_STREAM_PREFIX: Final = "geo/"
"""The prefix that is added to a region's name to form its replication stream name."""

LACKS_IAM: Final = Note(REGION_STREAM_PREFIX + "*", b"lacks-iam", RAW, None)
"""Exists if the region's cluster version cannot store IAM records."""


def regions_without_iam_records(snapshot: Snapshot, regions: Iterable[str]) -> list[str]:
    """Returns the regions that, at the last handshake, could not store IAM records."""
    return [name for name in regions if LACKS_IAM.read(snapshot, REGION_STREAM_PREFIX + name)]
