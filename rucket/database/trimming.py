"""Deletes the oldest log records that no stream needs any longer."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from rucket.model.errors import OperatingError
from rucket.store.log_cursors import StreamLogRetention

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket.ports.database import Database
    from rucket.ports.tasks import Tasks
    from rucket.store.log_cursors import ClosableIndex

INTERVAL_S: Final = 5.0
BATCHES_PER_STEP: Final = 2000
_BYTES_PER_STEP: Final = 64 * 1024 * 1024

_logger = logging.getLogger(__name__)


class _OldestBatches(NamedTuple):
    """The result of `Database.log_sizes`, which must not be empty."""

    log_bytes: int
    batches: Sequence[tuple[int, int, int]]

    def oldest_record_within(self, size_bytes: int) -> int:
        """Returns a record before which the log may be deleted if it must keep `size_bytes`."""
        firsts = (first for first, _, at in self.batches if at <= self.log_bytes - size_bytes)
        return max(firsts, default=self.batches[0][0])


class LogTrimmer:
    """Trims the log while this node is the leader.

    Args:
        open_index, backlog_bytes_max, backlog_overrides: See `StreamLogRetention`.
        kept_bytes: The amount of log that is always kept, for the repair jobs of all nodes.
    """

    def __init__(
        self,
        database: Database,
        open_index: Callable[[], ClosableIndex],
        kept_bytes: int,
        backlog_bytes_max: int,
        backlog_overrides: Mapping[str, int],
    ) -> None:
        self._database, self._open_index, self._kept_bytes = database, open_index, kept_bytes
        self._backlogs = backlog_bytes_max, backlog_overrides
        self._trimmed = 0

    async def run(self, tasks: Tasks, is_leader: Callable[[], bool]) -> NoReturn:
        """Trims the log periodically."""
        while True:
            await tasks.sleep(INTERVAL_S)
            try:
                while is_leader() and await tasks.run_blocking(self.step):
                    await tasks.sleep(INTERVAL_S / 10)
            except OperatingError as error:
                _logger.warning("cannot trim the log in the metadata database: %s", error)

    def step(self) -> bool:
        """Deletes a bounded amount of log, and returns whether there was any. This call blocks."""
        head, batches = self._database.log_sizes(self._trimmed, BATCHES_PER_STEP)
        if not batches:
            return False
        first, _, start_bytes = batches[0]
        count = sum(at < start_bytes + _BYTES_PER_STEP for _, _, at in batches)
        oldest = _OldestBatches(head.log_bytes, batches[: count + 1])
        needed = oldest.oldest_record_within(self._kept_bytes)
        if needed > first:
            streams = StreamLogRetention(self._open_index, oldest, *self._backlogs)
            needed = min(needed, streams.first_needed() or needed)
        self._trimmed = first - 1
        if needed <= batches[0][1]:
            return False
        self._database.trim_log(head.mark.term_id, first, needed - 1)
        return True
