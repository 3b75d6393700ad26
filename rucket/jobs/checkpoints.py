"""The job that creates checkpoints of the index.

A checkpoint is due when the data written to the WAL since the last checkpoint exceeds
``storage.wal.checkpoint_log_bytes`` or the size of the index, whichever is larger. Checkpoints
therefore never write more data than the WAL does.

A checkpoint is also due when the WAL does not reach back to the newest checkpoint, for example
because that file was lost. Such a node can neither rebuild its index nor backfill another node.

A checkpoint is a single read transaction over the whole index, on a dedicated thread and
connection. It is the only exception to the rule that read transactions are short, because there is
no other way to read all rows at the same position.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.runner import Job, every
from rucket.model.errors import OperatingError
from rucket.ports.jobs import JobName
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.observe.job_metrics import CheckpointMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.commits import Commits
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks

_CHECK_INTERVAL_S: Final = 5.0
_RETRY_S: Final = 60.0

_logger = logging.getLogger(__name__)


class Checkpoint(Protocol):
    """A completed checkpoint."""

    @property
    def position(self) -> int:
        """The newest WAL record that the checkpoint includes."""
        ...

    @property
    def row_count(self) -> int:
        """The number of rows in the checkpoint."""
        ...

    @property
    def size_bytes(self) -> int:
        """The size of the checkpoint file."""
        ...


class CheckpointKeeper(Protocol):
    """Creates checkpoints and retains the newest. All calls block."""

    def newest_position(self) -> int:
        """Returns the position of the newest checkpoint, or 0 if there is none."""
        ...

    def take(self) -> Checkpoint:
        """Creates a durable checkpoint.

        Raises:
            OperatingError: The checkpoint could not be created.
        """
        ...


@dataclass(frozen=True, slots=True)
class CheckpointJob:
    """Creates checkpoints when they are due.

    Attributes:
        log_bytes_min: Minimum WAL growth between checkpoints.
        index: A dedicated index reader.
        log_bytes_after: Returns the size of the WAL after a given record. This call blocks.
        index_size_bytes: Returns the size of the index. This call blocks.
        commits: Used to sync the WAL before each checkpoint, so that the previous checkpoint
            contains nothing that a power failure could remove from the WAL.
        log_start: Returns the sequence number at which the WAL starts. This call blocks.
    """

    log_bytes_min: int
    keeper: CheckpointKeeper
    index: IndexReader
    log_bytes_after: Callable[[int], int]
    index_size_bytes: Callable[[], int]
    commits: Commits
    tasks: Tasks
    clock: Clock
    observer: CheckpointMetrics
    log_start: Callable[[], int] = lambda: 1

    def job(self, interval_s: float = _CHECK_INTERVAL_S) -> Job:
        """Returns the checkpoint job."""
        return Job(
            name=JobName.CHECKPOINTS,
            step=every(interval_s, self.step),
            unit="checkpoints",
            retry_s=_RETRY_S,
            corruption_retry_s=_RETRY_S,
        )

    async def step(self) -> int:
        """Creates a checkpoint if one is due. Returns the number of checkpoints created.

        Raises:
            OperatingError: The checkpoint could not be created.
        """
        try:
            if not await self.tasks.run_blocking(self._is_due):
                return 0
            await self.commits.sync()
            await self.tasks.run_blocking(self._take)
        except OperatingError:
            self.observer.failed()
            raise
        return 1

    def _is_due(self) -> bool:
        last = self.keeper.newest_position()
        threshold = max(self.log_bytes_min, self.index_size_bytes())
        covers_history = self.log_start() <= last + 1
        if covers_history and self.log_bytes_after(last) < threshold:
            return False
        with self.index.snapshot() as snapshot:
            return applied_position(snapshot)[0] > last

    def _take(self) -> None:
        clock = self.clock
        started_s = clock.monotonic_s()
        checkpoint = self.keeper.take()
        duration_s = clock.monotonic_s() - started_s
        self.observer.taken(checkpoint.position, checkpoint.size_bytes, duration_s, clock.wall_ms())
        _logger.info(
            "wrote a checkpoint of the index at record %d: %d rows, %d bytes, %.1f s",
            checkpoint.position,
            checkpoint.row_count,
            checkpoint.size_bytes,
            duration_s,
        )
