"""A record header that the disk cannot read affects only its own blob."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.cluster.placement import group_of
from rucket.disk.os_file import OsFile
from rucket.model.errors import DeviceError
from rucket.store.blobs.mirrors.mirrored_blobs import locate
from tests.unit.store.blobs.replica_node import ReplicaNode, segment_of

if TYPE_CHECKING:
    from collections.abc import Callable

    Start = Callable[..., ReplicaNode]


def _break_sectors(monkeypatch: pytest.MonkeyPatch, start: int, end: int) -> None:
    """Makes a range of every segment and mirror unreadable."""
    read_at = OsFile.read_at

    def failing(file: OsFile, offset: int, size_bytes: int) -> bytes:
        if "/packed/" in file._path and offset < end and start < offset + size_bytes:
            raise DeviceError("Input/output error")
        return read_at(file, offset, size_bytes)

    monkeypatch.setattr(OsFile, "read_at", failing)


@pytest.mark.parametrize("is_replica", [True, False])
def test_listings_continue_after_an_unreadable_header(
    start: Start, monkeypatch: pytest.MonkeyPatch, *, is_replica: bool
) -> None:
    node, copies = start(), segment_of([9000] * 3)
    if is_replica:
        node.blobs.store_replicas(copies)
        first, bad, last = (blob_id for blob_id, _ in copies)
    else:
        first, bad, last = node.blobs.store_all("STANDARD", [data for _, data in copies])
    _break_sectors(monkeypatch, locate(bad)[1], locate(bad)[1] + 4097)

    assert [each for each, _ in node.blobs.list_ids(None, 10)] == [first, last]
    assert list(node.blobs.list_groups([group_of(bad)])) == [(group_of(bad), [first, last])]


def test_a_listing_fails_if_the_whole_device_is_unreadable(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    node = start()
    node.blobs.store_replicas(segment_of([300_000] * 3))
    _break_sectors(monkeypatch, 0, 1 << 40)

    with pytest.raises(DeviceError):
        node.blobs.list_ids(None, 10)


def test_repair_replaces_a_replica_with_an_unreadable_header(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, copies = start(), segment_of([9000] * 3)
    node.blobs.store_replicas(copies)
    bad = copies[1][0]
    _break_sectors(monkeypatch, locate(bad)[1], locate(bad)[1] + 1)
    with pytest.raises(DeviceError):
        node.read(bad)

    node.blobs.store_replicas([copies[1]])

    assert node.contents() == copies
    assert node.blobs.accepts_replicas()


@pytest.mark.parametrize("is_alone", [True, False])
def test_compaction_keeps_an_unreadable_record_and_frees_the_rest(
    start: Start, monkeypatch: pytest.MonkeyPatch, *, is_alone: bool
) -> None:
    node, copies = start(), segment_of([9000] * 3)
    node.blobs.store_replicas(copies)
    first, bad, last = (blob_id for blob_id, _ in copies)
    for blob_id in (first, last) if is_alone else (last,):
        node.blobs.delete(blob_id)

    with monkeypatch.context() as patch:
        _break_sectors(patch, locate(bad)[1], locate(bad)[1] + 1)
        node.compact([bad])

    assert not any(node.mirrors()[0].read_bytes()[locate(last)[1] :])
    assert node.read(bad) == copies[1][1]
