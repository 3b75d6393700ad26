"""The caches of open files fit the open file limit."""

from __future__ import annotations

import os
import resource
from contextlib import closing

import pytest

from rucket.config.tables.storage import PackedSettings
from rucket.devices.file_caches import open_segments_max
from rucket.devices.node_devices import open_device


@pytest.mark.parametrize(
    ("limit", "device_count", "expected"),
    [(65_536, 12, 256), (11_520, 12, 256), (5184, 1, 256), (4608, 12, 10), (256, 12, 4)],
)
def test_the_caches_leave_room_for_the_connections(monkeypatch, limit, device_count, expected):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (limit, limit))

    assert open_segments_max(device_count) == expected


def test_a_device_keeps_no_more_files_open_than_its_share(tmp_path, monkeypatch):
    monkeypatch.setattr(resource, "getrlimit", lambda _: (256, 256))
    for name in ("origin", "holder"):
        (tmp_path / name).mkdir()
        open_device(0, str(tmp_path / name)).prepare()
    blob_ids = []
    for _ in range(12):  # Each writer starts a segment of its own.
        small = PackedSettings(segment_size_bytes=4 * 1024 * 1024)
        with closing(open_device(0, str(tmp_path / "origin"), small)) as writer:
            blob_ids += writer.store_all("STANDARD", [b"data"])
    before = len(os.listdir("/proc/self/fd"))  # noqa: PTH208

    with (
        closing(open_device(0, str(tmp_path / "origin"), device_count=12)) as origin,
        closing(open_device(0, str(tmp_path / "holder"), device_count=12)) as holder,
    ):
        for blob_id in blob_ids:
            holder.pack_replicas([(blob_id, b"data")])
            origin.open(blob_id).close()
            holder.open(blob_id).close()

        assert len(os.listdir("/proc/self/fd")) - before <= 4 + 4 + 1  # noqa: PTH208
