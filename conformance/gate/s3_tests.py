"""Runs the tests of s3-tests that a baseline selects, and judges each test."""

from __future__ import annotations

import argparse
import re
from dataclasses import replace
from typing import TYPE_CHECKING

from msgspec import structs

from conformance.errors import SuiteError
from conformance.expectations import grouped_by_cause
from conformance.measurement import add_run_options, chosen_tests, measure
from conformance.presentation import report_files
from conformance.selection import listed_tests
from conformance.suite import UPSTREAM, cached_suite, prepare_suite
from rucket_platform.reports.content import Outcome
from rucket_platform.verify.results import Area, Evidence, Result, Status

if TYPE_CHECKING:
    from collections.abc import Sequence

    from conformance.gate.baseline import Tests
    from conformance.results import Result as TestResult
    from conformance.results import Run
    from rucket_platform.tools.progress import Progress

_PAGE = "s3-tests.html"
_FAILED_LINE = re.compile(r"^>\s+(.*)$", re.MULTILINE)


class SuiteRun:
    """A run that is ready to start, so that a missing suite is noticed before the other parts.

    Args:
        arguments: The options of `conformance run` that select the store.

    Raises:
        SuiteError: The suite is not available, or the baseline selects no test.
    """

    def __init__(
        self, tests: Tests, source: str | None, arguments: Sequence[str], progress: Progress
    ) -> None:
        parser = argparse.ArgumentParser()
        add_run_options(parser)
        self._options = parser.parse_args(arguments)
        for name in ("select", "match", "every", "single_account", "stock_settings"):
            setattr(self._options, name, getattr(tests, name))
        if unknown := set(tests.skip) - {one.node_id for one in listed_tests()}:
            raise SuiteError(
                f"no test has the ID {min(unknown)}. An ID looks like "
                "s3tests/functional/test_s3.py::test_bucket_head."
            )
        self._tests = [one for one in chosen_tests(self._options) if one.node_id not in tests.skip]
        if not self._tests:
            raise SuiteError("the baseline skips all tests that it selects. Remove [conformance].")
        if not (directory := source or cached_suite()):
            raise SuiteError(
                "the baseline selects tests of s3-tests, but the suite is not cached. Run "
                "`rucketctl conformance prepare`, or pass --suite with a checkout."
            )
        self._suite = prepare_suite(str(directory), progress)
        self._progress = progress

    def run(self) -> Run:
        """Run the tests. See `run_tests` for the errors."""
        return measure(self._suite, self._tests, self._options, self._progress)


def recorded(tests: Tests, run: Run) -> Tests:
    """Return the expectations for a run. A test without a response is never a known failure.

    Raises:
        SuiteError: No test has passed.
    """
    if not any(result.has_passed for result in run.results):
        first = run.results[0]
        raise SuiteError(f"no test passed. The cause for {first.node_id} was: {first.cause}")
    earlier = tests.causes
    causes = {
        one.node_id: earlier.get(one.node_id, one.cause)
        for one in run.results
        if one.outcome in {Outcome.FAILED, Outcome.SKIPPED} and not one.lacks_response
    }
    return structs.replace(tests, known=grouped_by_cause(causes))


def judged(tests: Tests, run: Run) -> list[Result]:
    """Return a result for each test. The first result links to the suite's own report."""
    causes, page = tests.causes, report_files(run, None, None, ())["index.html"]
    results = [
        Result(
            Area.CONFORMANCE,
            "",
            one.node_id.rpartition("::")[2],
            _evidence(one, causes.get(one.node_id), run.suite_commit),
            one.duration_s,
        )
        for one in run.results
    ]
    files = {_PAGE: page.encode() if isinstance(page, str) else page}
    results[0] = replace(results[0], evidence=replace(results[0].evidence, files=files))
    return results


def _evidence(test: TestResult, known_cause: str | None, commit: str) -> Evidence:
    if test.has_passed:
        if known_cause is None:
            return Evidence("The test passed.")
        text = "The test passes, but the baseline lets it fail. Record the baseline again."
        return Evidence(text, Status.WARNING)
    if test.outcome is Outcome.SKIPPED and known_cause is not None:
        return Evidence(f"The test skipped itself: {test.cause}", Status.NOT_APPLICABLE)
    if not test.has_run or test.lacks_response:
        text = f"The test has no result ({test.cause}). To omit it, add its ID to `skip`."
        return Evidence(f"{text} ID: {test.node_id}", Status.UNCHECKED)
    if known_cause is not None:
        return Evidence(f"The baseline lets the test fail: {known_cause}", Status.ACCEPTED)
    lines = [f" at `{line.strip()}`" for line in _FAILED_LINE.findall(test.detail)[:1]]
    return Evidence(
        f"The test failed{''.join(lines)}: {test.cause.rstrip('.')}. Rule: A test must pass unless "
        f"the baseline lists it. Evidence: {test.node_id} in {UPSTREAM}, commit {commit[:12]}.",
        Status.FAILED,
    )
