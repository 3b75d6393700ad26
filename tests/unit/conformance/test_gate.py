"""The baseline file, and how the gate judges tests and loads by it."""

import math
import random
import tomllib
from collections import Counter
from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from conformance.errors import ResultsError, SuiteError
from conformance.expectations import KnownFailures
from conformance.gate import baseline, checks, load, s3_tests
from conformance.gate.baseline import Baseline, Checks, Load, read_baseline, to_toml
from conformance.results import Result as SuiteResult
from conformance.results import Run
from conformance.selection import Selection
from loadtests.errors import LoadTestError
from loadtests.recording import Histogram, Operation, Recording, WorkerLoad
from loadtests.spread import Spread
from loadtests.verdict import Judgment
from rucket_platform.reports.content import Case, Outcome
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
    """Returns a load with the given medians, whose generator has run for one second."""
    monkeypatch.setattr(load, "judge", lambda outcome: Judgment("Done.", outcome.cases))
    monkeypatch.setattr(load, "generator_bottleneck", lambda _: "")

    def run(writes, settings=SETTINGS, *, read_ms=2.0, waiting_s=0.0, cases=()):
        rounds = {"GetObject": {"p50_ms": [read_ms] * len(writes)}, "PutObject": {"p50_ms": writes}}
        outcome = SimpleNamespace(
            spread=lambda: Spread(settings, rounds),
            duration_s=20,
            cases=cases,
            recording=Recording(workers=[WorkerLoad(20, 1, waiting_s)]),
            operations=lambda: {"GetObject": Operation(Histogram(Counter({1: 1000})))},
        )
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


@pytest.mark.parametrize(
    ("read_factor", "write_factor", "waiting_s", "code"),
    [
        (1.7, 1.7, 0, 1),
        (1.7, 1.7, 0.5, 2),
        (1, 1.8, 0.5, 2),
        (1, 30, 0, 1),
        (3, 90, 3, 1),
        (30, 30, 3, 1),
    ],
)
def test_a_slowdown_fails_unless_a_busy_machine_can_explain_it(
    measured, read_factor, write_factor, waiting_s, code
):
    recorded = load.recorded(Load(workload="small"), measured([5.0] * 20))
    run = measured([5.0 * write_factor] * 20, read_ms=2.0 * read_factor, waiting_s=waiting_s)

    results = load.judged(recorded, run)

    assert exit_code(results) == code
    assert ("This machine may be the cause" in results[-1].evidence.text) is (code == 2)
    assert exit_code(load.judged(replace(recorded, allow_skips=True), run)) == code % 2


def noisy_rounds(generator, factor=1):
    return [5 * factor * generator.lognormvariate(0, 0.3) for _ in range(29)]


def test_the_tolerance_follows_the_noise_of_the_recording(measured):
    generator, codes = random.Random(1), Counter()
    for _ in range(40):
        recorded = load.recorded(Load(workload="small"), measured(noisy_rounds(generator)))
        codes[exit_code(load.judged(recorded, measured(noisy_rounds(generator))))] += 1

        assert exit_code(load.judged(recorded, measured(noisy_rounds(generator, 3)))) == 1
        assert load.tolerance_result(recorded).status is Status.WARNING

    assert codes[0] >= 38
    assert not codes[1]


def test_no_noise_lets_a_thirtyfold_slowdown_pass(measured):
    writes_ms = [5.0] * 10 + [100.0] * 10
    recorded = load.recorded(Load(workload="small"), measured(writes_ms))

    assert exit_code(load.judged(recorded, measured([30 * one for one in writes_ms]))) == 1


def test_a_chosen_tolerance_stays_even_if_the_recording_is_noisier(measured):
    planned = Load(workload="small", tolerance_percent=5)

    recorded = load.recorded(planned, measured(noisy_rounds(random.Random(1))))

    assert recorded.tolerance == 5
    assert "too noisy to meet" in load.tolerance_result(recorded).evidence.text


def test_a_load_that_no_later_run_could_pass_is_no_baseline(measured):
    with pytest.raises(LoadTestError, match="too few rounds have measured PutObject p50_ms"):
        load.recorded(Load(workload="small"), measured([5.0] * 3 + [None] * 17))


@pytest.mark.parametrize(("writes_ms", "code"), [([5.0], 0), ([9.0, 5.0], 0), ([9.0, 9.0], 1)])
def test_a_slowdown_counts_only_if_a_second_measurement_confirms_it(measured, writes_ms, code):
    recorded = load.recorded(Load(workload="small"), measured([5.0] * 20))
    runs = [measured([one] * 20) for one in reversed(writes_ms)]

    results = load.measured_and_judged(recorded, runs.pop)

    assert (exit_code(results), runs) == (code, [])
    assert (results[-1].status is Status.WARNING) is (len(writes_ms) == 2)


def test_a_load_with_wrong_data_gets_no_second_chance(measured):
    recorded = load.recorded(Load(workload="small"), measured([5.0] * 20))
    wrong = Case("load", "no wrong data", Outcome.FAILED, 0, "corrupt body", "corrupt body")
    runs = [measured([5.0] * 20), measured([5.0] * 20, cases=(wrong,))]

    assert exit_code(load.measured_and_judged(recorded, runs.pop)) == 1
