"""Decides the result of a run or a comparison. The exit code and the report both use it."""

from __future__ import annotations

from typing import TYPE_CHECKING

from conformance.comparison import compare
from rucket_platform.reports.content import Outcome, Verdict

if TYPE_CHECKING:
    from conformance.expectations import GateResult
    from conformance.results import Run

_ADVICE = "Pass --allow-skips to accept that."


def run_verdict(run: Run, gate: GateResult | None, *, allow_skips: bool = False) -> Verdict:
    """Judge a run. Without a gate, failed tests only lower the score, unless no test passed."""
    if not any(result.has_run for result in run.results):
        return Verdict(None, "No test ran, so nothing was checked.", is_incomplete=True)
    if gate is not None and not gate.passed:
        return Verdict(
            passed=False,
            sentence=f"There are {len(gate.regressions)} regressions and "
            f"{len(gate.unexpected_passes)} unexpected passes.",
        )
    if gate is None and not any(result.has_passed for result in run.results):
        return Verdict(passed=False, sentence="No test passed.")
    # A gate has passed only if its expectations list every skipped test.
    missing = [
        result
        for result in run.results
        if not result.has_run and (gate is None or result.outcome is not Outcome.SKIPPED)
    ]
    if missing and not allow_skips:
        return Verdict(
            None,
            f"{len(missing)} of the selected tests did not run, for example {missing[0].node_id} "
            f"({missing[0].cause}). {_ADVICE}",
            is_incomplete=True,
        )
    if gate is None:
        if not allow_skips and (hung := [one for one in run.results if one.lacks_response]):
            sentence = (
                f"{len(hung)} of the tests timed out or could not connect, for example "
                f"{hung[0].node_id}. {_ADVICE}"
            )
            return Verdict(None, sentence, is_incomplete=True)
        return Verdict(None, "No expectations file was given.")
    return Verdict(passed=True, sentence="All failures are expected.")


def comparison_verdict(first: Run, second: Run, *, allow_skips: bool = False) -> Verdict:
    """Judge whether `second` passes every test that `first` passes."""
    before, after = ({one.node_id for one in run.results if one.has_run} for run in (first, second))
    if not before & after:
        return Verdict(None, "No test ran in both runs.", is_incomplete=True)
    if failing := compare(first, second).newly_failing:
        return Verdict(
            passed=False, sentence=f"Only the first run passed {len(failing)} of the tests."
        )
    if before - after and not allow_skips:
        sentence = f"The second run lacks {len(before - after)} of the first run's tests. {_ADVICE}"
        return Verdict(None, sentence, is_incomplete=True)
    return Verdict(passed=True, sentence="There are no regressions.")
