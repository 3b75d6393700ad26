"""Load test results and the file in which they are saved."""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, fields
from pathlib import Path
from typing import Any

import msgspec

from loadtests.errors import LoadTestError
from loadtests.rate_search import RateSearch
from loadtests.recording import AUXILIARY, Operation, Recording, Stall, merged
from loadtests.samples import Sample
from loadtests.shapes import Step
from loadtests.spread import Spread, default_round_s, figures_by_round
from loadtests.thresholds import TOTAL, Check
from rucket_platform.errors import UnreadableFile
from rucket_platform.settings_file.text_file import read_text

FORMAT_VERSION = 1
FILE_NAME = "results.json"
FIXED_RATE = "operations per second"
"""The setting `load` has these words if the run had a fixed rate."""
FIGURES = {
    "requests": "requests",
    "throughput": "/s",
    "errors": "errors",
    "p50_ms": "p50 ms",
    "p95_ms": "p95 ms",
    "p99_ms": "p99 ms",
    "p999_ms": "p99.9 ms",
    "max_ms": "max ms",
    "mib_per_s": "MiB/s",
}
"""Maps the name of each figure in the results file to its column heading."""


@dataclass(frozen=True, slots=True)
class Outcome:
    """The results of a load test.

    Attributes:
        warm_up_s: The initial period that is excluded from latency and throughput.
        users: The number of users over time.
        steps: The steps of the search for the saturation point (the knee).
        knee: The step at which throughput saturated.
        gone: The reason why the server was unreachable at the end. Empty if it was reachable.
        settings: The description of the load. Empty in the results of earlier releases.
        required: The names of the requests that the workload asks for.
        aborted: Why the run ended early, such as a lost worker.
        search: The trials of a rate search. The other fields then describe the best trial.
        leftovers: The test data that the cleanup could not delete.
        round_s: The duration of each round, if the run has alternated with another run.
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
    product: str = ""
    settings: dict[str, str] = field(default_factory=dict)
    required: tuple[str, ...] = ()
    wrong_features: tuple[str, ...] = ()
    aborted: str = ""
    search: RateSearch | None = None
    leftovers: tuple[str, ...] = ()
    round_s: int = 0

    @property
    def measured_s(self) -> float:
        """The duration of the run, excluding the warm-up."""
        return max(0.0, self.duration_s - self.warm_up_s)

    @property
    def longest_stall(self) -> Stall | None:
        """The longest stall of any endpoint."""
        return max(self.recording.stalls.values(), default=None)

    @property
    def has_stalled(self) -> bool:
        """Whether a stall exceeded its limit."""
        return any(c.what == "stall_s_max" and c.measured and not c.kept for c in self.checks)

    def operations(self) -> dict[str, Operation]:
        """Return the totals by operation name. Errors count even before the warm-up has ended."""
        totals = self.recording.totals(self.warm_up_s, self.duration_s)
        for name, early in self.recording.totals(-1, self.warm_up_s).items():
            if name in AUXILIARY and not early.errors:
                continue
            counts = Operation(errors=early.errors, unmeasured=early.latency.count)
            totals.setdefault(name, Operation()).add(counts)
        # Earlier releases recorded their cleanup.
        return {name: totals[name] for name in sorted(totals) if "(cleanup)" not in name}

    def figures(self) -> dict[str, dict[str, Any]]:
        """Return the figures of each operation, and of all operations under `TOTAL`."""
        operations = self.operations()
        operations[TOTAL] = merged(operations.values())
        return {name: self.figures_of(found) for name, found in operations.items()}

    def spread(self) -> Spread:
        """Return the figures of each complete round after the warm-up."""
        round_s = self.round_s or default_round_s(self.measured_s)
        starts = range(int(self.warm_up_s), int(self.duration_s) - round_s + 1, round_s)
        rounds = [self.recording.totals(start_s, start_s + round_s) for start_s in starts]
        has_fixed_rate = FIXED_RATE in self.settings.get("load", "")
        figures = figures_by_round(rounds, round_s, has_fixed_rate=has_fixed_rate)
        return Spread(self.settings, figures)

    def figures_of(self, operation: Operation) -> dict[str, Any]:
        """Return the values of `FIGURES` for an operation or an endpoint."""
        seconds, waits = max(self.measured_s, 1e-9), operation.waits
        values = (
            operation.count,
            operation.latency.count / seconds,
            operation.errors.total(),
            *(waits.percentile_ms(share) for share in (0.5, 0.95, 0.99, 0.999, 1)),
            operation.bytes_moved / seconds / 2**20,
        )
        return dict(zip(FIGURES, values, strict=True))


def to_json(outcome: Outcome, verdict: Mapping[str, object] | None = None) -> str:
    """Serialize a run as the contents of the results file."""
    content = {
        "format_version": FORMAT_VERSION,
        "verdict": verdict,
        "figures": outcome.figures(),
        "spread": outcome.spread(),
        **{entry.name: getattr(outcome, entry.name) for entry in fields(outcome)},
        "recording": outcome.recording.to_plain(),
    }
    return json.dumps(msgspec.to_builtins(content)) + "\n"


def read_outcome(path: Path) -> Outcome:
    """Load a run from a results file or a report directory.

    Raises:
        LoadTestError: The file is missing or invalid.
    """
    file = path / FILE_NAME if path.is_dir() else path
    try:
        content: dict[str, Any] = json.loads(read_text(file))
        if "changes" in content:
            raise LoadTestError(f"{path} holds a comparison. Pass the report directory of a run.")
        if "verdict" in content and not content["figures"]:
            raise LoadTestError(f"the run in {path} was skipped: {content['verdict']['summary']}")
        if content["format_version"] != FORMAT_VERSION:
            raise LoadTestError(
                f"{file} was written by another version of this test harness. Run the load test "
                "again."
            )
        content["recording"] = Recording.from_plain(content["recording"])
        return msgspec.convert(content, Outcome)
    except UnreadableFile as error:
        raise LoadTestError(f"there are no load test results in {path}: {error}") from error
    except (ValueError, KeyError, TypeError, msgspec.ValidationError) as error:
        raise LoadTestError(f"{file} is not a valid load test result: {error!r}") from error
