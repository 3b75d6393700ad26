"""The port through which a node reads the state and repair status of a multi-node cluster."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from rucket.model.identifiers.slot_ids import StripeLayout  # noqa: TC001 -- msgspec reads annotations

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Sequence

    from rucket.model.names import BlobId
    from rucket.model.records import ClusterNode


UNREACHABLE: Final = "unreachable"
VOTING_ROLES: Final = ("leader", "follower")


class MemberView(msgspec.Struct, frozen=True):
    """The state of a node as seen by another node.

    Attributes:
        role: leader, follower, learner (non-voting) or unreachable.
        behind_entries: the number of Raft log entries that the node has not acknowledged, if the
            reporting node knows it. The leader knows it for all nodes.
        is_voter: whether the node is a Raft voter.
        clock_ms: how far the node's clock is ahead of the majority of voters, or None if unknown.
        newest_version: the newest cluster version that the node's release supports, or 0 if
            unknown.
    """

    name: str
    role: str
    behind_entries: int | None
    is_voter: bool = False
    clock_ms: int | None = None
    newest_version: int = 0


class DatabaseView(msgspec.Struct, frozen=True):
    """The state of the metadata database as seen by a node.

    Attributes:
        read_error: why the node cannot read from the database. Empty if it can.
        commit_error: why the cluster's commits fail although reads work. Empty if they succeed.
    """

    read_error: str = ""
    commit_error: str = ""


class ClusterView(msgspec.Struct, frozen=True):
    """The state of the cluster as seen by a node.

    Attributes:
        leader: the name of the leader, or empty if unknown.
        term: the Raft term, which increases with each election.
        is_ready: whether the node has caught up with the cluster and can read and write.
        trouble: the reason that the node is not ready, if known.
        cluster_version: the active cluster version (`rucket.state.cluster_version`), or 0 if the
            node has not read it.
        upgrade: the reason that a newer cluster version is not active yet, if known. Empty if there
            is no newer version.
        out: the nodes that have been down for so long that peers store their replicas.
        maintenance: the end of each node's maintenance window, in Unix milliseconds.
        deletions_held_by: the reason that jobs must not delete data. Empty if they may.
        database: None unless a database stores the metadata.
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
    deletions_held_by: str = ""
    database: DatabaseView | None = None

    @property
    def uses_raft(self) -> bool:
        """False if a database stores the cluster's metadata."""
        return self.database is None

    @property
    def voters(self) -> Sequence[MemberView]:
        """The nodes of which a majority is needed. Without designated voters, that is all nodes."""
        return [member for member in self.members if member.is_voter] or self.members


class Membership(Protocol):
    """The part of a node process that knows the other nodes and the leader."""

    @property
    def is_leader(self) -> bool:
        """Whether this node believes itself to be the leader."""
        ...

    @property
    def members(self) -> frozenset[str]:
        """The names of the nodes that can become the leader."""
        ...

    def set_nodes(self, nodes: Iterable[ClusterNode]) -> None:
        """Updates the nodes of the cluster."""
        ...

    def view(self) -> ClusterView:
        """Returns this node's view of the cluster."""
        ...


class NodeWork(msgspec.Struct, frozen=True, array_like=True):
    """The work that remains before all of a node's replicas are correctly placed.

    Attributes:
        missing_blobs, missing_bytes: the data that the node is known to lack. The leader also
            includes the blobs that it must re-encode for the cluster.
        surplus_blobs: the blobs on this node that belong on other nodes.
        unseen_records: the number of unchecked log records. A pending full comparison of expected
            and stored blobs counts as one extra record.
    """

    missing_blobs: int = 0
    missing_bytes: int = 0
    surplus_blobs: int = 0
    unseen_records: int = 0


class RepairProgress(msgspec.Struct, frozen=True):
    """How much a node still has to repair. None means that a value is unknown.

    Attributes:
        remaining_bytes: the size of all replicas and fragments that the node lacks. Unlike
            `NodeWork.missing_bytes`, it includes an estimate for the blobs that are not listed yet.
        bytes_per_s: the rate at which the node has recently stored repaired data.
        measured_ms: when the rate was measured.
    """

    remaining_bytes: int | None = None
    bytes_per_s: int | None = None
    measured_ms: int = 0


class RepairGaps(msgspec.Struct, frozen=True):
    """What a node's complete count of its missing blobs means for the redundancy of one blob.

    Attributes:
        placement: the fingerprint of the placement that the count is based on.
        replica_count, fragment_count: the most files that the node lacks of a single replicated or
            erasure-coded blob.
        lost_devices: the devices that were already lost when the node counted.
        layouts: the layouts of the cluster's erasure-coded blobs. A layout that is no longer in use
            stays listed until the node's next full comparison.
    """

    placement: int
    replica_count: int = 0
    fragment_count: int = 0
    lost_devices: tuple[int, ...] = ()
    layouts: tuple[StripeLayout, ...] = ()


class NodeReport(msgspec.Struct, frozen=True):
    """The status reported to peers by a node's maintenance process.

    Attributes:
        counted_placement: the fingerprint of the placement for which `work` is a complete count.
            This is None while the node is still counting, in which case `work` is only a lower
            bound.
        down: the peers that this node cannot reach.
        has_storage: whether at least one of the node's devices accepts blobs.
        awaits_first_count: whether the node has not completed a count since it started.
        absent: the number of unavailable replicas and fragments on each node that is down.
        gaps: None while the node is counting.
    """

    work: NodeWork = NodeWork(unseen_records=1)
    counted_placement: int | None = None
    down: tuple[str, ...] = ()
    has_storage: bool = True
    progress: RepairProgress = RepairProgress()
    awaits_first_count: bool = False
    absent: dict[str, int] = msgspec.field(default_factory=dict)
    gaps: RepairGaps | None = None

    @property
    def known_progress(self) -> RepairProgress:
        """The progress, which is unknown if the only missing blobs await re-encoding."""
        is_partial = self.work.missing_blobs > 0 and self.progress.remaining_bytes == 0
        return RepairProgress() if is_partial else self.progress


class Backlog(msgspec.Struct, frozen=True):
    """The repair backlog of a node.

    Attributes:
        is_counting: whether the node is still counting its missing blobs.
    """

    work: NodeWork
    is_counting: bool = False
    progress: RepairProgress = RepairProgress()

    @property
    def is_known(self) -> bool:
        """Whether the node has finished counting its missing blobs, or has already found some."""
        return not self.is_counting or self.work.missing_blobs > 0


class BlobRedundancy(msgspec.Struct, frozen=True):
    """How many of a blob's distinct fragments or replicas are stored on reachable nodes.

    Attributes:
        required_count: the number that a read needs.
        target_count: the number that a fully redundant blob has.
        present_count: the number on all nodes that responded.
        remaining_count: the number on the responding nodes that were not excluded.
        is_affected: whether an excluded node holds part of the blob, or did not respond.
        unreachable: the nodes that did not respond.
        holders: the node of each stored file.
    """

    blob_id: bytes
    required_count: int
    target_count: int
    present_count: int
    remaining_count: int
    is_affected: bool = False
    unreachable: tuple[str, ...] = ()
    holders: tuple[str, ...] = ()


@enum.unique
class HolderState(enum.StrEnum):
    """The state of a blob's replica on a node."""

    PRESENT = "present"
    """The node has its assigned replica or fragment."""

    MISSING = "missing"
    """The node lacks its assigned replica or fragment."""

    UNREACHABLE = "unreachable"
    """The node is assigned a replica or fragment but does not respond."""

    SURPLUS = "surplus"
    """The node holds data that is assigned to another node. The data is kept until the assigned
    node has stored it.
    """


class Holder(msgspec.Struct, frozen=True):
    """A node that stores, or should store, a replica or fragment of a blob.

    Attributes:
        node: empty if there are too few nodes to place the fragment.
        fragment: the fragment number, or None for a replica.
    """

    node: str
    state: HolderState
    fragment: int | None = None


class LocatedBlob(msgspec.Struct, frozen=True):
    """The locations of a blob.

    Attributes:
        blob_id: the ID in hexadecimal.
        kept_as: ``copies``, or the numbers of data and parity fragments, such as ``8+4``.
    """

    blob_id: str
    kept_as: str
    holders: tuple[Holder, ...]


class RepairBacklog(Protocol):
    """The repair backlog and health of all nodes."""

    def backlogs(self) -> dict[str, Backlog]:
        """The backlog of each node, by name. This call blocks.

        If a peer is unreachable, this node counts the missing blobs on the peer's behalf. The peer
        is omitted from the result until that count is complete.
        """
        ...

    def redundancy(
        self, blob_ids: Sequence[BlobId], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        """Asks `nodes` which fragments and replicas of the given blobs they hold.

        This call blocks.
        """
        ...

    def redundancy_on_holders(
        self, blob_ids: Sequence[BlobId], nodes: Collection[str], excluded: Collection[str]
    ) -> list[BlobRedundancy]:
        """Like `redundancy`, but queries only the nodes that are assigned to each blob's placement
        group. This call blocks.

        The other nodes are reported as unreachable, so all counts are lower bounds.
        """
        ...

    def packed_blobs_on(self, name: str, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        """Returns the packed blobs that a node is assigned and confirms. This call blocks.

        The node may hold further blobs. `blob_ids` must be sorted, and must fit into a request
        (`rucket.model.messages.holding_messages`).
        """
        ...

    def health(self) -> dict[str, str]:
        """Returns this node's view of each node's health: healthy, warning or failed.

        Does not block.
        """
        ...

    def writable_nodes(self) -> set[str]:
        """Returns the reachable nodes that have a working device with free space.

        This call blocks.
        """
        ...

    def has_peer_with_log(self, names: Collection[str], after: int) -> bool:
        """Returns whether one of the named other nodes supplies the log record after `after`.

        This call blocks.
        """
        ...

    def locate(self, blob_ids: Sequence[BlobId]) -> list[LocatedBlob]:
        """Returns the nodes that store each blob and the nodes that should store it.

        This call blocks.
        """
        ...

    def moved_share(self, nodes: Sequence[ClusterNode]) -> float:
        """Returns the fraction of stored data that would move if the cluster consisted of
        `nodes`.
        """
        ...


class Cluster(Protocol):
    """A node's interface to the rest of the cluster."""

    async def read_barrier(self) -> None:
        """Waits until the local index has applied every write that any node acknowledged before the
        call.

        Raises:
            MajorityLostError: too few nodes are reachable to confirm this.
            DeviceUnavailableError: this node cannot catch up because it is out of disk space.
            CommitUnknownError: the request timed out.
        """
        ...

    async def view(self) -> ClusterView:
        """Returns the node's current view of the cluster.

        Raises:
            CommitUnknownError: the request timed out.
        """
        ...
