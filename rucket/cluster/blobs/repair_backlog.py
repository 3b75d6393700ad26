"""Reports the missing and surplus replicas and fragments of all nodes, and locates blobs."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

import msgspec
from typing_extensions import override

from rucket.cluster.blobs.census import REPLICA, full_spare, required_count, take_census
from rucket.cluster.blobs.fragment_plan import fragment_keepers, fragments_to_build
from rucket.cluster.blobs.group_census import census_of_holders
from rucket.cluster.erasure import Profile
from rucket.cluster.members import counted_nodes, holders_of
from rucket.cluster.placement import GROUP_COUNT
from rucket.model.errors import DeviceError
from rucket.model.health import Health
from rucket.ports.cluster import (
    Backlog,
    BlobRedundancy,
    Holder,
    HolderState,
    LocatedBlob,
    NodeWork,
    RepairBacklog,
)
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode
    from rucket.ports.cluster import NodeReport
    from rucket.ports.replicas import BlobPeer, ReplicaStore

_SAMPLED_GROUPS = 512


class ClusterRepairBacklog(RepairBacklog):
    """Implements the `RepairBacklog` port.

    Args:
        own: Returns the report of this node. Blocks.
        absent: Returns the number of missing blobs for each node that is down. Blocks.
        store: The local blob store.
    """

    def __init__(
        self,
        members: Members,
        own: Callable[[], NodeReport],
        absent: Callable[[], Mapping[str, int]],
        store: ReplicaStore,
    ) -> None:
        self._members = members
        self._own = own
        self._absent = absent
        self._store = store

    @override
    def work(self) -> dict[str, Backlog]:
        found = {self._members.own: self._backlog(self._own())}
        for member in self._members.others:
            try:
                found[member.name] = self._backlog_of(member)
            except DeviceError:
                continue
        absent = self._absent()
        # Placement assigns no blobs to a node that is marked out, so the count that the node
        # reports omits its fragments.
        for name in self._members.out & found.keys():
            own = found[name]
            missing_count = own.work.missing_blobs + absent.get(name, 0)
            work = msgspec.structs.replace(own.work, missing_blobs=missing_count)
            found[name] = Backlog(work, is_counting=own.is_counting or name not in absent)
        return {name: Backlog(NodeWork(count)) for name, count in absent.items()} | found

    def _backlog(self, report: NodeReport) -> Backlog:
        return Backlog(report.work, report.counted_placement != self._members.map.fingerprint)

    def _backlog_of(self, member: BlobPeer) -> Backlog:
        report = member.report()
        if report is not None:
            return self._backlog(report)
        work = member.work()
        return Backlog(work, is_counting=work.unseen_records > 0)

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

    def _redundancy(
        self, censuses: Sequence[Census], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        members = self._members
        # A node that was added a moment ago has no client yet.
        unasked = set(nodes) - {members.own, *(member.name for member in members.others)}
        copy_count = min(members.map.policy.copy_count, len(members.map.nodes))
        return [
            BlobRedundancy(
                census.blob_id,
                required_count=required,
                target_count=required + full_spare(census.blob_id, copy_count),
                present_count=census.count(),
                remaining_count=census.count(without=excluded),
                is_affected=not unreachable.union(census.numbers).isdisjoint(excluded),
                unreachable=tuple(sorted(unreachable)),
            )
            for census in censuses
            for required in [required_count(census.blob_id)]
            for unreachable in [census.unreachable | unasked]
        ]

    @override
    def health(self) -> dict[str, str]:
        found = {self._members.own: Health.HEALTHY}
        for member in self._members.others:
            healthy = Health.WARNING if member.is_unwell else Health.HEALTHY
            found[member.name] = Health.FAILED if member.is_unreachable else healthy
        return {name: health.value for name, health in found.items()}

    @override
    def writable(self) -> set[str]:
        found = {self._members.own} if self._own().has_storage else set()
        for member in self._members.others:
            with suppress(DeviceError):
                # An earlier release has no report, and leaves lost devices out of its capacity.
                report = member.report()
                if report.has_storage if report else member.room().size_bytes:
                    found.add(member.name)
        return found

    @override
    def locate(self, blob_ids: Sequence[BlobId]) -> list[LocatedBlob]:
        return locate_blobs(self._members, self._store, blob_ids)

    @override
    def moved_share(self, nodes: Sequence[ClusterNode]) -> float:
        """Estimates the fraction of replicas that would move if the cluster had the given nodes.

        A similar fraction of the fragments would move.
        """
        before = self._members.map
        after = before.with_nodes(counted_nodes(nodes))
        groups = range(0, GROUP_COUNT, GROUP_COUNT // _SAMPLED_GROUPS)
        moved = sum(
            len(set(after.holders_in(each)) - set(before.holders_in(each))) for each in groups
        )
        return moved / (len(groups) * before.policy.copy_count)


def locate_blobs(
    members: Members, own: ReplicaStore, blob_ids: Sequence[BlobId]
) -> list[LocatedBlob]:
    """Asks all nodes which of the blobs they hold. Blocks for a bounded time per node."""
    return [_locate(members, census) for census in take_census(own, members, blob_ids)]


def _locate(members: Members, census: Census) -> LocatedBlob:
    blob_id = census.blob_id
    coding, names = coding_of(blob_id), holders_of(members.map, blob_id)
    holders = (
        _replica_holders(names, census) if coding is None else _fragment_holders(names, census)
    )
    present = {holder.node for holder in holders if holder.state is HolderState.PRESENT}
    holders += [
        Holder(name, HolderState.SURPLUS, None if number == REPLICA else number)
        for name, number in census.numbers.items()
        if name not in present
    ]
    kept_as = "copies" if coding is None else str(Profile(*coding))
    return LocatedBlob(blob_id.hex(), kept_as, tuple(holders))


def _replica_holders(names: Sequence[str], census: Census) -> list[Holder]:
    return [
        Holder(name, HolderState.PRESENT if name in census.numbers else _absence(name, census))
        for name in names
    ]


def _fragment_holders(names: Sequence[str], census: Census) -> list[Holder]:
    """Returns, for each fragment number, the node that holds or will build that fragment."""
    keepers = fragment_keepers(names, census)
    if "" in names:  # Until the blob is re-encoded, it needs the fragments on leaving nodes too.
        keepers = {number: name for name, number in census.numbers.items()} | keepers
    builders = {number: name for name, number in fragments_to_build(names, census).items()}
    return [
        Holder(keepers[number], HolderState.PRESENT, number)
        if number in keepers
        else Holder(builders.get(number, ""), _absence(builders.get(number, ""), census), number)
        for number in range(len(names))
    ]


def _absence(name: str, census: Census) -> HolderState:
    return HolderState.UNREACHABLE if name in census.unreachable else HolderState.MISSING
