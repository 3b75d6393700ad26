"""Replicas and fragments are spread over a node's devices by capacity, and are always found."""

from __future__ import annotations

import random
from collections import Counter
from typing import TYPE_CHECKING

import pytest

from rucket.disk.os_disk import OsDisk
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import (
    PackedOrigin,
    new_coded_blob_id,
    new_file_blob_id,
    packed_blob_id,
)
from tests.unit.store.blobs.replica_node import ReplicaNode, segment_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from rucket.ports.disk import File

    Start = Callable[..., ReplicaNode]


def _ids(count: int, device_count: int) -> list[BlobId]:
    source = random.Random(0)
    return [
        packed_blob_id(PackedOrigin(index % device_count, source.randbytes(6), 4096))
        for index in range(count)
    ]


def _of_every_kind(count: int) -> list[tuple[BlobId, bytes]]:
    blob_ids = _ids(count, 4)
    blob_ids += [new_file_blob_id(index % 4, SystemRandom()) for index in range(count)]
    blob_ids += [new_coded_blob_id(index % 4, 2, 1, SystemRandom()) for index in range(count)]
    return sorted((blob_id, bytes(blob_id)) for blob_id in blob_ids)


@pytest.mark.parametrize(
    "capacities",
    [dict.fromkeys(range(12), 1), dict.fromkeys((0, 1, 4, 5), 1), {0: 1, 1: 2, 7: 5}],
    ids=["more devices than the peers", "two replaced", "unequal"],
)
def test_each_device_gets_its_share(start: Start, capacities: dict[int, int]) -> None:
    counts = Counter(map(start(capacities).blobs.device_for_replica, _ids(4000, 4)))

    for number, capacity in capacities.items():
        share = capacity / sum(capacities.values())
        assert counts[number] == pytest.approx(4000 * share, rel=0.15)


def test_replicas_are_stored_on_the_announced_device(start: Start) -> None:
    node, copies = start({0: 1, 4: 1, 5: 1}), _of_every_kind(6)

    node.blobs.store_replicas(copies)

    for blob_id, _ in copies:
        node.devices[node.blobs.device_for_replica(blob_id)].open(blob_id).close()
    assert start({0: 1, 4: 1, 5: 1}).contents() == copies


def test_a_dedicated_device_gets_only_replicas_from_a_device_of_its_class(start: Start) -> None:
    blobs = start(dict.fromkeys(range(4), 1), classes={2: "GLACIER", 3: "GLACIER"}).blobs
    chosen: dict[int, set[int]] = {}

    for blob_id in _ids(200, 5):
        chosen.setdefault(blob_id[1], set()).add(blobs.device_for_replica(blob_id))

    assert chosen == {0: {0, 1}, 1: {0, 1}, 2: {2, 3}, 3: {2, 3}, 4: {0, 1}}


def test_replicas_on_the_device_in_their_id_are_found(start: Start) -> None:
    old, copies = start({0: 1, 1: 1, 5: 1}, has_old_layout=True), _of_every_kind(4)

    old.blobs.store_replicas(copies)

    for blob_id, _ in copies:
        old.devices[1 if blob_id[1] == 1 else 0].files.open(blob_id).close()
    assert start({0: 1, 1: 1, 5: 1}).contents() == copies


@pytest.mark.parametrize("has_old_layout", [True, False])
def test_replicas_are_found_and_deleted_after_devices_change(
    start: Start, *, has_old_layout: bool
) -> None:
    copies = _of_every_kind(4)
    start({0: 1, 1: 1}, has_old_layout=has_old_layout).blobs.store_replicas(copies)
    node = start({0: 1, 1: 1, 2: 50, 3: 50})

    assert node.contents() == copies
    for blob_id, _ in copies:
        start({0: 1, 1: 1, 2: 50, 3: 50}).blobs.delete(blob_id)
    assert node.contents() == []


def test_a_second_fragment_does_not_go_to_another_device(start: Start) -> None:
    blob_id = new_coded_blob_id(0, 2, 1, SystemRandom())
    start(has_old_layout=True).blobs.store_replicas([(blob_id, b"fragment 1")])
    node = start({0: 1, 1: 1 << 60})

    writer = node.blobs.create_replica(blob_id, None)
    writer.write(b"fragment 2")
    writer.finish()

    assert (node.contents(), len(node.files())) == ([(blob_id, b"fragment 1")], 1)


def test_reading_a_segment_opens_no_file_after_its_first_replica(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    capacities, copies = {0: 1, 1: 1, 2: 1, 3: 1 << 60}, segment_of([5000] * 5)
    start(capacities).blobs.store_replicas(copies)
    node, opened, open_file = start(capacities), [], OsDisk.open

    def counted(disk: OsDisk, path: str) -> File:
        opened.append(path.removeprefix(f"{node.root}/")[0])
        return open_file(disk, path)

    monkeypatch.setattr(OsDisk, "open", counted)
    node.read(copies[0][0])
    assert set(opened) == {"0", "3"}
    opened.clear()

    assert [(each, node.read(each)) for each, _ in copies] == copies
    assert (opened, node.blobs.device_of(copies[-1][0])) == ([], 3)


def test_a_replica_is_accepted_while_another_thread_first_measures_the_free_space(
    start: Start, monkeypatch: pytest.MonkeyPatch
) -> None:
    node, copies, free_bytes = start(), segment_of([5000] * 2), OsDisk.free_bytes
    waiting = copies[1:]

    def interleaved(disk: OsDisk, path: str) -> int:
        if waiting:
            node.blobs.store_replicas([waiting.pop()])
        return free_bytes(disk, path)

    monkeypatch.setattr(OsDisk, "free_bytes", interleaved)
    node.blobs.store_replicas(copies[:1])

    assert node.contents() == copies
