"""The whole command against an endpoint."""

import json
import re
import signal
import socket
import subprocess
import sys
import threading
import time

import psutil
import pytest

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.s3 import Buckets
from rucket_platform.clients.transport import NoResponse, Transport
from rucket_platform.clients.watchdog import Watchdog
from rucket_platform.verify import time_limits
from rucket_platform.verify.__main__ import main
from rucket_platform.wait import wait_until


@pytest.fixture(autouse=True)
def _shell(target, monkeypatch, tmp_path, _without_aws_configuration):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", target.accounts[0].access_key_id)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", target.accounts[0].secret_access_key)


def start(target, *arguments):
    command = [sys.executable, "-m", "rucket_platform.ctl", "verify", "--endpoint", target.endpoint]
    return subprocess.Popen([*command, *arguments], stdout=subprocess.PIPE, text=True)


def bucket_names(target):
    with Buckets(target.connection()) as buckets:
        return set(buckets.names())


def test_a_server_that_never_responds_is_incomplete(capsys, tmp_path):
    with socket.create_server(("127.0.0.1", 0)) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"

        assert main(["--endpoint", url, "--timeout-s", "6", "--load-s", "1"]) == 2

    assert "Incomplete" in capsys.readouterr().out
    checks = json.loads((tmp_path / "dist/verify/results.json").read_text())["checks"]
    assert {check["status"] for check in checks} == {"not checked", "not applicable"}


class ModelTransport(Transport):
    """Lets a test replace the model's requests, but not those that check the endpoint."""


@pytest.fixture
def _hanging_model_requests(monkeypatch):
    def hang(*_):
        has_ended.wait()
        raise NoResponse("timeout")

    has_ended = threading.Event()
    monkeypatch.setattr("rucket_platform.s3model.client.Transport", ModelTransport)
    monkeypatch.setattr(ModelTransport, "send", hang)
    monkeypatch.setattr("rucket_platform.verify.runner.Runner.stop", lambda *_: has_ended.set())
    yield
    has_ended.set()


def statuses(directory):
    checks = json.loads((directory / "dist/verify/results.json").read_text())["checks"]
    return {check["name"]: check["status"] for check in checks}


def test_a_run_shows_its_progress(target, capsys):
    assert main(["--endpoint", target.endpoint, "--only", "Conditional deletes"]) == 0

    assert re.search(
        r"behavior: done in \S+, 1 of 1 checks, \d+ responses", capsys.readouterr().err
    )


@pytest.mark.usefixtures("_hanging_model_requests")
def test_a_store_that_hangs_fails_and_ends_the_run(target, monkeypatch, capsys, tmp_path):
    def send(*arguments):
        dog.silence_s = 0.3  # The earlier requests may take as long as they need.
        return hang(*arguments)

    dog, hang = Watchdog(), ModelTransport.send
    monkeypatch.setattr("rucket_platform.verify.runner.Watchdog", lambda: dog)
    monkeypatch.setattr(ModelTransport, "send", send)
    only = ["--only", "Conditional deletes", "--only", "Mixed load"]

    assert main(["--endpoint", target.endpoint, *only]) == 1

    assert "completed no response for" in capsys.readouterr().out
    found = statuses(tmp_path)
    assert (found["Conditional deletes"], found["Mixed load"]) == ("failed", "not checked")
    assert found["Temporary data"] == "passed"


@pytest.mark.usefixtures("_hanging_model_requests")
def test_a_protection_that_reaches_the_overall_limit_does_not_pass(target, monkeypatch, tmp_path):
    monkeypatch.setattr(time_limits, "OVERALL_S", 0)

    assert main(["--endpoint", target.endpoint, "--load-s", "1", "--only", "CORS"]) == 2

    assert statuses(tmp_path)["CORS"] == "not checked"


def test_a_wrong_key_is_incomplete_and_explained_once(target, monkeypatch, capsys):
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong")

    assert main(["--endpoint", target.endpoint]) == 2
    assert capsys.readouterr().out.count("SignatureDoesNotMatch") == 1


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["--full", "--suite", "anywhere"], "Pass --yes"),
        (["--suite", "anywhere"], "need --full"),
        (["--timeout-s", "5"], "between 60"),
        (["--endpoint", ""], "is empty"),
    ],
)
def test_invalid_or_unconfirmed_requests_run_nothing(target, capsys, tmp_path, arguments, message):
    assert main(["--endpoint", target.endpoint, *arguments]) == 2
    assert message in capsys.readouterr().err
    assert not (tmp_path / "dist/verify").exists()


@pytest.mark.slow
def test_accounts_are_removed_if_the_suite_cannot_start(target, capsys, tmp_path):
    arguments = ["--only", "s3-tests", "--full", "--yes", "--suite", str(tmp_path)]

    assert main(["--endpoint", target.endpoint, *arguments]) == 2

    assert "has no s3tests" in capsys.readouterr().out
    users = AdminClient(target.connection()).document("/_admin/v1/users")["users"]
    assert [user["name"] for user in users] == ["root", "second"]


@pytest.mark.slow
def test_ctrl_c_during_the_load_leaves_no_bucket_and_no_process(target):
    before = bucket_names(target)
    with start(target, "--load-s", "30", "--only", "Mixed load") as process:
        parent = psutil.Process(process.pid)
        wait_until(
            lambda: len(parent.children(recursive=True)) > 1,
            timeout_s=120,
            description="the load's worker",
        )
        children = parent.children(recursive=True)
        process.send_signal(signal.SIGINT)
        output = process.communicate()[0]

    assert process.returncode == 130
    assert "The run was interrupted" in output
    assert bucket_names(target) == before
    _, alive = psutil.wait_procs(children, timeout=5)
    assert [child for child in alive if child.status() != psutil.STATUS_ZOMBIE] == []


@pytest.mark.slow
def test_a_server_that_freezes_cannot_exceed_the_limit_or_hide_leftovers(target):
    before, server = bucket_names(target), psutil.Process(target.pids[0])
    family = [server, *server.children(recursive=True)]
    with start(target, "--timeout-s", "30", "--load-s", "5") as process:
        wait_until(lambda: bucket_names(target) - before, timeout_s=60, description="a bucket")
        frozen_s = time.perf_counter()
        try:
            for member in family:
                member.suspend()
            output = process.communicate()[0]
        finally:
            for member in family:
                member.resume()

    assert time.perf_counter() - frozen_s < 30
    assert process.returncode in {1, 2}
    leftovers = bucket_names(target) - before
    assert leftovers
    assert [name for name in leftovers if name not in output] == []
