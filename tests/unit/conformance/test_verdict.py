"""A conformance gate passes only on evidence."""

import configparser
from dataclasses import replace

import pytest

from conformance.__main__ import main
from conformance.configuration import account_sets, configuration_text, single_account_set
from conformance.expectations import Expectations, KnownFailures, check_run
from conformance.presentation import report_files
from conformance.results import Result, Run, cause_of, to_json
from conformance.selection import Selection
from conformance.verdict import run_verdict
from rucket_platform.reports.content import Outcome
from rucket_platform.reports.folder import write_folder
from rucket_platform.targets.target import Account, Target


def run_of(outcomes):
    results = (Result(f"f::t{n}", Outcome(word), 0) for n, word in enumerate(outcomes.split()))
    return Run("store", Selection.D1, "abc", "now", 1, tuple(results), "Store 1.2")


@pytest.mark.parametrize(
    ("outcomes", "known", "strict", "lenient"),
    [
        ("", (), 2, 2),
        ("error error", ("f::t0", "f::t1"), 2, 2),
        ("failed failed", None, 1, 1),
        ("passed failed", None, 0, 0),
        ("passed skipped", None, 2, 0),
        ("passed skipped", ("f::t1",), 0, 0),
        ("passed error", ("f::t1",), 2, 0),
        ("passed passed", ("f::t1",), 1, 1),
    ],
)
def test_the_exit_code_and_the_reports_agree(outcomes, known, strict, lenient):
    run, gate = run_of(outcomes), None
    if known is not None:
        gate = check_run(run, Expectations(Selection.D1, 2, (KnownFailures("cause", known),)))
    assert run_verdict(run, gate).exit_code == strict
    assert run_verdict(run, gate, allow_skips=True).exit_code == lenient
    files = report_files(run, gate, None, [])
    assert (b'name="verdict"' in files["junit.xml"]) == bool(strict)
    assert ("<strong>Incomplete" in files["index.html"]) == (strict == 2)
    assert "Store 1.2" in files["index.html"]


@pytest.mark.parametrize(
    ("second", "strict", "lenient"),
    [("", 2, 2), ("passed", 2, 0), ("passed failed", 1, 1), ("passed passed passed", 0, 0)],
)
def test_a_comparison_needs_all_tests_and_keeps_its_inputs(
    tmp_path, monkeypatch, second, strict, lenient
):
    monkeypatch.chdir(tmp_path)
    runs = {"dist/conformance": "passed passed", "dist/conformance/second": second}
    for name, outcomes in runs.items():
        write_folder(tmp_path / name, {"results.json": to_json(run_of(outcomes))})
    assert main(["compare", *runs]) == strict
    assert main(["compare", *runs, "--allow-skips"]) == lenient
    assert main(["compare", *runs, "--report", "dist/conformance"]) == 2
    assert all((tmp_path / name / "results.json").exists() for name in runs)


def test_an_empty_selection_is_refused(tmp_path, capsys):
    assert main(["run", "--suite=.", "--match=multipart or copy", f"--report={tmp_path}"]) == 2
    assert "select no test" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("detail", "category"),
    [
        ("E An error occurred (NotImplemented) when calling the X operation", "not supported"),
        ("E An error occurred (AccessDenied) when calling the X operation", "wrong"),
        ("E An error occurred (Bad) when calling the X operation: Unsupported", "not supported"),
        (">   assert status == 400\nE   assert 501 == 400", "not supported"),
        (">   assert 400 == status\nE   assert 400 == 501", "not supported"),
        (">   assert status == 501\nE   assert 200 == 501", "wrong"),
    ],
)
def test_only_a_refusal_counts_as_not_supported(detail, category):
    assert Result("f::t", Outcome.FAILED, 0, cause_of(detail), detail).category == category


def test_a_server_is_not_wrong_where_the_suite_contradicts_aws():
    name = "s3tests/functional/test_s3.py::test_list_buckets_anonymous"
    assert Result(name, Outcome.FAILED, 0, "ListBuckets: AccessDenied").category == "disputed"


def test_the_suite_cannot_delete_the_roles_of_a_single_account():
    accounts = single_account_set(Account("root", "key", "secret"))
    parser = configparser.RawConfigParser()
    parser.read_string(
        configuration_text(
            Target("store", ("http://127.0.0.1:1",), "eu", accounts),
            account_sets(accounts)[0],
            bucket_prefix="p",
            lifecycle_day_s=1,
            with_storage_classes=False,
        )
    )
    assert parser["s3 main"]["access_key"] == "key" != parser["iam"]["access_key"]


@pytest.mark.parametrize(
    "detail",
    [
        "E   Failed: Timeout (>120.0s) from pytest-timeout.",
        'E   botocore.exceptions.ReadTimeoutError: Read timeout on endpoint URL: "http://s3"',
        "E   botocore.exceptions.EndpointConnectionError: Could not connect to the endpoint URL",
    ],
)
def test_a_score_is_incomplete_if_the_server_stopped_responding(detail):
    run = run_of("passed")
    hung = Result("f::hung", Outcome.FAILED, 120, cause_of(detail), detail)
    run = replace(run, results=(*run.results, hung))
    assert run_verdict(run, None).exit_code == 2
    assert "f::hung" in run_verdict(run, None).sentence
    assert run_verdict(run, None, allow_skips=True).exit_code == 0
