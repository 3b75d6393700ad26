"""The baseline file, and how the gate judges tests and loads by it."""

import math
import random
import tomllib
from types import SimpleNamespace

import pytest

from conformance.errors import ResultsError, SuiteError
from conformance.expectations import KnownFailures
from conformance.gate import baseline, checks, load, s3_tests
from conformance.gate.baseline import Baseline, Checks, Load, read_baseline, to_toml
from conformance.results import Result as SuiteResult
from conformance.results import Run
from conformance.selection import Selection
from loadtests.spread import Spread
from loadtests.verdict import Judgment
from rucket_platform.reports.content import Outcome
from rucket_platform.verify.results import Area, Difference, Evidence, Result, Status, exit_code

SETTINGS = {"load": "50 operations per second"}


def test_any_text_survives_the_file(tmp_path):
    generator = random.Random(7)

    def text():
        return "a" + "".join(generator.choices("\"'\\\n\t#=[].é😀\x00\x7f b", k=12))

    for _ in range(50):
        written = Baseline(
            format=1,
            product=text(),
            checks=Checks(only=(text(),), accept={text(): text()}),
            conformance=baseline.Tests(known=(KnownFailures(text(), (text(), text())),) * 2),
            load=Load(workload=text(), settings={text(): text()}, rounds={text(): {"p": [1e-7]}}),
        )
        (tmp_path / "gate.toml").write_text(to_toml(written))

        assert read_baseline(tmp_path / "gate.toml") == written


def test_a_round_without_the_operation_is_written_as_nan():
    text = to_toml(Baseline(format=1, load=Load(workload="a", rounds={"b": {"c": [math.nan]}})))

    assert math.isnan(tomllib.loads(text)["load"]["rounds"]["b"]["c"][0])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "`format`"),
        ("format = 2", r"\$\.format"),
        ("format = 1\n[lod]", "unknown field `lod`"),
        ("format = 1\n[conformance]\nevery = 0", r"conformance\.every"),
        ("format = 1\n[load]\nworkload = 'a'\ntolerance_percent = nan", "tolerance_percent"),
        ("format = 1\n[load]\nworkload = 'a'\nrounds.b.c = [-1]", "negative"),
    ],
)
def test_a_mistake_in_the_file_is_named(tmp_path, text, message):
    (tmp_path / "gate.toml").write_text(text)

    with pytest.raises(ResultsError, match=message):
        read_baseline(tmp_path / "gate.toml")


def test_a_new_recording_keeps_the_reasons_that_still_apply():
    def result(name, status, *names):
        found = tuple(Difference(one, "Seen.", status=Status.ACCEPTED) for one in names)
        return Result(Area.BEHAVIOR, "", name, Evidence("Failed.", status, differences=found))

    earlier = Checks(accept={"one/*": "Ours.", "fixed/Get": "Old."}, require=("Lost",))
    results = [
        result("Differing", Status.ACCEPTED, "one/Get", "two/Get"),
        result("Race", Status.ACCEPTED),
        result("Lost", Status.NOT_SUPPORTED),
        result("Working", Status.PASSED),
    ]

    assert checks.recorded(earlier, results) == Checks(
        require=("Differing", "Working"),
        accept={"one/*": "Ours.", "two/Get": "Seen.", "Race": "Failed."},
    )


def suite_run(**outcomes):
    tests = (
        SuiteResult(f"s3tests/a.py::{name}", one, 0, why) for name, (one, why) in outcomes.items()
    )
    return Run("store", Selection.D0, "8f0ae7b4", "", 1, tuple(tests))


PASSED, FAILED = (Outcome.PASSED, ""), (Outcome.FAILED, "returned 200 instead of 404")
HUNG, BROKEN = (Outcome.FAILED, "timeout after 120 s"), (Outcome.ERROR, "setup: no bucket")


@pytest.mark.parametrize(
    ("before", "after", "status"),
    [
        (PASSED, PASSED, Status.PASSED),
        (PASSED, FAILED, Status.FAILED),
        (FAILED, FAILED, Status.ACCEPTED),
        (FAILED, PASSED, Status.WARNING),
        (FAILED, HUNG, Status.UNCHECKED),
        (FAILED, BROKEN, Status.UNCHECKED),
        (HUNG, FAILED, Status.FAILED),
        (PASSED, (Outcome.SKIPPED, "no key"), Status.UNCHECKED),
    ],
)
def test_each_test_is_judged_by_its_recorded_outcome(before, after, status):
    recorded = s3_tests.recorded(baseline.Tests(), suite_run(one=before, other=PASSED))

    result, _ = s3_tests.judged(recorded, suite_run(one=after, other=PASSED))

    assert (result.name, result.status) == ("one", status)


def test_a_suite_in_which_nothing_passes_is_no_baseline():
    with pytest.raises(SuiteError, match="no test passed"):
        s3_tests.recorded(baseline.Tests(), suite_run(one=FAILED))


@pytest.fixture
def measured(monkeypatch):
    """Returns a faultless load with the given medians of its writes."""
    monkeypatch.setattr(load, "judge", lambda _: Judgment("No errors.", ()))
    monkeypatch.setattr(load, "generator_bottleneck", lambda _: "")

    def run(writes, settings=SETTINGS):
        rounds = {"GetObject": {"p50_ms": [2.0] * 20}, "PutObject": {"p50_ms": writes}}
        outcome = SimpleNamespace(spread=lambda: Spread(settings, rounds), duration_s=20)
        return load.LoadRun(outcome, b"")

    return run


@pytest.mark.parametrize(
    ("writes", "code", "words"),
    [
        ([5.0] * 20, 0, "Unchanged: PutObject"),
        ([10.0] * 20, 1, "Rule: PutObject p50_ms is at most 10% worse"),
        ([150.0] + [None] * 19, 2, "Not enough evidence: PutObject"),
        ([None] * 20, 2, "Not enough evidence: PutObject"),
    ],
)
def test_a_load_passes_only_if_its_rounds_rule_out_a_regression(measured, writes, code, words):
    recorded = load.recorded(Load(workload="small"), measured([5.0] * 19 + [None]))

    results = load.judged(recorded, measured(writes))

    assert exit_code(results) == code
    assert words in results[-1].evidence.text


def test_a_changed_workload_is_not_judged(measured):
    recorded = load.recorded(Load(workload="small"), measured([5.0] * 20))

    results = load.judged(recorded, measured([5.0] * 20, {"load": "16 users"}))

    assert exit_code(results) == 2
    assert "load is 16 users, but was 50" in results[-1].evidence.text
