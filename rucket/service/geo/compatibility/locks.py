"""Finds the locked versions that a peer below cluster version 7 cannot take back."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.feature_versions import CHECKED_REMOVALS_VERSION
from rucket.model.messages.region_messages import SentVersion
from rucket.state.versions.tombstones import defeats_deletion

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.model.messages.region_messages import Batch, RegionHandshake
    from rucket.ports.index import Snapshot


async def unreturnable_versions(
    batch: Batch,
    read: Callable[[Callable[[Snapshot], list[int]]], Awaitable[list[int]]],
    handshake: Callable[[], Awaitable[RegionHandshake]],
) -> list[int]:
    """Returns the indexes of the versions that a lock has kept here, but not in such a peer.

    The peer has a tombstone, and so reports the version as present.
    """
    kept = await read(
        lambda snapshot: [
            index
            for index, each in enumerate(batch.changes)
            if isinstance(each, SentVersion)
            and defeats_deletion(snapshot, batch.buckets[each.bucket].name, each.key, each.metadata)
        ]
    )
    return kept if kept and (await handshake()).cluster_version < CHECKED_REMOVALS_VERSION else []
