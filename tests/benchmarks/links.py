"""What messages cost between processes and between members: `python -m tests.benchmarks.links`.

Over Unix sockets, as gateways and the node talk, and over TLS on loopback, as members do. Both ends
are in one process, on one event loop, so each figure is what both together take.
"""

from __future__ import annotations

import asyncio
import statistics
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

import uvloop

from rucket.net.cluster.member_identity import MemberIdentity
from rucket.net.cluster.member_sockets import MemberSockets
from rucket.net.cluster.refused_connections import Refusal
from rucket.net.unix_sockets import UnixSockets
from rucket.observe.cluster_metrics import RefusedConnectionMetrics
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from rucket.ports.transport import Connection, Listener

MIB = 1024 * 1024
WAYS = ("unix", "members")
SMALL_SIZE_BYTES = 300
_SECRET = "0123456789abcdef" * 2
_HOST = "127.0.0.1"


@dataclass(frozen=True, slots=True)
class Figures:
    """Of one way."""

    round_trip_p50_us: float
    round_trip_p99_us: float
    mib_per_s: float


async def _echo(connection: Connection, _member: str = "") -> None:
    """Sends back what is small, and one byte for what is large."""
    while True:
        for message in await connection.receive():
            connection.send(message if len(message) <= SMALL_SIZE_BYTES else b"x")


async def _connect(way: str, directory: Path) -> tuple[Connection, Listener]:
    """A connection, and who listens at the other end."""
    if way == "unix":
        sockets = UnixSockets()
        listener = await sockets.listen(str(directory / "socket"), _echo)
        return await sockets.connect(str(directory / "socket")), listener
    addresses = {"b": (_HOST, 0)}
    metrics = RefusedConnectionMetrics(Refusal)
    a, b = (
        MemberSockets(MemberIdentity(name, _SECRET, SystemClock()), addresses, (_HOST, 0), metrics)
        for name in "ab"
    )
    listening = await a.listen(_echo)
    addresses["a"] = (_HOST, listening.port)
    return await b.connect("a"), listening


async def _measure(way: str, directory: Path, round_trips: int, mib: int) -> Figures:
    connection, listener = await _connect(way, directory)
    message, times_s = bytes(SMALL_SIZE_BYTES), []
    for _ in range(round_trips):
        started = time.perf_counter()
        connection.send(message)
        await connection.receive()
        times_s.append(time.perf_counter() - started)
    piece = bytes(MIB)
    started = time.perf_counter()
    for _ in range(mib):
        connection.send(piece)
        await connection.receive()
    mib_per_s = mib / (time.perf_counter() - started)
    connection.close()
    listener.close()
    percentiles = statistics.quantiles(times_s, n=100)
    return Figures(percentiles[49] * 1e6, percentiles[98] * 1e6, mib_per_s)


def measure(way: str, round_trips: int, mib: int) -> Figures:
    """Sends small messages one after the other, then large ones of 1 MiB."""
    with (
        tempfile.TemporaryDirectory() as directory,
        asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner,
    ):
        return runner.run(_measure(way, Path(directory), round_trips, mib))


def main() -> None:
    """Prints the figures; the ways take turns, and the best of each counts."""
    print(f"{'way':<9}{'p50 us':>8}{'p99 us':>8}{'MiB/s':>8}")
    rounds = [{way: measure(way, 5_000, 200) for way in WAYS} for _ in range(3)]
    for way in WAYS:
        of_way = [each[way] for each in rounds]
        p50_us = min(each.round_trip_p50_us for each in of_way)
        p99_us = min(each.round_trip_p99_us for each in of_way)
        mib_per_s = max(each.mib_per_s for each in of_way)
        print(f"{way:<9}{p50_us:>8.0f}{p99_us:>8.0f}{mib_per_s:>8.0f}")


if __name__ == "__main__":
    main()
