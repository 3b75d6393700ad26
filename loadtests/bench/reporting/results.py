"""The result that every benchmark returns, and the record of how it was obtained."""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

from rucket_platform.reports.content import Block, Cell, Series, SeriesStyle, Table, Verdict

NO_TARGET = Verdict(None, "These figures are for information. No target is defined for them.")


@dataclass(frozen=True, slots=True)
class Result:
    """What a benchmark measured.

    Attributes:
        blocks: The report's paragraphs, tables and charts.
        published: The tables for the performance page. The default is every table in `blocks`.
        data: Raw measurements for the JSON report. Dataclasses are allowed.
        exit_code: Nonzero if a regression gate has failed.
    """

    title: str
    blocks: Sequence[Block]
    verdict: Verdict = NO_TARGET
    published: Sequence[Table] | None = None
    data: Mapping[str, object] = field(default_factory=dict)
    exit_code: int = 0

    @property
    def tables(self) -> list[Table]:
        """The tables among the blocks."""
        return [block for block in self.blocks if isinstance(block, Table)]


@dataclass(frozen=True, slots=True)
class Run:
    """The circumstances of a measurement.

    Attributes:
        commit: Ends in `-dirty` if the code was uncommitted, or changed during the run.
        machine: The hardware, and the versions of the programs.
        other_cores: The mean number of cores that unrelated processes used during the run.
    """

    command: str
    date: str
    commit: str
    machine: Mapping[str, str]
    other_cores: float


def series_of(
    name: str, points: Iterable[tuple[float, float]], style: SeriesStyle = SeriesStyle.LINE
) -> Series:
    """Build a chart's series from (x, y) pairs."""
    listed = list(points)
    return Series(name, tuple(x for x, _ in listed), tuple(y for _, y in listed), style)


def table_of(title: str, rows: Iterable[Mapping[str, Cell]], failed: Iterable[bool] = ()) -> Table:
    """Build a table from rows that map headings to cells. `failed` marks rows to highlight."""
    listed = list(rows)
    columns = tuple(dict.fromkeys(column for row in listed for column in row))
    return Table(
        title,
        columns,
        tuple(tuple(_rounded(row.get(column)) for column in columns) for row in listed),
        frozenset(number for number, is_failed in enumerate(failed) if is_failed),
    )


def _rounded(cell: Cell) -> Cell:
    """Keep three significant digits of a fraction, and all digits before its decimal point."""
    if not isinstance(cell, float):
        return cell
    return round(cell, 0) if abs(cell) >= 100 else float(f"{cell:.3g}")
