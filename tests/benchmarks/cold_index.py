"""Measures writes to an index that is four times larger than memory. Requires root.

A cgroup limits the memory for the page cache and for SQLite. Runs with and without prefetching
alternate. Each run overwrites random objects, with 128 commands in flight.
"""

import asyncio
import multiprocessing
import os
import statistics
import sys
import time
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing
from dataclasses import replace
from itertools import count

import apsw

from loadtests.bench.hardware.memory_groups import memory_group
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.units import MIB
from rucket.daemon.wiring.build import build_prefetcher
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, disk_read_count
from rucket.state.commands import decode_command
from rucket.state.outcomes import Committed
from rucket.store.index.prefetching import THREAD_COUNT
from rucket.store.index_flushing import run_index_flusher
from rucket.store.store import Store
from tests.benchmarks.small_objects import SmallObjects
from tests.benchmarks.small_objects_store import Node, fill

INDEX_TO_MEMORY = 4
IN_FLIGHT = 128
BLOCKS_PER_PAGE = 8


class SlowVolume(apsw.VFS):
    """Adds the latency of a network volume to each of SQLite's reads that reaches the disk."""

    def __init__(self, latency_s):
        super().__init__("slow", "unix", makedefault=True)
        self._latency_s = latency_s

    def xOpen(self, name, flags):  # noqa: N802
        file = SlowFile("unix", name, flags)
        file.latency_s = self._latency_s
        return file


class SlowFile(apsw.VFSFile):
    def xRead(self, amount, offset):  # noqa: N802
        before = disk_read_count()
        data = super().xRead(amount, offset)
        if disk_read_count() != before:
            time.sleep(self.latency_s)
        return data


async def create(folder, objects):
    with closing(Node(folder)) as node:
        node.open()
        await fill(node, replace(objects, is_ordered=True))
    return node.index_path


async def overwrite(folder, objects, seconds, is_prefetching):
    with closing(Node(folder)) as node, closing(AsyncioTasks(THREAD_COUNT)) as threads:
        prefetcher = build_prefetcher(str(node.index_path), threads) if is_prefetching else None
        store = Store(node.log, node.index, node.tasks, SystemClock(), prefetcher=prefetcher)
        node.log.open()
        store.recover()
        numbers = count(store.applied_sequence_number)

        async def write():
            for number in numbers:
                outcome = await store.commit(decode_command(objects.put(number)))
                assert isinstance(outcome, Committed)

        work = [store.run(), run_index_flusher(store, node.tasks)]
        tasks = [asyncio.ensure_future(each) for each in work + [write() for _ in range(IN_FLIGHT)]]
        await asyncio.sleep(1)
        first, blocks, delays_s = store.applied_sequence_number, disk_read_count(), []
        started_s = time.perf_counter()
        while (now_s := time.perf_counter()) < started_s + seconds:
            await asyncio.sleep(0.005)
            delays_s.append(time.perf_counter() - now_s)
        written = store.applied_sequence_number - first
        page_count = (disk_read_count() - blocks) / BLOCKS_PER_PAGE
        for task in tasks:
            if not task.cancel():
                task.result()
        await asyncio.gather(*tasks, return_exceptions=True)
    return {
        "Writes/s": written / (now_s - started_s),
        "Pages read on the event loop per write": page_count / written,
        "Longest stall of the event loop, ms": max(delays_s) * 1000,
    }


def run_in_group(group, latency_ms, *arguments):
    (group / "cgroup.procs").write_text(str(os.getpid()))
    _volume = SlowVolume(latency_ms / 1000) if latency_ms else None
    return asyncio.run(overwrite(*arguments))


def evict(directory):
    for path in directory.iterdir():
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure(options, folder):
    objects = SmallObjects(options.objects, key_size_bytes=300)
    index_path = asyncio.run(create(folder, objects))
    size_bytes = index_path.stat().st_size
    runs = {(latency_ms, is_on): [] for latency_ms in (0, 0.5) for is_on in (False, True)}
    with memory_group(size_bytes // INDEX_TO_MEMORY) as group:
        for latency_ms, is_on in [*runs] * options.rounds:
            evict(index_path.parent)
            with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
                arguments = group, latency_ms, folder, objects, options.seconds, is_on
                runs[latency_ms, is_on].append(process.submit(run_in_group, *arguments).result())
    rows = [
        {"Added read latency, ms": latency_ms, "Prefetching": "Yes" if is_on else "No"}
        | {name: statistics.median(run[name] for run in results) for name in results[0]}
        for (latency_ms, is_on), results in runs.items()
    ]
    size_mib = size_bytes // MIB
    title = f"An index of {size_mib} MiB with {size_mib // INDEX_TO_MEMORY} MiB of memory"
    return Result("Cold index", [table_of(title, rows)])


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.cold_index", __doc__)
    parser.add_count("--objects", 300_000, "number of objects, which have keys of 300 bytes")
    parser.add_count("--seconds", 5, "duration of a run")
    parser.add_count("--rounds", 3, "number of runs of each kind")
    sys.exit(parser.run(measure))
