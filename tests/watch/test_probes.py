"""The canary against real servers. The tests run its rounds themselves."""

from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from msgspec.structs import replace

from chaos.verdicts.canary import canary_verdict
from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.iam import IamClient
from rucket_platform.errors import TargetError
from rucket_platform.targets.local_cluster import NodeLocation
from rucket_platform.targets.local_deployment import local_deployment
from rucket_platform.wait import wait_until
from rucket_platform.watch import store
from rucket_platform.watch.canary import INTERVAL_S, Canary
from rucket_platform.watch.config import Config, Region
from rucket_platform.watch.link_probe import STALLED_ROUNDS
from rucket_platform.watch.region_probe import ROUNDS_PER_PASS, UNREADABLE_ROUNDS
from tests.support.server import free_ports
from tests.support.stub_server import StubHandler, StubServer

_WARM_ROUNDS = 10


@pytest.fixture
def start(tmp_path):
    """Opens a canary, after closing the previous canary."""
    with ExitStack() as stack:

        def start(config, rounds=_WARM_ROUNDS):
            stack.close()
            canary = stack.enter_context(closing(Canary(config, tmp_path / "state", 0.2)))
            _run(canary, rounds)
            return canary

        yield start


@pytest.fixture
def faulty(config, target):
    """A configuration with a proxy, and its faults as `{method: (status, is_forwarded)}`."""
    faults = {}

    class Proxy(StubHandler):
        def do_GET(self):
            body = self.read_body()
            status, is_forwarded = faults.get(self.command, (None, True))
            if is_forwarded:
                with closing(HTTPConnection(urlsplit(target.endpoint).netloc)) as link:
                    link.request(self.command, self.path, body, dict(self.headers))
                    response = link.getresponse()
                    body = response.read()
            self.respond(status or response.status, b"" if status else body)

        do_PUT = do_DELETE = do_GET

    with StubServer(Proxy) as proxy:
        yield _at(config, proxy.url), faults


def _at(config, *endpoints):
    return replace(config, regions=(replace(config.regions[0], endpoints=endpoints),))


def _run(canary, rounds):
    for _ in range(rounds):
        canary.regions[0].run_round()


def _value(canary, name, **labels):
    return sum(
        sample.value
        for metric in canary.metrics.registry.collect()
        for sample in metric.samples
        if sample.name == f"rucket_canary_{name}" and labels.items() <= sample.labels.items()
    )


def _object(canary, config, kind, *, is_deleted=False):
    entries = (one for one in canary.manifest.entries() if one.name.startswith(kind))
    entry = next(one for one in entries if one.is_deleted == is_deleted)
    return {"Bucket": config.bucket, "Key": canary.manifest.prefix + entry.name}


def _versions(s3, config):
    found = s3.list_object_versions(Bucket=config.bucket)
    return [one["Key"] for one in found.get("Versions", []) + found.get("DeleteMarkers", [])]


def test_the_defaults_leave_prometheus_time_to_alert_within_two_minutes():
    rounds = max(ROUNDS_PER_PASS + UNREADABLE_ROUNDS - 1, STALLED_ROUNDS + 2)
    assert rounds * INTERVAL_S + 2 * 15 <= 120


@pytest.mark.parametrize("versioning", [None, "Enabled", "Suspended"])
def test_a_healthy_store_passes_with_a_bounded_set_of_objects(start, config, s3, versioning):
    if versioning:
        setting = {"Status": versioning}
        s3.put_bucket_versioning(Bucket=config.bucket, VersioningConfiguration=setting)
    canary = start(replace(config, prefix="a b+ü&/"))
    count = len(_versions(s3, config))
    foreign = {"old-0123456789abcdef", "a b+ü&/old-0123456789abcdef", f"{canary.manifest.prefix}x"}
    for key in foreign:
        s3.put_object(Bucket=config.bucket, Key=key)

    _run(canary, 5)

    assert len(_versions(s3, config)) == count + len(foreign)
    assert foreign <= set(_versions(s3, config))
    assert _value(canary, "checks_total", result="failed") == 0
    assert _value(canary, "checks_total", check="integrity", result="passed") == 15
    assert _value(canary, "request_duration_seconds_count", check="delete") == 11


@pytest.mark.parametrize("age", ["old", "recent"])
@pytest.mark.parametrize("kind", ["lost", "corrupted", "revived"])
def test_damage_is_reported_until_it_is_acknowledged(start, config, s3, tmp_path, kind, age):
    canary = start(config)
    victim = _object(canary, config, age, is_deleted=kind == "revived")
    if kind == "lost":
        s3.delete_object(**victim)
    elif kind == "revived":
        s3.put_object(**victim)
    else:
        body = s3.get_object(**victim)["Body"].read()
        s3.put_object(**victim, Body=body[:-1] + bytes([body[-1] ^ 1]))

    _run(canary, ROUNDS_PER_PASS)
    assert _value(canary, "damaged_objects", kind=kind) == _value(canary, "findings_total") == 1
    canary = start(config)
    assert _value(canary, "damaged_objects", kind=kind) == 1
    assert _value(canary, "checks_total", check="integrity", result="passed") == 0

    (tmp_path / "state" / "acknowledge").touch()
    canary.apply_acknowledgement()
    _run(canary, ROUNDS_PER_PASS)
    assert _value(canary, "damaged_objects") == 0
    assert victim["Key"] not in _versions(s3, config)


def test_corruption_on_a_disk_is_reported(start, config, server):
    canary = start(config)
    marker = max(canary.manifest.entries(), key=lambda one: one.size).body()[:64]
    files = Path(server.plan.settings.data_dir).rglob("*")
    large = (one for one in files if one.is_file() and 10**6 < one.stat().st_size < 2 * 10**6)
    file = next(one for one in large if marker in one.read_bytes())
    file.write_bytes(file.read_bytes().replace(marker, bytes(64)))

    _run(canary, ROUNDS_PER_PASS + UNREADABLE_ROUNDS - 1)

    assert _value(canary, "damaged_objects", kind="unreadable") == 1


@pytest.mark.parametrize("is_applied", [True, False])
@pytest.mark.parametrize("method", ["PUT", "DELETE"])
def test_either_outcome_of_an_unacknowledged_request_is_accepted(
    start, faulty, s3, method, is_applied
):
    config, faults = faulty
    canary = start(config, 6)
    faults[method] = (503, is_applied)
    _run(canary, 2)
    faults.clear()
    _run(canary, ROUNDS_PER_PASS)

    assert _value(canary, "checks_total", result="failed") >= 2
    assert _value(canary, "findings_total") == 0
    assert len(_versions(s3, config)) == sum(not e.is_deleted for e in canary.manifest.entries())


@pytest.mark.parametrize("status", [403, 404, 503])
def test_integrity_is_not_checked_during_an_outage(start, faulty, status):
    config, faults = faulty
    canary = start(config, 1)
    checked_s = canary.regions[0].checked_since_s
    faults.update(dict.fromkeys(("GET", "PUT", "DELETE"), (status, False)))

    _run(canary, 5)

    assert _value(canary, "checks_total", check="integrity", result="not_checked") == 5
    assert _value(canary, "checks_total", check="read", result="failed") == 5
    assert (_value(canary, "findings_total"), canary.regions[0].checked_since_s) == (0, checked_s)


def test_writes_pause_while_objects_cannot_be_deleted(start, faulty, monkeypatch):
    config, faults = faulty
    monkeypatch.setattr(store, "UNCLEANED_WRITES_MAX", 6)
    faults["DELETE"] = (403, False)
    canary = start(config, 12)
    assert _value(canary, "checks_total", check="write", result="not_checked") == 2

    faults.clear()
    _run(canary, 2)
    assert _value(canary, "checks_total", check="write", result="passed") == 11


def test_a_key_for_only_the_prefix_is_sufficient(start, config, target, s3):
    arn, condition = f"arn:aws:s3:::{config.bucket}", {"StringLike": {"s3:prefix": "canary/*"}}
    statements = [
        {"Effect": "Allow", "Action": "s3:*Object", "Resource": f"{arn}/canary/*"},
        {"Effect": "Allow", "Action": "s3:ListBucket", "Resource": arn, "Condition": condition},
    ]
    with IamClient(target.connection()) as iam:
        iam.create_user(config.bucket, "/")
        iam.put_policy(config.bucket, {"Version": "2012-10-17", "Statement": statements})
        key = iam.create_access_key(config.bucket)
    region = Region("eu", target.endpoints, key.access_key_id, key.secret_access_key)

    canary = start(replace(config, regions=(region,)))
    assert _value(canary, "checks_total", check="cleanup", result="passed") == _WARM_ROUNDS
    s3.delete_object(**_object(canary, config, "old"))
    _run(canary, 1)
    assert _value(canary, "damaged_objects", kind="lost") == _value(canary, "findings_total") == 1


def test_another_node_takes_over_from_a_dead_node(start, config, target):
    canary = start(_at(config, f"http://127.0.0.1:{free_ports(1)[0]}", target.endpoint))

    assert _value(canary, "checks_total", result="failed") == 1


def test_nothing_is_written_to_a_bucket_with_a_default_retention(start, config, s3):
    config = replace(config, bucket=f"{config.bucket}-locked")
    s3.create_bucket(Bucket=config.bucket, ObjectLockEnabledForBucket=True)
    rule = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    lock = {"ObjectLockEnabled": "Enabled", "Rule": rule}
    s3.put_object_lock_configuration(Bucket=config.bucket, ObjectLockConfiguration=lock)

    with pytest.raises(TargetError, match="default retention"):
        start(config, 2).check_access(creates_bucket=False)
    assert _versions(s3, config) == []


def test_a_manifest_is_never_shared_or_silently_replaced(start, config, tmp_path):
    start(config, 1)
    with pytest.raises(TargetError, match="another canary"):
        Canary(config, tmp_path / "state")
    with pytest.raises(TargetError, match="describes s3://"):
        start(replace(config, prefix="other/"))
    (tmp_path / "state" / "manifest.json").write_text("{")
    with pytest.raises(TargetError, match="is damaged"):
        start(config)


def test_the_canary_stops_if_it_cannot_save_its_manifest(start, config, tmp_path):
    canary = start(config, 1)
    (tmp_path / "state" / "manifest.new").mkdir()

    with pytest.raises(IsADirectoryError), canary.running():
        canary.stopping.wait()


def test_the_chaos_verdict_fails_after_a_loss(start, config, s3):
    canary = start(config)
    with canary.running():
        assert canary_verdict(canary).passed
        s3.delete_object(**_object(canary, config, "old"))
        assert "1 lost" in canary_verdict(canary).problems[0]


@pytest.mark.slow
def test_stalled_replication_is_reported_for_its_direction(start, tmp_path):
    locations = [NodeLocation(tmp_path / name) for name in ("eu", "us")]
    with local_deployment(locations, {"server": {"workers": 1}}) as deployment:
        targets = dict(zip(("eu", "us"), deployment.start(), strict=True))
        regions = [
            Region.from_connection(n, t.endpoints, t.connection()) for n, t in targets.items()
        ]
        canary = start(Config("both", tuple(regions), directions=(("eu", "us"), ("us", "eu"))), 0)
        canary.check_access(creates_bucket=True)
        admin = AdminClient(targets["eu"].connection())

        def await_more(region, result):
            def count():
                return _value(canary, "replication_checks_total", region=region, result=result)

            before = count()
            wait_until(lambda: count() > before + 1, timeout_s=120, description=result)

        with canary.running():
            await_more("eu", "passed")
            assert _value(canary, "replication_delay_seconds", region="eu", destination="us") > 0
            admin._request("POST", "/jobs/region-replication", {"paused": True})
            await_more("eu", "failed")
            await_more("us", "passed")
            wait_until(
                lambda: _value(canary, "replication_pending_seconds", region="eu") > 5,
                timeout_s=120,
                description="a stall that outlasts its first object",
            )
            admin._request("POST", "/jobs/region-replication", {"paused": False})
            await_more("eu", "passed")

    assert _value(canary, "findings_total") == 0
    assert {one.is_deleted for one in canary.manifest.entries("us") if one.source} == {True, False}
