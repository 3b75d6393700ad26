"""Load test results and the file in which they are saved."""

from __future__ import annotations

import json
from dataclasses import asdict, dataclass
from typing import TYPE_CHECKING, Any

from loadtests.errors import LoadTestError
from loadtests.recording import Operation, Recording
from loadtests.samples import Sample
from loadtests.shapes import Step
from loadtests.thresholds import Check

if TYPE_CHECKING:
    from pathlib import Path

FORMAT_VERSION = 1
FILE_NAME = "results.json"


@dataclass(frozen=True, slots=True)
class Outcome:
    """The results of a load test.

    Attributes:
        warm_up_s: The initial period that is excluded from threshold checks.
        users: The number of users over time.
        steps: The steps of the search for the saturation point (the knee).
        knee: The step at which throughput saturated.
        gone: The reason why the server was unreachable at the end. Empty if it was reachable.
    """

    target: str
    profile: str
    shape: str
    started: str
    duration_s: float
    warm_up_s: float
    worker_count: int
    machine: str
    recording: Recording
    samples: tuple[Sample, ...] = ()
    users: tuple[tuple[float, int], ...] = ()
    checks: tuple[Check, ...] = ()
    steps: tuple[Step, ...] = ()
    knee: Step | None = None
    gone: str = ""

    @property
    def measured_s(self) -> float:
        """The duration of the run, excluding the warm-up."""
        return max(0.0, self.duration_s - self.warm_up_s)

    def operations(self) -> dict[str, Operation]:
        """Return the totals by operation name, excluding warm-up and cleanup requests."""
        totals = self.recording.totals(self.warm_up_s, self.duration_s)
        return {name: found for name, found in totals.items() if "(cleanup)" not in name}

    @property
    def passed(self) -> bool:
        """Whether the run passed.

        At least one request must have succeeded, all thresholds must be met, all reads must have
        returned the correct bytes, and the server must still be up.
        """
        return (
            any(found.latency.count for found in self.operations().values())
            and not self.gone
            and all(check.kept for check in self.checks)
            and not self.recording.wrong_bytes
        )


def to_json(outcome: Outcome) -> str:
    """Serialize a run as the contents of the results file."""
    content = {
        **{name: getattr(outcome, name) for name in _PLAIN_FIELDS},
        "format_version": FORMAT_VERSION,
        "recording": outcome.recording.to_plain(),
        "samples": [asdict(sample) for sample in outcome.samples],
        "checks": [asdict(check) for check in outcome.checks],
        "steps": [asdict(step) for step in outcome.steps],
        "knee": None if outcome.knee is None else asdict(outcome.knee),
    }
    return json.dumps(content) + "\n"


_PLAIN_FIELDS = (
    "target",
    "profile",
    "shape",
    "started",
    "duration_s",
    "warm_up_s",
    "worker_count",
    "machine",
    "users",
    "gone",
)


def read_outcome(path: Path) -> Outcome:
    """Load a run from a results file or a report directory.

    Raises:
        LoadTestError: The file is missing or invalid.
    """
    file = path / FILE_NAME if path.is_dir() else path
    try:
        content: dict[str, Any] = json.loads(file.read_text(encoding="utf-8"))
        if content["format_version"] != FORMAT_VERSION:
            raise LoadTestError(
                f"{file} was written by another version of this test harness. Run the load test "
                "again."
            )
        return Outcome(
            **{
                name: content[name] for name in _PLAIN_FIELDS if name in content and name != "users"
            },
            users=tuple((float(at_s), int(count)) for at_s, count in content["users"]),
            recording=Recording.from_plain(content["recording"]),
            samples=tuple(Sample(**sample) for sample in content["samples"]),
            checks=tuple(Check(**check) for check in content["checks"]),
            steps=tuple(Step(**step) for step in content["steps"]),
            knee=None if content["knee"] is None else Step(**content["knee"]),
        )
    except OSError as error:
        raise LoadTestError(f"there are no load test results in {path}: {error}") from error
    except (ValueError, KeyError, TypeError) as error:
        raise LoadTestError(f"{file} is not a valid load test result: {error!r}") from error
