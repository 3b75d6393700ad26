"""Moved blobs are found cheaply, within bounded memory, and never through an outdated entry."""

from __future__ import annotations

from contextlib import closing

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.runtime.system_threads import SystemThreads
from rucket.store.blobs.packed import relocation_map_format
from rucket.store.blobs.packed.directory import PackedDirectory
from rucket.store.blobs.packed.relocation_map_format import RecordLocation, encode_relocation_map
from rucket.store.blobs.packed.relocation_maps import RelocationMaps
from tests.unit.store.blobs.packed.packed_device import PackedDevice, read


def _maps(root, map_count, entry_count, **options):
    directory = PackedDirectory(OsDisk(), str(root))
    (root / "moved").mkdir()
    locations = {4096 * n: RecordLocation(0, b"target", 8192 * n) for n in range(entry_count)}
    segment_ids = [number.to_bytes(6) for number in range(map_count)]
    for each in segment_ids:
        (root / "moved" / each.hex()).write_bytes(encode_relocation_map(each, locations))
    return RelocationMaps(OsDisk(), directory, SystemThreads(), 0, **options), segment_ids


def test_a_lookup_decodes_only_its_own_entry(tmp_path, monkeypatch):
    maps, (segment_id,) = _maps(tmp_path, 1, 3000)
    decoded = []
    monkeypatch.setattr(relocation_map_format, "RecordLocation", lambda *it: decoded.append(it))

    maps.find(segment_id, 4096 * 7)
    maps.find_uncached(segment_id, 4096 * 2999)

    assert decoded == [(0, b"target", 8192 * 7), (0, b"target", 8192 * 2999)]


@pytest.mark.parametrize(("size_bytes", "cached_count"), [(32 << 20, 2000), (100_000, 104)])
def test_the_cache_is_bounded_by_its_size(tmp_path, size_bytes, cached_count):
    maps, segment_ids = _maps(tmp_path, 2000, 10, cache_size_bytes=size_bytes)

    assert {maps.find(each, 4096).offset_bytes for each in segment_ids} == {8192}

    assert sum(maps.cached_map(each) is not None for each in segment_ids) == cached_count


def _moved_blobs(root):
    device = PackedDevice(root)
    blob_ids = device.put_together([100] * 7)
    device.restart()
    device.compact(0.1)
    assert not device.segment_of(blob_ids[0]).exists()
    read(device.blobs, blob_ids[0])
    return device, blob_ids


def test_a_moved_blob_opens_without_blocking(tmp_path):
    device, blob_ids = _moved_blobs(tmp_path)

    with closing(device.blobs.open_cached(blob_ids[3])) as reader:
        assert reader.read(0, 100) == device.bodies[blob_ids[3]]


def test_a_deletion_follows_a_move_that_its_cache_has_missed(tmp_path):
    device, blob_ids = _moved_blobs(tmp_path)
    device.compact(0.1)

    device.delete(blob_ids[3])

    device.check()
