"""The scrubber's saved progress."""

from __future__ import annotations

import enum
from dataclasses import dataclass


@enum.unique
class ScrubStage(enum.StrEnum):
    """The stage of a scrub cycle. The string values are stored on disk."""

    ROWS = "rows"
    BLOBS = "blobs"
    RESTING = "resting"


@dataclass(frozen=True, slots=True)
class ScrubCursor:
    """The position at which a scrub cycle resumes.

    Attributes:
        cycle_started_ms: the start of the cycle, in milliseconds since the Unix epoch.
        table: the number of the table whose rows are being verified.
        position: the smallest row key or blob ID that has not been verified.
        offset_bytes: the number of bytes already verified in the blob at `position`.
        error_count: the number of errors found in this cycle.
        last_completed_ms: the end of the last complete cycle, or 0 if no cycle has completed.
        first_blob: the ID at which the blob stage started. Smaller IDs are verified last.
    """

    cycle_started_ms: int
    stage: ScrubStage = ScrubStage.ROWS
    table: int = 0
    position: bytes = b""
    offset_bytes: int = 0
    error_count: int = 0
    last_completed_ms: int = 0
    first_blob: bytes = b""
