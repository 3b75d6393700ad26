"""Deletes this node's replica or fragment of a live blob when other nodes provide full redundancy.

Blobs that no object needs are deleted by `rucket.blob_deletion` instead.

Two nodes that follow different placements could each delete their file, because each assumes that
the other keeps a copy. A node therefore deletes only while its index is current, and only after its
placement has been unchanged for `SETTLED_S`. By then, no node with a current index follows an older
placement.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.blobs.census import fragment_number_of, full_spare_count, take_census
from rucket.cluster.blobs.fragment_plan import fragment_keepers
from rucket.cluster.blobs.group_census import census_of_holders
from rucket.cluster.erasure import HEADER_SIZE_BYTES
from rucket.cluster.members import slots_of
from rucket.cluster.slots import file_in, slot_name
from rucket.model.identifiers.slot_ids import blob_of
from rucket.ports.replicas import BlobHead
from rucket.store.blobs.failover_readers import UNREADABLE

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.cluster.placement import ClusterMap
    from rucket.model.names import BlobId
    from rucket.ports.clock import Clock
    from rucket.ports.replicas import ReplicaStore

SETTLED_S: Final = 30.0
"""How long the placement must be unchanged before surplus files are deleted. The value must exceed
`rucket.daemon.membership.index_freshness.AGE_S_MAX`, which is the maximum age of an index that
counts as current.
"""

CENSUS_AGE_S_MAX: Final = 15.0
"""How long the responses of a blob's holders remain valid. A process that was paused for longer
asks the holders again before it deletes anything.
"""


def is_counted(
    local: ReplicaStore, members: Members, clock: Clock, file_id: BlobId, header: bytes
) -> bool:
    """Returns whether a recent census finds the fragment that starts with `header` in any slot."""
    started_s = clock.monotonic_s()
    (census,) = take_census(local, members, [blob_of(file_id)])
    if header == UNREADABLE:
        is_found = census.spare_count >= full_spare_count(file_id, members.map.policy.replica_count)
    else:
        number = fragment_number_of(file_id, BlobHead(0, header))
        is_found = number in census.fragment_numbers.values()
    return is_found and clock.monotonic_s() - started_s <= CENSUS_AGE_S_MAX


def is_surplus(local: ReplicaStore, members: Members, file_id: BlobId) -> bool:
    """Returns whether a local file belongs on another node, and all holders have their files."""
    holders = slots_of(members.map, blob_of(file_id))
    if slot_name(members.local_name, file_id) in holders:
        return False
    return take_census(local, members, [blob_of(file_id)])[0].is_complete_on(holders)


@dataclass(frozen=True, slots=True)
class _Evidence:
    """The result of querying a blob's holders, with the placement used and the start time."""

    census: Census
    cluster_map: ClusterMap
    started_s: float


class SurplusDeletion:
    """Deletes surplus replicas and fragments after checking that each deletion is safe.

    The methods block and are not thread-safe.

    Args:
        local: the local blob store.
        is_current: whether this node has recently confirmed that it knows the cluster's placement.
        inspect: receives a blob that was deleted just as the placement changed. Repair runs
            concurrently, and may already have counted the blob as present under the new placement.
    """

    def __init__(
        self,
        local: ReplicaStore,
        members: Members,
        clock: Clock,
        is_current: Callable[[], bool],
        inspect: Callable[[BlobId], None] = lambda _: None,
    ) -> None:
        self._local = local
        self._members = members
        self._clock = clock
        self._is_current = is_current
        self._inspect = inspect
        self._map = members.map
        self._changed_s = clock.monotonic_s()

    def is_settled(self) -> bool:
        """Returns whether the placement has been stable for long enough to allow deletions.

        Call this method regularly, because the waiting period starts when a call detects a change.
        """
        now_s = self._clock.monotonic_s()
        if self._map is not self._members.map or not self._is_current():
            self._map, self._changed_s = self._members.map, now_s
            return False
        return now_s - self._changed_s >= SETTLED_S

    def remove_surplus(self, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        """Deletes the local files that belong on other nodes, and returns the files that were kept.

        A file is deleted only if every holder has just confirmed that it has a replica or a
        distinct fragment, so the blob is fully redundant without this file. A blob that has more
        fragments than the cluster has slots never meets this condition.

        Args:
            blob_ids: File IDs.
        """
        retained = []
        for file_id, evidence in zip(blob_ids, self._query_holders(blob_ids), strict=True):
            census, slot = evidence.census, slot_name(self._members.local_name, file_id)
            holders = slots_of(evidence.cluster_map, census.blob_id)
            if slot not in holders and census.is_complete_on(holders):
                with self._local.own([file_id]) as owned:
                    if owned and self._delete(slot, evidence):
                        continue
            retained.append(file_id)
        return retained

    def remove_duplicate(self, blob_id: BlobId) -> bool:
        """Deletes the local file with this ID if another holder keeps the same fragment.

        This is safe because the number of distinct fragments stays the same, and because the other
        holder never deletes its fragment as a duplicate (`fragment_keepers`).

        The caller must own the blob. Returns whether the slot is free. A different fragment on
        another local disk is kept.
        """
        (evidence,) = self._query_holders([blob_id])
        census, slot = evidence.census, slot_name(self._members.local_name, blob_id)
        holders = slots_of(evidence.cluster_map, census.blob_id)
        if slot not in holders or slot not in census.fragment_numbers:
            return False
        number = census.fragment_numbers[slot]
        if fragment_keepers(holders, census)[number] == slot:
            return False
        head = self._local.head_of(blob_id, HEADER_SIZE_BYTES)
        if head is None or fragment_number_of(blob_id, head) != number:
            return False
        return self._delete(slot, evidence, head.data)

    def _query_holders(self, file_ids: Sequence[BlobId]) -> list[_Evidence]:
        cluster_map, started_s = self._members.map, self._clock.monotonic_s()
        blob_ids = list(dict.fromkeys(map(blob_of, file_ids)))
        censuses = census_of_holders(self._local, self._members, cluster_map, blob_ids)
        by_blob = dict(zip(blob_ids, censuses, strict=True))
        return [_Evidence(by_blob[blob_of(each)], cluster_map, started_s) for each in file_ids]

    def _delete(self, slot: str, evidence: _Evidence, header: bytes | None = None) -> bool:
        is_fresh = self._clock.monotonic_s() - evidence.started_s <= CENSUS_AGE_S_MAX
        if not (self.is_settled() and evidence.cluster_map is self._map and is_fresh):
            return False
        file_id, is_free = file_in(slot, evidence.census.blob_id), True
        if header is None:
            self._local.delete(file_id)
        else:
            is_free = self._local.delete_fragment(file_id, header)
        if self._members.map is not evidence.cluster_map:
            self._inspect(evidence.census.blob_id)
        return is_free
