"""Small replicas are packed into mirrors of their original segments."""

from __future__ import annotations

import random
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.placement import group_of
from rucket.disk.os_disk import OsDisk
from rucket.disk.os_file import OsFile
from rucket.model.errors import CorruptionError, DeviceError, DeviceUnavailableError
from rucket.ports.database import DatabaseUnavailableError
from rucket.store.blobs.evacuation.draining import DeviceDrain
from rucket.store.blobs.evacuation.rescue import DeviceRescue
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.mirrors.mirror_format import PENDING, STATE_OFFSET_BYTES
from rucket.store.blobs.mirrors.mirror_inspection import (
    check_mirrors,
    inspect_mirrored_blob,
    mirror_records,
)
from rucket.store.blobs.packed.segment_inspection import SegmentsCheck
from rucket.store.blobs.quarantine import FileQuarantine
from tests.support.paths import REPOSITORY
from tests.unit.store.blobs.replica_node import ReplicaNode, segment_of

if TYPE_CHECKING:
    from collections.abc import Callable

    Start = Callable[..., ReplicaNode]

_IN_HEADER, _IN_DATA = 30, 1000
_GOLDEN_SEGMENT = REPOSITORY / "tests" / "golden/files/packed-segment.v1"


class _DrainCounts:
    left_count = -1

    def moved(self, size_bytes: int) -> None:
        pass

    def passed(self, left_count: int) -> None:
        self.left_count = left_count


def _used_bytes(path: Path) -> int:
    return path.stat().st_blocks * 512


def test_replicas_of_a_segment_share_a_mirror_in_any_order(start: Start) -> None:
    node, copies = start(), segment_of([1, 4040, 4041, 70_000, 1024 * 1024, 9000, 9000])

    for copy in (copies[4], copies[1], copies[6], copies[0], copies[3], copies[2]):
        node.blobs.store_replicas([copy])

    assert (len(node.mirrors()), node.files()) == (1, [])
    never_sent = copies.pop(5)[0]
    assert start().contents() == copies
    assert node.blobs.head_of(never_sent, 0) is None
    group = group_of(never_sent)
    assert list(node.blobs.list_groups([group])) == [(group, [each for each, _ in copies])]


def test_small_replicas_that_were_stored_as_files_are_read(start: Start) -> None:
    old, copies = start(has_old_layout=True), segment_of([5000] * 2)

    old.blobs.store_replicas(copies[:1])
    writer = old.blobs.create_replica(copies[1][0], 5000)
    writer.write(copies[1][1])
    writer.finish()

    assert (old.mirrors(), len(old.files())) == ([], 2)
    assert start().contents() == copies


def test_a_streamed_replica_is_packed_unless_it_is_aborted(start: Start) -> None:
    node, copies = start(), segment_of([6000] * 2)
    finished, aborted = (node.blobs.create_replica(blob_id, 6000) for blob_id, _ in copies)

    for writer, (_, body) in zip((finished, aborted), copies, strict=True):
        writer.write(body[:100])
        writer.write(body[100:])
    finished.finish()
    aborted.abort()

    assert (node.contents(), node.files()) == (copies[:1], [])


@pytest.mark.parametrize(("state", "is_live"), [(b"R", True), (b"\xad", True), (b"\x21", False)])
def test_a_mirror_in_the_documented_format_is_read(
    start: Start, state: bytes, *, is_live: bool
) -> None:
    node, segment = start(), bytearray(_GOLDEN_SEGMENT.read_bytes())
    segment[4099:4100] = state
    path = node.root / "0/packed/mirrors/03/000102030405.mirror"
    path.parent.mkdir(parents=True)
    path.write_bytes(segment)

    assert [body for _, body in node.contents()] == [b"a packed blob"] * is_live + [b"m" * 5000]


def test_a_run_needs_one_sync(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    node, copies, synced = start(), segment_of([9000] * 50), []
    node.blobs.store_replicas(copies[:1])
    monkeypatch.setattr(OsFile, "sync_data", lambda _: synced.append("file"))
    monkeypatch.setattr(OsDisk, "sync_directory", lambda _, path: synced.append(path))

    node.blobs.store_replicas(copies[1:20] + copies[30:])

    assert len(synced) == 1


def test_several_processes_write_and_repeat_while_the_mirror_is_compacted(start: Start) -> None:
    nodes, copies = [start() for _ in range(3)], segment_of([5000, 20_000] * 20)
    work = [(node, copy) for node in nodes for copy in copies]
    random.Random(0).shuffle(work)

    with ThreadPoolExecutor(6) as pool:
        stores = [pool.submit(node.blobs.store_replicas, [copy]) for node, copy in work]
        while not all(each.done() for each in stores):
            nodes[0].compact()
        for each in stores:
            each.result()

    assert [node.contents() for node in nodes] == [copies] * 3


def test_a_range_that_another_process_is_writing_is_left_alone(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    slow, other, copies = start(), start(), segment_of([5000] * 2)
    is_syncing, may_continue, sync = threading.Event(), threading.Event(), OsFile.sync_data

    def first_sync_waits(file: OsFile) -> None:
        if not is_syncing.is_set():
            is_syncing.set()
            assert may_continue.wait(60)
        sync(file)

    monkeypatch.setattr(OsFile, "sync_data", first_sync_waits)
    with ThreadPoolExecutor(1) as pool:
        storing = pool.submit(slow.blobs.store_replicas, copies[:1])
        assert is_syncing.wait(60)
        other.compact()
        other.blobs.store_replicas(copies[:1])
        other.blobs.store_replicas(copies[1:])
        may_continue.set()
        storing.result()

    assert [path.name for path in other.files()] == [copies[0][0].hex()]
    assert other.contents() == copies


def test_a_repeat_never_changes_a_stored_replica(start: Start) -> None:
    node, copies = start(), segment_of([5000] * 3)
    node.blobs.store_replicas(copies)
    before = node.mirrors()[0].read_bytes()

    start().blobs.store_replicas([(copies[0][0], b"other" * 3000), copies[2], copies[2]])

    assert (node.mirrors()[0].read_bytes(), node.files()) == (before, [])


@pytest.mark.parametrize("first", [0, 1])
def test_a_replica_that_overlaps_another_becomes_a_file(start: Start, first: int) -> None:
    node, copies = start(), segment_of([5000] * 2)
    copies[0] = (copies[0][0], bytes(20_000))

    node.blobs.store_replicas([copies[first]])
    node.blobs.store_replicas([copies[1 - first]])

    assert (node.contents(), len(node.files())) == (copies, 1)


def test_deleting_a_replica_that_never_arrived_changes_nothing(start: Start) -> None:
    node, copies = start(), segment_of([5000] * 3)
    node.blobs.store_replicas(copies[::2])

    node.blobs.delete(copies[1][0])
    node.blobs.store_replicas([copies[1]])

    assert (node.contents(), node.files()) == (copies, [])


@pytest.mark.parametrize("deleted_count", [1, 3])
@pytest.mark.parametrize("is_compacted", [False, True])
def test_a_deleted_replica_can_return(
    start: Start, deleted_count: int, *, is_compacted: bool
) -> None:
    node, reader, copies = start(), start(), segment_of([5000] * 3)
    node.blobs.store_replicas(copies)
    assert reader.contents() == copies
    for blob_id, _ in copies[:deleted_count]:
        start().blobs.delete(blob_id)
        assert reader.blobs.head_of(blob_id, 0) is None
        assert reader.blobs.open_cached(blob_id) is None
    if is_compacted:
        start().compact()

    node.blobs.store_replicas(copies[:deleted_count])
    start().compact()

    assert reader.contents() == start().contents() == copies
    assert len(node.files()) == (0 if is_compacted else deleted_count)


def test_a_node_receives_its_own_blob_back(start: Start) -> None:
    node = start()
    removed, kept = node.blobs.store_all("STANDARD", [b"removed", b"kept"])
    node.blobs.delete(removed)

    node.blobs.store_replicas([(removed, b"removed"), (kept, b"kept")])

    assert node.contents() == [(removed, b"removed"), (kept, b"kept")]
    node.blobs.delete(kept)
    assert node.contents() == [(removed, b"removed")]


def test_compaction_frees_deleted_replicas_and_then_the_mirror(start: Start) -> None:
    node, copies = start(), segment_of([200_000] * 6)
    node.blobs.store_replicas(copies)
    (mirror,) = node.mirrors()
    for blob_id, _ in (*copies[:2], *copies[3:]):
        node.blobs.delete(blob_id)

    (usage,) = node.compact().usage.values()

    assert _used_bytes(mirror) < 300_000
    assert (usage.live_bytes, usage.dead_bytes) == (200_704, 0)
    assert node.contents() == [copies[2]]
    node.blobs.delete(copies[2][0])
    assert (node.compact().usage, node.mirrors()) == ({}, [])


def test_a_reader_does_not_report_a_freed_replica_as_corrupt_or_lost(start: Start) -> None:
    node, copies = start(), segment_of([9000] * 2)
    node.blobs.store_replicas(copies)
    with closing(node.blobs.open(copies[0][0])) as reader:
        node.blobs.delete(copies[0][0])
        assert reader.read(0, 9000) == copies[0][1]
        node.compact()

        with pytest.raises(DeviceUnavailableError):
            reader.read(0, 9000)


def test_an_unsealed_record_counts_only_if_it_is_intact(start: Start) -> None:
    node, copies = start(), segment_of([9000] * 2)
    node.blobs.store_replicas(copies)
    for blob_id, _ in copies:
        node.overwrite(blob_id, STATE_OFFSET_BYTES, PENDING)
    node.overwrite(copies[1][0], _IN_DATA, b"torn")

    assert node.contents() == copies[:1]
    assert node.blobs.head_of(copies[1][0], 0) is None
    node.compact()
    node.blobs.store_replicas(copies[1:])
    assert (node.contents(), node.files()) == (copies, [])
    assert node.mirrors()[0].read_bytes()[4096:4100] == b"RKTR"


def test_a_replica_whose_sync_failed_is_missing(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, copies = start(), segment_of([9000] * 2)
    node.blobs.store_replicas(copies[:1])

    def fail(_: OsFile) -> None:
        raise DeviceError("the sync failed")

    with monkeypatch.context() as patch:
        patch.setattr(OsFile, "sync_data", fail)
        with pytest.raises(DeviceUnavailableError):
            node.blobs.store_replicas(copies)

    assert start().contents() == copies[:1]


@pytest.mark.parametrize("offset", [0, _IN_HEADER, _IN_DATA])
def test_a_damaged_record_is_replaced(start: Start, offset: int) -> None:
    node, copies = start(), segment_of([9000] * 3)
    node.blobs.store_replicas(copies)
    node.overwrite(copies[1][0], offset, b"\xff")
    with pytest.raises((CorruptionError, FileNotFoundError)):
        node.read(copies[1][0])

    node.blobs.store_replicas([copies[1]])

    assert node.contents() == copies


@pytest.mark.parametrize("offset", [_IN_HEADER, _IN_DATA])
def test_a_damaged_record_is_reported_and_quarantined(start: Start, offset: int) -> None:
    node, copies = start(), segment_of([9000] * 3)
    (blob_id, body), device = copies[1], node.devices[0]
    node.blobs.store_replicas(copies)
    node.overwrite(blob_id, offset, b"\xff")
    assert not inspect_mirrored_blob(device.mirrors, blob_id).is_intact
    assert inspect_mirrored_blob(device.mirrors, copies[2][0]).is_intact

    saved = FileQuarantine(OsDisk(), device, str(node.root / "q")).isolate(blob_id, b"{}")

    assert body[2000:] in Path(saved).read_bytes()
    assert node.contents() == copies[::2]
    assert [each.is_deleted for each in mirror_records(device.mirrors, b"abcdef")] == [0, 1, 0]
    check_mirrors(device.mirrors, check := SegmentsCheck())
    assert (check.segment_count, check.live_bytes, check.unreadable_count) == (1, 24_576, 0)


@pytest.mark.parametrize("offset", [0, _IN_HEADER])
def test_unreadable_bytes_are_kept_while_their_blob_is_referenced(
    start: Start, offset: int
) -> None:
    node, ((blob_id, body),) = start(), segment_of([9000])
    node.blobs.store_replicas([(blob_id, body)])
    node.overwrite(blob_id, offset, b"\xff")

    node.compact(referenced=[blob_id])
    assert body in node.mirrors()[0].read_bytes()
    node.compact()
    assert node.mirrors() == []


def test_replicas_are_files_if_the_file_system_has_no_holes(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(OsFile, "punch_hole", lambda *_: False)
    node, copies = start(), segment_of([5000] * 2)

    node.blobs.store_replicas(copies)

    assert (node.contents(), node.mirrors()) == (copies, [])


def test_replicas_are_files_if_holes_are_larger_than_a_record(start, monkeypatch) -> None:
    monkeypatch.setattr(OsFile, "data_ranges", lambda _, first, end: [(first, end)])
    node, copies = start(), segment_of([5000] * 2)

    node.blobs.store_replicas(copies)

    assert (node.contents(), node.mirrors()) == (copies, [])


def test_draining_moves_the_replicas_and_removes_the_mirror(start: Start) -> None:
    copies = segment_of([9000] * 3)
    start().blobs.store_replicas(copies)
    node, counts = start({0: 1, 1: 1}, draining=[0]), _DrainCounts()
    node.blobs.delete(copies.pop()[0])
    drain = DeviceDrain(0, node.devices[0], node.blobs, lambda _: iter(()), counts)

    with closing(node.blobs.open(copies[0][0])) as reader:
        for _ in range(10):
            drain.step()
        assert reader.read(0, 9000) == copies[0][1]

    assert (drain.is_empty, counts.left_count, node.mirrors()) == (True, 0, [])
    assert start({1: 1}).contents() == copies


def test_a_rescue_also_copies_the_replicas_that_a_lagging_index_lacks(start: Start) -> None:
    copies = segment_of([9000] * 3, device=7)
    start().blobs.store_replicas(copies)
    node = start({0: 1, 1: 1}, draining=[0])
    rescue = DeviceRescue(
        0,
        node.devices[0],
        node.blobs,
        lambda prefix: (each for each, _ in copies[:2] if each.startswith(prefix)),
        _DrainCounts(),
    )

    while rescue.step():
        pass

    assert rescue.is_complete
    assert start({1: 1}).contents() == copies


@pytest.mark.parametrize("seed", range(5))
def test_compaction_restores_the_holes_of_a_copied_mirror(start: Start, seed: int) -> None:
    rng = random.Random(seed)
    copies = segment_of([rng.randrange(1, 600_000) for _ in range(16)])
    stored = [copies.pop(), *rng.sample(copies, 3)]
    stored[0] = (stored[0][0], bytes(len(stored[0][1])))
    node = start()
    node.blobs.store_replicas(stored)
    (path,) = node.mirrors()
    sparse_bytes, content = _used_bytes(path), path.read_bytes()
    path.write_bytes(content)

    node = start()
    node.compact()

    assert _used_bytes(path) <= sparse_bytes + 16 * 1024  # Allows for file system metadata.
    assert path.read_bytes() == content
    assert node.contents() == sorted(stored)
    node.blobs.store_replicas([each for each in copies if each not in stored])
    assert node.files() == []


def test_a_database_outage_during_a_drain_does_not_fail_the_device(start, monkeypatch):
    def fail(_):
        raise DatabaseUnavailableError("no response")

    node, failed = start({0: 1, 1: 1}, draining=[0]), []
    monkeypatch.setattr(MirrorCompactor, "run_pass", fail)
    monkeypatch.setattr(node.blobs, "record_error", lambda number, _: failed.append(number))

    with pytest.raises(DatabaseUnavailableError):
        DeviceDrain(0, node.devices[0], node.blobs, fail, _DrainCounts()).step()

    assert failed == []
