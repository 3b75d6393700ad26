"""The window of a region stream follows the measured rate."""

import pytest

from rucket.jobs.regions.window import INITIAL_SIZE_BYTES, SIZE_BYTES_MAX, LinkWindow, Traffic
from rucket.model.errors import RegionRejectedError, RegionUnreachableError
from tests.unit.fakes import Node

MIB = 1024 * 1024


@pytest.fixture
async def node():
    found = Node()
    yield found
    found.tasks.close()


async def _deliver(node, window, size_bytes, duration_ms):
    reservation = await window.reserve(Traffic.BULK, size_bytes)
    node.clock.now_ms += duration_ms
    window.record_delivery(reservation, size_bytes)
    window.release(reservation)


async def test_the_window_follows_the_link_but_not_a_quiet_stream(node):
    window = LinkWindow(node.tasks, node.clock)
    await _deliver(node, window, 4 * MIB, 100)
    await _deliver(node, window, 500, 100)
    assert (window.size_bytes, window.piece_size_bytes) == (SIZE_BYTES_MAX, 4 * MIB)
    await _deliver(node, window, 4 * MIB, 16_000)
    assert window.size_bytes < window.piece_size_bytes == MIB


async def test_a_large_transfer_that_ends_during_a_brief_one_does_not_inflate_the_rate(node):
    window = LinkWindow(node.tasks, node.clock)
    large = await window.reserve(Traffic.BULK, 8 * MIB)
    node.clock.now_ms += 32_000
    brief = await window.reserve(Traffic.SMALL, 500)
    node.clock.now_ms += 100
    window.record_delivery(large, 8 * MIB)
    window.record_delivery(brief, 500)
    assert window.size_bytes < 3 * MIB


async def test_a_measurement_expires_while_the_link_is_idle(node):
    window = LinkWindow(node.tasks, node.clock)
    await _deliver(node, window, 4 * MIB, 100)
    node.clock.now_ms += 120_000
    await window.reserve(Traffic.BULK, MIB)
    assert window.size_bytes == INITIAL_SIZE_BYTES


@pytest.mark.parametrize("error", [RegionUnreachableError("reset"), RegionRejectedError("full")])
async def test_requests_that_fail_together_shrink_the_window_once(node, error):
    window = LinkWindow(node.tasks, node.clock)
    for reservation in [await window.reserve(Traffic.BULK, MIB) for _ in range(3)]:
        window.record_failure(reservation, error)
    assert window.size_bytes == INITIAL_SIZE_BYTES // 4


async def test_the_first_window_respects_the_bandwidth_limit(node):
    assert LinkWindow(node.tasks, node.clock, bytes_per_s_max=MIB // 4).size_bytes == MIB // 2
