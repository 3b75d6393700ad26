"""What `status` and `verify` conclude about the canary, backups and copies."""

import subprocess
from types import SimpleNamespace

import pytest
from prometheus_client import generate_latest

from rucket_platform.clients.admin import GeoStatus, PeerRegionStatus
from rucket_platform.errors import ServerUnreachable
from rucket_platform.hosts.agent import messages, server
from rucket_platform.stacks.declared_buckets import DeclaredBucket
from rucket_platform.stacks.health import metrics as reading
from rucket_platform.stacks.health.backups import backup_finding
from rucket_platform.stacks.health.canary import canary_finding
from rucket_platform.stacks.health.copies import copy_findings
from rucket_platform.stacks.health.finding import Verdict
from rucket_platform.stacks.health.metrics import Metrics, parse_metrics, region_metrics
from rucket_platform.stacks.replication import RegionReport, replication_problems
from rucket_platform.topology.copies import CopyLink
from rucket_platform.verify import health_checks
from rucket_platform.verify.results import Area, Status
from rucket_platform.verify.runner import Runner
from rucket_platform.verify.subject import Region, Subject
from rucket_platform.watch import metrics as exporting
from tests.support.stub_server import StubHandler, StubServer
from tests.unit.platform.stacks.status_endpoints import nobody

NOW_S = 1_000_000
LINK = CopyLink("photos", "eu", "us")
CHECKED = """
rucket_canary_unchecked_seconds{region="eu"} 20
rucket_canary_failing_seconds{region="eu",check="read"} 0
rucket_canary_checks_total{region="eu",check="integrity",result="passed"} 3
"""
DAMAGED = 'rucket_canary_damaged_objects{region="eu",kind="lost"} 2\n'


def admin(job="", state="waiting", part="", **target):
    listed = [{"name": job, "part": part, "state": state, "last_error": "disk full"}]
    jobs = {"paused": [job] if state == "paused" else [], "nodes": {"a": listed, "b": None}}
    target = {"target": LINK.target, "failures": [], "is_comparing": False, **target}
    return SimpleNamespace(jobs=lambda: jobs, bucket_replication=lambda _: {"targets": [target]})


@pytest.mark.parametrize(
    ("text", "verdict", "words"),
    [
        (CHECKED, Verdict.OK, "No object is damaged"),
        (CHECKED + DAMAGED, Verdict.PROBLEM, "2 lost"),
        (CHECKED + DAMAGED.replace("eu", "us"), Verdict.OK, "No object is damaged"),
        (CHECKED.replace('"read"} 0', '"read"} 45'), Verdict.PROBLEM, "read check has failed"),
        (
            CHECKED + 'rucket_canary_replication_pending_seconds{region="eu",destination="us"} 64',
            Verdict.PROBLEM,
            "missing in us for 64 s",
        ),
        (CHECKED.replace('"read"} 0', '"read"} 5'), Verdict.PENDING, "begun to fail: read"),
        (CHECKED.replace("} 20", "} 600"), Verdict.UNKNOWN, "not been checked for 10 min"),
        (CHECKED.replace("} 3", "} 0"), Verdict.PENDING, "have not finished"),
        ("", Verdict.UNKNOWN, "no results"),
    ],
)
def test_the_canary_is_judged_by_its_findings(text, verdict, words):
    finding = canary_finding(parse_metrics(text), "eu")

    assert finding.verdict is verdict
    assert words in finding.text


def test_a_check_counts_as_failing_until_it_passes():
    tally = exporting.Tally("read", exporting.Metrics().checks, "eu", "read")
    tally.add(exporting.Result.FAILED)
    tally.add(exporting.Result.NOT_CHECKED)
    assert tally.failing_s() > 0

    tally.add(exporting.Result.PASSED)

    assert tally.failing_s() == 0


@pytest.mark.parametrize(
    ("completed_s", "failures", "state", "verdict", "words"),
    [
        (NOW_S - 600, (), "waiting", Verdict.OK, "10 min old"),
        (NOW_S - 7300, (), "waiting", Verdict.PROBLEM, "2 h old, but one is due every 60 min"),
        (NOW_S - 600, (), "failing", Verdict.PROBLEM, "disk full"),
        (NOW_S - 600, (), "paused", Verdict.PROBLEM, "job resume backup"),
        (0, (), "running", Verdict.PROBLEM, "no complete backup"),
        (0, ("node b is down",), "waiting", Verdict.UNKNOWN, "node b is down"),
    ],
)
def test_a_backup_is_judged_by_its_age_and_its_job(completed_s, failures, state, verdict, words):
    name = "rucket_backup_last_completed_timestamp_seconds"
    text = f"{name} 0\n{name} {completed_s}\nrucket_backup_interval_seconds 3600\n"
    metrics = Metrics(parse_metrics(text).samples, failures)

    finding = backup_finding("eu", admin("backup", state), metrics, NOW_S)

    assert finding.verdict is verdict
    assert words in finding.text


@pytest.mark.parametrize(
    ("lag_s", "failures", "region", "verdict", "words"),
    [
        (0, (), admin(), Verdict.OK, "no backlog"),
        (30, (), admin(), Verdict.OK, "30 s old"),
        (1000, (), admin(), Verdict.PROBLEM, "16 min old"),
        (0, ("node b is down",), admin(), Verdict.UNKNOWN, "node b is down"),
        (0, (), admin(is_comparing=True), Verdict.OK, "still being compared"),
        (0, (), admin(failures=[{"reason": "quota"}]), Verdict.PROBLEM, "rejected versions: quota"),
        (0, (), admin("bucket-replication", "paused"), Verdict.PROBLEM, "paused"),
        (5, (), admin("bucket-replication", "failing", LINK.target), Verdict.PROBLEM, "disk full"),
        (0, (), admin("bucket-replication", "failing", "other"), Verdict.OK, "no backlog"),
    ],
)
def test_a_copy_is_judged_by_its_backlog(lag_s, failures, region, verdict, words):
    text = f'rucket_bucket_replication_lag_seconds{{target="{LINK.target}"}} {lag_s}\n'
    metrics = Metrics(parse_metrics(text).samples, failures)

    (finding,) = copy_findings("eu", DeclaredBucket("eu", "photos", {}, [LINK]), region, metrics)

    assert (finding.subject, finding.verdict) == ("copy of photos from eu to us", verdict)
    assert words in finding.text


def test_a_copy_without_its_rule_or_its_region_is_not_ok():
    bucket, region = DeclaredBucket("eu", "photos", {}, [LINK]), admin()

    def refuse():
        raise ServerUnreachable("refused")

    region.bucket_replication = lambda _: {"targets": []}
    assert [one.verdict for one in copy_findings("eu", bucket, region, Metrics())] == ["problem"]
    region.jobs = refuse
    assert [one.verdict for one in copy_findings("eu", bucket, region, Metrics())] == ["unknown"]


@pytest.mark.parametrize(
    ("state", "lag_s", "expected"),
    [
        ("following", 1, []),
        ("following", 600, ["replication from eu to us is 10 min behind"]),
        ("unreachable", 0, ["replication from eu to us is in the state unreachable"]),
    ],
)
def test_a_broken_or_slow_link_is_a_problem(state, lag_s, expected):
    peer = PeerRegionStatus("us", state, "", lag_s, 0, 0)
    status = GeoStatus("eu", is_joined=True, conflict_count=0, peers=(peer,))

    assert replication_problems((RegionReport("eu", "", status),)) == expected


class Exporter(StubHandler):
    def do_GET(self):
        metrics = exporting.Metrics()
        metrics.unchecked.labels("eu").set(7)
        self.respond(200, generate_latest(metrics.registry))


def test_metrics_are_read_locally_on_a_host_and_in_a_pod():
    with StubServer(Exporter) as stub:
        nodes = [
            {"type": "rucket:platform:Node", "outputs": {"region": "eu", "metrics": url}}
            for url in (stub.url, nobody())
        ]
        local = region_metrics(nodes, "eu")
        on_host = server.read_metrics({"url": stub.url, "timeout_s": 30})["text"]
        in_pod = subprocess.check_output(reading._fetch_command(stub.url), text=True, timeout=60)

    for metrics in (local, parse_metrics(on_host), parse_metrics(in_pod)):
        assert metrics.largest("rucket_canary_unchecked_seconds") == 7
    assert len(local.failures) == 1
    with pytest.raises(messages.Refused, match="cannot read"):
        server.read_metrics({"url": nobody(), "timeout_s": 30})


@pytest.mark.parametrize(
    ("text", "status"),
    [(CHECKED, Status.PASSED), (CHECKED + DAMAGED, Status.FAILED), ("", Status.UNCHECKED)],
)
def test_verify_reports_the_canary(monkeypatch, text, status):
    monkeypatch.setattr(health_checks, "canary_metrics", lambda _: parse_metrics(text))
    resources = [{"type": "rucket:platform:Canary", "outputs": {}}]
    subject, runner = Subject("prod", (Region("eu", None),), resources=resources), Runner()

    runner.run([list(health_checks.health_checks(subject, runner, 0))], None, is_watched=False)

    assert [(one.area, one.status) for one in runner.results] == [
        (Area.HEALTH, Status.UNCHECKED),  # No node of this region responds.
        (Area.CANARY, status),
    ]
