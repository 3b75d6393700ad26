"""Listing a node's blobs takes linear time, in ID order and by placement group."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.placement import GROUP_COUNT, group_of
from rucket.devices.node_devices import open_device
from rucket.disk.os_disk import OsDisk
from rucket.disk.os_file import OsFile
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.store.blobs.blob_ids import (
    PackedOrigin,
    new_coded_blob_id,
    new_file_blob_id,
    packed_blob_id,
)
from rucket.store.blobs.devices.blob_device import BlobDevice
from rucket.store.blobs.devices.device_flags import DeviceFlags
from rucket.store.blobs.node_blobs import NodeBlobs
from rucket.store.blobs.packed.segment_writer import SEGMENT_SIZE_BYTES_DEFAULT

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.layout import Layout
    from rucket.model.names import BlobId
    from rucket.store.blobs.device_blobs import DeviceBlobs


class Node:
    def __init__(self, root: Path) -> None:
        self.devices: list[DeviceBlobs] = []
        described = []
        for number in range(2):
            path = root / str(number)
            path.mkdir()
            self.devices.append(open_device(number, str(path)))
            self.devices[number].prepare()
            described.append(BlobDevice(number, str(path), self.devices[-1], has_identity=False))
        marks = DeviceFlags(OsDisk(), str(root / "marks"))
        self.blobs = NodeBlobs(described, OsDisk(), marks, SystemRandom(), SystemClock())

    def fill(self, count: int) -> list[BlobId]:
        """Adds `count` blobs of each kind. The files are empty, because no listing opens them."""
        random = SystemRandom()
        segment_id = random.token_bytes(6)
        blob_ids = self.devices[1].store_all("STANDARD", [b"x"] * count)
        for index in range(count):
            for blob_id in (
                new_file_blob_id(index % 3, random),
                new_coded_blob_id(0, 2, 1, random),
                packed_blob_id(PackedOrigin(0, segment_id, 4096 * (index + 1))),
            ):
                path = Path(self.devices[index % 2].files.path(blob_id))
                path.parent.mkdir(parents=True, exist_ok=True)
                path.touch()
                blob_ids.append(blob_id)
        return sorted(blob_ids)

    def list_all(self, limit: int) -> list[BlobId]:
        listed: list[BlobId] = []
        while page := self.blobs.list_ids(listed[-1] if listed else None, limit):
            listed += [blob_id for blob_id, _ in page]
        return listed


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    made = Node(tmp_path)
    yield made
    for device in made.devices:
        device.close()


@pytest.fixture
def directories_read(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    paths: list[str] = []
    list_directory = OsDisk.list_directory

    def counted(disk: OsDisk, path: str, layout: Layout | None = None) -> list[str]:
        paths.append(path)
        return list_directory(disk, path, layout)

    monkeypatch.setattr(OsDisk, "list_directory", counted)
    return paths


def test_small_pages_read_no_more_directories_than_large_pages(
    node: Node, directories_read: list[str]
) -> None:
    blob_ids = node.fill(100)
    assert node.list_all(1000) == blob_ids
    count = len(directories_read)
    directories_read.clear()

    assert node.list_all(3) == blob_ids

    assert len(directories_read) <= count


def test_a_new_listing_does_not_continue_an_abandoned_listing(node: Node) -> None:
    first = node.fill(5)
    node.blobs.list_ids(None, 1)
    second = node.fill(5)

    assert node.list_all(1) == sorted(first + second)


def test_groups_contain_the_blobs_that_placement_assigns_to_them(node: Node) -> None:
    expected: dict[int, list[BlobId]] = {group: [] for group in range(GROUP_COUNT)}
    for blob_id in node.fill(30):
        expected[group_of(blob_id)].append(blob_id)

    assert list(node.blobs.list_groups(reversed(expected))) == list(expected.items())
    largest = max(expected, key=lambda group: len(expected[group]))
    assert list(node.blobs.list_groups([largest])) == [(largest, expected[largest])]


def test_listing_all_groups_reads_each_directory_of_files_once(
    node: Node, directories_read: list[str]
) -> None:
    node.fill(10)

    list(node.blobs.list_groups(range(GROUP_COUNT)))

    of_files = [path for path in directories_read if "/files/" in path]
    assert len(of_files) == len(set(of_files)) == 512


def test_a_run_ends_at_the_size_limit_and_marks_blobs_that_cannot_be_sent(node: Node) -> None:
    small, large, last = node.blobs.store_all("STANDARD", [b"abc", b"too large", b"def"])
    missing = new_file_blob_id(0, SystemRandom())

    assert node.blobs.read_bulk([large, missing, small, last], 5) == [None, None, b"abc"]
    assert node.blobs.read_bulk([small, last], 6) == [b"abc", b"def"]


def test_a_listing_skips_the_unwritten_part_of_a_segment(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    blob_ids = node.blobs.store_all("STANDARD", [b"small"] * 3)
    sizes, read_at = [], OsFile.read_at

    def counted(file: OsFile, offset: int, size_bytes: int) -> bytes:
        sizes.append(size_bytes)
        return read_at(file, offset, size_bytes)

    monkeypatch.setattr(OsFile, "read_at", counted)

    assert node.list_all(10) == blob_ids
    assert sum(sizes) < SEGMENT_SIZE_BYTES_DEFAULT // 2
