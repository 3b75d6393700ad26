"""Power cuts while an almost full disk merges its small segments."""

import pytest

from rucket.store.blobs.packed import compactor
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts
from rucket.store.space_budget import SpaceBudget
from tests.simulator.process import SimulatedRandom
from tests.simulator.threads import SimulatedThreads
from tests.storage.images import Camera, blank_image, restore
from tests.storage.survivors import Thoroughness, after_power_cut
from tests.unit.store.blobs.packed.packed_device import Observer, read

_SEGMENT_COUNT = 3


class _Process:
    def __init__(self, image, seed):
        self.machine, index_file = restore(image, seed)
        self.camera = Camera(self.machine, index_file)
        process = self.machine.start(seed)
        disk = self.machine.device.attach(process)
        random = SimulatedRandom(self.machine.scheduler, seed)
        ports = WriterPorts(disk, random, SimulatedThreads(process))
        self.blobs = PackedBlobs(ports, self.machine.clock, "/packed", 1, 32 * 1024)

    def compact(self, bodies):
        def referenced(segment_id):
            return (each for each in sorted(bodies) if each[2:8] == segment_id)

        job = compactor.Compactor(self.blobs, self.machine.clock, referenced, 0.99, Observer())
        while job.step():
            pass

    def check(self, bodies):
        assert {each: read(self.blobs, each) for each in bodies} == bodies


@pytest.fixture(autouse=True)
def _tight_disk(monkeypatch):
    monkeypatch.setattr(SpaceBudget, "is_tight", True)
    monkeypatch.setattr(compactor, "_MERGED_SEGMENT_COUNT", _SEGMENT_COUNT)


def _small_segments():
    """Returns a durable image whose next compaction merges its segments, and the live blobs."""
    process, bodies = _Process(blank_image(("/",)), "fill"), {}
    process.blobs.prepare()
    for number in range(_SEGMENT_COUNT):
        written = [bytes([3 * number + n + 1]) * 3000 for n in range(3)]
        deleted, *kept = process.blobs.store_all(written)
        process.blobs.writer.retire_all()
        process.blobs.delete(deleted)
        bodies.update(zip(kept, written[1:], strict=True))
    process.compact(bodies)
    assert len(list(process.blobs.directory.segment_ids())) == _SEGMENT_COUNT
    survivors = after_power_cut(process.camera.take(), Thoroughness(mixture_count=0), 0)
    return next(it.image for it in survivors if "files kept, names kept" in it.label), bodies


def test_a_merge_loses_no_blob_and_continues_after_a_power_cut():
    image, bodies = _small_segments()
    process, moments = _Process(image, "merge"), []

    def take(_):
        if (moment := process.camera.take()) not in moments[-1:]:
            moments.append(moment)

    process.machine.device.crash_point = take
    process.compact(bodies)
    take("the end")
    assert len(list(process.blobs.directory.segment_ids())) == 1

    thoroughness = Thoroughness(single_sectors=False, mixture_count=2)
    for number, moment in enumerate(moments):
        for survivor in after_power_cut(moment, thoroughness, number):
            restarted = _Process(survivor.image, "restart")
            restarted.check(bodies)
            restarted.compact(bodies)
            restarted.check(bodies)
