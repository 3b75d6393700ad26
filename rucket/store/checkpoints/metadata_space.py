"""Applies the space budget to the log, the checkpoints and the index of a data directory.

The log can be trimmed only after a checkpoint, so a disk on which no checkpoint fits would stay
full. The budget therefore holds back the space for one checkpoint. As the disk fills, the node
gives up its other files in this order:

1. Checkpoints are written early, so that the log stays short.
2. The fallback is removed. This is the older checkpoint and the log up to the newer checkpoint.
3. If deletes are about to fail and no checkpoint fits, a cluster node trims its log without a
   checkpoint, because other nodes have the index too. A single server does so only with the
   operator's consent, and allocates the held space instead (`rucket.store.checkpoints.held_space`).
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rucket.model import layout
from rucket.model.errors import DeviceError
from rucket.model.jobs.checkpoint_plan import CheckpointPlan
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.store.checkpoints.files import list_checkpoints
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.space_budget import Purpose, SpaceBudget
from rucket.store.wal.reader import log_bytes_after, log_start

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.disk import Disk
    from rucket.store.checkpoints.files import CheckpointFile


@dataclass(frozen=True, slots=True)
class MetadataUsage:
    """The use of the data directory's disk at one moment.

    Attributes:
        rows_bytes: The size of the index without its free pages. A checkpoint is no larger.
        checkpoints: All checkpoints, oldest first.
        replaceable_bytes: The size of the checkpoint files that a rebuild does not need.
    """

    budget: SpaceBudget
    rows_bytes: int
    checkpoints: Sequence[CheckpointFile]
    replaceable_bytes: int

    @property
    def checkpoint_bytes(self) -> int:
        """The space that the next checkpoint should have."""
        return _checkpoint_bytes(self.rows_bytes)

    @property
    def missing_bytes(self) -> int:
        """The space that a checkpoint lacks even after unneeded checkpoints are removed, or 0."""
        available_bytes = self.budget.available_bytes(Purpose.FREEING) + self.replaceable_bytes
        return max(0, self.rows_bytes - available_bytes)


@dataclass(frozen=True, slots=True)
class MetadataSpace:
    """Measures a data directory and decides what it can afford. All calls block.

    Attributes:
        root, log, checkpoints: The data directory and its two subdirectories.
        rows_bytes: Returns the size of the index without its free pages.
    """

    disk: Disk
    root: str
    log: str
    checkpoints: str
    rows_bytes: Callable[[], int]

    def measure(self) -> MetadataUsage:
        """Returns the current usage.

        Raises:
            FileNotFoundError, DeviceError: The data directory cannot be read.
        """
        usage = self._measure_once()
        if usage.budget.allows(Purpose.DATA):
            return usage
        # Placeholders that are allocated during a measurement count as both used and held.
        usages = usage, self._measure_once()
        return max(usages, key=lambda each: each.budget.available_bytes(Purpose.DATA))

    def _measure_once(self) -> MetadataUsage:
        rows_bytes, checkpoints = self.rows_bytes(), list_checkpoints(self.disk, self.checkpoints)
        is_usable = bool(checkpoints) and checkpoints[-1].position + 1 >= self.log_start()
        replaceable = checkpoints[:-1] if is_usable else checkpoints
        replaceable_bytes = sum(each.size_bytes for each in replaceable) + self._unfinished_bytes()
        held_bytes = max(0, _checkpoint_bytes(rows_bytes) - replaceable_bytes)
        budget = replace(SpaceBudget.measure(self.disk, self.root), held_bytes=held_bytes)
        return MetadataUsage(budget, rows_bytes, checkpoints, replaceable_bytes)

    def budget(self) -> SpaceBudget:
        """Returns the budget. On a mostly empty disk, the held space is only an upper bound."""
        held_bytes = _checkpoint_bytes(self.rows_bytes())
        budget = replace(SpaceBudget.measure(self.disk, self.root), held_bytes=held_bytes)
        is_ample = budget.allows(Purpose.BACKGROUND) and not budget.is_tight
        return budget if is_ample else self.measure().budget

    def _unfinished_bytes(self) -> int:
        size_bytes = 0
        for name in list_directory_or_empty(
            self.disk, self.checkpoints, layout.UNFINISHED_CHECKPOINTS
        ):
            path = posixpath.join(self.checkpoints, name)
            with suppress(FileNotFoundError), closing(self.disk.open(path)) as file:
                size_bytes += file.size_bytes()
        return size_bytes

    def log_start(self) -> int:
        """Returns the sequence number at which the log starts."""
        return log_start(self.disk, self.log)

    def plan_checkpoint(self, applied: int, log_bytes_min: int) -> CheckpointPlan:
        """Returns what the checkpoint job should do while the index is at position `applied`.

        Raises:
            DeviceError: The data directory cannot be read.
        """
        try:
            usage = self.measure()
        except FileNotFoundError as error:
            raise DeviceError(f"{self.root} is missing: is its disk mounted?") from error
        budget, rows_bytes = usage.budget, usage.rows_bytes
        is_due, hold = self.is_checkpoint_due(usage, applied, log_bytes_min), None
        if is_due and usage.missing_bytes:
            hold = Hold(
                HoldReason.LOW_SPACE,
                f"a checkpoint needs {usage.missing_bytes:,} more bytes of free space in "
                f"{self.root}. Delete objects or add disk space",
            )
        needs_space = is_due and not budget.allows(Purpose.DATA, rows_bytes)
        has_fallback = len(usage.checkpoints) > 1
        return CheckpointPlan(
            is_due=is_due and hold is None,
            hold=hold,
            drops_fallback=has_fallback and (needs_space or not self.keeps_fallback(usage)),
            log_start=None if budget.allows(Purpose.FREEING, rows_bytes) else self.log_start(),
            is_short_of_space=budget.is_tight or not budget.allows(Purpose.BACKGROUND, rows_bytes),
        )

    def is_checkpoint_due(self, usage: MetadataUsage, applied: int, log_bytes_min: int) -> bool:
        """Returns whether a checkpoint of the index at position `applied` should be written.

        While space is ample, checkpoints write no more data than the log does. On a tight disk,
        a checkpoint is due after changes of about 1/32 of the index.
        """
        budget, newest = usage.budget, usage.checkpoints[-1] if usage.checkpoints else None
        position = newest.position if newest else 0
        if applied <= position:
            return False
        if self.log_start() > position + 1:
            return True
        shrunk_bytes = max(0, newest.size_bytes - usage.rows_bytes) if newest else 0
        gain_bytes = log_bytes_after(self.disk, self.log, position) + shrunk_bytes
        interval_bytes = max(min(log_bytes_min, budget.working_bytes), usage.rows_bytes)
        urgent_bytes = max(budget.available_bytes(Purpose.DATA), usage.rows_bytes // 32, 1)
        if budget.is_reserve_low:  # The reserve can be smaller than 1/32 of the index.
            urgent_bytes = min(urgent_bytes, max(budget.reserve_bytes // 4, 1))
        if gain_bytes >= min(interval_bytes, urgent_bytes):
            return True
        # Deletes make the next checkpoint smaller, even if they free no whole page of the index.
        is_refusing = not budget.allows(Purpose.DATA)
        return is_refusing and newest is not None and applied - position > newest.row_count // 32

    def keeps_fallback(self, usage: MetadataUsage) -> bool:
        """Returns whether the index should stay rebuildable without the newest checkpoint.

        The fallback is the older checkpoint with its log, or else the log from its first record.
        It is given up if it exceeds the space for clients, or if most of its rows were deleted.
        """
        *older, newest = usage.checkpoints[-2:]
        position = older[0].position if older else 0
        log_bytes = log_bytes_after(self.disk, self.log, position)
        log_bytes -= log_bytes_after(self.disk, self.log, newest.position)
        size_bytes = log_bytes + sum(each.size_bytes for each in older)
        budget = usage.budget
        is_outdated = size_bytes > 3 * usage.rows_bytes + 2 * budget.working_bytes
        return not is_outdated and budget.allows(Purpose.DATA, log_bytes) and not budget.is_tight


def _checkpoint_bytes(rows_bytes: int) -> int:
    """Includes a margin for the log and for SQLite's WAL, which grow during the checkpoint."""
    return rows_bytes + rows_bytes // 8
