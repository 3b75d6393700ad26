"""How long a node takes to start on a log whose newest segment is full.

``python -m tests.benchmarks.start_time [DIRECTORY]``: makes a data directory as a killed server
leaves it, once with a command in each frame of the log and once with many, and prints how long a
node reads and makes files before it takes commands, and after how long `rucket serve` is ready.
"""

from __future__ import annotations

import argparse
import asyncio
import shutil
import statistics
import tempfile
import time
from pathlib import Path

from rucket.disk.os_disk import OsDisk
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.store.index.sqlite_index import SqliteIndex
from rucket.store.store import Store
from rucket.store.wal.wal import Wal
from tests.benchmarks.commit_cost import commit_all, puts
from tests.support.server import RucketProcess, rucket_command

SEGMENT_SIZE_BYTES = 64 * 1024 * 1024
_FRAME_SIZE_BYTES = 4096
_COMMAND_SIZE_BYTES = 1300


async def _fill(data_dir: Path, in_flight: int) -> None:
    """Leaves the newest segment nine tenths full."""
    size_bytes = _FRAME_SIZE_BYTES if in_flight == 1 else _COMMAND_SIZE_BYTES
    wal, index, store, tasks = _open(data_dir)
    store.recover()
    running = asyncio.ensure_future(store.run())
    commands = puts(SystemRandom(), SEGMENT_SIZE_BYTES * 9 // 10 // size_bytes, is_inline=True)
    await commit_all(store, commands, in_flight)
    await store.flush()
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)
    _close(wal, index, tasks)


def _open(data_dir: Path) -> tuple[Wal, SqliteIndex, Store, AsyncioTasks]:
    disk, tasks, clock = OsDisk(), AsyncioTasks(2), SystemClock()
    log = str(data_dir / "wal")
    wal = Wal(disk, log, tasks, clock, SystemRandom(), SEGMENT_SIZE_BYTES)
    wal.open()
    index = SqliteIndex(str(data_dir / "index/index.db"), disk)
    return wal, index, Store(wal, index, tasks, clock), tasks


def _close(wal: Wal, index: SqliteIndex, tasks: AsyncioTasks) -> None:
    tasks.close()
    index.close()
    wal.close()


async def _recovery_s(data_dir: Path) -> float:
    started_s = time.perf_counter()
    wal, index, store, tasks = _open(data_dir)
    store.recover()
    duration_s = time.perf_counter() - started_s
    _close(wal, index, tasks)
    return duration_s


def _ready_s(server: RucketProcess) -> float:
    started_s = time.perf_counter()
    server.start()
    duration_s = time.perf_counter() - started_s
    server.kill()
    return duration_s


def measure(directory: Path, in_flight: int, runs: int) -> tuple[float, float]:
    """Median seconds of the node's own part, and until a server is ready."""
    server = RucketProcess(directory, command=rucket_command())
    with server:
        pass
    asyncio.run(_fill(server.data_dir, in_flight))
    filled = directory / "filled"
    shutil.rmtree(server.data_dir / "run")
    server.data_dir.rename(filled)
    recoveries, starts = [], []
    for _ in range(runs):
        for measured in (recoveries, starts):
            shutil.copytree(filled, server.data_dir)
            if measured is recoveries:
                measured.append(asyncio.run(_recovery_s(server.data_dir)))
            else:
                measured.append(_ready_s(server))
            shutil.rmtree(server.data_dir)
    return statistics.median(recoveries), statistics.median(starts)


def main() -> None:
    """Runs and prints."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", nargs="?", type=Path)
    parser.add_argument("--runs", type=int, default=5)
    arguments = parser.parse_args()
    for name, in_flight in (("a command a frame", 1), ("many a frame", 256)):
        with tempfile.TemporaryDirectory(dir=arguments.directory) as directory:
            recovery_s, ready_s = measure(Path(directory), in_flight, arguments.runs)
        print(f"{name:18}  log and index {recovery_s:6.3f} s   ready after {ready_s:6.3f} s")


if __name__ == "__main__":
    main()
