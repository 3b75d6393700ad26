"""Reports the missing and surplus replicas and fragments of all nodes, and locates blobs."""

from __future__ import annotations

from contextlib import suppress
from itertools import chain
from typing import TYPE_CHECKING, override

import msgspec

from rucket.cluster.blobs.census import REPLICA, full_spare_count, required_count, take_census
from rucket.cluster.blobs.fragment_plan import fragment_keepers, fragments_to_build
from rucket.cluster.blobs.group_census import census_of_holders
from rucket.cluster.erasure import Profile
from rucket.cluster.members import holders_of, slots_of
from rucket.cluster.placement import GROUP_COUNT, group_of, placement_nodes
from rucket.cluster.slots import node_of
from rucket.model.algorithms.health import Health
from rucket.model.errors import DeviceError
from rucket.model.messages.holding_messages import SEGMENTS_PER_REQUEST_MAX
from rucket.ports.cluster import (
    Backlog,
    BlobRedundancy,
    Holder,
    HolderState,
    LocatedBlob,
    NodeWork,
    RepairBacklog,
)
from rucket.store.blobs.blob_ids import coding_of, packed_runs

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode
    from rucket.ports.cluster import NodeReport
    from rucket.ports.replicas import ReplicaStore

_SAMPLED_GROUPS = 512


class ClusterRepairBacklog(RepairBacklog):
    """Implements the `RepairBacklog` port.

    Args:
        local_report: Returns the report of this node. This call blocks.
        missing_by_node: Returns the number of missing blobs for each node that is down. This call
            blocks.
        store: The local blob store.
    """

    def __init__(
        self,
        members: Members,
        local_report: Callable[[], NodeReport],
        missing_by_node: Callable[[], Mapping[str, int]],
        store: ReplicaStore,
    ) -> None:
        self._members = members
        self._local_report = local_report
        self._missing_by_node = missing_by_node
        self._store = store

    @override
    def backlogs(self) -> dict[str, Backlog]:
        found = {self._members.local_name: self._backlog(self._local_report())}
        for peer in self._members.peers:
            try:
                found[peer.name] = self._backlog(peer.report())
            except DeviceError:
                continue
        missing_by_node = self._missing_by_node()
        # Placement assigns no blobs to a node that is marked out, so the count that the node
        # reports omits its fragments.
        for name in self._members.out & found.keys():
            backlog = found[name]
            missing_count = backlog.work.missing_blobs + missing_by_node.get(name, 0)
            work = msgspec.structs.replace(backlog.work, missing_blobs=missing_count)
            found[name] = Backlog(
                work, is_counting=backlog.is_counting or name not in missing_by_node
            )
        return {name: Backlog(NodeWork(count)) for name, count in missing_by_node.items()} | found

    def _backlog(self, report: NodeReport) -> Backlog:
        is_counting = report.counted_placement != self._members.map.fingerprint
        if is_counting and report.counted_placement is not None:  # The placement has changed.
            return Backlog(report.work, is_counting)
        return Backlog(report.work, is_counting, report.known_progress)

    @override
    def redundancy(
        self, blob_ids: Sequence[BlobId], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        censuses = take_census(self._store, self._members, blob_ids, lambda name, _: name in nodes)
        return self._redundancy(censuses, nodes, excluded)

    @override
    def redundancy_on_holders(
        self, blob_ids: Sequence[BlobId], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        members, cluster_map = self._members, self._members.map
        censuses = census_of_holders(
            self._store, members, cluster_map, blob_ids, nodes.__contains__
        )
        for census in censuses:
            census.unreachable.update(set(nodes) - set(holders_of(cluster_map, census.blob_id)))
        return self._redundancy(censuses, nodes, excluded)

    @override
    def packed_blobs_on(self, name: str, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        # A node responds from the summaries of its segments and mirrors, so it misses a header that
        # has been damaged silently since the last scrub. The result must never justify a deletion.
        members = self._members
        peer = next((each for each in members.peers if each.name == name), None)
        if name != members.local_name and (peer is None or peer.is_unreachable):
            return []
        holder, cluster_map = peer or self._store, members.map
        runs = [
            run
            for _, run in packed_runs(blob_ids)
            if name in cluster_map.holders_in(group_of(run[0]))
        ]
        held: list[BlobId] = []
        with suppress(DeviceError):
            for start in range(0, len(runs), SEGMENTS_PER_REQUEST_MAX):
                batch = runs[start : start + SEGMENTS_PER_REQUEST_MAX]
                held += holder.held_packed(list(chain.from_iterable(batch)))
        return held

    def _redundancy(
        self, censuses: Sequence[Census], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        members = self._members
        # A node that was added a moment ago has no client yet.
        unqueried = set(nodes) - {members.local_name, *(peer.name for peer in members.peers)}
        replica_count = min(members.map.policy.replica_count, len(members.map.nodes))
        return [
            BlobRedundancy(
                census.blob_id,
                required_count=required,
                target_count=required + full_spare_count(census.blob_id, replica_count),
                present_count=census.count(),
                remaining_count=census.count(without=excluded),
                is_affected=not unreachable.union(census.nodes).isdisjoint(excluded),
                unreachable=tuple(sorted(unreachable)),
                holders=tuple(map(node_of, census.fragment_numbers)),
            )
            for census in censuses
            for required in [required_count(census.blob_id)]
            for unreachable in [census.unreachable | unqueried]
        ]

    @override
    def health(self) -> dict[str, str]:
        found = {self._members.local_name: Health.HEALTHY}
        for peer in self._members.peers:
            healthy = Health.WARNING if peer.is_unhealthy else Health.HEALTHY
            found[peer.name] = Health.FAILED if peer.is_unreachable else healthy
        return {name: health.value for name, health in found.items()}

    @override
    def writable_nodes(self) -> set[str]:
        is_writable = self._local_report().has_storage and self._store.replica_space_bytes()
        found = {self._members.local_name} if is_writable else set()
        for peer in self._members.peers:
            with suppress(DeviceError):
                if peer.report().has_storage and peer.space_bytes:
                    found.add(peer.name)
        return found

    @override
    def has_peer_with_log(self, names: Collection[str], after: int) -> bool:
        for peer in self._members.peers:
            with suppress(DeviceError):
                if peer.name in names and peer.read_log(after):
                    return True
        return False

    @override
    def locate(self, blob_ids: Sequence[BlobId]) -> list[LocatedBlob]:
        return locate_blobs(self._members, self._store, blob_ids)

    @override
    def moved_share(self, nodes: Sequence[ClusterNode]) -> float:
        """Estimates the fraction of replicas that would move if the cluster had the given nodes.

        A similar fraction of the fragments would move.
        """
        before = self._members.map
        after = before.with_nodes(placement_nodes(nodes))
        groups = range(0, GROUP_COUNT, GROUP_COUNT // _SAMPLED_GROUPS)
        moved = sum(
            len(set(after.holders_in(each)) - set(before.holders_in(each))) for each in groups
        )
        return moved / (len(groups) * before.policy.replica_count)


def locate_blobs(
    members: Members, local: ReplicaStore, blob_ids: Sequence[BlobId]
) -> list[LocatedBlob]:
    """Asks all nodes which of the blobs they hold. Blocks for a bounded time per node."""
    return [_locate(members, census) for census in take_census(local, members, blob_ids)]


def _locate(members: Members, census: Census) -> LocatedBlob:
    blob_id = census.blob_id
    coding, names = coding_of(blob_id), slots_of(members.map, blob_id)
    holders = (
        _replica_holders(names, census) if coding is None else _fragment_holders(names, census)
    )
    present = {holder.node for holder in holders if holder.state is HolderState.PRESENT}
    holders += [
        Holder(name, HolderState.SURPLUS, None if number == REPLICA else number)
        for name, number in census.fragment_numbers.items()
        if name not in present
    ]
    holders = [msgspec.structs.replace(each, node=node_of(each.node)) for each in holders]
    layout = "copies" if coding is None else str(Profile(*coding))
    return LocatedBlob(blob_id.hex(), layout, tuple(holders))


def _replica_holders(names: Sequence[str], census: Census) -> list[Holder]:
    return [
        Holder(
            name,
            HolderState.PRESENT if name in census.fragment_numbers else _absent_state(name, census),
        )
        for name in names
    ]


def _fragment_holders(names: Sequence[str], census: Census) -> list[Holder]:
    """Returns, for each fragment number, the node that holds or will build that fragment."""
    keepers = fragment_keepers(names, census)
    if "" in names:  # Until the blob is re-encoded, it needs the fragments on leaving nodes too.
        keepers = {number: name for name, number in census.fragment_numbers.items()} | keepers
    builders = {number: name for name, number in fragments_to_build(names, census).items()}
    return [
        Holder(keepers[number], HolderState.PRESENT, number)
        if number in keepers
        else Holder(
            builders.get(number, ""), _absent_state(builders.get(number, ""), census), number
        )
        for number in range(len(names))
    ]


def _absent_state(name: str, census: Census) -> HolderState:
    return HolderState.UNREACHABLE if node_of(name) in census.unreachable else HolderState.MISSING
