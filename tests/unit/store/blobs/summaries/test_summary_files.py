"""Routine work costs a few reads per segment, and a wrong summary does no lasting harm."""

from __future__ import annotations

import os
import shutil
from collections import Counter
from pathlib import Path

import pytest

from rucket.config.tables.storage import PackedSettings
from rucket.devices.node_devices import open_device
from rucket.disk.os_file import OsFile
from rucket.model.errors import CorruptionError
from rucket.runtime.system import SystemClock
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.packed.compactor import Compactor
from rucket.store.blobs.packed.segment_format import TOMBSTONE, TOMBSTONE_OFFSET_BYTES
from rucket.store.blobs.summaries.summary_format import DELETED, state_offset_bytes
from tests.unit.store.blobs.packed.packed_device import Observer, close, flip
from tests.unit.store.blobs.replica_node import segment_of

_COUNT = 200
_RECORD_SIZE_BYTES = 4096


class _Store:
    """A device with one segment or one mirror of small blobs."""

    def __init__(self, root: Path, kind: str) -> None:
        self.root, self.device = root, None
        self.restart()
        self.device.packed.prepare()
        if kind == "segment":
            self.ids = self.device.packed.store_all([b"x" * 100] * _COUNT)
        else:
            self.device.pack_replicas(replicas := segment_of([100] * _COUNT))
            self.ids = [blob_id for blob_id, _ in replicas]
        self.restart()
        (self.path,) = (each for each in root.rglob(f"{self.ids[0][2:8].hex()}.*"))
        os.utime(self.path, (1000, 1000))

    def restart(self, dead_ratio_min=0.5) -> None:
        if self.device is not None:
            close(self.device.packed)
            self.device.close()
        settings = PackedSettings(segment_size_bytes=1 << 20)
        self.device = open_device(0, str(self.root), settings, lists_from_summaries=True)
        clock, self.observer = SystemClock(), Observer()

        def referenced(part):
            return (each for each in self.ids if part in each[:8])

        mirrors = MirrorCompactor(self.device.mirrors, clock, referenced)
        self._compactor = Compactor(
            self.device.packed, clock, referenced, dead_ratio_min, self.observer, mirrors
        )

    def compact(self) -> None:
        while self._compactor.step():
            pass

    def delete(self, blob_ids) -> None:
        for blob_id in blob_ids:
            self.device.delete(blob_id)
            self.ids.remove(blob_id)

    def listed(self):
        return [blob_id for blob_id, _ in self.device.list_ids(None, 1000)]

    def summaries(self):
        return sorted(self.root.glob("packed/summaries/*"))


def _overwrite(path, offset, data):
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(data)


@pytest.fixture(params=["segment", "mirror"])
def store(request, tmp_path):
    store = _Store(tmp_path, request.param)
    yield store
    close(store.device.packed)
    store.device.close()


@pytest.fixture
def blocks_read(monkeypatch):
    """Counts the blocks that are read, by the suffix of the file."""
    counts, read_at = Counter(), OsFile.read_at

    def counting(file, offset, size_bytes):
        counts[Path(file._path).suffix or "other"] += -(-size_bytes // 4096)
        return read_at(file, offset, size_bytes)

    monkeypatch.setattr(OsFile, "read_at", counting)
    return counts


def test_a_restart_and_listings_read_no_record(store, blocks_read):
    store.compact()
    store.restart()
    blocks_read.clear()

    store.compact()

    assert store.listed() == store.ids
    assert sum(store.device.list_groups(range(4096)), []) == store.ids  # noqa: RUF017
    assert store.observer.live_bytes == _COUNT * _RECORD_SIZE_BYTES
    assert blocks_read[store.path.suffix] == 0


def test_a_deletion_costs_a_few_reads_once(store, blocks_read):
    store.compact()
    blocks_read.clear()

    store.delete(store.ids[50::100])
    assert store.device.list_segment(store.ids[0][:8]) == store.ids
    assert store.listed() == store.ids
    store.compact()

    assert store.observer.live_bytes == (_COUNT - 2) * _RECORD_SIZE_BYTES
    assert blocks_read[store.path.suffix] <= 12
    blocks_read.clear()
    assert store.listed() == store.ids
    assert blocks_read[store.path.suffix] == 0


def test_moved_blobs_are_listed_without_reading_records(store, blocks_read):
    store.delete(store.ids[:150])
    store.compact()
    store.restart(dead_ratio_min=1)
    store.compact()
    store.restart(dead_ratio_min=1)
    blocks_read.clear()

    store.compact()

    assert store.listed() == store.ids
    assert blocks_read[store.path.suffix] == 0
    assert len(store.summaries()) == 1


def test_nothing_is_stored_on_a_full_disk(store, monkeypatch):
    monkeypatch.setattr(type(store.device.packed.disk), "free_bytes", lambda *_: 1 << 20)

    store.compact()

    assert not store.summaries()
    assert store.listed() == store.ids


def test_a_write_by_another_program_invalidates_the_summary(store):
    store.compact()

    _overwrite(store.path, _RECORD_SIZE_BYTES + TOMBSTONE_OFFSET_BYTES, TOMBSTONE)
    store.delete(store.ids[-1:])

    assert store.listed() == store.ids[1:]


def test_a_truncated_or_removed_file_is_noticed(store):
    store.compact()
    store.device.open(store.ids[0]).close()

    os.truncate(store.path, 11 * _RECORD_SIZE_BYTES)
    os.utime(store.path, (1000, 1000))
    assert store.listed() == store.ids[:10]

    store.path.unlink()
    assert store.listed() == []
    with pytest.raises(FileNotFoundError):
        store.device.open(store.ids[0])


@pytest.mark.parametrize("has_moved", [False, True])
def test_a_record_whose_data_is_cut_off_is_not_held(store, has_moved):
    if has_moved:
        store.delete(store.ids[:150])
        store.compact()
        store.restart(dead_ratio_min=1)
    store.compact()
    (path,) = store.root.rglob(f"*{store.path.suffix}")
    body = b"x" * 100 if path.suffix == ".seg" else bytes([_COUNT]) * 100

    os.truncate(path, path.read_bytes().rindex(body) + 50)

    for _ in range(2):  # The second round follows a new scan.
        assert store.device.list_segment(store.ids[0][:8]) == store.ids[:-1]
        with pytest.raises(CorruptionError, match="truncated"):
            store.device.open(store.ids[-1])
        store.compact()


def test_a_summary_that_denies_all_records_deletes_none(store):
    store.compact()
    _overwrite(store.summaries()[0], state_offset_bytes(_RECORD_SIZE_BYTES), DELETED * _COUNT)
    store.restart()

    store.compact()

    assert store.listed() == store.ids
    for blob_id in store.ids:
        store.device.open(blob_id).close()


@pytest.mark.parametrize("damage", ["hidden record", "damaged header", "checksum", "directory"])
def test_verification_replaces_a_wrong_summary(store, damage):
    store.compact()
    (summary,) = store.summaries()
    assert sum(store.device.verify_summaries()) > 0
    assert summary.exists()
    expected = store.ids
    if damage == "hidden record":
        _overwrite(summary, state_offset_bytes(_RECORD_SIZE_BYTES), DELETED)
    elif damage == "damaged header":
        flip(store.path, _RECORD_SIZE_BYTES + 20)
        os.utime(store.path, (1000, 1000))
        expected = store.ids[1:]
    elif damage == "checksum":
        flip(summary, summary.stat().st_size - 10)
    else:
        shutil.rmtree(summary.parent)

    list(store.device.verify_summaries())

    assert not summary.exists()
    store.compact()
    assert store.listed() == expected
    assert summary.exists() or damage == "damaged header"


@pytest.mark.parametrize("store", ["mirror"], indirect=True)
def test_a_replica_that_returns_without_changing_the_mtime_is_found(store):
    returning = store.ids[5]
    store.delete([returning])
    store.compact()
    before = store.path.stat()
    store.device.pack_replicas([(returning, b"x" * 100)])
    os.utime(store.path, ns=(before.st_atime_ns, before.st_mtime_ns))

    store.compact()

    assert returning in store.listed()
