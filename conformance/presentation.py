"""Renders a conformance run as HTML, JSON and JUnit XML."""

from __future__ import annotations

from collections import Counter
from dataclasses import replace
from typing import TYPE_CHECKING

from conformance.comparison import compare
from conformance.features import by_feature, feature_of
from conformance.results import FILE_NAME, count_causes, to_json
from conformance.selection import Selection, listed_tests
from conformance.verdict import comparison_verdict, run_verdict
from rucket_platform.reports.content import (
    Case,
    Chart,
    Facts,
    Log,
    Outcome,
    Report,
    Section,
    Series,
    SeriesStyle,
    Table,
    Text,
    Verdict,
)
from rucket_platform.reports.junit import junit_xml
from rucket_platform.reports.page import html
from rucket_platform.targets.capabilities import capability_table

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from conformance.expectations import GateResult
    from conformance.results import Run
    from rucket_platform.reports.content import Block

_CAUSES_SHOWN = 25
_LOGS_SHOWN = 60
_CAUSE_TITLES = {
    "wrong": "Wrong: the suite expected another response",
    "not supported": "Not supported: the server said that it lacks the feature",
    "disputed": "Disputed: the test expects behaviour that differs from AWS",
    "not run": "Not run",
}


def score_lines(run: Run) -> list[str]:
    """Return a line such as ``D1 512 of 740`` for each selection that was run completely."""
    lines = []
    for selection in Selection:
        score = run.score(selection, listed_tests())
        if score is not None:
            lines.append(f"{selection} {score[0]} of {score[1]}")
    return lines or [f"{_passed_count(run)} of {len(run.results)} selected tests passed"]


def breakdown(run: Run) -> str:
    """Count the tests of each category, and the cleanup failures."""
    counts = Counter(result.category for result in run.results)
    categories = ("passed", "not supported", "wrong", "disputed", "not run")
    text = ", ".join(f"{counts[category]} {category}" for category in categories)
    if unclean := sum(bool(result.cleanup) for result in run.results):
        text += f". The suite's own cleanup failed after {unclean} of the tests"
    return text


def report_files(
    run: Run,
    gate_result: GateResult | None,
    previous: Run | None,
    trend: Sequence[Run],
    *,
    allow_skips: bool = False,
) -> dict[str, str | bytes]:
    """Return the report's files by name.

    Args:
        run: The run to report.
        gate_result: The result of the regression gate, if it was used.
        previous: A run to compare with.
        trend: Earlier runs, oldest first.
        allow_skips: Whether the run may pass although some tests did not run.
    """
    verdict = run_verdict(run, gate_result, allow_skips=allow_skips)
    cases = [
        Case(
            suite=result.node_id.partition("::")[0],
            name=result.node_id.rpartition("::")[2],
            outcome=result.outcome,
            duration_s=result.duration_s,
            message=result.cause,
            detail=result.detail,
        )
        for result in run.results
    ]
    if verdict.exit_code:  # Skips and unexpected passes would otherwise look like a success.
        outcome = Outcome.ERROR if verdict.is_incomplete else Outcome.FAILED
        cases.append(Case("conformance", "verdict", outcome, 0, verdict.sentence))
    return {
        "index.html": html(_report(run, verdict, gate_result, previous, trend)),
        FILE_NAME: to_json(run),
        "junit.xml": junit_xml(cases),
    }


def comparison_report(first: Run, second: Run, *, allow_skips: bool = False) -> Report:
    """Build a report that compares two runs of the same server or of different servers."""
    verdict = comparison_verdict(first, second, allow_skips=allow_skips)
    sentence = f"{_comparison_sentence(first, second)} {verdict.sentence}"
    if first.suite_commit != second.suite_commit:
        sentence += " The runs used different commits of the suite."
    return Report(
        title=f"S3 conformance: {first.target} and {second.target}",
        verdict=replace(verdict, sentence=sentence),
        about=Facts(
            tuple(
                (name, ", ".join(filter(None, (run.target, run.product, run.started))))
                for name, run in (("first", first), ("second", second))
            )
        ),
        sections=(Section("Differences", _difference_blocks(first, second)),),
    )


def _comparison_sentence(first: Run, second: Run) -> str:
    first_scores, second_scores = "; ".join(score_lines(first)), "; ".join(score_lines(second))
    if first.target == second.target:
        return f"The score changed from {first_scores} to {second_scores}."
    return f"{first.target}: {first_scores}. {second.target}: {second_scores}."


def _passed_count(run: Run) -> int:
    return sum(result.has_passed for result in run.results)


def _report(
    run: Run,
    verdict: Verdict,
    gate_result: GateResult | None,
    previous: Run | None,
    trend: Sequence[Run],
) -> Report:
    sections = [_causes(run), _overview(run)]
    if run.findings:
        table = capability_table({finding.capability: finding for finding in run.findings})
        sections.append(Section("Capabilities", (table,)))
    scores = "; ".join(score_lines(run))
    if gate_result is not None:
        sections.insert(0, _gate(run, gate_result))
    elif wrong := [result for result in run.results if result.category == "wrong"]:
        rows = tuple((result.node_id.rpartition("::")[2], result.cause) for result in wrong)
        table = Table("", ("test", "cause"), rows, frozenset(range(len(rows))))
        sections.insert(0, Section("Wrong responses", (table,)))
    if previous is not None:
        title = f"Since {previous.started}"
        sections.append(Section(title, _difference_blocks(previous, run)))
    if trend:
        sections.append(_trend([*trend, run]))
    sections += [_all_tests(run), _logs(run)]
    return Report(
        title=f"S3 conformance of {run.target}",
        verdict=replace(verdict, sentence=f"{scores}. {verdict.sentence}"),
        about=Facts(
            (
                ("server", run.product or None),
                ("tests", breakdown(run)),
                ("suite", f"ceph/s3-tests {run.suite_commit[:12]}"),
                ("selection", run.selection.value),
                ("started", run.started),
                ("took", f"{run.duration_s:.0f} s"),
            )
        ),
        sections=tuple(sections),
    )


def _gate(run: Run, gate_result: GateResult) -> Section:
    if gate_result.passed:
        return Section("Gate", (Text("There are no regressions and no unexpected passes."),))
    results = run.by_id
    rows = [
        (name, f"fails, but is not listed as failing: {results[name].cause}")
        for name in gate_result.regressions
    ]
    rows += [(name, "passes, but is listed as failing") for name in gate_result.unexpected_passes]
    table = Table(
        "", ("test", "result"), tuple(rows), frozenset(range(len(gate_result.regressions)))
    )
    return Section("Gate", (table,))


def _overview(run: Run) -> Section:
    rows = by_feature(run.results)
    features = tuple(feature for feature, _, _ in rows)
    chart = Chart(
        "Passed tests by S3 feature",
        "",
        "% of tests",
        (
            Series(
                "passed",
                features,
                tuple(100 * passed / total for _, passed, total in rows),
                SeriesStyle.BARS,
            ),
        ),
    )
    table = Table(
        "",
        ("S3 feature", "passed", "total", "%"),
        tuple(
            (feature, passed, total, round(100 * passed / total)) for feature, passed, total in rows
        ),
        frozenset(number for number, row in enumerate(rows) if row[1] < row[2]),
    )
    return Section("S3 features", (chart, table))


def _causes(run: Run) -> Section:
    columns = ("cause", "tests", "example")
    blocks: list[Block] = []
    for category, title in _CAUSE_TITLES.items():
        causes = count_causes(result for result in run.results if result.category == category)
        if causes:
            blocks.append(Table(title, columns, tuple(causes[:_CAUSES_SHOWN])))
        if remaining := causes[_CAUSES_SHOWN:]:
            blocks.append(Table("Other causes", columns, tuple(remaining), is_long=True))
    if not blocks:
        blocks.append(Text("No test failed."))
    if unclean := Counter(result.cleanup for result in run.results if result.cleanup):
        title = "Cleanup failures, which do not affect the score"
        blocks.append(Table(title, columns[:2], tuple(unclean.most_common())))
    return Section("Causes of failures", tuple(blocks))


def _logs(run: Run) -> Section:
    found = [result for result in run.results if result.detail]
    shown = found[:_LOGS_SHOWN]
    return Section(
        "Output of failed tests",
        (
            Text(
                f"This report shows {len(shown)} of {len(found)} failures. See {FILE_NAME} for "
                "the full list."
            ),
            *(Log(result.node_id.rpartition("::")[2], result.detail) for result in shown),
        ),
    )


def _difference_blocks(first: Run, second: Run) -> tuple[Block, ...]:
    difference = compare(first, second)
    gained, lost = "Newly passed", "No longer passed"
    if first.target != second.target:
        gained, lost = f"Passed only by {second.target}", f"Passed only by {first.target}"
    return (
        Text(
            f"Of {difference.common_count} tests in both runs: {gained[0].lower()}{gained[1:]} "
            f"{len(difference.newly_passing)}, {lost[0].lower()}{lost[1:]} "
            f"{len(difference.newly_failing)}."
        ),
        *(
            [_test_table(lost, difference.newly_failing, is_regression=True)]
            if difference.newly_failing
            else []
        ),
        _test_table(gained, difference.newly_passing, is_regression=False),
        Table(
            "Failing for a different reason",
            ("test", "before", "after"),
            difference.changed_cause,
            is_long=True,
        ),
    )


def _test_table(title: str, names: Iterable[str], *, is_regression: bool) -> Table:
    rows = tuple((name.rpartition("::")[2], feature_of(name)) for name in names)
    failed = frozenset(range(len(rows))) if is_regression else frozenset()
    return Table(title, ("test", "S3 feature"), rows, failed, is_long=not is_regression)


def _trend(runs: Sequence[Run]) -> Section:
    chart = Chart(
        "Tests passed",
        "run",
        "tests",
        (
            Series(
                "passed",
                tuple(run.started for run in runs),
                tuple(float(_passed_count(run)) for run in runs),
            ),
        ),
    )
    return Section("Trend", (chart,))


def _all_tests(run: Run) -> Section:
    rows = tuple(
        (result.node_id.rpartition("::")[2], result.category, result.duration_s, result.cause)
        for result in run.results
    )
    failed = frozenset(number for number, result in enumerate(run.results) if not result.has_passed)
    return Section(
        "All tests",
        (Table("Tests", ("test", "outcome", "s", "cause"), rows, failed, is_long=True),),
    )
