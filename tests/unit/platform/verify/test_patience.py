"""Checks get as long as they need while the store responds, and the verdict ignores the machine."""

import math
import socket
import threading
import time
from contextlib import closing, suppress
from types import SimpleNamespace

import pytest

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.retries import Retries
from rucket_platform.clients.watchdog import Watchdog
from rucket_platform.s3model.client import Client
from rucket_platform.s3model.model.exchange import Call
from rucket_platform.verify import kit_checks
from rucket_platform.verify.plan import Options
from rucket_platform.verify.results import Area, Check, Evidence, Status, require
from rucket_platform.verify.runner import Runner, in_background
from rucket_platform.verify.scratch import Space
from rucket_platform.verify.time_limits import time_limits


def outcomes(runner, *functions, area=Area.BEHAVIOR):
    runner.run([[Check(area, "", str(one), one)] for one in functions], None)
    return [result.status for result in runner.results]


def test_by_default_no_phase_has_a_time_limit():
    limits = time_limits(Options().timeout_s, 10)

    phases = limits.access_s, limits.protection_s, limits.behavior_s, limits.model_s
    assert {*phases, limits.checks_s} == {math.inf}
    assert limits.overall_s == 3610


def test_an_explicit_limit_is_divided_among_the_phases():
    limits = time_limits(180, 10)

    assert (round(limits.checks_s), round(limits.protection_s)) == (140, 59)
    assert limits.convergence_s == 30


def test_a_check_continues_for_as_long_as_the_store_responds():
    runner = Runner()
    watchdog = runner.watchdog
    watchdog.silence_s = 0.7

    def slow():
        while watchdog.now_s() < 2 * watchdog.silence_s:
            with watchdog.request("node"):
                time.sleep(0.02)
        return Evidence("Done.")

    assert outcomes(runner, slow) == [Status.PASSED]


def test_a_store_that_trickles_a_response_fails():
    runner = Runner()

    def trickle():
        with listener.accept()[0] as peer, suppress(OSError):
            peer.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n")
            runner.watchdog.silence_s = 0.3
            while not runner.stopping.wait(0.02):
                peer.sendall(b"x")

    def read():
        call = Call("GetObject", {"Key": "k"})
        client.send("bucket", call, is_repeatable=False, deadline_s=math.inf)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        connection = Connection(f"http://127.0.0.1:{listener.getsockname()[1]}", "eu", "id", "key")
        client = Client([connection], Retries(), runner.stopping, watchdog=runner.watchdog)
        server = in_background(trickle)
        with closing(client):
            found = outcomes(runner, read)
            runner.stop(60)
        server.result()

    assert found == [Status.FAILED]


def test_the_wait_for_replication_starts_when_the_other_checks_have_ended():
    runner, attempts, has_written = Runner(), threading.Semaphore(0), threading.Event()
    is_writing = threading.Event()

    def write():
        is_writing.set()
        for _ in range(4):
            attempts.acquire(timeout=60)
        has_written.set()
        return Evidence("Written.")

    def compare():
        attempts.release()
        require(has_written.is_set(), "A change was not replicated.")
        return Evidence("Replicated.")

    def wait_for_replication():
        is_writing.wait()
        return runner.retry(compare, 0.05)

    assert outcomes(runner, write, wait_for_replication) == [Status.PASSED] * 2


@pytest.mark.parametrize(("pause_s", "status"), [(0, Status.FAILED), (60, Status.PASSED)])
def test_a_node_that_failed_during_a_pause_is_checked_again(monkeypatch, pause_s, status):
    runner, results = Runner(), [Evidence("Ready."), Evidence("Timed out.", Status.FAILED)]
    monkeypatch.setattr(runner.watchdog, "longest_pause_s", lambda _: pause_s)

    assert outcomes(runner, results.pop, area=Area.NODES) == [status]


def load(error="", waiting_s=0):
    """Return the results of a load test."""
    recording = {
        "by_second": [[0, "GetObject", [], [[error, 1]] * bool(error)]],
        "workers": [[10, 0.5, waiting_s]],
        "wrong_bytes": [],
        "unread_count": 0,
    }
    return {
        "verdict": {"exit_code": int(bool(error)), "problems": [error]},
        "figures": {"total": {"requests": 400}},
        "recording": recording,
        "wrong_features": [],
        "gone": "",
    }


@pytest.mark.parametrize(
    ("runs", "status"),
    [
        ([load("NotSent")], Status.FAILED),
        ([load("InternalError", waiting_s=5)], Status.FAILED),
        ([load("NotSent", waiting_s=5), load()], Status.PASSED),
        ([load("Timeout", waiting_s=5)] * 3, Status.UNCHECKED),
    ],
)
def test_a_load_that_was_short_of_cpu_time_is_repeated_more_slowly(monkeypatch, runs, status):
    schedules = []

    def run(arguments, *_):
        values = dict(one.split("=") for one in arguments if one.startswith("--") and "=" in one)
        schedules.append((float(values["--rate"]), int(values["--duration-s"])))
        return runs[len(schedules) - 1], b""

    monkeypatch.setattr(kit_checks, "_run", run)
    connection = Connection("url", "eu", "id", "key")
    region = SimpleNamespace(connection=lambda: connection, responding=["url"])
    scratch = SimpleNamespace(
        space=lambda _: Space("bucket", "", "", owns_bucket=True),
        client=lambda _: None,
        watchdog=Watchdog(),
    )

    evidence = kit_checks.check_load(region, scratch, threading.Event(), 10)

    assert evidence.status is status
    assert schedules == [(40, 10), (20, 20), (10, 40)][: len(runs)]
