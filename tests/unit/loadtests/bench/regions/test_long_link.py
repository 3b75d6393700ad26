"""The benchmark's link delays, paces and drops packets as its shape says."""

import subprocess
import sys

import pytest

from loadtests.bench.regions.long_link import Direction, LinkShape

PACKET = bytes(10 + 1000)

ROUND_TRIP = """
import socket, time
from loadtests.bench.regions.long_link import FAR, LinkShape, enter_private_network, long_link

enter_private_network("round_trip", [])
with long_link(LinkShape(100)), socket.create_server(("127.0.0.1", 0)) as server:
    started_s = time.monotonic()
    socket.create_connection((FAR[1], server.getsockname()[1]), 30).close()
    print(time.monotonic() - started_s)
"""


def test_a_slow_link_paces_packets_and_drops_them_when_its_queue_is_full():
    direction = Direction(LinkShape(100, bits_per_s=80_000), seed=0)

    for _ in range(10):
        direction.accept(PACKET, now_s=0.0)

    assert [due_s for due_s, _ in direction.segments] == pytest.approx([0.15, 0.25, 0.35])


def test_a_lossy_link_drops_its_share_of_packets():
    direction = Direction(LinkShape(100, loss_percent=10), seed=0)

    for _ in range(10_000):
        direction.accept(PACKET, now_s=0.0)

    assert len(direction.segments) == pytest.approx(9000, abs=150)


@pytest.mark.slow
def test_a_tcp_handshake_takes_a_round_trip(tmp_path):
    (tmp_path / "round_trip.py").write_text(ROUND_TRIP)

    command = [sys.executable, "-m", "round_trip"]
    output = subprocess.check_output(command, cwd=tmp_path, text=True, timeout=60)

    assert float(output) >= 0.1
