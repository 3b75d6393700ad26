"""The storage classes that device numbers stand for in a cluster."""

from __future__ import annotations

import random
from contextlib import closing
from typing import TYPE_CHECKING

from rucket.model.device_numbers import classes_by_number, number_conflicts, with_former_devices
from rucket.model.records import ClusterNode, NodeDevice
from rucket.store.blobs.placement import UNKNOWN_CLASSES, DeviceShare, ReplicaSpread
from tests.unit.store.blobs.replica_node import ReplicaNode, segment_of

if TYPE_CHECKING:
    from pathlib import Path

COLD = ("GLACIER_IR",)


def node(name: str, classes: tuple[str, ...], *, is_active: bool = True) -> ClusterNode:
    return ClusterNode(name, "", devices=(NodeDevice(1, classes, is_active),))


def test_only_the_minority_has_a_conflict() -> None:
    nodes = [node("a", COLD), node("b", ()), node("c", ())]

    assert classes_by_number(nodes) == {1: ()}
    assert [(it.node, it.other_nodes) for it in number_conflicts(nodes)] == [("a", ("b", "c"))]


def test_inactive_devices_yield_to_active_devices() -> None:
    nodes = [node("a", (), is_active=False), node("b", (), is_active=False), node("c", COLD)]

    assert classes_by_number(nodes) == {1: COLD}
    assert number_conflicts(nodes) == []


def test_overlapping_classes_are_no_conflict() -> None:
    assert number_conflicts([node("a", COLD), node("b", ("GLACIER", *COLD))]) == []


def test_number_of_a_removed_device_keeps_its_classes() -> None:
    devices = with_former_devices([NodeDevice(2, (), is_active=True)], node("a", COLD).devices)

    assert devices == (NodeDevice(1, COLD, is_active=False), NodeDevice(2, (), is_active=True))


def test_unknown_number_selects_a_device_that_shares_a_class() -> None:
    devices = [DeviceShare(1, 1.0, frozenset()), DeviceShare(2, 1.0, frozenset(COLD))]
    reported = list(UNKNOWN_CLASSES)
    spread, blob_id = ReplicaSpread(devices, reported), bytes([0xB1, 7]) + bytes(14)
    assert spread.ranked(blob_id) == (1, 2)

    reported[7] = ("GLACIER", *COLD)

    assert spread.ranked(blob_id) == (2, 1)


def test_replica_stays_readable_and_gets_its_class_when_its_number_is_reported(
    tmp_path: Path,
) -> None:
    [(blob_id, body)] = segment_of([100], device=7)
    with closing(ReplicaNode(tmp_path, {0: 1, 1: 1}, classes={1: "GLACIER_IR"})) as local:
        local.blobs.store_replicas([(blob_id, body)])

        local.reported_classes[7] = COLD

        assert local.read(blob_id) == body
        assert local.blobs.is_placed_for(blob_id, "GLACIER_IR")
        assert not local.blobs.is_placed_for(blob_id, "STANDARD")


def test_reports_change_no_ranking_if_the_nodes_are_alike() -> None:
    rng = random.Random(1)
    for _ in range(200):
        classes = [rng.choice([(), COLD, ("GLACIER",)]) for _ in range(rng.randint(1, 6))]
        devices = [
            DeviceShare(number, rng.choice([0.0, 1.0, 3.0]), frozenset(each))
            for number, each in enumerate(classes)
        ]
        reported = [*classes, *UNKNOWN_CLASSES[len(classes) :]]
        blob_id = bytes([0xB1, rng.randrange(8)]) + rng.randbytes(14)

        ranked = ReplicaSpread(devices, reported).ranked(blob_id)

        before = ReplicaSpread(devices).ranked(blob_id)
        active_count = sum(bool(each.share) for each in devices)
        assert ranked[:active_count] == before[:active_count]
        assert sorted(ranked) == sorted(before)
