"""Decides which fragments this node's slots need, and builds those fragments.

A node keeps its fragment when the placement changes (`rucket.cluster.blobs.fragment_plan`), and
deletes only a confirmed duplicate.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.cluster.blobs.census import (
    REPLICA,
    Census,
    required_count,
)
from rucket.cluster.blobs.fragment_plan import fragments_to_build
from rucket.cluster.members import slots_of
from rucket.cluster.slots import file_in, node_of, slots_on
from rucket.model.errors import NoFreeDiskError

if TYPE_CHECKING:
    from collections.abc import (
        Callable,
        Container,
        Generator,
        Mapping,
    )

    from rucket.cluster.blobs.blob_fetching import BlobFetcher
    from rucket.cluster.blobs.repair_ports import RepairPorts
    from rucket.cluster.blobs.surplus_deletion import SurplusDeletion
    from rucket.cluster.placement import ClusterMap
    from rucket.model.names import BlobId


@dataclass(slots=True)
class TransferOutcome:
    """The result of a blob's transfer, which may have filled only some of this node's slots."""

    stored: list[BlobId] = field(default_factory=list)
    has_failed: bool = False
    lacks_disk: bool = False


class SlotBuilder:
    """Fills this node's slots of erasure-coded blobs.

    Args:
        damaged: A live view of the local files that must be replaced.
        on_irregular: Receives each blob whose new fragment may duplicate that of another holder.
        on_unsettled: Called if a duplicate must stay because the placement changed recently.
    """

    def __init__(
        self,
        ports: RepairPorts,
        fetcher: BlobFetcher,
        removal: SurplusDeletion,
        damaged: Container[BlobId],
        on_irregular: Callable[[BlobId], None],
        on_unsettled: Callable[[], None],
    ) -> None:
        self._ports = ports
        self._fetcher = fetcher
        self._removal = removal
        self._damaged = damaged
        self._on_irregular = on_irregular
        self._on_unsettled = on_unsettled

    def needs_census(self, blob_id: BlobId, numbers: Mapping[str, int]) -> bool:
        """Returns whether the fragments in some slots must be checked against the other holders.

        A check is needed if a fragment may be a duplicate, or if the blob has too few holders to be
        readable. A fragment whose number equals its slot's position among the holders is never
        treated as the duplicate.
        """
        if REPLICA in numbers.values():
            return False
        holders = slots_of(self._ports.members.map, blob_id)
        is_too_few = sum(map(bool, holders)) < required_count(blob_id)
        return is_too_few or any(holders[number] != slot for slot, number in numbers.items())

    def numbers_to_build(self, census: Census) -> dict[str, int]:
        """Returns the fragment number for each of this node's slots that needs a new file."""
        members, blob_id = self._ports.members, census.blob_id
        plan = fragments_to_build(slots_of(members.map, blob_id), census)
        numbers = {slot: plan[slot] for slot in plan if node_of(slot) == members.local_name}
        for slot in slots_on(members.local_name, blob_id):
            if file_in(slot, blob_id) in self._damaged and slot in census.fragment_numbers:
                numbers[slot] = census.fragment_numbers[slot]
        return numbers

    def build(self, census: Census) -> Generator[int, None, TransferOutcome]:
        """Fills this node's slots. Several threads may build fragments of different blobs."""
        cluster_map, numbers = self._ports.members.map, self.numbers_to_build(census)
        outcome = TransferOutcome(has_failed=not numbers)
        held = set(census.fragment_numbers.values())
        # If there are too few disks, the fragments that add redundancy come first.
        numbers = dict(sorted(numbers.items(), key=lambda each: (each[1] in held, each[0])))
        outcome.stored += yield from self._build_together(census, cluster_map, numbers)
        for slot, number in numbers.items():
            file_id = file_in(slot, census.blob_id)
            if file_id in outcome.stored:
                continue
            try:
                if not self._ports.local.has_disk_for(file_id):
                    outcome.lacks_disk = True
                elif (yield from self._build_fragment(census, cluster_map, slot, number)):
                    outcome.stored.append(file_id)
                else:
                    outcome.has_failed = True
                    break
            except NoFreeDiskError:
                outcome.lacks_disk = True
        return outcome

    def _build_together(
        self, census: Census, cluster_map: ClusterMap, numbers: Mapping[str, int]
    ) -> Generator[int, None, list[BlobId]]:
        """Fills all empty and damaged slots at once, if one of them needs the whole blob anyway.

        A slot with a duplicate is left out, because its old file must be removed under a guard.
        """
        members, blob_id = self._ports.members, census.blob_id
        intact = {
            slot: number
            for slot, number in census.fragment_numbers.items()
            if slot not in numbers or file_in(slot, blob_id) not in self._damaged
        }
        slots = {file_in(slot, blob_id): slot for slot in numbers if slot not in intact}
        wanted = {file_id: numbers[slot] for file_id, slot in slots.items()}
        if len(wanted) <= 1 or set(wanted.values()) <= set(intact.values()):
            return []
        stored = yield from self._fetcher.rebuild_together(
            census, wanted, lambda: members.map is cluster_map
        )
        for file_id in stored:
            self._record_built(blob_id, slots[file_id], wanted[file_id])
        return stored

    def _build_fragment(
        self, census: Census, cluster_map: ClusterMap, slot: str, number: int
    ) -> Generator[int, None, bool]:
        """Builds a fragment that no other holder has.

        If the slot's old fragment also exists elsewhere, the local copy is deleted only after the
        new fragment is complete.
        """
        members, blob_id = self._ports.members, census.blob_id
        file_id = file_in(slot, blob_id)
        has_duplicate = slot in census.fragment_numbers and file_id not in self._damaged
        with self._ports.lock:
            if has_duplicate and not self._removal.is_settled():
                self._on_unsettled()
                return False

        def may_store() -> bool:
            if members.map is not cluster_map:
                return False
            return not has_duplicate or self._removal.remove_duplicate(file_id)

        is_stored = yield from self._fetcher.build_fragment(census, number, may_store, file_id)
        if is_stored:
            self._record_built(blob_id, slot, number)
        return is_stored

    def _record_built(self, blob_id: BlobId, slot: str, number: int) -> None:
        if self.needs_census(blob_id, {slot: number}):
            # A holder with another view of the cluster may be building the same number.
            self._on_irregular(blob_id)
