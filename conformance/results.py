"""Test outcomes, failure causes and the results file."""

from __future__ import annotations

import json
import re
from collections import Counter
from dataclasses import asdict, dataclass, replace
from typing import TYPE_CHECKING, Any

from conformance.errors import ResultsError
from conformance.selection import ListedTest, Selection, disputed_tests
from rucket_platform.clients.retries import is_not_supported
from rucket_platform.errors import UnreadableFile
from rucket_platform.reports.content import Outcome
from rucket_platform.settings_file.text_file import read_text
from rucket_platform.targets.capabilities import Capability, Finding, Support

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from pathlib import Path

FORMAT_VERSION = 1
FILE_NAME = "results.json"
_NOT_RUN = "not run"
_CAUSE_LENGTH_MAX = 160
_CLIENT_ERROR = re.compile(r"An error occurred \(([^)]*)\) when calling the (\w+) operation")
_TIMEOUT = re.compile(r"Timeout \(>([\d.]+)s\)")
_NO_RESPONSE = re.compile(r"^timeout after |(Read|Connect)Timeout|EndpointConnectionError")
_STATUS = re.compile(r"^(?:AssertionError: )?assert (\d{3}) == (\d{3})$")
_REFUSAL = re.compile(r"^E .* operation: .*(unsupported|not support)", re.MULTILINE | re.IGNORECASE)
_NOT_RAISED = "ClientError not raised"
_RAISED = re.compile(r"^E\s+(.*)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Result:
    """The outcome of a test. A parametrized test passes only if all its variants pass.

    Attributes:
        cause: A one-line reason why the test did not pass.
        detail: The end of pytest's failure output.
        cleanup: Why the suite could not clean up after the test. It does not affect the outcome.
    """

    node_id: str
    outcome: Outcome
    duration_s: float
    cause: str = ""
    detail: str = ""
    cleanup: str = ""

    @property
    def has_passed(self) -> bool:
        """Whether the test passed. A skipped test does not count as passed."""
        return self.outcome is Outcome.PASSED

    @property
    def has_run(self) -> bool:
        """Whether the test itself ran, as opposed to being skipped or failing during its set-up."""
        return self.outcome in {Outcome.PASSED, Outcome.FAILED}

    @property
    def lacks_response(self) -> bool:
        """Whether the test timed out or could not connect to the server."""
        return any(map(_NO_RESPONSE.search, (self.cause, *_RAISED.findall(self.detail))))

    @property
    def category(self) -> str:
        """`passed`, `wrong`, `disputed`, `not run`, or `not supported` if the server said so."""
        if self.outcome is not Outcome.FAILED:
            return "passed" if self.has_passed else _NOT_RUN
        if self.node_id in disputed_tests():
            return "disputed"
        returned = self.cause.partition(" instead of ")[0]
        refused = any(map(is_not_supported, re.findall(r"\w+", returned)))
        return Support.NOT_SUPPORTED if refused or _REFUSAL.search(self.detail) else Support.WRONG


@dataclass(frozen=True, slots=True)
class Run:
    """The results of a conformance run.

    Attributes:
        suite_commit: The commit of s3-tests that was used.
        started: The start time in ISO 8601 format (UTC).
        product: The server's product and version.
        findings: The results of the capability probe.
    """

    target: str
    selection: Selection
    suite_commit: str
    started: str
    duration_s: float
    results: tuple[Result, ...]
    product: str = ""
    findings: tuple[Finding, ...] = ()

    @property
    def by_id(self) -> Mapping[str, Result]:
        """The results by pytest node ID."""
        return {result.node_id: result for result in self.results}

    def score(self, selection: Selection, tests: Iterable[ListedTest]) -> tuple[int, int] | None:
        """Return the passed and total counts of a selection, or None if it was not fully run."""
        found = self.by_id
        wanted = [test.node_id for test in tests if test.is_in(selection)]
        if not all(node_id in found for node_id in wanted):
            return None
        return sum(found[node_id].has_passed for node_id in wanted), len(wanted)


def collect(lines: Iterable[str], tests: Sequence[ListedTest]) -> tuple[Result, ...]:
    """Build the results of `tests`, in the same order, from the recorder's JSON lines."""
    found: dict[str, list[dict[str, Any]]] = {test.node_id: [] for test in tests}
    for line in lines:
        entry = json.loads(line)
        node_id = entry["node_id"]
        name = node_id if node_id in found else node_id.partition("[")[0]
        if name in found:
            found[name].append(entry)
    return tuple(_result(node_id, entries) for node_id, entries in found.items())


def _result(node_id: str, entries: list[dict[str, Any]]) -> Result:
    result = _outcome(node_id, [entry for entry in entries if entry["when"] != "teardown"])
    for entry in entries:
        if entry["when"] == "teardown" and entry["outcome"] == "failed":
            return replace(result, cleanup=cause_of(entry["detail"]))
    return result


def _outcome(node_id: str, entries: list[dict[str, Any]]) -> Result:
    duration_s = round(sum(entry["duration_s"] for entry in entries), 3)
    if not entries:
        return Result(node_id, Outcome.ERROR, 0, _NOT_RUN)
    for entry in entries:
        if entry["outcome"] == "failed":
            outcome = Outcome.FAILED if entry["when"] == "call" else Outcome.ERROR
            cause = cause_of(entry["detail"])
            if outcome is Outcome.ERROR:
                cause = f"{entry['when']}: {cause}"
            return Result(node_id, outcome, duration_s, cause, entry["detail"])
    for entry in entries:
        if entry["outcome"] == "skipped":
            reason = entry["detail"].rpartition("Skipped: ")[2].strip("')\n ")
            return Result(node_id, Outcome.SKIPPED, duration_s, reason[:_CAUSE_LENGTH_MAX])
    return Result(node_id, Outcome.PASSED, duration_s)


def cause_of(detail: str) -> str:
    """Summarize pytest's failure output in one line, with the S3 operation and error if any."""
    if match := _TIMEOUT.search(detail):
        return f"timeout after {match[1]} s"
    if matches := _CLIENT_ERROR.findall(detail):
        code, operation = matches[-1]
        return f"{operation}: {code}"
    raised = _RAISED.findall(detail)
    first = raised[0] if raised else (detail.strip().splitlines() or ["no output"])[-1]
    if match := _STATUS.match(first.strip()):
        actual, expected = match[1], match[2]
        if re.search(rf"^>\s+assert {actual} ==", detail, re.MULTILINE):
            actual, expected = expected, actual
        return f"returned {actual} instead of {expected}"
    if _NOT_RAISED in first:
        return "succeeded, but an error was expected"
    return first.strip()[:_CAUSE_LENGTH_MAX]


def count_causes(results: Iterable[Result]) -> list[tuple[str, int, str]]:
    """Return (cause, count, example test) for each failure cause, most frequent first."""
    failed = [result for result in results if not result.has_passed]
    first: dict[str, str] = {}
    for result in failed:
        first.setdefault(result.cause, result.node_id.rpartition("::")[2])
    counts = Counter(result.cause for result in failed)
    return [(cause, count, first[cause]) for cause, count in counts.most_common()]


def to_json(run: Run) -> str:
    """Serialize a run as the contents of the results file."""
    return json.dumps({"format_version": FORMAT_VERSION, **asdict(run)}, indent=1) + "\n"


def read_run(path: Path) -> Run:
    """Load a run from a results file or a report directory.

    Raises:
        ResultsError: The file is missing or invalid, or has a different format version.
    """
    file = path / FILE_NAME if path.is_dir() else path
    try:
        content = json.loads(read_text(file))
        if content.pop("format_version") != FORMAT_VERSION:
            raise ResultsError(
                f"{file} was written by another version of this test harness. Run the suite again."
            )
        results = tuple(
            Result(**{**entry, "outcome": Outcome(entry["outcome"])})
            for entry in content.pop("results")
        )
        selection = Selection(content.pop("selection"))
        findings = tuple(
            Finding(Capability(entry["capability"]), Support(entry["support"]), entry["detail"])
            for entry in content.pop("findings", ())
        )
        return Run(selection=selection, results=results, findings=findings, **content)
    except UnreadableFile as error:
        raise ResultsError(f"there are no results in {path}: {error}") from error
    except (ValueError, KeyError, TypeError, AttributeError) as error:
        raise ResultsError(f"{file} is not a valid results file: {error}") from error
