"""Decides whether a run passed. The exit code, the page and JUnit follow from the same cases."""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING

from loadtests.recording import NOT_SENT, WRONG_BYTES, Operation, merged
from rucket_platform.command_line import ExitCode
from rucket_platform.reports.content import Case, Verdict
from rucket_platform.reports.content import Outcome as Result
from rucket_platform.reports.page import format_cell

if TYPE_CHECKING:
    from collections.abc import Sequence

    from loadtests.outcome import Outcome

_BUSY_SHARE_MAX = 0.85
_BUSY_USERS_SHARE_MAX = 0.6
_DELAYED_SHARE_MAX = 0.01
_MISMATCHES_PER_KIND = 3


@dataclass(frozen=True, slots=True)
class Judgment:
    """The result of a run or a comparison. A case with the outcome `ERROR` lacks evidence."""

    summary: str
    cases: tuple[Case, ...]
    warnings: tuple[str, ...] = ()

    @property
    def exit_code(self) -> ExitCode:
        """The exit code. A failure takes precedence over missing evidence."""
        results = {case.outcome for case in self.cases}
        if Result.FAILED in results:
            return ExitCode.FAILED
        return ExitCode.UNJUDGED if Result.ERROR in results else ExitCode.PASSED

    @property
    def problems(self) -> tuple[str, ...]:
        """The reasons why cases did not pass."""
        return tuple(line for case in self.cases for line in case.detail.splitlines())

    @property
    def verdict(self) -> Verdict:
        """The heading of the report."""
        passed = {ExitCode.PASSED: True, ExitCode.FAILED: False}.get(self.exit_code)
        return Verdict(passed if self.cases else None, self.summary, is_incomplete=passed is None)

    def to_plain(self) -> dict[str, object]:
        """Return the verdict of a results file."""
        return {
            "exit_code": int(self.exit_code),
            "summary": self.summary,
            "problems": self.problems,
            "warnings": self.warnings,
        }


def case(suite: str, name: str, problems: Sequence[str], result: Result = Result.FAILED) -> Case:
    """Return a case that has the outcome `result` if there are problems, and passes otherwise."""
    if not problems:
        return Case(suite, name, Result.PASSED, 0)
    return Case(suite, name, result, 0, problems[0], "\n".join(problems))


def judge(outcome: Outcome) -> Judgment:
    """Judge a run. It passes only if all requested work ran, was verified and met the limits."""
    suite, operations = f"load {outcome.profile}", outcome.operations()
    total = merged(operations.values())
    errors = [
        f"failed requests: {name}: {code} ({count:,})"
        for name, found in operations.items()
        for code, count in found.errors.most_common()
        if code != WRONG_BYTES
    ]
    cases = [
        case(suite, "all data is correct", _wrong_data(outcome)),
        case(suite, "the server is still running", [outcome.gone] if outcome.gone else []),
    ]
    # The figures of an aborted run do not describe the requested load.
    for check in () if outcome.aborted else outcome.checks:
        problems = [] if check.kept else [f"threshold missed: {check}"]
        if problems and check.what == "error_share_max":
            problems, errors = errors + problems, []
        cases.append(case(suite, f"{check.operation} {check.what} {check.limit:g}", problems))
    missing = _missing_evidence(outcome, operations)
    cases.append(case(suite, "the workload ran", missing, Result.ERROR))
    warnings = (*errors, *_warnings(outcome, total))
    judgment = Judgment(_summary(outcome, total, missing), tuple(cases), warnings)
    return with_leftovers(judgment, suite, outcome.leftovers)


def with_leftovers(judgment: Judgment, suite: str, leftovers: Sequence[str]) -> Judgment:
    """Return a judgment that cannot pass if the cleanup has left data behind."""
    if not leftovers:
        return judgment
    lines = [" ".join(text.split()) for text in leftovers]
    cleanup = case(suite, "the test data was deleted", lines, Result.ERROR)
    summary = f"{judgment.summary} The cleanup did not finish, so delete the test data yourself."
    return Judgment(summary, (*judgment.cases, cleanup), judgment.warnings)


def generator_bottleneck(outcome: Outcome) -> str:
    """Explain why the load generator limited the results. Returns an empty string otherwise."""
    if outcome.search and outcome.search.limit and outcome.search.limit.is_generator_bound:
        return (
            f"the load generator was the bottleneck at {outcome.search.limit.rate:,g} per second. "
            "Add --workers or --ssh hosts"
        )
    for load in outcome.recording.workers:
        if load.cpu_s + load.waiting_s > _BUSY_SHARE_MAX * load.elapsed_s:
            return (
                "the load generator was the bottleneck: a worker was running for "
                f"{load.cpu_s / load.elapsed_s:.0%} of the time, and waiting for a core for "
                f"{load.waiting_s / load.elapsed_s:.0%}. Add --workers or --ssh hosts"
            )
    return ""


def _wrong_data(outcome: Outcome) -> list[str]:
    """Return a few examples of each kind of wrong data."""
    by_kind: dict[str, list[str]] = {}
    for text in dict.fromkeys(outcome.recording.wrong_bytes):
        kind = text.partition(": ")[2].rpartition(": ")[0]
        by_kind.setdefault(kind, []).append(f"data mismatch: {text}")
    examples = [text for texts in by_kind.values() for text in texts[:_MISMATCHES_PER_KIND]]
    return [*outcome.wrong_features, *examples]


def _missing_evidence(outcome: Outcome, operations: dict[str, Operation]) -> list[str]:
    if outcome.aborted:
        return [outcome.aborted]
    measured = {name for name, found in operations.items() if found.latency.count}
    if not measured:
        return ["no request succeeded during the measurement"]
    missing = [
        f"no {name} succeeded during the measurement"
        for name in outcome.required
        if name not in measured
    ]
    # Earlier releases recorded neither settings nor verified reads.
    if outcome.settings and not outcome.recording.verified_reads:
        missing.append("no write was read back")
    if throttled_count := outcome.recording.throttled_count:
        missing.append(
            f"{throttled_count:,} checks of the read-back were still throttled after all retries"
        )
    return missing


def _warnings(outcome: Outcome, total: Operation) -> list[str]:
    warnings = [generator_bottleneck(outcome)]
    warnings += [
        f"an address accepted no connection, and received no load: {text}"
        for text in outcome.recording.unused_addresses
    ]
    if unread_count := outcome.recording.unread_count:
        warnings.append(
            f"{unread_count:,} objects were not read back, because the time limit was reached or "
            "the reads kept failing. Raise --read-back-s"
        )
    if retries := outcome.recording.retries:
        counts = ", ".join(f"{error} ({count:,})" for error, count in retries.most_common())
        warnings.append(f"requests were repeated after these errors: {counts}")
    delayed = outcome.recording.delayed_starts + total.errors[NOT_SENT]
    if delayed > _DELAYED_SHARE_MAX * total.count:
        warnings.append(
            f"{delayed:,} operations were due while all users were busy. Either the server cannot "
            "sustain the rate, or --concurrency is too low"
        )
    if outcome.search and outcome.users:
        # By Little's law, this many users were busy on average.
        busy = outcome.search.best_rate * (total.waits.percentile_ms(0.5) or 0) / 1000
        if busy > _BUSY_USERS_SHARE_MAX * outcome.users[0][1]:
            warnings.append("most users were busy. A higher --concurrency may find a higher rate")
    return list(filter(None, warnings))


def _summary(outcome: Outcome, total: Operation, missing: list[str]) -> str:
    throughput = total.latency.count / max(outcome.measured_s, 1e-9)
    parts = [f"{throughput:,.0f} operations per second", f"{total.errors.total():,} errors"]
    if (p99_ms := total.waits.percentile_ms(0.99)) is not None:
        parts.append(f"p99 {format_cell(p99_ms)} ms")
    if stall := outcome.longest_stall:
        parts.append(f"longest stall {stall.duration_s:.2f} s")
    if knee := outcome.knee:
        parts.append(f"saturated at {knee.users} users with {knee.throughput:,.0f} per second")
    elif outcome.steps:
        parts.append(f"no saturation up to {outcome.steps[-1].users} users (raise --concurrency)")
    if generator_bottleneck(outcome):
        parts.append("limited by the load generator")
    problems = missing[:1]
    if (missed := sum(not check.kept for check in outcome.checks)) and not outcome.aborted:
        problems.append(f"{missed} of {len(outcome.checks)} thresholds missed")
    if wrong := max(len(outcome.recording.wrong_bytes), total.errors[WRONG_BYTES]):
        problems.append(f"{wrong:,} reads returned wrong bytes")
    if outcome.wrong_features:
        problems.append("a required feature works incorrectly")
    if outcome.gone:
        problems.append(f"and at the end {outcome.gone}")
    parts += problems or (["all thresholds met"] if outcome.checks else [])
    return f"{_search_result(outcome)}{', '.join(parts)}."


def _search_result(outcome: Outcome) -> str:
    search = outcome.search
    if search is None or outcome.aborted or outcome.recording.wrong_bytes:
        return ""
    if outcome.has_stalled:
        return (
            f"A stall ended the search at {search.trials[-1].rate:,g} per second. To continue, "
            "raise --max-stall-s. That trial: "
        )
    if not search.best_rate:
        return f"No rate passed with a {search.target}. Last trial: "
    rate = f"{search.best_rate:,g} per second"
    found = rate if search.limit else f"at least {rate} (--max-rate)"
    return f"The highest rate with a {search.target} is {found}. That trial: "
