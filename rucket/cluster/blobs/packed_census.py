"""Asks a node which packed blobs it holds, at a cost of a few disk reads per segment.

The node responds from the summaries of its segments and mirrors, so it misses a header that has
been damaged silently since the last scrub. The result must therefore never justify a deletion.
"""

from __future__ import annotations

from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING

from rucket.cluster.placement import group_of
from rucket.model.errors import DeviceError
from rucket.model.messages.holding_messages import SEGMENTS_PER_REQUEST_MAX
from rucket.store.blobs.blob_ids import packed_runs

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.replicas import ReplicaStore


def packed_blobs_on(
    local: ReplicaStore, members: Members, name: str, blob_ids: Sequence[BlobId]
) -> list[BlobId]:
    """See `RepairBacklog.packed_blobs_on`."""
    peer = next((each for each in members.peers if each.name == name), None)
    if name != members.local_name and (peer is None or peer.is_unreachable):
        return []
    holder, cluster_map = peer or local, members.map
    runs = [
        run for _, run in packed_runs(blob_ids) if name in cluster_map.holders_in(group_of(run[0]))
    ]
    held: list[BlobId] = []
    with suppress(DeviceError):
        for start in range(0, len(runs), SEGMENTS_PER_REQUEST_MAX):
            batch = runs[start : start + SEGMENTS_PER_REQUEST_MAX]
            held += holder.held_packed(list(chain.from_iterable(batch)))
    return held
