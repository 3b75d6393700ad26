"""The CPU regression gate: server CPU time per request must not exceed a stored baseline.

Costs are normalized by a calibration workload (`loadtests.bench.gates.calibration`) on the same
machine. The cheapest round of each workload is used, because other programs can only add to the
cost.
"""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.reporting.figures import Sample

FORMAT_VERSION = 1
US = 1_000_000
DIGITS = 3


@dataclass(frozen=True, slots=True)
class Cost:
    """The server's CPU time per request for a workload.

    The cost is given in microseconds and in a normalized unit called a yard. A yard is a thousandth
    of the CPU time of the calibration workload.
    """

    workload: str
    server_cpu_us: float
    yards: float


@dataclass(frozen=True, slots=True)
class Verdict:
    """A measured cost compared with the baseline."""

    cost: Cost
    baseline_yards: float | None
    tolerance: float

    @property
    def change(self) -> float | None:
        """The relative change (0.1 means 10% more), or None if the workload has no baseline."""
        if self.baseline_yards is None:
            return None
        return self.cost.yards / self.baseline_yards - 1

    @property
    def is_exceeded(self) -> bool:
        """Whether the cost exceeds the baseline by more than the tolerance."""
        return self.change is not None and self.change > self.tolerance

    @property
    def may_be_lowered(self) -> bool:
        """Whether the cost is so far below the baseline that the baseline should be lowered."""
        return self.change is not None and self.change < -self.tolerance


def costs(samples: Sequence[Sample], store: str, calibration_s: float) -> list[Cost]:
    """Return the CPU cost of each workload on `store`, in the order of the samples.

    Samples without a server CPU measurement are ignored.
    """
    cheapest: dict[str, float] = {}
    for sample in samples:
        if sample.store == store and sample.server_cpu_s is not None:
            cpu_us = sample.server_cpu_s / len(sample.latencies_s) * US
            cheapest[sample.workload] = min(cpu_us, cheapest.get(sample.workload, cpu_us))
    return [
        Cost(name, round(cpu_us, DIGITS), round(cpu_us / (calibration_s * US) * 1000, DIGITS))
        for name, cpu_us in cheapest.items()
    ]


def compare_with_baseline(
    measured: Sequence[Cost], baseline: Mapping[str, float], tolerance: float
) -> list[Verdict]:
    """Compare each cost with the baseline of its workload."""
    return [Verdict(cost, baseline.get(cost.workload), tolerance) for cost in measured]


def read_baseline(path: Path) -> dict[str, float]:
    """Read the baseline cost of each workload, in normalized units (see `Cost`).

    Raises:
        EndpointError: The file is missing or is not a valid baseline.
    """
    try:
        document = json.loads(path.read_text(encoding="utf-8"))
        if document["format_version"] != FORMAT_VERSION:
            raise EndpointError(
                f"{path} is in format version {document['format_version']}, but only version 1 is "
                "supported"
            )
        return {name: float(yards) for name, yards in document["yards"].items()}
    except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
        raise EndpointError(f"{path} is not a valid baseline: {error!r}") from error


def write_baseline(path: Path, measured: Sequence[Cost]) -> None:
    """Store these costs as the baseline. Workloads that were not measured keep their values."""
    yards = read_baseline(path) if path.exists() else {}
    yards.update({cost.workload: cost.yards for cost in measured})
    document = {"format_version": FORMAT_VERSION, "yards": yards}
    path.write_text(json.dumps(document, indent=2) + "\n", encoding="utf-8")


def to_lines(verdicts: Sequence[Verdict]) -> list[str]:
    """Format the results of the regression gate, one line per workload."""
    lines = []
    for verdict in verdicts:
        cost, change = verdict.cost, verdict.change
        if change is None:
            remark = "not in the baseline"
        elif verdict.is_exceeded:
            remark = f"{change:+.0%}: EXCEEDS THE TOLERANCE (+{verdict.tolerance:.0%})"
        elif verdict.may_be_lowered:
            remark = f"{change:+.0%}: the baseline should be lowered"
        else:
            remark = f"{change:+.0%}"
        figures = f"{cost.server_cpu_us:>10,.0f} us {cost.yards:>9.1f} yards"
        lines.append(f"{cost.workload:<40} {figures}  {remark}")
    return lines
