"""When the index is made durable."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import StorageFullError
from rucket.store.index_flushing import (
    CHECK_INTERVAL_S,
    INTERVAL_S,
    SYNC_AFTER_S,
    run_index_flusher,
)
from tests.simulator.process import Process, SimulatedTasks
from tests.simulator.scheduler import Scheduler
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Callable

RUN_S = 10 * INTERVAL_S


class FakeStore:
    """Applies records for a share of its time, and notes how long the part took that each
    flush had to make durable.
    """

    def __init__(self, scheduler: Scheduler, share: float) -> None:
        self._scheduler = scheduler
        self._share = share
        self._durable_s = 0.0
        self.portions_s: list[float] = []
        self.applied_before = 0
        self.is_full = False

    @property
    def applied_sequence_number(self) -> int:
        """See `Store.applied_sequence_number`."""
        return self.applied_before + int(self._scheduler.now_s * self._share * 1000)

    @property
    def replay_s(self) -> float:
        """See `Store.replay_s`."""
        return 0.0 if self.is_full else self._scheduler.now_s * self._share - self._durable_s

    async def flush(self) -> None:
        """See `Store.flush`."""
        self.portions_s.append(self.replay_s)
        if self.is_full:
            raise StorageFullError("no room")
        self._durable_s += self.replay_s


def _run(share: float, meanwhile: Callable[[FakeStore], None] = lambda _: None) -> FakeStore:
    scheduler = Scheduler(1, Trace())
    process = Process(scheduler, "node")
    tasks = SimulatedTasks(process)
    store = FakeStore(scheduler, share)
    meanwhile(store)

    async def main() -> None:
        running = tasks.spawn(run_index_flusher(store, tasks), "flushes")
        await tasks.sleep(RUN_S)
        running.cancel()

    try:
        scheduler.run(process, main())
    finally:
        scheduler.close()
    return store


def test_an_idle_node_flushes_nothing() -> None:
    """There is nothing to make durable."""
    assert _run(0).portions_s == []


def test_a_light_load_is_made_durable_once_an_interval() -> None:
    """However little there is."""
    portions_s = _run(0.01).portions_s

    assert len(portions_s) == pytest.approx(RUN_S / INTERVAL_S, abs=1)


@pytest.mark.parametrize("share", [0.3, 0.6, 1.0])
def test_what_took_long_to_apply_is_made_durable_earlier(share: float) -> None:
    """Not the interval counts then, nor the number of records, but how long they took."""
    portions_s = _run(share).portions_s

    longest_s = SYNC_AFTER_S + share * CHECK_INTERVAL_S
    assert max(portions_s) <= longest_s + 1e-6
    assert len(portions_s) >= RUN_S * share / longest_s - 1


def test_what_was_there_at_the_start_is_made_durable_at_once() -> None:
    """A process that was killed has applied it, and didn't come to syncing the index."""

    def fill(store: FakeStore) -> None:
        store.applied_before = 100

    assert len(_run(0, fill).portions_s) == 1


def test_without_room_it_is_tried_again_after_the_interval_only() -> None:
    """Each attempt costs syncs; that much waits makes no room."""

    def fill(store: FakeStore) -> None:
        store.is_full = True

    portions_s = _run(1.0, fill).portions_s

    assert len(portions_s) == pytest.approx(RUN_S / INTERVAL_S, abs=1)
