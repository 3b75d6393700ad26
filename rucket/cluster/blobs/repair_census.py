"""Finds the sources of missing blobs, with requests to as few nodes as possible."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from rucket.cluster.blobs.census import (
    Census,
    full_spare_count,
    take_census,
)
from rucket.cluster.members import holders_of, slots_of
from rucket.cluster.slots import node_of
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Generator, Iterator, Sequence

    from rucket.cluster.blobs.missing_blobs import MissingBlobs
    from rucket.cluster.blobs.repair_ports import RepairPorts
    from rucket.cluster.blobs.repair_queue import RepairQueue
    from rucket.model.names import BlobId


class RepairCensus:
    """Takes the census of blobs that are in the list of missing blobs."""

    def __init__(self, ports: RepairPorts, missing: MissingBlobs, queue: RepairQueue) -> None:
        self._ports = ports
        self._missing = missing
        self._queue = queue

    def take(self, blob_ids: Sequence[BlobId]) -> Generator[int, None, list[Census]]:
        """Finds out which nodes have each blob.

        The nodes most likely to have a blob are asked first. The remaining nodes are asked only if
        those responses are not enough to plan the blob's repair.
        """
        likely = {blob_id: self._likely_nodes(blob_id) for blob_id in blob_ids}
        censuses = [Census(blob_id) for blob_id in blob_ids]
        yield from self._query_nodes(censuses, lambda name, each: name in likely[each])
        inconclusive = [census for census in censuses if not self._is_sufficient(census)]
        yield from self._query_nodes(inconclusive, lambda name, each: name not in likely[each])
        return censuses

    def _query_nodes(
        self, censuses: Sequence[Census], is_requested: Callable[[str, BlobId], bool]
    ) -> Iterator[int]:
        """Queries the nodes concurrently, and adds their responses to the censuses."""
        local, members = self._ports.local, self._ports.members
        by_blob = {census.blob_id: census for census in censuses}

        def query(node: str) -> list[Census]:
            blob_ids = [each for each in by_blob if is_requested(node, each)]
            return take_census(local, members, blob_ids, lambda name, _: name == node)

        nodes = [members.local_name, *(peer.name for peer in members.peers)] if censuses else []
        for response in itertools.chain.from_iterable((yield from self._queue.map(query, nodes))):
            by_blob[response.blob_id].add(response)

    def _likely_nodes(self, blob_id: BlobId) -> set[str]:
        members = self._ports.members
        if coding_of(blob_id) is not None:
            return {members.local_name, *holders_of(members.map, blob_id)}
        return {
            members.local_name,
            *members.map.ranked(blob_id)[: members.map.policy.replica_count + 1],
        }

    def _is_sufficient(self, census: Census) -> bool:
        """Returns whether a blob's repair can be planned without asking the remaining nodes."""
        members, blob_id = self._ports.members, census.blob_id
        if census.spare_count < 0 or self._missing[blob_id].has_failed:
            return False
        if census.spare_count >= full_spare_count(blob_id, members.map.policy.replica_count):
            return True
        if not members.is_rebalancing_enabled:
            return False
        # If each other holder has a distinct fragment, only this node's numbers are left to build.
        other_holders = [
            slot for slot in slots_of(members.map, blob_id) if node_of(slot) != members.local_name
        ]
        return coding_of(blob_id) is None or census.is_complete_on(other_holders)
