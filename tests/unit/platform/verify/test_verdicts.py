"""How observations become results, and results become a verdict and a report."""

import datetime as dt
import random
import threading
from itertools import combinations
from types import SimpleNamespace

import pytest

from rucket_platform.clients.admin import AdminClient, BlobHolder, BlobLocation
from rucket_platform.substrates.pods import Pods
from rucket_platform.targets.target import Account, Target
from rucket_platform.verify.kit_checks import judge_tests
from rucket_platform.verify.node_checks import (
    check_new_data,
    check_pod,
    check_stored_data,
    tolerated_node_losses,
)
from rucket_platform.verify.replication_checks import Direction
from rucket_platform.verify.report import Run, report_files, summary_lines
from rucket_platform.verify.results import (
    Area,
    Check,
    CheckEnded,
    Evidence,
    Result,
    Status,
    exit_code,
)
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.subject import Region, Subject


def region(name, **fields):
    target = Target(name, ("url",), name, (Account("root", "id", "secret"),))
    return Region(name, target, dict.fromkeys("abc", "url"), responding=["url"], **fields)


def observe(function, *arguments):
    try:
        return function(*arguments)
    except CheckEnded as ended:
        return ended.evidence


@pytest.mark.parametrize(
    ("statuses", "code"),
    [
        ([], 2),
        (["not applicable", "not supported"], 2),
        (["passed", "not checked"], 2),
        (["failed", "not checked"], 1),
        (["passed", "not supported", "warning"], 0),
    ],
)
def test_only_evidence_passes(statuses, code):
    assert (
        exit_code(Result(Area.NODES, "", "", Evidence("", Status(one))) for one in statuses) == code
    )


def test_a_hung_check_ends_at_the_deadline_and_later_checks_never_start():
    runner, release, started = Runner(), threading.Event(), threading.Event()
    hung = Check(Area.NODES, "", "hung", lambda: release.wait() and Evidence("late"))

    runner.run([[hung, Check(Area.NODES, "", "next", started.set)]], 0.01)
    release.set()
    runner.stop(60)

    assert [result.status for result in runner.results] == [Status.UNCHECKED] * 2
    assert not started.is_set()


@pytest.mark.parametrize(
    ("change", "status", "text"),
    [
        ({}, Status.PASSED, "All 3 nodes"),
        ({"work": [7, 0, 0, 0]}, Status.FAILED, "Node c lacks 7"),
        ({"work": None, "is_counting": True}, Status.UNCHECKED, "of c are still being counted"),
        ({"health": "failed"}, Status.FAILED, "Node c is down"),
        ({"name": "d"}, Status.FAILED, "Node c is not a member"),
        ({"role": "learner"}, Status.FAILED, "Fewer than three"),
    ],
)
def test_redundancy_needs_a_complete_count_from_every_node(monkeypatch, change, status, text):
    healthy = {"role": "follower", "health": "healthy", "work": [0] * 4, "is_counting": False}
    nodes = [{"name": name, **healthy} for name in "abc"]
    nodes[2] |= change
    monkeypatch.setattr(AdminClient, "document", lambda *_: {"paused": [], "nodes": nodes})

    evidence = observe(check_stored_data, region("eu"), Runner(), 0)

    assert evidence.status is status
    assert text in evidence.text


def test_the_tolerated_losses_match_an_exhaustive_search():
    generator = random.Random(1)
    for _ in range(100):
        nodes = generator.choices("abcdef", k=6)
        blob = BlobLocation("", "3+3", tuple(BlobHolder(node, "present", 0) for node in nodes))
        fatal = min(
            count
            for count in range(7)
            for lost in combinations("abcdef", count)
            if sum(node not in lost for node in nodes) < 3
        )

        assert tolerated_node_losses(blob) == fatal - 1


@pytest.mark.parametrize(
    "change",
    [
        {},
        {"name": "other"},
        {"state": "refused"},
        {"lag_s": 31},
        {"pending_versions": 1},
        {"comparison": {"result": "different"}},
    ],
)
def test_replication_passes_only_if_older_changes_have_arrived(change):
    peer = {"name": "us", "state": "following", "lag_s": 0.2} | change
    direction = Direction(region("eu"), region("us"), None, None, 30)

    evidence = observe(direction.judge, {"is_joined": True, "regions": [peer]})

    assert evidence.status is (Status.FAILED if change else Status.PASSED)


@pytest.mark.parametrize(
    ("name", "ready", "device", "text"),
    [
        ("a", "True", "ok", "The pod is ready"),
        ("b", "True", "ok", "does not exist"),
        ("a", "False", "ok", "isn't ready"),
        ("a", "True", "lost", "/disk of node a has the state lost"),
    ],
)
def test_a_pod_must_exist_and_have_working_devices(name, ready, device, text):
    class FakePods(Pods):
        def all(self):
            status = {"conditions": [{"type": "Ready", "status": ready}]}
            return [{"metadata": {"name": "a"}, "status": status}]

        def request(self, *_):
            return {"devices": [{"path": "/disk", "state": device, "free_bytes": 1}]}

    assert text in observe(check_pod, region("eu", pods=FakePods("eu", "space")), name).text


def test_only_known_failures_of_s3_tests_are_accepted():
    tests = [{"node_id": name, "outcome": name, "cause": ""} for name in ("passed", "failed")]

    assert judge_tests(tests, {"failed"}).status is Status.PASSED
    assert judge_tests(tests, set()).status is Status.FAILED
    assert judge_tests([], set()).status is Status.UNCHECKED


def test_a_stores_messages_stay_text():
    evidence = Evidence("<script> `<img>` \x1b[2J", Status.FAILED, "<script>")
    results = [Result(Area.BEHAVIOR, "eu", "<script>", evidence)]
    run = Run(
        Subject("<script>", (region("eu"),)), dt.datetime(2026, 1, 1, tzinfo=dt.UTC), 1, results
    )

    files = report_files(run)

    assert "<script" not in files["index.html"]
    assert "<code>&lt;img&gt;</code>" in files["index.html"]
    assert b'failures="1"' in files["junit.xml"]
    assert "\x1b" not in "".join(summary_lines(run))


@pytest.mark.parametrize(("voters", "reads"), [(3, 1), (5, 2)])
def test_reads_survive_only_the_losses_that_leave_a_majority(voters, reads):
    roles = ["leader", "learner", "learner", *["follower"] * (voters - 1)]
    holders = tuple(BlobHolder(node, "present", 0) for node in "abc")
    admin = SimpleNamespace(
        locate=lambda *_: [BlobLocation("", "copies", holders)],
        members=lambda: [SimpleNamespace(role=role) for role in roles],
    )
    cluster = SimpleNamespace(admin=lambda: admin, connection=lambda: None)
    client = SimpleNamespace(put_object=lambda **_: None)
    scratch = SimpleNamespace(client=lambda _: client, bucket=lambda _: "bucket")

    evidence = check_new_data(cluster, scratch, Runner(), 0)

    assert evidence.brief == f"Data survives the loss of 2 nodes. Reads continue with {reads} down"
