"""The findings of the scrubber, and the result of a scrub step."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from rucket.model.jobs.scrub_cursor import ScrubCursor
    from rucket.model.names import BlobId


@enum.unique
class FindingKind(enum.StrEnum):
    """Kinds of damage. The values are used as metric labels."""

    ROW = "row"
    """A row that has a checksum mismatch or cannot be decoded."""
    INDEX = "index"
    """A part of a table that is entirely unreadable."""
    REFERENCE = "reference"
    """Rows that are inconsistent with each other."""
    COUNTER = "counter"
    """A bucket whose counters do not match its objects."""
    BLOB_CORRUPT = "blob_corrupt"
    """A blob with a checksum mismatch."""
    BLOB_MISSING = "blob_missing"
    """A blob that is referenced but missing."""
    BLOB_UNREADABLE = "blob_unreadable"
    """A blob that the device cannot read or that has a newer format."""


@dataclass(frozen=True, slots=True)
class Finding:
    """A damaged row, bucket or blob.

    Attributes:
        subject: The name of the table, bucket or blob.
        blob_id: The ID of the blob that cannot be served, if any.
    """

    kind: FindingKind
    subject: str
    detail: str
    blob_id: BlobId | None = None


@dataclass(slots=True)
class ScrubStepResult:
    """The result of a scrub step.

    Attributes:
        cursor: The position at which the next step starts.
        cost_bytes: The cost of the step for rate limiting.
        row_count, blob_count, size_bytes: The numbers of rows, complete blobs and blob bytes
            verified.
    """

    cursor: ScrubCursor
    cost_bytes: int = 0
    row_count: int = 0
    blob_count: int = 0
    size_bytes: int = 0
    findings: list[Finding] = field(default_factory=list)
