"""The report produced by `rucket verify`."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import Protocol


@enum.unique
class Area(enum.StrEnum):
    """The part of the data directory affected by a problem. It determines which repair applies."""

    DIRECTORY = "directory"
    LOG = "log"
    INDEX = "index"
    CHECKPOINTS = "checkpoints"
    BLOBS = "blobs"
    SEGMENTS = "segments"


@dataclass(frozen=True, slots=True)
class Problem:
    """A case of corruption or another problem found by verification."""

    area: Area
    what: str
    detail: str


class Progress(Protocol):
    """Receives progress reports from a long operation."""

    def __call__(self, stage: str, done: int, total: int | None) -> None:
        """Reports that `done` of `total` units of `stage` are complete. `total` is None if
        unknown.
        """
        ...


@dataclass(slots=True)
class VerifyReport:
    """The result of verifying a data directory.

    Attributes:
        notes: informational findings that are not problems.
        repairs: instructions for fixing the problems.
        figures: counts of the data that was read, by area and name.
    """

    data_dir: str
    problems: list[Problem] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    repairs: list[str] = field(default_factory=list)
    figures: dict[str, dict[str, int]] = field(default_factory=dict)

    def add(self, area: Area, what: str, detail: str) -> None:
        """Adds a problem."""
        self.problems.append(Problem(area, what, detail))
