"""Judges a soak test and builds its report."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

from chaos.soak.clients import MIB
from chaos.soak.growth import GROWTH_PERCENT_MAX, growth_percent
from chaos.soak.limits import GAUGES, Gauge
from loadtests.bench.reporting.results import Result, series_of, table_of
from rucket_platform.command_line import ExitCode
from rucket_platform.reports.content import Band, Block, Chart, Facts, Items, Verdict

TURNOVER_MIN = 3
_FAILED_PERCENT_MAX = 1
_OFFERED_PERCENT_MIN = 90
_EXAMPLES_MAX = 20


@dataclass(slots=True)
class Record:
    """The observations of a soak test.

    Attributes:
        capacity_per_s: The operations per second that the cluster served without pacing.
        planned_count: The number of operations that make up half of that capacity.
        samples: Times, each with the highest value of every gauge among the nodes.
        wrong_objects: Wrong reads during the run, and wrong objects or listings at its end.
        unfinished: The background work that had not finished some minutes after the load.
        memory: Times, each with the anonymous memory in MiB of the node that never restarts.
        levelling_s: The duration of the load, if the memory must level off in its second half.
    """

    disks_bytes: int
    gauges: Sequence[Gauge] = GAUGES
    capacity_per_s: float = 0.0
    planned_count: int = 0
    operation_count: int = 0
    retry_count: int = 0
    acknowledged_bytes: int = 0
    checked_key_count: int = 0
    samples: list[tuple[float, Mapping[Gauge, float]]] = field(default_factory=list)
    restarts: list[Band] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)
    wrong_objects: list[str] = field(default_factory=list)
    unfinished: list[str] = field(default_factory=list)
    memory: list[tuple[float, float]] = field(default_factory=list)
    levelling_s: float | None = None

    def points(self, gauge: Gauge) -> list[tuple[float, float]]:
        """Return a gauge's values over time."""
        return [(at_s, values[gauge]) for at_s, values in self.samples if gauge in values]


@dataclass(frozen=True, slots=True)
class _Check:
    title: str
    value: float | None
    limit: str
    is_met: bool


def judge(title: str, record: Record) -> Result:
    """Compare a run with the limits. A gauge that was never reported fails the run."""
    checks = _checks(record)
    failed = [check.title for check in checks if not check.is_met]
    sentence = f"These checks failed: {'; '.join(failed)}." if failed else "All checks passed."
    rows = ({"Check": c.title, "Result": c.value, "Limit": c.limit} for c in checks)
    blocks: list[Block] = [
        Facts(
            (
                ("Capacity (operations per second)", round(record.capacity_per_s, 1) or None),
                ("Operations", record.operation_count),
                ("Failed attempts", record.retry_count),
                ("Acknowledged (MiB)", record.acknowledged_bytes // MIB),
                ("Restarts", len(record.restarts)),
                ("Keys checked at the end", record.checked_key_count),
            )
        ),
        table_of(title, rows, (not check.is_met for check in checks)),
    ]
    for found in (record.wrong_objects, record.unfinished, record.failures):
        blocks += [Items(tuple(found[:_EXAMPLES_MAX]))] if found else []
    blocks += (_chart(record, gauge) for gauge in record.gauges)
    if record.memory:
        series = series_of("MiB", record.memory)
        chart_title = "Anonymous memory of the node that never restarts (MiB)"
        blocks.append(
            Chart(chart_title, "Seconds", "", (series,), tuple(record.restarts), height_px=220)
        )
    exit_code = ExitCode.FAILED if failed else ExitCode.PASSED
    return Result(title, blocks, Verdict(not failed, sentence), exit_code=exit_code)


def _checks(record: Record) -> Sequence[_Check]:
    def at_least(title: str, value: float, limit: float) -> _Check:
        return _Check(title, value, f"at least {limit:,}", value >= limit)

    def at_most(title: str, value: float | None, limit: float) -> _Check:
        return _Check(title, value, f"at most {limit:,}", value is not None and value <= limit)

    sent_percent = 100 * record.operation_count / max(record.planned_count, 1)
    turnover = record.acknowledged_bytes / record.disks_bytes
    failed_percent = 100 * len(record.failures) / max(record.operation_count, 1)
    return [
        *_growth_checks(record),
        at_least("Planned operations that were sent (%)", sent_percent, _OFFERED_PERCENT_MIN),
        at_least("Acknowledged bytes ÷ size of all disks", turnover, TURNOVER_MIN),
        _Check(
            "Operations that failed after retries (%)",
            failed_percent,
            f"under {_FAILED_PERCENT_MAX}",
            failed_percent < _FAILED_PERCENT_MAX,
        ),
        at_most("Wrong objects", len(record.wrong_objects), 0),
        at_most("Kinds of work left at the end", len(record.unfinished), 0),
        *(
            at_most(g.title, max((value for _, value in record.points(g)), default=None), g.limit)
            for g in record.gauges
        ),
    ]


def _growth_checks(record: Record) -> Sequence[_Check]:
    if record.levelling_s is None:
        return []
    percent = growth_percent(record.memory, record.levelling_s)
    is_met = percent is not None and percent < GROWTH_PERCENT_MAX
    title = "Growth of memory in the second half (%)"
    return [_Check(title, percent, f"under {GROWTH_PERCENT_MAX}", is_met)]


def _chart(record: Record, gauge: Gauge) -> Chart:
    series = series_of("Highest value", record.points(gauge))
    return Chart(gauge.title, "Seconds", "", (series,), tuple(record.restarts), height_px=220)
