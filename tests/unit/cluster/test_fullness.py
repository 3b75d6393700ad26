"""A full node is the wrong one for clients only while a majority has room."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from rucket.cluster.fullness import available_bytes, is_full, is_in_full_minority
from rucket.model.errors import DeviceUnavailableError
from rucket.ports.devices import DeviceView
from rucket.ports.replicas import DiskUsage

GIB = 1 << 30
FULL, ROOMY = (DeviceView(0, "/data", "ok", free, 100 * GIB) for free in (100 << 20, GIB))
DRAINING = DeviceView(1, "/old", "draining", 100 * GIB, 0)


def member(fill: float | None) -> SimpleNamespace:
    """Another node, so full; None for one that doesn't answer."""

    def room() -> DiskUsage:
        if fill is None:
            raise DeviceUnavailableError("it doesn't answer")
        return DiskUsage(int(fill * GIB), GIB)

    return SimpleNamespace(disk_usage=room)


@pytest.mark.parametrize(
    ("devices", "fills", "expected"),
    [
        ([FULL], [0.5, 0.5], True),
        ([FULL, DRAINING], [0.5, 0.5], True),
        ([FULL], [0.5, 0.5, 0.5, 0.99], True),
        ([FULL, ROOMY], [0.5, 0.5], False),
        ([FULL], [0.5, 0.875], False),  # as full as a small device gets
        ([FULL], [0.5, None], False),
        ([FULL], [0.5, 0.5, 0.99], False),
        ([DRAINING], [0.5, 0.5], False),
    ],
)
def test_a_node_is_full_alone_while_a_majority_has_room(devices, fills, expected) -> None:
    """Else no node of a cluster that is full as a whole would be ready."""
    members = SimpleNamespace(peers=tuple(map(member, fills)))

    assert is_in_full_minority(lambda: devices, members) is expected


@pytest.mark.parametrize(
    ("capacity_mib", "free_mib", "available_mib"),
    [(320, 31, 0), (320, 35, 0), (320, 40, 8), (100_000, 135, 0), (32, 5, 0), (32, 6, 2)],
)
def test_a_device_stays_full_after_a_refused_upload_has_returned_its_space(
    capacity_mib, free_mib, available_mib
):
    device = DeviceView(0, "/data", "ok", free_mib << 20, (capacity_mib - free_mib) << 20)

    assert is_full(device) == (not available_mib)
    assert available_bytes(device) == available_mib << 20


def test_a_device_that_reports_no_capacity_is_not_full():
    assert not is_full(DeviceView(0, "/data", "ok", 0, 0))
