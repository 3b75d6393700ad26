"""What the space budget asks the checkpoint job to do next. Performs no I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rucket.model.jobs.holds import Hold


@dataclass(frozen=True, slots=True)
class CheckpointPlan:
    """The next step of the checkpoint job.

    Attributes:
        is_due: Whether a checkpoint is due and fits.
        hold: Set if a checkpoint is due but does not fit.
        drops_fallback: Whether to remove the older checkpoint first.
        log_start: The first record of the log if the space of the checkpoints before that record
            is needed, and otherwise None.
        is_short_of_space: Whether the next step should follow soon.
    """

    is_due: bool
    hold: Hold | None
    drops_fallback: bool
    log_start: int | None
    is_short_of_space: bool
