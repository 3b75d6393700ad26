"""What a durable blob costs, by how it is written: `python -m tests.benchmarks.blob_writes`.

Several processes with several threads each write blobs of one size, one after the other, as
gateways do; every one is durable before the next. `file` and `packed` are the product's. The others
are its packed blobs with segments that are made in another way: `append` reserves no room, so every
sync has a new size to keep; `zeros` fills a segment with zeros beforehand, so that a sync has
nothing to keep but data, at the price of writing everything twice. The ways take turns.
"""

from __future__ import annotations

import multiprocessing
import shutil
import statistics
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import astuple, dataclass
from typing import TYPE_CHECKING

from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from rucket.disk.os_disk import OsDisk
from rucket.ports.blobs import BlobWriter
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts

if TYPE_CHECKING:
    import argparse
    from multiprocessing.synchronize import Barrier
    from pathlib import Path

    from rucket.disk.os_file import OsFile

MIB = 1024 * 1024
SIZES_BYTES = (16 * 1024, 64 * 1024, MIB)
WAYS = ("file", "packed", "append", "zeros")

Create = Callable[[int], BlobWriter]
Written = tuple[list[float], float]
"""How long each blob took, in seconds, and the CPU time of all."""


@dataclass(frozen=True, slots=True)
class Figures:
    """Of one way and size, all processes together."""

    blobs_per_s: float
    cpu_us: float
    p50_ms: float
    p99_ms: float


class _AppendingDisk(OsDisk):
    """Reserves no room."""

    def create_unnamed(self, directory: str) -> OsFile:
        file = super().create_unnamed(directory)

        def reserve_nothing(size_bytes: int) -> None:
            pass

        file.allocate = reserve_nothing  # type: ignore[method-assign]
        return file


class _ZeroingDisk(OsDisk):
    """Fills what it reserves with zeros, durably."""

    def create_unnamed(self, directory: str) -> OsFile:
        file = super().create_unnamed(directory)

        def fill(size_bytes: int) -> None:
            for start in range(0, size_bytes, MIB):
                file.write_at(start, [bytes(min(MIB, size_bytes - start))])
            file.sync_data()

        file.allocate = fill  # type: ignore[method-assign]
        return file


def _create(way: str, directory: str) -> Create:
    random = SystemRandom()
    if way == "file":
        files = FileBlobs(OsDisk(), directory, 0, random)
        files.prepare()
        return lambda _: files.create("STANDARD", None)
    disks = {"packed": OsDisk, "append": _AppendingDisk, "zeros": _ZeroingDisk}
    ports = WriterPorts(disks[way](), random, SystemThreads())
    packed = PackedBlobs(ports, SystemClock(), directory, 0)
    packed.prepare()
    return packed.create


def write_for(create: Create, size_bytes: int, thread_count: int, seconds: float) -> Written:
    """How long each blob took, in seconds, and the CPU time of all. Raises what a thread raises."""
    data = SystemRandom().token_bytes(size_bytes)
    taken_s: list[float] = []
    end = time.perf_counter() + seconds

    def write() -> None:
        while (started := time.perf_counter()) < end:
            writer = create(size_bytes)
            writer.write(data)
            writer.finish()
            taken_s.append(time.perf_counter() - started)

    cpu_s = time.process_time()
    with ThreadPoolExecutor(thread_count) as pool:
        running = [pool.submit(write) for _ in range(thread_count)]
    for thread in running:
        thread.result()
    return taken_s, time.process_time() - cpu_s


@dataclass(frozen=True, slots=True)
class _Work:
    """What each process does."""

    way: str
    directory: str
    size_bytes: int
    thread_count: int
    seconds: float


def _run(
    work: _Work, barrier: Barrier, results: multiprocessing.Queue[Written | Exception]
) -> None:
    """One process; all begin at the same time."""
    try:
        create = _create(work.way, work.directory)
        create(10).abort()
        barrier.wait(timeout=30)
        results.put(write_for(create, work.size_bytes, work.thread_count, work.seconds))
    except Exception as error:  # noqa: BLE001 - raised where figures would be made of it
        results.put(error)


def measure(
    parent: Path, way: str, size_bytes: int, process_count: int, thread_count: int, seconds: float
) -> Figures:
    """Writes in a new directory, which is removed afterwards."""
    directory = tempfile.mkdtemp(prefix="blob-writes-", dir=parent)
    # Not forked: who calls this may have threads, and a fork keeps the locks that they hold.
    context = multiprocessing.get_context("spawn")
    results: multiprocessing.Queue[Written | Exception] = context.Queue()
    barrier = context.Barrier(process_count)
    work = _Work(way, directory, size_bytes, thread_count, seconds)
    try:
        processes = [
            context.Process(target=_run, args=(work, barrier, results))
            for _ in range(process_count)
        ]
        for process in processes:
            process.start()
        told = [results.get(timeout=60 + 10 * seconds) for _ in processes]
        for process in processes:
            process.join()
    finally:
        shutil.rmtree(directory)
    found = []
    for one in told:
        if isinstance(one, Exception):
            raise one
        found.append(one)
    taken_s = sorted(one for times, _ in found for one in times)
    return Figures(
        len(taken_s) / seconds,
        sum(cpu_s for _, cpu_s in found) / len(taken_s) * 1e6,
        taken_s[len(taken_s) // 2] * 1e3,
        taken_s[len(taken_s) * 99 // 100] * 1e3,
    )


def _benchmark(options: argparse.Namespace, folder: Path) -> Result:
    rows = []
    for size_bytes in SIZES_BYTES:
        work = size_bytes, options.processes, options.threads, options.seconds
        rounds = [[measure(folder, way, *work) for way in WAYS] for _ in range(options.rounds)]
        for way, found in zip(WAYS, zip(*rounds, strict=True), strict=True):
            medians = map(statistics.median, zip(*map(astuple, found), strict=True))
            columns = zip(("Blobs/s", "CPU µs", "p50 ms", "p99 ms"), medians, strict=True)
            rows.append({"Bytes": size_bytes, "Method": way, **dict(columns)})
    return Result("Durable blob writes", [table_of("Medians of all rounds", rows)])


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.blob_writes", __doc__)
    parser.add_count("--rounds", 5, "number of runs of each kind")
    parser.add_argument("--seconds", type=float, default=2.0, help="duration of a run")
    parser.add_count("--processes", 2, "number of writing processes")
    parser.add_count("--threads", 8, "number of threads in each process")
    sys.exit(parser.run(_benchmark))
