"""Power cuts and kills at every operation on a mirror.

An acknowledged replica survives. A replica that the node reports is complete, and stays available
after a further power cut. A replica that was lost can be stored again.
"""

from __future__ import annotations

from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import CorruptionError
from rucket.store.blobs.device_blobs import DeviceBlobs
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.mirrors.mirrored_blobs import locate
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts
from tests.simulator.process import SimulatedRandom
from tests.simulator.threads import SimulatedThreads
from tests.storage.images import Camera, Image, blank_image, restore
from tests.storage.power_cuts import LostError
from tests.storage.survivors import Thoroughness, after_power_cut
from tests.storage.sync_sites import Site, SyncWatcher, sites_in_source
from tests.unit.store.blobs.replica_node import segment_of

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.model.names import BlobId
    from tests.simulator.machine import SimulatedMachine

    Skips = Callable[[Site], bool]

_DEVICE = "/one"
_THOROUGHNESS = Thoroughness(single_sectors=False, mixture_count=4)
_COPIES = segment_of([700, 5000, 9000, 5000])
_BODIES = dict(_COPIES)


def _start(machine: SimulatedMachine, skips: Skips) -> DeviceBlobs:
    def decide(site: Site, call: Callable[[], None]) -> None:
        if not skips(site):
            call()

    process = machine.start("mirrors")
    disk = SyncWatcher(machine.device.attach(process), decide)
    random = SimulatedRandom(machine.scheduler, "mirrors")
    ports = WriterPorts(disk, random, SimulatedThreads(process))
    packed = PackedBlobs(ports, machine.clock, f"{_DEVICE}/packed", 0, lists_from_summaries=True)
    return DeviceBlobs(FileBlobs(disk, _DEVICE, 0, random), packed)


def _compact(device: DeviceBlobs) -> None:
    list(MirrorCompactor(device.mirrors, device.packed.clock, lambda _: iter(())).run_pass())


def _reported(device: DeviceBlobs, label: str) -> set[BlobId]:
    """Returns the replicas that open. Each must be complete."""
    found = set()
    for blob_id, body in _COPIES:
        try:
            with closing(device.open(blob_id)) as reader:
                assert reader.read(0, reader.size_bytes) == body
            found.add(blob_id)
        except FileNotFoundError:
            continue
        except CorruptionError as error:
            raise LostError(f"{label}: {error}") from error
    return found


@dataclass(frozen=True)
class _Moment:
    image: Image
    acknowledged: frozenset[BlobId]


def _record_moments(skips: Skips) -> list[_Moment]:
    """Runs two writers and a compactor, and takes an image after every change of the disk."""
    machine, index_file = restore(blank_image(("/", _DEVICE, f"{_DEVICE}/packed")), "record")
    first, second = _start(machine, skips), _start(machine, skips)
    camera, moments = Camera(machine, index_file), []
    acknowledged: set[BlobId] = set()

    def note(_: str = "") -> None:
        moments.append(_Moment(camera.take(), frozenset(acknowledged)))

    def store(device: DeviceBlobs, *indexes: int) -> None:
        device.pack_replicas([_COPIES[index] for index in indexes])
        acknowledged.update(_COPIES[index][0] for index in indexes)
        note()

    def delete(*indexes: int) -> None:
        for index in indexes:
            acknowledged.discard(_COPIES[index][0])
            first.delete(_COPIES[index][0])

    machine.device.on_change = note
    store(first, 2)
    store(second, 0, 1)
    store(first, 1, 3)  # One replica is a repeat.
    delete(1, 2)
    store(second, 1)  # The replica returns before compaction.
    _compact(first)
    store(second, 2)  # The replica returns into a hole.
    delete(0, 2, 3)
    _compact(first)
    store(second, 0)  # The writer still has the removed mirror open.
    return moments


def _after_cuts(image: Image, seed: int, skips: Skips) -> Iterator[tuple[DeviceBlobs, str]]:
    for survivor in after_power_cut(image, _THOROUGHNESS, seed):
        yield _start(restore(survivor.image, "cut")[0], skips), survivor.label


def _require(device: DeviceBlobs, expected: frozenset[BlobId] | set[BlobId], label: str) -> None:
    if lost := expected - _reported(device, label):
        raise LostError(f"{label}: {len(lost)} replicas are missing")


def _cut_at_every_moment(skips: Skips) -> int:
    count = 0
    for seed, moment in enumerate(_record_moments(skips)):
        for device, label in _after_cuts(moment.image, seed, skips):
            _require(device, moment.acknowledged, label)
            reported = _reported(device, label)
            assert {each for each, _ in device.list_ids(None, 10)} == reported
            _compact(device)
            _require(device, reported, f"compacted after {label}")
            device.pack_replicas(_COPIES)
            _require(device, set(_BODIES), f"stored again after {label}")
            count += 1
    return count


def _kill_report_and_cut(skips: Skips) -> None:
    """A peer relies on each replica that the node reports after its writer was killed."""
    for seed, moment in enumerate(_record_moments(skips)):
        for compacts in (False, True):
            machine, index_file = restore(moment.image, "kill")
            device = _start(machine, skips)
            if compacts:
                _compact(device)
            reported = _reported(device, "kill")
            # A blob file is reported before its directory is synced, so only records count here.
            in_files = {each for each, _ in device.files.list_ids(None, 10)}
            for later, label in _after_cuts(Camera(machine, index_file).take(), seed, skips):
                _require(later, reported - in_files, label)


def _replace_damaged_and_cut(skips: Skips) -> None:
    machine, index_file = restore(blank_image(("/", _DEVICE, f"{_DEVICE}/packed")), "damage")
    device = _start(machine, skips)
    device.pack_replicas(_COPIES)
    prefix, offset_bytes = locate(_COPIES[1][0])
    contents = machine.device.names.find(device.mirrors.directory.segment_path(prefix)).contents
    contents.write(offset_bytes + 1000, b"damage")
    contents.sync()

    device.pack_replicas([_COPIES[1]])

    for later, label in _after_cuts(Camera(machine, index_file).take(), 0, skips):
        _require(later, set(_BODIES), label)


def test_acknowledged_replicas_survive_and_torn_replicas_are_missing() -> None:
    assert _cut_at_every_moment(lambda _: False) > 100


def test_a_replica_that_is_reported_after_a_kill_is_durable() -> None:
    _kill_report_and_cut(lambda _: False)


def test_a_damaged_record_does_not_return_to_hide_its_replacement() -> None:
    _replace_damaged_and_cut(lambda _: False)


_SITES = sites_in_source("store/blobs/mirrors", "store/blobs/packed/group_sync.py")
_CHECKS = {
    "_seal_or_free": _kill_report_and_cut,
    "_usable_header": _kill_report_and_cut,
    "delete": _replace_damaged_and_cut,
}


@pytest.mark.parametrize("site", _SITES, ids=str)
def test_each_sync_is_needed(site: Site) -> None:
    check = _CHECKS.get(site.function.rpartition(".")[2], _cut_at_every_moment)
    with pytest.raises(LostError):
        check(lambda called: called == site)
