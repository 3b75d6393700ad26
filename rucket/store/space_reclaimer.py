"""Returns the space of the log and the index to the file system, also on an idle node."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import OperatingError
from rucket.store.checkpoints.files import list_checkpoints
from rucket.store.space_budget import Purpose

if TYPE_CHECKING:
    from rucket.ports.tasks import Tasks
    from rucket.store.checkpoints.metadata_space import MetadataSpace
    from rucket.store.space_budget import SpaceBudget

_POLLS_PER_CHECK: Final = 4
"""While space is ample, the disk is measured only at every fourth poll."""
_IDLE_POLL_COUNT: Final = 24
"""After this many polls without a write, SQLite's WAL no longer needs its size from a burst."""

_logger = logging.getLogger(__name__)


class ShrinkableIndex(Protocol):
    """The part of `SqliteIndex` that frees space. All calls run in the writer's thread."""

    @property
    def wal_size_bytes(self) -> int:
        """The file size of SQLite's WAL, as of the last flush."""
        ...

    def count_pages(self) -> int:
        """Returns the size of the free pages that still use disk space."""
        ...

    def limit_wal(self, size_bytes: int) -> None:
        """Sets the size at which SQLite's WAL is reset, even if writers have to wait."""
        ...

    def release_free_pages(self) -> bool:
        """Frees the space of some free pages, and returns whether to call again."""
        ...


class SpaceReclaimer:
    """Requests a flush if that would free space, and shrinks the index after the flush."""

    def __init__(self, space: MetadataSpace, index: ShrinkableIndex, tasks: Tasks) -> None:
        self._space = space
        self._index = index
        self._tasks = tasks
        self._poll_count = self._changed_poll = self._applied = 0
        self._state: object = None
        self._is_short = self._is_idle = self._is_shrinking = self._has_failed = False
        self._is_log_short = False

    def note_log_shortage(self) -> None:
        """Requests a flush that trims the log and empties SQLite's WAL. Call this in any thread."""
        self._is_log_short = True

    async def is_flush_due(self, applied: int) -> bool:
        """Returns whether to flush now, which trims the log. Call this at short intervals."""
        if self._is_log_short:
            self._is_log_short = False
            self._index.limit_wal(0)  # The next measurement restores the limit.
            return True
        self._poll_count += 1
        is_skipped = not self._is_short and self._poll_count % _POLLS_PER_CHECK != 1
        if is_skipped and applied == self._applied:
            return self._is_shrinking
        try:
            # The held space must follow a growing index, or writes would use that space.
            unreleased_bytes = self._index.count_pages()
            if is_skipped:
                return self._is_shrinking
            budget, positions = await self._tasks.run_blocking(self._measure)
        except OperatingError, FileNotFoundError:
            return False  # The next write or flush will hit the error and report it.
        if applied != self._applied:
            self._applied, self._changed_poll = applied, self._poll_count
        is_idle = self._poll_count - self._changed_poll >= _IDLE_POLL_COUNT
        wal_bytes = max(budget.available_bytes(Purpose.DATA), budget.reserve_bytes) // 4
        # SQLite's WAL can be reset only if the database file has space for its new pages.
        wal_bytes = min(wal_bytes, (budget.free_bytes + self._index.wal_size_bytes) // 2)
        self._index.limit_wal(min(wal_bytes, budget.working_bytes) if is_idle else wal_bytes)
        self._is_short = budget.is_tight or not budget.allows(Purpose.BACKGROUND)
        # While space is ample, the next writes may as well reuse the free pages.
        worthwhile_bytes = budget.reserve_bytes // 16 if budget.is_tight else budget.working_bytes
        self._is_shrinking |= unreleased_bytes > worthwhile_bytes and not self._has_failed
        # A flush makes the log durable up to the newest checkpoint, and applies the current limits.
        step_bytes = max(1, budget.reserve_bytes // 4)
        is_refusing = not budget.allows(Purpose.METADATA)
        level = budget.free_bytes // step_bytes if self._is_short else None
        state, self._state = self._state, (positions, level, is_refusing and applied)
        was_idle, self._is_idle = self._is_idle, is_idle
        return self._is_shrinking or state != self._state or (is_idle and not was_idle)

    def _measure(self) -> tuple[SpaceBudget, list[int]]:
        checkpoints = list_checkpoints(self._space.disk, self._space.checkpoints)
        return self._space.budget(), [each.position for each in checkpoints]

    def shrink_index(self) -> None:
        """Frees some space of the index if that is due. Call this after a successful flush."""
        if not self._is_shrinking:
            return
        self._tasks.note_activity()
        try:
            self._is_shrinking = self._index.release_free_pages()
        except OperatingError as error:
            self._is_shrinking, self._has_failed = False, True
            _logger.warning(
                "cannot return the free pages of the index to the file system: %s. The index "
                "reuses these pages, and Rucket tries again after the next restart",
                error,
            )
