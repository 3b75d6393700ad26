"""What a durable blob costs that every member of a cluster gets: `python -m
tests.benchmarks.replicated_writes`.

One process writes blobs one after the other, as a gateway does for one client. The other members
are processes of their own on the same machine, and share its processors and its disk.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import statistics
import tempfile
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from rucket.cluster.blobs.replicated_blobs import ReplicatedBlobs
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from tests.support.certificates import write_certificate
from tests.unit.cluster.loopback_cluster import HOST, Node, ServiceLoop, members_of, write

if TYPE_CHECKING:
    from multiprocessing.connection import Connection

    from rucket.net.cluster.replica_client import ReplicaClient

MIB = 1024 * 1024


@dataclass(frozen=True, slots=True)
class Figures:
    """Of one size and one number of members.

    Attributes:
        cpu_ms: what a blob takes of the processors, in all members together.
    """

    cpu_ms: float
    p50_ms: float
    slowest_ms: float
    mib_per_s: float


def _serve(root: Path, name: str, pipe: Connection) -> None:
    loop = ServiceLoop()
    node = Node(root, name, loop)
    node.start()
    pipe.send(node.port)
    pipe.recv()
    node.stop()
    loop.close()


def _cpu_s() -> float:
    """Of this process, and of those that it has waited for."""
    return sum(os.times()[:4])


def measure(root: Path, member_count: int, size_bytes: int, blob_count: int) -> Figures:
    """Writes so many blobs below `root`."""
    forking = multiprocessing.get_context("fork")  # no thread runs yet, or any more
    pipes: list[Connection] = []
    processes = []
    write_certificate(root, HOST)
    for number in range(1, member_count):
        ours, theirs = forking.Pipe()
        process = forking.Process(target=_serve, args=(root, f"other-{number}", theirs))
        process.start()
        processes.append(process)
        pipes.append(ours)
    own = Node(root, "own", None)
    clients: list[ReplicaClient] = []
    for pipe in pipes:
        own.port = pipe.recv()
        clients.append(own.client())
    members = members_of(own.name, clients)
    blobs = ReplicatedBlobs(own.own, members, SystemThreads(), SystemRandom())
    data = bytes(size_bytes)
    clock = SystemClock()
    times_s = []
    cpu_s = -_cpu_s()
    try:
        write(blobs, data)
        for _ in range(blob_count):
            began_s = clock.monotonic_s()
            write(blobs, data)
            times_s.append(clock.monotonic_s() - began_s)
    finally:
        for client in clients:
            client.close()
        for pipe, process in zip(pipes, processes, strict=True):
            pipe.send("stop")
            process.join()
    cpu_s += _cpu_s()
    return Figures(
        cpu_s * 1000 / (blob_count + 1),
        statistics.median(times_s) * 1000,
        max(times_s) * 1000,
        blob_count * size_bytes / MIB / sum(times_s),
    )


def main() -> None:
    """Prints a table."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--directory", type=Path, help="on the disk that is meant")
    parser.add_argument("--counts", type=int, nargs=2, default=(200, 8), help="of blobs, by size")
    chosen = parser.parse_args()
    print("members  blob     CPU ms  median ms  slowest ms  MiB/s")
    for size_bytes, blob_count in zip((64 * 1024, 64 * MIB), chosen.counts, strict=True):
        for member_count in (1, 3):
            with tempfile.TemporaryDirectory(dir=chosen.directory) as root:
                found = measure(Path(root), member_count, size_bytes, blob_count)
            print(
                f"{member_count:7}  {size_bytes // 1024:6}K  {found.cpu_ms:6.1f}"
                f"  {found.p50_ms:9.1f}  {found.slowest_ms:10.1f}  {found.mib_per_s:5.0f}"
            )


if __name__ == "__main__":
    main()
