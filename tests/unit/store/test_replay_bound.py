"""How much a start may have to apply again, when the disk is slow."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import pytest

from rucket.model.errors import StorageFullError
from rucket.state.commands import CreateBucket
from rucket.store.index_flushing import REPLAY_S_MAX
from rucket.store.store import Store
from rucket.store.sync_strategy import ALWAYS, SyncMode, SyncStrategy
from rucket.store.wal.wal import Wal
from tests.simulator.index import SimulatedIndex
from tests.simulator.machine import SimulatedMachine
from tests.simulator.process import SimulatedClock, SimulatedRandom, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine


APPLY_S = 0.1
SYNC_S = 60.0
COMMAND_COUNT = 50


class _BusyClock(SimulatedClock):
    """A clock by which everything takes `APPLY_S` from one look to the next."""

    _looked_s = 0.0

    def monotonic_s(self) -> float:
        """See `Clock.monotonic_s`."""
        self._looked_s += APPLY_S
        return super().monotonic_s() + self._looked_s


class _StarvedTasks(SimulatedTasks):
    """Tasks of which each piece of blocking work waits long for the disk."""

    async def run_blocking[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """See `Tasks.run_blocking`."""
        await self.sleep(SYNC_S)
        return await super().run_blocking(work, *arguments)


class _Index(SimulatedIndex):
    """An index for which there may be no room."""

    is_full = False

    def sync(self) -> None:
        """See `Index.sync`."""
        if self.is_full:
            raise StorageFullError("no room")
        super().sync()


class _Node:
    """A store whose index is synced slowly, and to which commands come one after the other."""

    def __init__(self, sync: SyncStrategy = ALWAYS) -> None:
        self._scheduler = Scheduler(1, Trace())
        machine = SimulatedMachine(self._scheduler, "machine")
        self._process = machine.start("node")
        self.tasks = SimulatedTasks(self._process)
        self.index = _Index(machine.index_file, self._process)
        disk, random = machine.device.attach(self._process), SimulatedRandom(self._scheduler, "log")
        self._wal = Wal(disk, "/", self.tasks, machine.clock, random, 1 << 16, sync=sync)
        clock = _BusyClock(self._scheduler, "busy")
        self.store = Store(self._wal, self.index, _StarvedTasks(self._process), clock)

    def run[T](self, script: Callable[[_Node], Coroutine[Any, Any, T]]) -> T:
        """What a script returns that is carried out while the store serves."""

        async def main() -> T:
            await self.tasks.run_blocking(self._wal.open)
            await self.tasks.run_blocking(self.store.recover)
            self.tasks.spawn(self.store.run(), "store")
            self.tasks.spawn(self._commit_all(), "client")
            return await script(self)

        try:
            return self._scheduler.run(self._process, main())
        finally:
            self._scheduler.close()

    async def _commit_all(self) -> None:
        for number in range(COMMAND_COUNT):
            commit_id = number.to_bytes(16, "big")
            await self.store.commit(CreateBucket(commit_id, f"bucket-{number}", "owner"))


@pytest.mark.parametrize("sync", [ALWAYS, SyncStrategy(SyncMode.NEVER)], ids=["always", "never"])
def test_writers_wait_for_a_sync_that_lasts_too_long(sync: SyncStrategy) -> None:
    """However long it lasts, what a power cut could take has taken no more time than it may; and
    all is carried out when the sync has ended.
    """

    async def script(node: _Node) -> tuple[float, int, int]:
        flush = node.tasks.spawn(node.store.flush(), "flush")
        await node.tasks.sleep(SYNC_S / 2)
        replay_s, applied = node.store.replay_s, node.store.applied_sequence_number
        await flush
        await node.tasks.sleep(SYNC_S / 2)
        return replay_s, applied, node.store.applied_sequence_number

    replay_s, applied, applied_at_last = _Node(sync).run(script)

    assert replay_s == pytest.approx(REPLAY_S_MAX, abs=APPLY_S)
    assert applied == pytest.approx(REPLAY_S_MAX / APPLY_S, abs=1)
    assert applied_at_last == COMMAND_COUNT


def test_writers_do_not_wait_where_there_is_no_room() -> None:
    """Once a flush has failed for that, the next ones hold nobody up until one succeeds."""

    async def script(node: _Node) -> int:
        node.index.is_full = True
        with pytest.raises(StorageFullError):
            await node.store.flush()
        node.tasks.spawn(node.store.flush(), "flush")
        await node.tasks.sleep(SYNC_S / 2)
        return node.store.applied_sequence_number

    assert _Node().run(script) == COMMAND_COUNT
