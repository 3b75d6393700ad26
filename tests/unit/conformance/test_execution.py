"""The suite's pytest as a child process: a small suite of the same shape, a real server."""

import shutil
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path

import pytest
from rich.console import Console

from conformance.__main__ import main
from conformance.configuration import account_sets, required_users
from conformance.errors import SuiteError
from conformance.execution import RunOptions, run_tests
from conformance.selection import ListedTest
from conformance.suite import COMMIT, Suite, prepare_suite
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import TargetError
from rucket_platform.reports.content import Outcome
from rucket_platform.targets.local_server import local_server
from rucket_platform.targets.target import Target
from rucket_platform.tools.progress import Progress

PROGRESS = Progress(Console(stderr=True))
PACE = RunOptions(worker_count=2, test_timeout_s=8, lifecycle_day_s=2)

FUNCTIONAL = """
import configparser, os, random, string
import boto3

config = configparser.RawConfigParser()
config.read(os.environ["S3TEST_CONF"])

def choose_bucket_prefix(template, max_len=30):
    return template.format(random="".join(random.choices(string.ascii_lowercase, k=8)))

prefix = choose_bucket_prefix(config["fixtures"]["bucket prefix"])

def client():
    section = config["s3 main"]
    return boto3.client(
        "s3",
        endpoint_url=f"http://{section['host']}:{section['port']}",
        aws_access_key_id=section["access_key"],
        aws_secret_access_key=section["secret_key"],
    )
"""

TESTS = '''
import time
import pytest
import s3tests.functional as functional

stuck = []

@pytest.fixture(autouse=True)
def buckets():
    """Clean up before and after, and fail while something of our prefix is stuck."""
    assert not [name for name in stuck if name.startswith(functional.prefix)], "left from before"
    yield
    assert not [name for name in stuck if name.startswith(functional.prefix)], "can't delete"

def test_list_buckets_paginated():
    """Asks the real server, as the account of this worker."""
    assert functional.client().list_buckets()["Buckets"] == []

def test_locks_a_bucket_for_ever():
    stuck.append(functional.prefix + "locked")

def test_goes_on_afterwards():
    pass

def test_leaves_a_bucket_behind():
    client = functional.client()
    client.create_bucket(Bucket=functional.prefix + "left")
    client.put_object(Bucket=functional.prefix + "left", Key="one")
    client.create_multipart_upload(Bucket=functional.prefix + "left", Key="two")

def test_fails():
    functional.client().head_bucket(Bucket="nobody-made-this")

def test_never_ends():
    time.sleep(3600)

def test_is_skipped():
    pytest.skip("nothing to see")

@pytest.mark.parametrize("number", [1, 2])
def test_of_many(number):
    assert number < 3

def test_signs_as_configured():
    url = functional.client().generate_presigned_url("list_buckets")
    assert "temporary-token" in url
    assert functional.client().meta.region_name == "garage"

def send(argument):
    raise OSError("the request failed")

def test_fails_with_a_secret_argument():
    send(functional.config["s3 main"]["secret_key"])

def test_fails_with_a_url_argument():
    send(functional.client().generate_presigned_url("list_buckets"))

def test_fails_with_a_url_message():
    raise OSError(functional.client().generate_presigned_url("list_buckets"))

def test_not_asked_for():
    assert False
'''


HANGS_AT_ITS_END = """
import os, time

def {hook}():
    if "PYTEST_XDIST_WORKER" not in os.environ:
        time.sleep(3600)
"""


def listed(*names: str, needs: str = "") -> tuple[ListedTest, ...]:
    return tuple(
        ListedTest(f"s3tests/functional/test_s3.py::test_{name}", "a", "a", frozenset([needs]), "")
        for name in names
    )


@pytest.fixture(scope="module")
def suite(tmp_path_factory: pytest.TempPathFactory) -> Suite:
    """Ours, in the shape of s3-tests; the interpreter is the one of these tests."""
    directory = tmp_path_factory.mktemp("suite")
    functional = directory / "s3tests" / "functional"
    functional.mkdir(parents=True)
    (directory / "s3tests" / "__init__.py").touch()
    (functional / "__init__.py").write_text(FUNCTIONAL)
    (functional / "test_s3.py").write_text(TESTS)
    # The real suite's environment lacks these plugins, which take seconds to load.
    plugins = " ".join(
        f"-p no:{name}" for name in ("anyio", "hypothesispytest", "locust", "rucket")
    )
    (directory / "pytest.ini").write_text(f"[pytest]\naddopts = {plugins}\n")
    return Suite(directory, "unknown", Path(sys.executable))


@pytest.fixture(scope="module")
def target(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """A Rucket with two sets of accounts."""
    directory = tmp_path_factory.mktemp("own")
    with local_server(users=required_users(2), directory=directory) as server:
        yield server.start()


def test_what_becomes_of_each_test_is_told_as_it_happens(suite: Suite, target: Target) -> None:
    """Failures, skips and time-outs have causes, a stuck bucket spoils no test."""
    heard: list[tuple[int, int]] = []
    tests = listed(
        "list_buckets_paginated",
        "locks_a_bucket_for_ever",
        "goes_on_afterwards",
        "fails",
        "never_ends",
        "is_skipped",
        "of_many",
    )
    results = run_tests(suite, target, tests, PACE, lambda *counts: heard.append(counts), PROGRESS)
    found = {
        result.node_id.rpartition("::test_")[2]: (result.outcome, result.cause)
        for result in results
    }
    assert found["list_buckets_paginated"] == (Outcome.PASSED, "")
    assert found["locks_a_bucket_for_ever"] == (Outcome.PASSED, "")
    assert "can't delete" in results[1].cleanup
    assert found["goes_on_afterwards"] == (Outcome.PASSED, "")
    assert found["fails"] == (Outcome.FAILED, "HeadBucket: 404")
    assert found["never_ends"] == (Outcome.FAILED, "timeout after 8.0 s")
    assert found["is_skipped"] == (Outcome.SKIPPED, "nothing to see")
    assert found["of_many"] == (Outcome.PASSED, "")
    assert len(found) == 7
    assert heard[-1] == (7, 4)
    assert heard == sorted(heard)


def test_tests_with_storage_classes_run_in_a_pass_of_their_own(
    suite: Suite, target: Target
) -> None:
    """Both passes count."""
    tests = (*listed("goes_on_afterwards"), *listed("of_many", needs="storage-classes"))
    results = run_tests(suite, target, tests, PACE, lambda *_: None, PROGRESS)
    assert [result.outcome for result in results] == [Outcome.PASSED, Outcome.PASSED]


def test_the_suite_gets_the_region_and_the_session_token(suite, target, monkeypatch):
    monkeypatch.setattr("conformance.execution.connection_problem", lambda _: "")
    accounts = tuple(replace(one, session_token="temporary-token") for one in target.accounts)
    temporary = replace(target, s3_region="garage", accounts=accounts)
    tests = (*listed("signs_as_configured"), *listed("fails", needs="post-sigv2"))
    results = run_tests(suite, temporary, tests, PACE, lambda *_: None, PROGRESS)
    assert [result.outcome for result in results] == [Outcome.PASSED, Outcome.SKIPPED]


def test_failures_reveal_no_credentials(suite, target, monkeypatch):
    monkeypatch.setattr("conformance.execution.connection_problem", lambda _: "")
    accounts = tuple(replace(one, session_token="Token123/+" * 60) for one in target.accounts)
    kinds = ("secret_argument", "url_argument", "url_message")
    tests = listed(*(f"fails_with_a_{kind}" for kind in kinds))
    target, options = replace(target, accounts=accounts), replace(PACE, worker_count=1)

    results = run_tests(suite, target, tests, options, lambda *_: None, PROGRESS)

    assert all(result.cause.startswith("OSError") for result in results)
    for secret in ("Token123", *(account.secret_access_key for account in accounts)):
        assert secret not in str(results)
    assert "Signature=[redacted]" in results[2].detail


def test_nothing_is_left_on_the_target(suite: Suite, target: Target) -> None:
    """What a test leaves behind goes with the run; what is none of the run's stays."""
    connection = target.connection(account_sets(target.accounts)[0]["main"])
    with Buckets(connection) as buckets:
        buckets.create("rkt-of-somebody-else")
        results = run_tests(
            suite, target, listed("leaves_a_bucket_behind"), PACE, lambda *_: None, PROGRESS
        )
        assert [(result.outcome, result.cause) for result in results] == [(Outcome.PASSED, "")]
        assert buckets.names() == ["rkt-of-somebody-else"]
        buckets.delete("rkt-of-somebody-else", force=False)


def test_a_suite_whose_pytest_can_t_start_is_an_error_and_no_result(
    suite: Suite, target: Target, tmp_path: Path
) -> None:
    """A crash must not look like a score of nothing."""
    broken = Suite(tmp_path, "unknown", suite.python)
    with pytest.raises(SuiteError, match="pytest exited with code"):
        run_tests(broken, target, listed("fails"), PACE, lambda *_: None, PROGRESS)


def test_a_target_without_the_six_accounts_is_refused_before_anything_runs(
    suite: Suite, target: Target
) -> None:
    """With the names of those that are missing."""
    poor = Target(target.name, target.endpoints, target.s3_region, target.accounts[:1])
    with pytest.raises(TargetError, match="needs six separate accounts"):
        run_tests(suite, poor, listed("fails"), PACE, lambda *_: None, PROGRESS)


def test_what_isn_t_a_checkout_of_the_suite_is_refused(tmp_path: Path) -> None:
    """With what would be one."""
    with pytest.raises(SuiteError, match="Pass a checkout of ceph/s3-tests"):
        prepare_suite(str(tmp_path), Progress(Console(stderr=True)))


def test_without_a_suite_the_gate_says_that_nothing_was_judged(
    capsys: pytest.CaptureFixture[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A green pipeline must not be taken for a passed suite."""
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    assert main(["cached-suite"]) == 1
    assert main(["run"]) == 2
    assert main(["run", "--allow-skips"]) == 0
    assert capsys.readouterr().out.startswith("SKIPPED: conformance was not tested")


def test_the_cached_suite_is_used_by_default(capsys, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    cached = tmp_path / "rucket" / "conformance" / f"s3-tests-{COMMIT}"
    cached.mkdir(parents=True)

    assert main(["cached-suite"]) == 0
    assert capsys.readouterr().out == f"{cached}\n"
    assert main(["run", "--report", str(tmp_path / "report")]) == 2
    assert f"{cached} has no s3tests" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("arguments", "reason"),
    [
        (["--endpoint", "127.0.0.1:1"], "is not a URL"),
        (["--report", __file__], "is a file"),
        (["--expectations", "/nowhere.toml"], "can't be read"),
        (["--previous", "/nowhere"], "there are no results"),
    ],
)
def test_a_wrong_word_on_the_command_line_is_told_before_the_run(
    suite: Suite, capsys: pytest.CaptureFixture[str], arguments: list[str], reason: str
) -> None:
    """In one line, with exit code 2."""
    fast = ["run", "--suite", str(suite.directory), *arguments]
    if "--endpoint" in arguments:
        fast[2] = "/nowhere"
        reason = "has no s3tests"
    assert main(fast) == 2
    error = capsys.readouterr().err
    assert reason in error
    assert "Traceback" not in error


@pytest.mark.parametrize("hook", ["pytest_unconfigure", "pytest_sessionfinish"])
def test_a_pytest_that_hangs_after_its_last_test_takes_no_result_with_it(
    suite: Suite, target: Target, tmp_path: Path, hook: str
) -> None:
    """It has workers to end, which doesn't always work; by then all is known."""
    hanging = Suite(tmp_path / "suite", "unknown", suite.python)
    shutil.copytree(suite.directory, hanging.directory)
    (hanging.directory / "conftest.py").write_text(HANGS_AT_ITS_END.format(hook=hook))
    results = run_tests(
        hanging, target, listed("goes_on_afterwards", "fails"), PACE, lambda *_: None, PROGRESS
    )
    assert [result.outcome for result in results] == [Outcome.PASSED, Outcome.FAILED]


def test_a_server_that_goes_away_has_not_failed_the_rest(suite: Suite, tmp_path: Path) -> None:
    """Tests that met nobody say nothing about its S3: the run ends without a result."""
    with local_server(users=required_users(1), directory=tmp_path / "own") as server:
        target = server.start()
        tests = listed("goes_on_afterwards", "fails")
        with pytest.raises(SuiteError, match="became unreachable during the run"):
            run_tests(suite, target, tests, PACE, lambda *_: server.stop(), PROGRESS)
