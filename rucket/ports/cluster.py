"""The cluster that a node belongs to, where it has several, as everything above may know it."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode


UNREACHABLE: Final = "unreachable"


class MemberView(msgspec.Struct, frozen=True):
    """A member, as another one sees it.

    Attributes:
        role: leader, follower, learner (it doesn't vote) or unreachable.
        behind_entries: how many entries of the replicated log it hasn't confirmed, as far as the
            node that was asked knows: the leader knows it of all.
        is_voter: whether it is one of those whose majority decides.
        clock_ms: how far its clock is ahead of those of the voters' majority; None where that isn't
            known.
        newest_version: the newest cluster version that its release knows; 0 where that isn't known.
    """

    name: str
    role: str
    behind_entries: int | None
    is_voter: bool = False
    clock_ms: int | None = None
    newest_version: int = 0


class ClusterView(msgspec.Struct, frozen=True):
    """A cluster, as one of its nodes sees it.

    Attributes:
        leader: who leads; empty if it knows of nobody.
        term: goes up with each election.
        is_ready: whether the node has what the cluster has, and can read and write.
        trouble: why it isn't, as far as the node knows.
        cluster_version: whose rules count (`rucket.state.cluster_version`); 0 from a node that
            hasn't looked.
        upgrade: why newer rules don't count yet, as far as the node knows; empty where there are
            none.
        out: nodes that have been away for so long that others keep what they should.
        maintenance: until when it was announced, in Unix milliseconds, by node.
    """

    node: str
    leader: str
    term: int
    is_ready: bool
    members: tuple[MemberView, ...]
    trouble: str = ""
    cluster_version: int = 0
    upgrade: str = ""
    out: tuple[str, ...] = ()
    maintenance: dict[str, int] = {}


class NodeWork(msgspec.Struct, frozen=True, array_like=True):
    """The backlog of a node, until all its replicas are in their place.

    Attributes:
        missing_blobs, missing_bytes: that it lacks, as far as it knows. The node that leads counts
            as such the blobs that it has to write anew for all.
        surplus_blobs: that it has, and others should.
        unseen_records: so many records of the log are still to be looked at, and one more until all
            that the node should have was compared with what it has.
    """

    missing_blobs: int = 0
    missing_bytes: int = 0
    surplus_blobs: int = 0
    unseen_records: int = 0


class NodeReport(msgspec.Struct, frozen=True):
    """What the maintenance process of a node reports to its peers.

    Attributes:
        counted_placement: the fingerprint of the placement for which `work` is a complete count.
            None while the node is still counting, so that `work` is only a lower bound.
        down: the peers that this node cannot reach.
        has_storage: whether at least one of the node's devices accepts blobs.
    """

    work: NodeWork = NodeWork(unseen_records=1)
    counted_placement: int | None = None
    down: tuple[str, ...] = ()
    has_storage: bool = True


class Backlog(msgspec.Struct, frozen=True):
    """The repair backlog of a node.

    Attributes:
        is_counting: whether the node has not finished counting its missing blobs.
    """

    work: NodeWork
    is_counting: bool = False

    @property
    def is_known(self) -> bool:
        """False if `work` shows no missing blobs only because the count is incomplete."""
        return not self.is_counting or self.work.missing_blobs > 0


class BlobRedundancy(msgspec.Struct, frozen=True):
    """How many distinct fragments or replicas of a blob the reachable nodes hold.

    Attributes:
        required_count: the number that a read needs.
        target_count: the number that a fully redundant blob has.
        present_count: the number on all nodes that responded.
        remaining_count: the number without the nodes that were excluded.
        is_affected: whether an excluded node holds part of the blob, or did not respond.
        unreachable: the nodes that did not respond.
    """

    blob_id: bytes
    required_count: int
    target_count: int
    present_count: int
    remaining_count: int
    is_affected: bool = False
    unreachable: tuple[str, ...] = ()


@enum.unique
class HolderState(enum.StrEnum):
    """The state of a blob's replica on a node."""

    PRESENT = "present"
    """The copy or fragment that it should have."""

    MISSING = "missing"
    """Not what it should."""

    UNREACHABLE = "unreachable"
    """It should have something, and doesn't answer."""

    SURPLUS = "surplus"
    """Something that another node should have; it is kept until that one does."""


class Holder(msgspec.Struct, frozen=True):
    """A node that has something of a blob, or should.

    Attributes:
        node: empty where there are too few nodes for a fragment.
        fragment: its number; None for a copy.
    """

    node: str
    state: HolderState
    fragment: int | None = None


class LocatedBlob(msgspec.Struct, frozen=True):
    """Where a blob is.

    Attributes:
        blob_id: as hexadecimal digits.
        kept_as: ``copies``, or data and parity of its fragments, ``8+4``.
    """

    blob_id: str
    kept_as: str
    holders: tuple[Holder, ...]


class RepairBacklog(Protocol):
    """The backlog of all nodes."""

    def work(self) -> dict[str, Backlog]:
        """The backlog of each node, by name. Blocks.

        This node counts the missing blobs of an unreachable node. The unreachable node is left out
        until that count is complete.
        """
        ...

    def redundancy(
        self, blob_ids: Sequence[BlobId], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        """Asks `nodes` which fragments and replicas of some blobs they hold. Blocks."""
        ...

    def health(self) -> dict[str, str]:
        """How well all nodes are, as this one sees it: healthy, warning or failed. Doesn't
        block.
        """
        ...

    def writable(self) -> set[str]:
        """The nodes that respond and have a device that accepts blobs. Blocks."""
        ...

    def locate(self, blob_ids: Sequence[BlobId]) -> list[LocatedBlob]:
        """Which nodes have some blobs, and which should. Blocks."""
        ...

    def moved_share(self, nodes: Sequence[ClusterNode]) -> float:
        """Which share of all that is kept would have to move if these were the nodes."""
        ...


class Cluster(Protocol):
    """The way to the other nodes."""

    async def read_barrier(self) -> None:
        """Returns when the index of this node shows everything that was acknowledged by any node
        before the call.

        Raises:
            MajorityLostError: too few members can be reached to know.
            DeviceUnavailableError: this node has no room for what the others have.
            CommitUnknownError: no answer in time.
        """
        ...

    async def view(self) -> ClusterView:
        """How the node sees its cluster now.

        Raises:
            CommitUnknownError: no answer in time.
        """
        ...
