"""A cluster of several nodes in memory, for tests of what is said to one of them."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, override

from rucket.model.errors import MajorityLostError
from rucket.ports.cluster import (
    Backlog,
    BlobRedundancy,
    Cluster,
    ClusterView,
    LocatedBlob,
    MemberView,
    RepairBacklog,
)
from tests.unit.fakes import Node

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode
    from rucket.service.context import ServiceContext

MEMBERS = ("one", "two", "three")


class FakeCluster(Cluster):
    """Three nodes.

    Attributes:
        lost: why nobody leads; empty while the first does.
    """

    def __init__(self) -> None:
        self.lost = ""

    @override
    async def read_barrier(self) -> None:
        if self.lost:
            raise MajorityLostError(self.lost)

    @override
    async def view(self) -> ClusterView:
        others = "unreachable" if self.lost else "follower"
        members = tuple(MemberView(name, others, None) for name in MEMBERS)
        leader = "" if self.lost else MEMBERS[0]
        return ClusterView(MEMBERS[0], leader, 7, is_ready=not self.lost, members=members)


class FakeRepairBacklog(RepairBacklog):
    """Nodes that have nothing to do."""

    @override
    def backlogs(self) -> dict[str, Backlog]:
        return {}

    @override
    def redundancy(
        self, blob_ids: Sequence[BlobId], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        return []

    @override
    def redundancy_on_holders(
        self, blob_ids: Sequence[BlobId], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        return []

    @override
    def packed_blobs_on(self, name: str, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        return []

    @override
    def health(self) -> dict[str, str]:
        return {}

    @override
    def writable_nodes(self) -> set[str]:
        return set()

    @override
    def has_peer_with_log(self, names: Collection[str], after: int) -> bool:
        return False

    @override
    def locate(self, blob_ids: Sequence[BlobId]) -> list[LocatedBlob]:
        return []

    @override
    def moved_share(self, nodes: Sequence[ClusterNode]) -> float:
        return 0.0


def gateway_of(cluster: FakeCluster) -> ServiceContext:
    """A gateway of its first node; make it where a loop is running."""
    return replace(Node().gateway, cluster=cluster, repair_backlog=FakeRepairBacklog())
