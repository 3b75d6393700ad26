"""Finds the buckets that have a given configuration document. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.state.rows import BUCKET

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot

_ROWS_PER_SCAN: Final = 1000


def buckets_with(snapshot: Snapshot, configuration: str) -> Iterator[BucketInfo]:
    """Yields the buckets with the given configuration document, in name order.

    Reads every bucket row.
    """
    start, name = b"", configuration.encode()
    while rows := snapshot.scan(Table.BUCKETS, start, None, _ROWS_PER_SCAN):
        for _, value in rows:
            # Searching the encoded row first avoids decoding most rows.
            if name in value and configuration in (bucket := BUCKET.decode(value)).configurations:
                yield bucket
        start = rows[-1][0] + b"\0"
