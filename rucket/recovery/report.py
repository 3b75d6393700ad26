"""The report of `rucket verify`."""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import Protocol


@enum.unique
class Area(enum.StrEnum):
    """The place of a problem, which decides its repair."""

    DIRECTORY = "directory"
    LOG = "log"
    INDEX = "index"
    CHECKPOINTS = "checkpoints"
    BLOBS = "blobs"
    SEGMENTS = "segments"


@dataclass(frozen=True, slots=True)
class Problem:
    """Damage, or another problem."""

    area: Area
    what: str
    detail: str


class Progress(Protocol):
    """Hears of the progress of a check."""

    def __call__(self, stage: str, done: int, total: int | None) -> None:
        """`done` of `total` (None: unknown) units of `stage`."""
        ...


@dataclass(slots=True)
class VerifyReport:
    """A whole data directory.

    Attributes:
        notes: facts worth knowing that are no problems.
        repairs: what to do about the problems, a sentence each.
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
