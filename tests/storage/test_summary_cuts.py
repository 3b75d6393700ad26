"""No power cut or kill lets a summary hide a record from the jobs that remove orphans and surplus.

All mtimes are 0 here, so that no mtime reveals a change.
"""

from __future__ import annotations

from contextlib import closing, suppress

import pytest

from rucket.store.blobs.device_blobs import DeviceBlobs
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.packed.compactor import Compactor
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts
from tests.simulator.process import SimulatedRandom
from tests.simulator.threads import SimulatedThreads
from tests.storage.images import Camera, blank_image, restore
from tests.storage.power_cuts import LostError
from tests.storage.survivors import Thoroughness, after_power_cut
from tests.storage.sync_sites import SyncWatcher, sites_in_source
from tests.unit.store.blobs.packed.packed_device import Observer
from tests.unit.store.blobs.replica_node import segment_of

_ROOT = "/one/packed"
_THOROUGHNESS = Thoroughness(single_sectors=False, mixture_count=4)
_REPLICAS = segment_of([700] * 5)


def _start(machine, name, skipped=None) -> DeviceBlobs:
    process = machine.start(name)
    disk = SyncWatcher(
        machine.device.attach(process), lambda site, call: None if site == skipped else call()
    )
    disk.modified_ms = lambda path, modified_ms=disk.modified_ms: 0 * modified_ms(path)
    random = SimulatedRandom(machine.scheduler, name)
    ports = WriterPorts(disk, random, SimulatedThreads(process))
    packed = PackedBlobs(ports, machine.clock, _ROOT, 0, 64 * 1024, lists_from_summaries=True)
    return DeviceBlobs(FileBlobs(disk, "/one", 0, random), packed)


def _compact(device, dead_ratio_min=1.0):
    clock, unreferenced = device.packed.clock, lambda _: iter(())
    mirrors = MirrorCompactor(device.mirrors, clock, unreferenced)
    compactor = Compactor(device.packed, clock, unreferenced, dead_ratio_min, Observer(), mirrors)
    while compactor.step():
        pass


def _write_back_summaries(machine):
    """Makes the summaries durable ahead of everything else, which the kernel is free to do."""
    disk = machine.device.attach(machine.start("kernel"))
    for name in disk.list_directory(f"{_ROOT}/summaries"):
        with closing(disk.open(f"{_ROOT}/summaries/{name}", writable=True)) as file:
            file.sync_data()
    disk.sync_directory(f"{_ROOT}/summaries")


def _record_moments(skipped, *, only_after_passes):
    """Returns all IDs, and an image with the undeleted IDs after each change of the disk."""
    machine, index_file = restore(blank_image(("/", "/one", _ROOT)), "record")
    writer, device = _start(machine, "writer"), _start(machine, "compactor", skipped)
    writer.packed.prepare()
    own = writer.packed.store_all([bytes([number]) * 700 for number in range(5)])
    writer.pack_replicas(_REPLICAS)
    writer.close()
    blob_ids = [*own, *dict(_REPLICAS)]
    kept, moments = set(blob_ids), []

    def note(_=""):
        moments.append((Camera(machine, index_file).take(), frozenset(kept)))

    if not only_after_passes:
        machine.device.on_change = note
    for number, dead_ratio_min in enumerate((1.0, 1.0, 0.1)):
        for blob_id in (own[number], _REPLICAS[number][0]):
            kept.remove(blob_id)
            device.delete(blob_id)
        _compact(device, dead_ratio_min)
        _write_back_summaries(machine)
        note()
    assert device.mirrors.summaries.load(_REPLICAS[0][0][:8])
    return blob_ids, moments


def _openable(device, blob_ids):
    found = set()
    for blob_id in blob_ids:
        with suppress(FileNotFoundError):
            device.open(blob_id).close()
            found.add(blob_id)
    return found


def _listed(device):
    return {blob_id for blob_id, _ in device.list_ids(None, 100)}


def _cut(skipped=None, *, only_after_passes):
    blob_ids, moments = _record_moments(skipped, only_after_passes=only_after_passes)
    for seed, (image, kept) in enumerate(moments):
        for survivor in (*after_power_cut(image, _THOROUGHNESS, seed), None):
            device = _start(restore(survivor.image if survivor else image, "cut")[0], "restarted")
            _compact(device)
            if hidden := _openable(device, blob_ids) - _listed(device):
                raise LostError(f"{len(hidden)} records are not listed at moment {seed}")
            for orphan in sorted(_listed(device) - kept):
                device.delete(orphan)
            assert _listed(device) == _openable(device, blob_ids) == kept, seed
    return len(moments)


def test_orphans_are_found_after_a_power_cut_between_passes():
    assert _cut(only_after_passes=True) == 3


@pytest.mark.slow
def test_orphans_are_found_after_a_power_cut_or_a_kill_at_any_moment():
    assert _cut(only_after_passes=False) > 30


@pytest.mark.parametrize("site", sites_in_source("store/blobs/summaries"), ids=str)
def test_each_sync_is_needed(site):
    with pytest.raises(LostError):
        _cut(site, only_after_passes=True)
