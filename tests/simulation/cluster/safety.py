"""The safety invariants of blobs, checked at every change of a disk or of the newest index.

1. No stored replica or fragment is overwritten.
2. No removal by Rucket leaves a live blob with fewer distinct copies than its target.
3. A blob has a write quorum of copies when it becomes live, less the copies that faults destroyed.
   A blob that becomes live while a node leaves still has that quorum when the node is retired.
4. Re-encoding replaces a blob only with a blob that is complete or has as many spare copies.
5. A copy that a node has acknowledged to a peer survives a power cut.
6. Until the first fault or operation, a new blob survives the loss of any node.

Together these imply that every live blob is readable unless faults exceeded its tolerance. A blob
is live while the most advanced index of any node references it. Copies are counted on the simulated
disks (`inventory`), including the disks of nodes that are down.
"""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING

from rucket.cluster.members import holders_of
from rucket.cluster.placement import (
    DEFAULT_REPLICA_COUNT,
    ClusterMap,
    Policy,
    agreed_policy,
    placement_nodes,
)
from rucket.model.identifiers.slot_ids import slot_count_of
from rucket.model.names import BlobId
from rucket.model.records import NodeState
from rucket.ports.index import Table
from rucket.state.commands import MoveExtent, decode_command
from rucket.state.rows import agreed_placement, applied_position, cluster_nodes
from rucket.store.blobs.blob_ids import coding_of
from tests.simulation.cluster.inventory import Inventory
from tests.simulator.errors import SimulationError
from tests.simulator.index import SimulatedSnapshot

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from rucket.model.records import ClusterNode, PlacementChoice
    from rucket.ports.log import LogEntry
    from tests.simulation.cluster.inventory import Copy
    from tests.simulator.index import SimulatedIndexFile
    from tests.simulator.machine import SimulatedMachine
    from tests.simulator.process import Process

_RACE_S = 2.0
"""A fault may destroy a copy between its confirmation and the removal that relies on it."""


class OverwrittenError(SimulationError):
    """Rucket replaced or modified a stored replica or fragment."""


class RedundancyLoweredError(SimulationError):
    """Rucket removed a copy that a live blob needed to meet its redundancy target."""


class TooFewCopiesError(SimulationError):
    """The index references a blob that has too few copies, and no fault explains it."""


class NotDurableError(SimulationError):
    """A node acknowledged a copy before the copy was durable."""


def needed_to_read(blob_id: BlobId) -> int:
    """The number of distinct copies that a read of the blob needs."""
    coding = coding_of(blob_id)
    return 1 if coding is None else coding[0]


class SafetyChecker:
    """Checks the invariants, and provides the state of the cluster as an outside observer sees it.

    Args:
        observer: a process that is never killed.

    Attributes:
        live: the blobs that the newest index references.
        nodes, placement: the node rows and the agreed placement in the newest index.
        ever_out: the nodes that have been marked out at any time.
        cluster_map: the placement that follows from these rows.
        loss_count: how many copies and disks have been destroyed.
        is_undisturbed: returns whether there has been no fault and no operation yet.
        has_seen_slots: whether any live blob has had several slots.
    """

    def __init__(self, observer: Process) -> None:
        self.inventories: dict[str, Inventory] = {}
        self.live: set[BlobId] = set()
        self.nodes: dict[str, ClusterNode] = {}
        self.placement: PlacementChoice | None = None
        self.ever_out: set[str] = set()
        self.cluster_map = ClusterMap(())
        self._observer = observer
        self._scheduler = observer.scheduler
        self.loss_count = 0
        self.is_undisturbed: Callable[[], bool] = lambda: False
        self.has_seen_slots = False
        self._position = 0
        self._ever_live: set[BlobId] = set()
        self._live_when_leaving: dict[str, set[BlobId]] = {}
        self._destroyed_s: defaultdict[BlobId, list[float]] = defaultdict(list)
        self._spare_counts_at_birth: dict[BlobId, dict[BlobId, int]] = {}
        self._replaced: dict[BlobId, BlobId] = {}
        self._copy_count_min = DEFAULT_REPLICA_COUNT

    def watch(self, node: str, machine: SimulatedMachine) -> None:
        """Starts to observe a node's machine. The copies on its previous machine are destroyed."""
        if node in self.inventories:
            self.inventories[node].lose("/")
            self.loss_count += 1
        self.inventories[node] = Inventory(node, machine.device, self)
        machine.index_file.on_commit = partial(self._index_changed, machine.index_file)

    def retire(self, node: str) -> None:
        """Discards the disk of a node that Rucket has reported as safe to stop for good."""
        for blob_id, copies in self.inventories.pop(node).copies.items():
            if blob_id in self._live_when_leaving[node]:
                for copy in copies.values():
                    self.removed(node, blob_id, copy)
            elif blob_id in self.live:
                # Its last copies may still be in flight, but the quorum must be on other nodes.
                self._require_write_quorum(blob_id, f"the retirement of node {node} leaves")

    # --- counting

    def numbers(self, blob_id: BlobId) -> dict[str, list[int]]:
        """The fragment numbers that each node stores of a blob. A replica has number 0."""
        return {
            node: sorted({copy.number for copy in inventory.copies[blob_id].values()})
            for node, inventory in sorted(self.inventories.items())
            if blob_id in inventory.copies
        }

    def count(self, blob_id: BlobId, counts: Callable[[str, str], bool] = lambda *_: True) -> int:
        """The number of nodes with a replica, or the number of distinct fragments.

        Args:
            counts: selects copies by node and path.
        """
        is_replicated = coding_of(blob_id) is None
        return len(
            {
                node if is_replicated else copy.number
                for node, inventory in self.inventories.items()
                for path, copy in inventory.copies.get(blob_id, {}).items()
                if counts(node, path)
            }
        )

    def target(self, blob_id: BlobId) -> int:
        """A node may follow any replica count that has been agreed, so the lowest one applies."""
        coding = coding_of(blob_id)
        return self._copy_count_min if coding is None else sum(coding)

    def count_on(self, blob_id: BlobId, nodes: Collection[str]) -> int:
        """Like `count`, for some nodes only."""
        return self.count(blob_id, lambda node, _: node in nodes)

    def tolerates_loss(self, node: str, prefix: str = "/") -> bool:
        """Whether all blobs stay readable without the node's files whose paths have the prefix.

        This includes uncommitted blobs that an earlier fault has hit, because they may commit.
        """

        def survives(name: str, path: str) -> bool:
            return name != node or not path.startswith(prefix)

        uncommitted = self._destroyed_s.keys() - self._ever_live
        return all(
            self.count(blob_id, survives) >= min(needed_to_read(blob_id), self.count(blob_id))
            for blob_id in self.live | uncommitted
        )

    def describe(self, blob_id: BlobId) -> str:
        """The blob's id, its profile and the locations of its copies, for error messages."""
        coding = coding_of(blob_id)
        if coding is None:
            return f"blob {blob_id.hex()} (replicas on {list(self.numbers(blob_id))})"
        return f"blob {blob_id.hex()} ({coding[0]}+{coding[1]}, fragments {self.numbers(blob_id)})"

    # --- changes of disks

    def stored(self, blob_id: BlobId) -> None:
        """See `Listener.stored`. Any new blob may turn out to replace a live blob."""
        if blob_id not in self._ever_live and blob_id not in self._spare_counts_at_birth:
            self._spare_counts_at_birth[blob_id] = {it: self._spare_count(it) for it in self.live}

    def _spare_count(self, blob_id: BlobId) -> int:
        holders = holders_of(self.cluster_map, blob_id)
        return self.count_on(blob_id, holders) - needed_to_read(blob_id)

    def destroyed(self, blob_id: BlobId) -> None:
        """See `Listener.destroyed`."""
        self._destroyed_s[blob_id].append(self._scheduler.now_s)
        self.loss_count += 1

    def lost_in_power_cut(self, node: str, blob_id: BlobId) -> None:
        """See `Listener.lost_in_power_cut`."""
        if blob_id in self.live:
            raise NotDurableError(
                f"a power cut destroyed the copy of {self.describe(blob_id)} that node {node} "
                "had acknowledged"
            )

    def overwritten(self, node: str, blob_id: BlobId, old: Copy, new: Copy | None) -> None:
        """See `Listener.overwritten`."""
        replacement = "damaged data" if new is None else f"number {new.number}"
        raise OverwrittenError(
            f"node {node} overwrote number {old.number} with {replacement}, which leaves "
            f"{self.count(blob_id)} distinct copies of {self.describe(blob_id)}"
        )

    def removed(self, node: str, blob_id: BlobId, copy: Copy) -> None:
        """See `Listener.removed`."""
        if blob_id not in self.live:
            return
        target, numbers = self.target(blob_id), self.numbers(blob_id)
        if coding_of(blob_id) is None:
            is_duplicate = node in numbers
        else:
            is_duplicate = any(copy.number in each for each in numbers.values())
        since_s = self._scheduler.now_s - _RACE_S
        raced_count = sum(at_s >= since_s for at_s in self._destroyed_s.get(blob_id, ()))
        count = self.count(blob_id)
        if not is_duplicate and count + raced_count < target:
            raise RedundancyLoweredError(
                f"node {node} removed number {copy.number}, which leaves {count} of {target} "
                f"distinct copies of {self.describe(blob_id)}"
            )

    # --- changes of the index

    def committed(self, entries: Sequence[LogEntry]) -> None:
        """Records which blobs re-encoding replaces. Call this before the entries are applied."""
        for entry in entries:
            if entry.sequence_number > self._position:
                command = decode_command(entry.payload)
                if isinstance(command, MoveExtent):
                    self._replaced[BlobId(command.moved.blob_id)] = BlobId(command.extent.blob_id)

    def _index_changed(self, index: SimulatedIndexFile) -> None:
        snapshot = SimulatedSnapshot(index.tables, self._observer)
        position, _ = applied_position(snapshot)
        if position <= self._position:
            return
        self._position = position
        self.nodes = {node.name: node for node in cluster_nodes(snapshot)}
        self.ever_out.update(name for name, node in self.nodes.items() if node.is_out)
        self.placement = agreed_placement(snapshot).choice
        if self.placement is not None:
            self._copy_count_min = min(self._copy_count_min, self.placement.copy_count)
        policy = agreed_policy(self.placement) or Policy()
        cluster_map = ClusterMap(placement_nodes(self.nodes.values()), policy)
        if cluster_map != self.cluster_map:
            self.cluster_map = cluster_map
        self.live = {BlobId(key) for key in index.tables[Table.BLOB_REFERENCES].keys}
        for name, node in self.nodes.items():
            if node.state is not NodeState.MEMBER:
                self._live_when_leaving.setdefault(name, self.live)
        for blob_id in sorted(self.live - self._ever_live):
            self._ever_live.add(blob_id)
            self._check_new(blob_id)

    def _require_write_quorum(self, blob_id: BlobId, event: str) -> None:
        count, destroyed_count = self.count(blob_id), len(self._destroyed_s.get(blob_id, ()))
        if count + destroyed_count <= needed_to_read(blob_id):
            raise TooFewCopiesError(
                f"{event} {self.describe(blob_id)}, which has {count} distinct copies. A write "
                f"needs {needed_to_read(blob_id) + 1}, and faults destroyed {destroyed_count}"
            )

    def _check_new(self, blob_id: BlobId) -> None:
        self._require_write_quorum(blob_id, "the index now references")
        if slot_count_of(blob_id) > 1:
            self.has_seen_slots = True
            for node in self.inventories if self.is_undisturbed() else ():
                if self.count_on(blob_id, self.inventories.keys() - {node}) < needed_to_read(
                    blob_id
                ):
                    raise TooFewCopiesError(f"the new {self.describe(blob_id)} needs node {node}")
        count, destroyed_count = self.count(blob_id), len(self._destroyed_s.get(blob_id, ()))
        spare_counts = self._spare_counts_at_birth.pop(blob_id, {})
        if (old := self._replaced.get(blob_id)) in spare_counts:
            spare_count = min(spare_counts[old], self._spare_count(old))
            wanted = min(self.target(blob_id), needed_to_read(blob_id) + spare_count)
            if count + destroyed_count < wanted:
                raise RedundancyLoweredError(
                    f"re-encoding replaced {self.describe(old)} with the less redundant "
                    f"{self.describe(blob_id)}"
                )
