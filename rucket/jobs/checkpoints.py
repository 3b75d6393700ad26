"""The job that creates checkpoints of the index.

A checkpoint is due when the data written to the WAL since the last checkpoint exceeds
``storage.wal.checkpoint_log_bytes`` or the size of the index, whichever is larger. Checkpoints
therefore write no more data than the WAL does. They are due earlier on a small or almost full disk,
and after most rows were deleted (`rucket.store.checkpoints.metadata_space`).

A checkpoint is also due when the WAL does not reach back to the newest checkpoint, for example
because that file was lost. Such a node can neither rebuild its index nor backfill another node.

A checkpoint is a single read transaction over the whole index, on a dedicated thread and
connection. It is the only exception to the rule that read transactions are short, because there is
no other way to read all rows at the same position.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, Protocol

from rucket.jobs.runner import Job, StepResult, no_work
from rucket.model.errors import OperatingError, StorageFullError
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.ports.jobs import JobName
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.jobs.checkpoint_plan import CheckpointPlan
    from rucket.observe.metrics.job_metrics import CheckpointMetrics
    from rucket.ports.clock import Clock
    from rucket.ports.commits import Commits
    from rucket.ports.index import IndexReader
    from rucket.ports.tasks import Tasks

_CHECK_INTERVAL_S: Final = 5.0
_SHORT_OF_SPACE_SPEEDUP: Final = 10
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

    def remove_fallback(self) -> None:
        """Removes all checkpoints before the newest intact checkpoint."""
        ...

    def remove_unusable(self, log_start: int) -> None:
        """Removes unfinished checkpoints, and the checkpoints that the WAL no longer continues."""
        ...

    def take(self) -> Checkpoint:
        """Creates a durable checkpoint.

        Raises:
            OperatingError: The checkpoint could not be created.
        """
        ...


class CheckpointPlanner(Protocol):
    """Decides when checkpoints are due and whether they fit."""

    def plan_checkpoint(self, applied: int, log_bytes_min: int) -> CheckpointPlan:
        """Returns the next step while the index is at position `applied`. This call blocks."""
        ...


@dataclass(slots=True)
class _State:
    is_short_of_space: bool = False
    hold: Hold | None = None


@dataclass(frozen=True, slots=True)
class CheckpointJob:
    """Creates checkpoints when they are due.

    Attributes:
        log_bytes_min: Minimum WAL growth between checkpoints.
        index: A dedicated index reader.
        commits: Used to sync the WAL before each checkpoint, so that the previous checkpoint
            contains nothing that a power failure could remove from the WAL.
        hold_space: Allocates the space for the next checkpoint. This call blocks.
    """

    log_bytes_min: int
    keeper: CheckpointKeeper
    index: IndexReader
    space: CheckpointPlanner
    commits: Commits
    tasks: Tasks
    clock: Clock
    observer: CheckpointMetrics
    _state: _State = field(default_factory=_State)
    hold_space: Callable[[], None] | None = None

    def job(self, interval_s: float = _CHECK_INTERVAL_S) -> Job:
        """Returns the checkpoint job."""
        state = self._state

        async def step() -> StepResult:
            count = await self.step()
            if state.is_short_of_space and state.hold is None:
                return StepResult(interval_s / _SHORT_OF_SPACE_SPEEDUP, count)
            return StepResult(interval_s, count) if count else no_work(interval_s)

        return Job(
            name=JobName.CHECKPOINTS,
            step=step,
            unit="checkpoints",
            retry_s=_RETRY_S,
            corruption_retry_s=_RETRY_S,
            holds=lambda: () if state.hold is None else (state.hold,),
        )

    async def step(self) -> int:
        """Creates a checkpoint if one is due. Returns the number of checkpoints created.

        Raises:
            OperatingError: The checkpoint could not be created.
        """
        run_blocking, state = self.tasks.run_blocking, self._state
        try:
            plan = await run_blocking(self._plan)
            state.is_short_of_space, state.hold = plan.is_short_of_space, plan.hold
            if plan.is_due or plan.drops_fallback:
                await self.commits.sync()
            if plan.drops_fallback:
                await run_blocking(self.keeper.remove_fallback)
            if plan.is_due:
                if plan.log_start is not None:
                    await run_blocking(self.keeper.remove_unusable, plan.log_start)
                await run_blocking(self._take)
            if self.hold_space is not None:
                await run_blocking(self.hold_space)
        except StorageFullError as error:
            # Deletes may free the space at any moment, so the job keeps its normal interval.
            self.observer.failed()
            state.hold = Hold(HoldReason.LOW_SPACE, str(error))
            return 0
        except OperatingError:
            self.observer.failed()
            raise
        return int(plan.is_due)

    def _plan(self) -> CheckpointPlan:
        with self.index.snapshot() as snapshot:
            applied, _ = applied_position(snapshot)
        return self.space.plan_checkpoint(applied, self.log_bytes_min)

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
