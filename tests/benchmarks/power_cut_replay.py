"""How long a start replays after a power cut: `python -m tests.benchmarks.power_cut_replay`.

The objects of a store are overwritten, as fast as it takes them, while other programs compute and
write. Then it is cut off at the worst moment: at the end of a flush, when the index is sure
of no more than what the one before had begun with. From an older index and the log one is made
that shows just that, the page cache forgets it, and the store starts beside the other programs.
"""

import argparse
import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path

from rucket.disk.os_disk import OsDisk
from rucket.state.apply import apply_entries
from rucket.state.outcomes import RecentOutcomes
from rucket.state.rows import applied_position
from rucket.store.index_flushing import run_index_flusher
from rucket.store.store import Store
from tests.benchmarks.small_objects import SmallObjects
from tests.benchmarks.small_objects_store import FullSync, Node, fill_elsewhere

COMPUTE = "while True: pass"
WRITE = """
import os, sys
file = os.open(sys.argv[1], os.O_RDWR | os.O_CREAT)
while True:
    for place in range(64):
        os.pwrite(file, os.urandom(1 << 20), place << 20)
    os.fsync(file)
"""


@dataclass(frozen=True, slots=True)
class Cut:
    """What there was when the power was cut.

    Attributes:
        durable: the newest record that the index is sure to show afterwards.
        overwrites_per_s: how fast the store had been.
        flushes_s: what each flush had taken.
    """

    durable: int
    overwrites_per_s: float
    flushes_s: tuple[float, ...]


@dataclass(frozen=True, slots=True)
class Start:
    """What the start after it took: until the log was open, and until all of it was replayed."""

    replayed_count: int
    open_s: float
    replay_s: float


class PowerCutError(Exception):
    """The power is cut."""


class WholeLog:
    """Somebody who needs all of the log."""

    def first_needed(self) -> int:
        """See `LogRetention.first_needed`."""
        return 1


class DoomedStore:
    """A store whose power is cut at the end of its first flush after `seconds`."""

    def __init__(self, store: Store, seconds: float) -> None:
        self._store = store
        self._seconds = seconds
        self._started_s = time.perf_counter()
        self._first = self._durable = store.applied_sequence_number
        self._flushes_s: tuple[float, ...] = ()

    @property
    def applied_sequence_number(self) -> int:
        """See `Store.applied_sequence_number`."""
        return self._store.applied_sequence_number

    @property
    def replay_s(self) -> float:
        """See `Store.replay_s`."""
        return self._store.replay_s

    async def flush(self) -> None:
        """See `Store.flush`.

        Raises:
            PowerCutError: This was the last one.
        """
        began_with, began_s = self.applied_sequence_number, time.perf_counter()
        await self._store.flush()
        now_s = time.perf_counter()
        self._flushes_s += (now_s - began_s,)
        if now_s - self._started_s > self._seconds:
            raise PowerCutError
        self._durable = began_with

    def cut(self) -> Cut:
        """What there is now."""
        seconds = time.perf_counter() - self._started_s
        overwritten_count = self.applied_sequence_number - self._first
        return Cut(self._durable, overwritten_count / seconds, self._flushes_s)


@contextmanager
def other_programs(directory: Path, computing: int, writing: int) -> Iterator[None]:
    """Have so many run that compute, and that write 64 MiB again and again and sync them; at `nice`
    5, as the machine may have other users.
    """
    programs = [[COMPUTE]] * computing
    programs += [[WRITE, str(directory / f"other-{number}")] for number in range(writing)]
    command = ["nice", "-n", "5", sys.executable, "-c"]
    running = [subprocess.Popen([*command, *program]) for program in programs]
    try:
        yield
    finally:
        for process in running:
            process.kill()
            process.wait()


async def overwrite(directory: Path, object_count: int, seconds: float) -> Cut:
    """Overwrite all objects, again and again, until the power is cut."""
    node = Node(directory, [WholeLog()])
    node.open()
    store = DoomedStore(node.store, seconds)

    async def overwrite_all() -> None:
        for generation in count(1):
            await FullSync(node.store, SmallObjects(object_count, generation=generation)).run()

    work = [node.store.run(), run_index_flusher(store, node.tasks), overwrite_all()]
    tasks = [asyncio.ensure_future(coroutine) for coroutine in work]
    await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    cut = store.cut()
    for task in tasks:
        task.cancel()
        with suppress(asyncio.CancelledError, PowerCutError):
            await task
    node.close()
    return cut


async def bring_forward(directory: Path, durable: int) -> None:
    """Have an older index show the log up to record `durable`."""
    node = Node(directory)
    node.log.open()
    with node.index.snapshot() as snapshot:
        recent = RecentOutcomes(snapshot)
        position, _ = applied_position(snapshot)
    for entries in node.log.replay(position):
        shown = [entry for entry in entries if entry.sequence_number <= durable]
        if not shown:
            break
        with node.index.transaction() as transaction:
            apply_entries(shown, transaction, recent)
    node.close()


def forget_pages(directory: Path) -> None:
    """Have the kernel drop what it keeps of the files in `directory`."""
    disk = OsDisk()
    for path in (path for path in directory.rglob("*") if path.is_file()):
        synced = disk.open(str(path))
        synced.sync_data()
        synced.close()
        with path.open("rb") as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


async def start(directory: Path) -> Start:
    """Start the store again."""
    node = Node(directory)
    began_s = time.perf_counter()
    node.log.open()
    opened_s = time.perf_counter()
    replayed_count = node.store.recover()
    replayed_s = time.perf_counter()
    node.close()
    return Start(replayed_count, opened_s - began_s, replayed_s - opened_s)


def measure(
    directory: Path, objects: SmallObjects, seconds: float, computing: int, writing: int
) -> tuple[Cut, Start]:
    """Fill a store, cut its power under load, and start it again."""
    node, older_index = directory / "node", directory / "older-index"
    node.mkdir()
    fill_elsewhere(node, objects)
    shutil.copytree(node / "index", older_index)
    with other_programs(directory, computing, writing):
        cut = asyncio.run(overwrite(node, objects.count, seconds))
    shutil.rmtree(node / "index")
    older_index.rename(node / "index")
    asyncio.run(bring_forward(node, cut.durable))
    forget_pages(node)
    with other_programs(directory, computing, writing):
        return cut, asyncio.run(start(node))


def main(arguments: Sequence[str]) -> None:
    """Measure, and print the figures."""
    parser = argparse.ArgumentParser(
        prog="python -m tests.benchmarks.power_cut_replay", description=__doc__
    )
    parser.add_argument("--objects", type=int, default=150_000)
    parser.add_argument("--seconds", type=float, default=20.0, help="until the power is cut")
    parser.add_argument("--computing", type=int, default=12, help="programs beside it")
    parser.add_argument("--writing", type=int, default=0, help="programs that write, beside it")
    parser.add_argument("--directory", type=Path, help="where the store writes")
    options = parser.parse_args(arguments)
    objects = SmallObjects(options.objects)
    with tempfile.TemporaryDirectory(prefix="power-cut-", dir=options.directory) as directory:
        cut, started = measure(
            Path(directory), objects, options.seconds, options.computing, options.writing
        )
    longest_s = max(cut.flushes_s)
    print(f"overwrites   {cut.overwrites_per_s:,.0f} a second")
    print(f"flushes  {len(cut.flushes_s)}, the longest {longest_s:.2f} s")
    print(f"log opened   {started.open_s:.2f} s")
    print(f"replayed     {started.replay_s:.2f} s, {started.replayed_count:,} records")


if __name__ == "__main__":
    main(sys.argv[1:])
