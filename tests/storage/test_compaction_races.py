"""A deletion that meets the compaction of its record, in another process: the blob is gone then,
and so are its copies, whoever was faster.

Both go on operation by operation. They are stopped and let go in turns at all pairs of operations,
and power is cut, or processes are killed, before each.
"""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass
from itertools import combinations, product
from typing import TYPE_CHECKING

import pytest

from rucket.store.blobs.packed.compactor import Compactor
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts
from rucket.store.space_budget import SpaceBudget
from tests.simulator.errors import ProcessKilled
from tests.simulator.process import SimulatedRandom
from tests.simulator.threads import SimulatedThreads
from tests.storage.images import Camera, Image, blank_image, restore
from tests.storage.interleaving import Strand, take_turns
from tests.storage.survivors import Thoroughness, after_kill, after_power_cut, fingerprint

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.model.names import BlobId
    from rucket.store.blobs.packed.relocation_map_format import RecordLocation
    from tests.simulator.process import Process

_DIRECTORY = "data"
_SEGMENT_SIZE_BYTES = 64 * 1024
_BODIES = [bytes([number]) * 5000 for number in range(3)]
_TO_THE_END = 1_000_000
_CUTS = Thoroughness(single_sectors=False, mixture_count=2, every_commit=False)


class _Observer:
    """Stands for `DevicePackedMetrics`, and counts nothing."""

    def surveyed(self, segment_count: int, live_bytes: int, dead_bytes: int) -> None:
        """See `DevicePackedMetrics.surveyed`."""

    def compacted(self, copied_bytes: int, freed_bytes: int) -> None:
        """See `DevicePackedMetrics.compacted`."""


class _Work:
    """Blocking work of a process, operation by operation."""

    def __init__(self, process: Process, work: Callable[[], object]) -> None:
        self._process = process
        self._strand = Strand(work)

    @property
    def operation_count(self) -> int:
        """How many have been carried out."""
        return self._strand.turn_count

    def go_on(self, count: int = _TO_THE_END) -> None:
        """Carries out so many more operations, or all there are."""
        if count and not self._strand.is_done:
            self._process.scheduler.run_work(self._process, lambda: self._strand.go_on(count))
        error = self._strand.error
        if error is not None and not (isinstance(error, ProcessKilled) and not self._process.alive):
            raise error

    def kill(self) -> None:
        """Ends its process where it is."""
        self._process.kill()
        self.go_on()


class _Device:
    """A device on a machine that holds `image`, and the processes that use it."""

    def __init__(self, image: Image, seed: str) -> None:
        self.machine, index_file = restore(image, seed)
        self.camera = Camera(self.machine, index_file)
        self._begun: list[_Work] = []
        self.uses_summaries = False

    def blobs(self, process: Process) -> PackedBlobs:
        """What a process has of it."""
        ports = WriterPorts(
            self.machine.device.attach(process),
            SimulatedRandom(self.machine.scheduler, process.name),
            SimulatedThreads(process),
        )
        return PackedBlobs(
            ports,
            self.machine.clock,
            _DIRECTORY,
            3,
            _SEGMENT_SIZE_BYTES,
            lists_from_summaries=self.uses_summaries,
        )

    def run(self, work: Callable[[PackedBlobs], object]) -> None:
        """Has a process do something, and end."""
        process = self.machine.start("process")
        blobs = self.blobs(process)

        def all_of_it() -> None:
            work(blobs)
            blobs.close()

        self.machine.scheduler.run_work(process, all_of_it)
        process.kill()

    def end_processes(self) -> None:
        """Kills those that are still there."""
        self.machine.device.crash_point = lambda _: None
        for work in self._begun:
            work.kill()
        self._begun.clear()

    def deletion(self, blob_id: BlobId) -> _Work:
        """One of a gateway, or of who collects garbage."""
        process = self.machine.start("deletion")
        blobs = self.blobs(process)
        return self._begin(process, lambda: blobs.delete(blob_id))

    def compaction(self, named: list[BlobId]) -> _Work:
        """A pass over all segments."""
        process = self.machine.start("compaction")
        blobs = self.blobs(process)
        return self._begin(process, lambda: _compact(blobs, named))

    def _begin(self, process: Process, work: Callable[[], object]) -> _Work:
        self._begun.append(_Work(process, work))
        return self._begun[-1]

    def compact(self, named: list[BlobId]) -> None:
        """A pass that nothing gets in the way of."""
        self.run(lambda blobs: _compact(blobs, named))

    def check(self, living: list[BlobId], expected: dict[BlobId, bytes]) -> None:
        """What is listed is what is alive, and it is whole."""

        def look(blobs: PackedBlobs) -> None:
            assert [blob_id for blob_id, _ in blobs.list_ids(None, 100)] == sorted(living)
            for blob_id in living:
                assert _read(blobs, blob_id) == expected[blob_id]
            for blob_id in expected.keys() - set(living):
                with pytest.raises(FileNotFoundError):
                    blobs.open(blob_id)

        self.run(look)

    def listed(self) -> set[BlobId]:
        """All ids."""
        found: set[BlobId] = set()
        self.run(lambda blobs: found.update(blob_id for blob_id, _ in blobs.list_ids(None, 100)))
        return found

    def place(self, blob_id: BlobId) -> RecordLocation:
        """Where a blob is, or would be."""
        found: list[RecordLocation] = []
        self.run(lambda blobs: found.append(blobs.current_location(blob_id)))
        return found[0]

    def file_names(self) -> list[str]:
        """What is left of segments and maps."""
        return sorted(self.machine.device.names.all())


def _compact(blobs: PackedBlobs, named: list[BlobId]) -> None:
    def named_blobs(segment_id: bytes) -> Iterator[bytes]:
        return (blob_id for blob_id in sorted(named) if blob_id[2:8] == segment_id)

    compactor = Compactor(blobs, blobs.clock, named_blobs, 0.1, _Observer())
    while compactor.step():
        pass


def _read(blobs: PackedBlobs, blob_id: BlobId) -> bytes:
    reader = blobs.open(blob_id)
    try:
        return reader.read(0, reader.size_bytes)
    finally:
        reader.close()


@dataclass(frozen=True, slots=True)
class Scene:
    """A device that is about to be compacted, with a blob that is about to be deleted.

    Attributes:
        bodies: of what is there before that.
        gone: was deleted before; nobody has synced that.
    """

    image: Image
    bodies: dict[BlobId, bytes]
    doomed: BlobId
    gone: BlobId

    @property
    def living(self) -> list[BlobId]:
        """What stays."""
        return [blob_id for blob_id in self.bodies if blob_id != self.doomed]

    def set(self) -> tuple[_Device, _Work, _Work]:
        """The device, the deletion and the compaction, which haven't begun."""
        device = _Device(self.image, "race")
        deletion, compaction = device.deletion(self.doomed), device.compaction(self.living)
        device.machine.device.crash_point = lambda _: take_turns()
        return device, deletion, compaction

    def operation_counts(self) -> tuple[int, int]:
        """How many the deletion, and then the compaction, take when they don't meet."""
        _, deletion, _ = self.set()
        deletion.go_on()
        _, _, compaction = self.set()
        compaction.go_on()
        return deletion.operation_count, compaction.operation_count


@pytest.fixture(params=["where it was born", "where it was moved", "on a tight disk"])
def scene(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> Scene:
    """With the doomed blob in a segment that is worth compacting."""
    device = _Device(blank_image((_DIRECTORY,)), "scene")
    bodies: dict[BlobId, bytes] = {}

    def fill(blobs: PackedBlobs) -> None:
        blobs.prepare()
        for body in _BODIES:
            writer = blobs.create(len(body))
            writer.write(body)
            bodies[writer.finish()] = body

    device.run(fill)
    gone = min(bodies)
    device.run(lambda blobs: blobs.delete(gone))
    del bodies[gone]
    if request.param == "where it was moved":
        device.compact(list(bodies))
    if request.param == "on a tight disk":
        monkeypatch.setattr(SpaceBudget, "is_tight", True)
    return Scene(device.camera.take(), bodies, min(bodies), gone)


def _stops(count: int) -> range:
    """Before each of so many operations, and after the last."""
    return range(count + 1)


def _check_end(device: _Device, scene: Scene) -> None:
    device.end_processes()
    device.check(scene.living, scene.bodies)
    for blob_id in scene.living:
        device.run(lambda blobs, blob_id=blob_id: blobs.delete(blob_id))  # type: ignore[misc]
    device.compact([])
    device.compact([])
    assert device.file_names() == []


def test_nothing_is_left_of_a_blob_that_is_deleted_while_it_is_moved(scene: Scene) -> None:
    """Wherever the deletion stands still while the compaction goes to any of its points, or the
    other way round: no copy is left, nor a file when all else is deleted, too.
    """
    deletion_count, compaction_count = scene.operation_counts()
    for in_deletion, in_compaction in product(_stops(deletion_count), _stops(compaction_count)):
        device, deletion, compaction = scene.set()
        deletion.go_on(in_deletion)
        compaction.go_on(in_compaction)
        deletion.go_on()
        compaction.go_on()
        _check_end(device, scene)

        device, deletion, compaction = scene.set()
        compaction.go_on(in_compaction)
        deletion.go_on(in_deletion)
        compaction.go_on()
        deletion.go_on()
        _check_end(device, scene)


@pytest.mark.slow
def test_summaries_and_a_cached_map_hide_no_deletion(scene: Scene) -> None:
    """The deletion pauses at each point, while the compactor summarizes and moves the segment."""

    def start() -> tuple[_Device, _Work, _Work]:
        device = _Device(scene.image, "race")
        device.uses_summaries = True
        process = device.machine.start("deletion")
        blobs = device.blobs(process)
        device.machine.scheduler.run_work(process, lambda: _read(blobs, scene.doomed))
        deletion = device._begin(process, lambda: blobs.delete(scene.doomed))
        compaction = device.compaction(scene.living)
        device.machine.device.crash_point = lambda _: take_turns()
        return device, deletion, compaction

    _, deletion, compaction = start()
    deletion.go_on()
    compaction.go_on()
    stops = _stops(deletion.operation_count), _stops(compaction.operation_count + 20)
    for in_deletion, in_compaction in product(*stops):
        device, deletion, compaction = start()
        deletion.go_on(in_deletion)
        compaction.go_on(in_compaction)
        deletion.go_on()
        compaction.go_on()
        _check_end(device, scene)


def test_a_blob_that_is_deleted_before_its_mover_is_killed_stays_deleted(scene: Scene) -> None:
    """Wherever in a compaction the deletion comes, and wherever after that the compaction is
    killed: once maps lead to the copies, the next compaction buries what this one couldn't; before
    that, at worst an orphan is left, which is listed and can be removed.
    """
    _, compaction_count = scene.operation_counts()
    before = _Device(scene.image, "before").place(scene.doomed)
    outcomes: Counter[str] = Counter()
    for until_deletion, until_kill in combinations(_stops(compaction_count), 2):
        if until_deletion % 2:
            continue  # every other one takes long enough
        device, deletion, compaction = scene.set()
        compaction.go_on(until_deletion)
        deletion.go_on()
        compaction.go_on(until_kill - until_deletion)
        device.end_processes()

        is_mapped = device.place(scene.doomed) != before
        was_listed = scene.doomed in device.listed()
        device.compact(scene.living)
        orphans = device.listed() - set(scene.living)
        assert not (orphans and is_mapped)
        assert orphans <= {scene.doomed}
        outcomes["buried late" if was_listed else "orphan" if orphans else "gone"] += 1
        if orphans:
            device.run(lambda blobs: blobs.delete(scene.doomed))
        _check_end(device, scene)

    assert outcomes["buried late"]
    assert outcomes["gone"] > outcomes["orphan"]


def test_a_power_cut_while_a_blob_is_deleted_and_moved_takes_no_other(scene: Scene) -> None:
    """Wherever both stand then: the others are whole, and of the deleted one at worst an orphan is
    left, which can be removed.
    """
    deletion_count, compaction_count = scene.operation_counts()
    seen: set[int] = set()
    for in_deletion, in_compaction in product(_stops(deletion_count), _stops(compaction_count)):
        for is_deletion_first in (True, False):
            device, deletion, compaction = scene.set()
            if is_deletion_first:
                deletion.go_on(in_deletion)
            compaction.go_on(in_compaction)
            if not is_deletion_first:
                deletion.go_on(in_deletion)
            image = device.camera.take()
            device.end_processes()
            for survivor in (after_kill(image), *after_power_cut(image, _CUTS, "cut")):
                if (mark := fingerprint(survivor.image)) not in seen:
                    seen.add(mark)
                    _check_after_cut(_Device(survivor.image, "after"), scene)

    assert len(seen) > compaction_count


def _check_after_cut(device: _Device, scene: Scene) -> None:
    device.compact(scene.living)
    orphans = device.listed() - set(scene.living)
    assert orphans <= {scene.doomed, scene.gone}
    for blob_id in {scene.doomed} | orphans:  # the one is garbage still, if it isn't an orphan
        device.run(lambda blobs, blob_id=blob_id: blobs.delete(blob_id))  # type: ignore[misc]
    _check_end(device, scene)
