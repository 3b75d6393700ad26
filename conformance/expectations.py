"""Known failures, grouped by cause, and the regression gate that compares a run with them.

The expectations are stored in a TOML file:

    selection = "D1"
    count_max = 3          # the number of known failures, which may only decrease

    [[known]]
    cause = "Only owner ACLs are supported"
    tests = ["s3tests/functional/test_s3.py::test_…", …]

The gate fails if an unlisted test fails (a regression) or if a listed test passes. This keeps the
file accurate. Run `python -m conformance settle` to remove tests that now pass.
"""

from __future__ import annotations

import json
import tomllib
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, Any

from conformance.errors import ResultsError
from conformance.selection import Selection
from rucket_platform.errors import UnreadableFile
from rucket_platform.settings_file.text_file import read_toml

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from conformance.results import Run


@dataclass(frozen=True, slots=True)
class KnownFailures:
    """A group of tests that fail for the same reason."""

    cause: str
    tests: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Expectations:
    """The contents of an expectations file."""

    selection: Selection
    count_max: int
    known: tuple[KnownFailures, ...]

    @property
    def causes(self) -> dict[str, str]:
        """The cause of each known failure."""
        return {test: group.cause for group in self.known for test in group.tests}


@dataclass(frozen=True, slots=True)
class GateResult:
    """The result of checking a run against the expectations.

    Attributes:
        regressions: Tests that failed but are not listed as known failures.
        unexpected_passes: Tests that passed but are listed as known failures.
    """

    regressions: tuple[str, ...]
    unexpected_passes: tuple[str, ...]

    @property
    def passed(self) -> bool:
        """Whether the run matches the expectations."""
        return not self.regressions and not self.unexpected_passes


def read_expectations(path: Path) -> Expectations:
    """Read and validate an expectations file.

    Raises:
        ResultsError: The file is invalid, lists a test twice, or lists more than `count_max`
            tests.
    """
    try:
        content = read_toml(path)
    except UnreadableFile as error:
        raise ResultsError(f"cannot read the expectations file: {error}") from error
    return _expectations(content, str(path))


def parse_expectations(text: str, name: str) -> Expectations:
    """Like `read_expectations`, but parses `text`. `name` identifies the file in errors."""
    try:
        content = tomllib.loads(text)
    except ValueError as error:
        raise ResultsError(f"{name} is not valid TOML: {error}") from error
    return _expectations(content, name)


def _expectations(content: dict[str, Any], name: str) -> Expectations:
    try:
        known = tuple(
            KnownFailures(str(group["cause"]), tuple(map(str, group["tests"])))
            for group in content.get("known", [])
        )
        expectations = Expectations(
            Selection(content["selection"]), int(content["count_max"]), known
        )
    except (ValueError, KeyError, TypeError) as error:
        raise ResultsError(f"{name} is not a valid expectations file: {error!r}") from error
    tests = [test for group in known for test in group.tests]
    if len(set(tests)) < len(tests):
        raise ResultsError(f"{name} lists a test twice. Remove the duplicate.")
    if len(tests) > expectations.count_max:
        raise ResultsError(
            f"{name} lists {len(tests)} known failures, but count_max is "
            f"{expectations.count_max}. Fix the new failures instead of raising count_max."
        )
    if not all(group.cause.strip() for group in known):
        raise ResultsError(
            f"{name} has known failures without a cause. Set `cause` in every group."
        )
    return expectations


def check_run(run: Run, expectations: Expectations) -> GateResult:
    """Check a run against the expectations. Tests that were not part of the run are ignored."""
    causes = expectations.causes
    return GateResult(
        tuple(
            result.node_id
            for result in run.results
            if not result.has_passed and result.node_id not in causes
        ),
        tuple(
            result.node_id
            for result in run.results
            if result.has_passed and result.node_id in causes
        ),
    )


def remove_passing_tests(run: Run, expectations: Expectations) -> Expectations:
    """Remove the tests that now pass from the expectations. Regressions are never added."""
    passed = {result.node_id for result in run.results if result.has_passed}
    groups = [
        replace(group, tests=tuple(test for test in group.tests if test not in passed))
        for group in expectations.known
    ]
    known = tuple(group for group in groups if group.tests)
    return replace(
        expectations,
        count_max=min(expectations.count_max, sum(len(group.tests) for group in known)),
        known=known,
    )


def initial_expectations(run: Run) -> Expectations:
    """Create initial expectations from a run, grouping the failures by their reported cause."""
    causes = {result.node_id: result.cause for result in run.results if not result.has_passed}
    return Expectations(run.selection, len(causes), grouped_by_cause(causes))


def grouped_by_cause(causes: Mapping[str, str]) -> tuple[KnownFailures, ...]:
    """Group tests by their causes, with the most frequent cause first."""
    groups: dict[str, list[str]] = {}
    for test, cause in causes.items():
        groups.setdefault(cause, []).append(test)
    return tuple(
        KnownFailures(cause, tuple(tests))
        for cause, tests in sorted(groups.items(), key=lambda item: (-len(item[1]), item[0]))
    )


def to_toml(expectations: Expectations) -> str:
    """Serialize the expectations as TOML."""
    blocks = [
        f"selection = {json.dumps(expectations.selection)}\ncount_max = {expectations.count_max}\n"
    ]
    for group in expectations.known:
        tests = "".join(f"    {toml_string(test)},\n" for test in group.tests)
        blocks.append(f"[[known]]\ncause = {toml_string(group.cause)}\ntests = [\n{tests}]\n")
    return "\n".join(blocks)


def toml_string(text: str) -> str:
    """Quote a text. A JSON string is valid TOML, except that TOML requires DEL to be escaped."""
    return json.dumps(text, ensure_ascii=False).replace("\x7f", "\\u007f")
