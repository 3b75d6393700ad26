"""Flushes the index regularly, to limit the WAL replay time after a power failure.

After a power failure, startup replays the records that were applied since the last `Store.flush`
began. The number of records is a poor predictor of replay time, because replay can take several
times longer on a busy machine or a slow disk. The time that the records originally took to apply is
a better estimate. A flush starts when that time reaches `SYNC_AFTER_S`. If it reaches
`REPLAY_S_MAX` during the flush, writers wait for the flush to finish.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NoReturn, Protocol

from rucket.model.errors import StorageFullError
from rucket.ports.tasks import next_change_poll

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.tasks import Tasks
    from rucket.store.space_reclaimer import SpaceReclaimer

INTERVAL_S: Final = 5.0
SYNC_AFTER_S: Final = 0.5
REPLAY_S_MAX: Final = 1.0
"""Limit on the estimated replay time.

An actual startup may take several times longer, because the page cache is cold and other data must
be read too. See docs/guides/layouts.md.
"""

CHECK_INTERVAL_S: Final = 0.25

_logger = logging.getLogger(__name__)


class FlushableStore(Protocol):
    """The subset of `Store` needed to flush the index."""

    @property
    def applied_sequence_number(self) -> int:
        """The sequence number of the newest record applied to the index."""
        ...

    @property
    def replay_s(self) -> float:
        """See `Store.replay_s`."""
        ...

    async def flush(self) -> None:
        """See `Store.flush`."""
        ...


async def run_index_flusher(
    store: FlushableStore,
    tasks: Tasks,
    shrink_wal: Callable[[], bool] = lambda: False,
    reclaimer: SpaceReclaimer | None = None,
) -> NoReturn:
    """Runs forever, flushing the index whenever a flush is due.

    If the disk is full, the flush is retried after the interval. The first flush is immediate,
    because the previous process may have been killed before it flushed the records that it had
    applied.

    Args:
        shrink_wal: Called after each flush. Returns whether an idle index needs another flush.
        reclaimer: Requests further flushes to free disk space.
    """
    durable, waited_s, has_free_space = 0, INTERVAL_S, True
    while True:
        await next_change_poll(tasks, CHECK_INTERVAL_S)
        waited_s += CHECK_INTERVAL_S
        applied = store.applied_sequence_number
        is_due = store.replay_s >= SYNC_AFTER_S or (waited_s >= INTERVAL_S and applied != durable)
        if reclaimer is not None:
            is_due |= await reclaimer.is_flush_due(applied)
        if is_due:
            has_free_space = await try_flush(store, is_already_logged=not has_free_space)
            if has_free_space and reclaimer is not None:
                reclaimer.shrink_index()
            if has_free_space and not shrink_wal():
                durable = applied
            waited_s = 0.0


async def try_flush(store: FlushableStore, *, is_already_logged: bool = False) -> bool:
    """Flushes the index. Returns False if the disk is full.

    Until a flush succeeds, the WAL retains the records that the index could lose.

    Args:
        is_already_logged: Whether the lack of space has already been logged.
    """
    try:
        await store.flush()
    except StorageFullError as error:
        if not is_already_logged:
            _logger.warning("cannot flush the index: %s", error)
        return False
    return True
