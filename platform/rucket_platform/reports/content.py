"""The data model of a report. Numbers are stored unformatted, and `page` formats them."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum

type Cell = str | int | float | None
"""A value in a table. None means "not measured"."""


@dataclass(frozen=True, slots=True)
class Text:
    """A paragraph."""

    text: str


@dataclass(frozen=True, slots=True)
class Items:
    """A bulleted list."""

    items: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Facts:
    """A list of name-value pairs, such as the description of a machine."""

    pairs: tuple[tuple[str, Cell], ...]


@dataclass(frozen=True, slots=True)
class Table:
    """A table with column headings.

    Attributes:
        failed_rows: The indexes of the rows to highlight as failures.
        is_long: Whether the table is collapsed by default.
    """

    title: str
    columns: tuple[str, ...]
    rows: tuple[tuple[Cell, ...], ...]
    failed_rows: frozenset[int] = frozenset()
    is_long: bool = False


@dataclass(frozen=True, slots=True)
class Log:
    """Verbatim program output, which is collapsed by default."""

    title: str
    text: str


class SeriesStyle(StrEnum):
    """How a series is drawn."""

    LINE = "line"
    STEPS = "steps"
    POINTS = "points"
    BARS = "bars"


@dataclass(frozen=True, slots=True)
class Series:
    """A named series of data points. A `y` value of None marks a missing measurement.

    Attributes:
        is_failure: Whether the series shows failures. Only such series are red.
    """

    name: str
    x: tuple[float | str, ...]
    y: tuple[float | None, ...]
    drawing: SeriesStyle = SeriesStyle.LINE
    is_failure: bool = False


@dataclass(frozen=True, slots=True)
class Band:
    """A named interval on the x axis, such as a fault. An empty interval is drawn as a line."""

    name: str
    start: float
    end: float


@dataclass(frozen=True, slots=True)
class Chart:
    """A chart of several series that share an x axis.

    Attributes:
        is_y_logarithmic: Use a logarithmic y axis, which suits latencies with a long tail.
        is_x_logarithmic: Use a logarithmic x axis, which suits latency distributions.
        height_px: The fixed height. The width adapts to the screen.
    """

    title: str
    x_title: str
    y_title: str
    series: tuple[Series, ...]
    bands: tuple[Band, ...] = ()
    is_y_logarithmic: bool = False
    is_x_logarithmic: bool = False
    height_px: int = 320


type Block = Text | Items | Facts | Table | Log | Chart


@dataclass(frozen=True, slots=True)
class Section:
    """A group of blocks under a heading."""

    title: str
    blocks: tuple[Block, ...]


@dataclass(frozen=True, slots=True)
class Verdict:
    """The overall result, shown as a sentence at the top of the report.

    Attributes:
        passed: None if the run had no pass/fail criteria.
        is_incomplete: Whether requested work did not run. A failure takes precedence.
    """

    passed: bool | None
    sentence: str
    is_incomplete: bool = False

    @property
    def label(self) -> str:
        """The result in one word."""
        if self.passed is False:
            return "Failed"
        if self.is_incomplete:
            return "Incomplete"
        return "Passed" if self.passed else "Measured"

    @property
    def exit_code(self) -> int:
        """1 for a failure, 2 if requested work did not run, and otherwise 0."""
        return 1 if self.passed is False else 2 if self.is_incomplete else 0


@dataclass(frozen=True, slots=True)
class Report:
    """The report from a single test harness run.

    Attributes:
        about: What was tested, when, and in what environment.
    """

    title: str
    verdict: Verdict
    about: Facts
    sections: tuple[Section, ...]


class Outcome(StrEnum):
    """The outcome of a test case."""

    PASSED = "passed"
    FAILED = "failed"
    ERROR = "error"
    SKIPPED = "skipped"


@dataclass(frozen=True, slots=True)
class Case:
    """A test case in the JUnit report.

    Attributes:
        message: A one-line reason why the case did not pass.
        detail: Additional output that helps to diagnose the failure.
    """

    suite: str
    name: str
    outcome: Outcome
    duration_s: float
    message: str = ""
    detail: str = ""
