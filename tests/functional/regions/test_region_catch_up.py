"""Real servers refuse clients until their region has caught up."""

import json
import os
import shutil
from contextlib import ExitStack, contextmanager

import boto3
import httpx
import pytest
from botocore.config import Config

from tests.support.clients import code_of
from tests.support.forked_rucket import ForkedRucket, run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT
from tests.support.transcripts import Procedure

EU, US = NAMES
_ROOT = ROOT.access_key, ROOT.secret_key
_SHORT_DAYS = {"day_s": 0.1, "interval_s": 0.2}
_BODY = bytes(range(256)) * 1000
_EVERYTHING = {"Statement": [{"Effect": "Allow", "Action": "*", "Resource": "*"}]}


@pytest.fixture
def stack():
    with ExitStack() as made:
        yield made


def client(server, service="s3", key=_ROOT):
    config = Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"})
    region = server.config.get("server", {}).get("region", US)
    return boto3.Session(*key, region_name=region).client(
        service, endpoint_url=server.endpoint, config=config
    )


def status_of(server, path):
    return httpx.get(server.endpoint + path, trust_env=False).status_code


def test_a_new_region_says_what_it_waits_for_until_an_operator_overrides(tmp_path, stack):
    regions = Regions(tmp_path)
    alone = regions.start_closed(EU, stack)

    assert status_of(alone, "/minio/health/live") == 200
    for path in ("ready", "cluster", "cluster/read"):
        assert status_of(alone, f"/minio/health/{path}") == 503
    assert status_of(alone, "/bucket/key") == 503
    assert code_of(client(alone).create_bucket, Bucket="bucket") == "ServiceUnavailable"
    unknown = client(alone, "sts", ("AKIANOTHEREYET000000", "secret"))
    assert code_of(unknown.get_caller_identity) == "ServiceUnavailable"
    wait_until(lambda: "rucket geo serve --yes" in alone.log_path.read_text(), "the advice")
    with Procedure("regions.md#catching-up") as procedure:
        procedure.run("rucket geo serve", alone, exit_code=1, varying=r"unavailable \(.*\),")
        assert not alone.is_ready()
        procedure.run("rucket geo serve --yes", alone)

    assert alone.is_ready()
    client(alone).create_bucket(Bucket="bucket")


def test_a_restored_region_trusts_only_the_root_key(tmp_path, stack):
    regions = Regions(tmp_path)
    eu, us = regions.servers.values()
    regions.start(stack)
    iam = client(eu, "iam")
    iam.create_user(UserName="former")
    iam.put_user_policy(UserName="former", PolicyName="all", PolicyDocument=json.dumps(_EVERYTHING))
    made = iam.create_access_key(UserName="former")["AccessKey"]
    key = made["AccessKeyId"], made["SecretAccessKey"]
    session = client(eu, "sts").get_session_token()["Credentials"]
    assert run_rucket("backup", str(tmp_path / "backup"), "-c", str(eu.config_path)).returncode == 0
    iam.delete_access_key(UserName="former", AccessKeyId=key[0])
    us.stop()
    eu.kill()
    shutil.rmtree(eu.data_dir)
    assert (
        run_rucket("restore", str(tmp_path / "backup"), "-c", str(eu.config_path)).returncode == 0
    )

    regions.start_closed(EU, stack)

    assert code_of(client(eu, key=key).list_buckets) == "ServiceUnavailable"
    assert code_of(client(eu, "iam", key).create_access_key) == "ServiceUnavailable"
    earlier = session["AccessKeyId"], session["SecretAccessKey"], session["SessionToken"]
    assert code_of(client(eu, "sts", earlier).get_caller_identity) == "ServiceUnavailable"
    assert client(eu, "iam").get_user(UserName="former")
    assert regions.geo_command(EU, "status")["serving"]["reason"] == "restored"
    refused = run_rucket("geo", "serve", "--first-deployment", "--yes", "-e", eu.endpoint)
    assert "not a first deployment" in refused.stderr
    us.start()
    eu.wait_ready()
    assert code_of(client(eu, key=key).list_buckets) == "InvalidAccessKeyId"


def rucket(server, *words):
    server.write_config()
    return run_rucket(*words, "-c", str(server.config_path))


def restore_offline(server, backup):
    shutil.rmtree(server.data_dir)
    assert rucket(server, "restore", str(backup)).returncode == 0


@pytest.mark.slow
def test_a_restored_region_without_geo_serves_only_after_an_override(tmp_path, stack):
    def assert_closed():
        wait_until(lambda: status_of(eu, "/minio/health/ready?scope=node") == 200, "the start")
        assert not eu.is_ready()
        assert code_of(client(eu).get_object, Bucket="files", Key="key") == "ServiceUnavailable"
        assert "no [geo] settings" in rucket(eu, "geo", "status").stdout
        assert rucket(eu, "geo", "serve").returncode == 1

    eu = back_up_region(Regions(tmp_path), tmp_path / "backup", stack)
    shutil.rmtree(eu.data_dir)
    del eu.config["geo"]
    eu.start()
    assert status_of(eu, "/minio/health/caught-up") == 200

    assert "`rucket geo serve`" in rucket(eu, "restore", str(tmp_path / "backup")).stdout

    assert_closed()
    assert rucket(eu, "geo", "serve", "--yes").returncode == 0
    eu.stop()
    eu.start()
    assert client(eu).get_object(Bucket="files", Key="key")["Body"].read() == _BODY
    assert status_of(eu, "/minio/health/caught-up") == 503

    # The override does not cover a later restore, and neither do the sessions of the backup.
    made = client(eu, "sts").get_session_token()["Credentials"]
    session = client(
        eu, "sts", (made["AccessKeyId"], made["SecretAccessKey"], made["SessionToken"])
    )
    assert rucket(eu, "backup", str(tmp_path / "directory")).returncode == 0
    eu.stop()
    restore_offline(eu, tmp_path / "directory")
    eu.spawn()
    eu.wait_live()
    assert_closed()
    assert code_of(session.get_caller_identity) == "ServiceUnavailable"


def test_a_closed_region_declares_no_peer_away(tmp_path, stack):
    regions = Regions(tmp_path)
    eu, us = regions.servers.values()
    regions.start(stack)
    wait_until(lambda: "in force" in rucket(eu, "geo", "status").stdout, "the guarantees")
    assert rucket(eu, "backup", str(tmp_path / "backup")).returncode == 0
    us.kill()
    eu.kill()
    restore_offline(eu, tmp_path / "backup")
    regions.start_closed(EU, stack)

    refused = rucket(eu, "geo", "away", US, "--move-homes", "--yes")

    assert refused.returncode == 1
    assert "rucket geo serve --yes" in refused.stderr
    assert rucket(eu, "geo", "serve", "--yes").returncode == 0
    assert rucket(eu, "geo", "away", US, "--yes").returncode == 0


def start_long_outage(regions, stack):
    """Declares one region away in the home of an object that expires after a day."""
    eu, us = regions.servers.values()
    s3, _ = regions.start(stack)
    s3.create_bucket(Bucket="logs", CreateBucketConfiguration={"LocationConstraint": EU})
    s3.put_object(Bucket="logs", Key="kept", Body=b"kept")
    rule = {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": 1}}
    s3.put_bucket_lifecycle_configuration(Bucket="logs", LifecycleConfiguration={"Rules": [rule]})
    wait_until(lambda: "in force" in rucket(eu, "geo", "status").stdout, "the guarantees")
    us.kill()
    assert rucket(eu, "geo", "away", US, "--yes").returncode == 0
    return eu, us


@pytest.mark.slow
def test_a_snapshot_does_not_rely_on_an_old_absence(tmp_path, stack):
    regions = Regions(tmp_path)
    eu, us = start_long_outage(regions, stack)
    eu.kill()
    shutil.copytree(eu.data_dir, tmp_path / "snapshot", ignore=shutil.ignore_patterns("*.sock"))
    eu.start()
    us.start()
    wait_until(
        lambda: regions.geo_command(US, "status")["serving"]["reason"] == "outdated", "the closure"
    )
    us.wait_ready()
    client(us).delete_bucket_lifecycle(Bucket="logs")
    assert regions.geo_command(US, "verify")["result"] == "equal"
    eu.kill()
    shutil.rmtree(eu.data_dir)
    (tmp_path / "snapshot").rename(eu.data_dir)
    eu.config["storage"]["lifecycle"] = _SHORT_DAYS

    eu.start()

    assert regions.geo_command(EU, "verify")["result"] == "equal"
    assert client(us).head_object(Bucket="logs", Key="kept")


@pytest.mark.slow
def test_a_restored_region_does_not_rely_on_an_old_absence(tmp_path, stack):
    regions = Regions(tmp_path)
    eu, _ = start_long_outage(regions, stack)
    assert rucket(eu, "backup", str(tmp_path / "backup")).returncode == 0
    eu.kill()
    restore_offline(eu, tmp_path / "backup")
    eu.config["storage"]["lifecycle"] = _SHORT_DAYS

    def is_lifecycle_held():
        lines = rucket(eu, "admin", "job", "list").stdout.splitlines()
        return any(it.startswith("lifecycle") and "region-unavailable" in it for it in lines)

    regions.start_closed(EU, stack)
    wait_until(is_lifecycle_held, "the hold on lifecycle rules")
    assert rucket(eu, "geo", "serve", "--yes").returncode == 0

    wait_until(is_lifecycle_held, "the hold after the override")
    assert client(eu).head_object(Bucket="logs", Key="kept")


@pytest.mark.slow
def test_a_region_that_is_restored_without_its_secret_gets_the_keys_from_its_peer(tmp_path, stack):
    regions, backup = Regions(tmp_path), str(tmp_path / "backup")
    eu, us = regions.servers[EU], regions.servers[US]
    regions.start(stack)
    made = [
        json.loads(rucket(eu, "admin", *words, "-f", "json").stdout)
        for words in (("user", "create", "carol"), ("service-key", "create", "--user", "carol"))
    ]
    keys = [(each["access_key_id"], each["secret_access_key"]) for each in made]
    assert client(eu, "sts").get_session_token()

    def accepts_keys(server):
        return all(code_of(client(server, "sts", key).get_caller_identity) == "ok" for key in keys)

    wait_until(lambda: accepts_keys(us), "the keys have arrived")
    assert rucket(eu, "backup", backup).returncode == 0
    eu.stop()
    shutil.rmtree(eu.data_dir)
    restored = run_rucket("restore", backup, "-d", str(eu.data_dir), "--skip-sealed-keys")
    assert "LEFT OUT  2" in restored.stdout

    eu.start()

    wait_until(lambda: accepts_keys(eu), "the keys have returned")
    assert regions.geo_command(EU, "verify")["result"] == "equal"
    assert accepts_keys(us)


def back_up_region(regions, target, stack):
    """Returns the stopped server of a region, whose cluster backup is in `target`."""
    eu = regions.servers[EU]
    s3, _ = regions.start(stack)
    s3.create_bucket(Bucket="files")
    s3.put_object(Bucket="files", Key="key", Body=_BODY)
    eu.stop()
    eu.config["backup"] = {"target": str(target), "interval_s": 1}
    eu.start()
    wait_until(lambda: list(target.glob("backups/*")), "a scheduled backup")
    for server in regions.servers.values():
        server.stop()
    del eu.config["backup"]
    return eu


@contextmanager
def stalled_restore(server, backup):
    """Runs a restore that cannot read the object's data, and then interrupts it."""
    (blob,) = backup.glob("blobs/*/*")
    content = blob.read_bytes()
    blob.unlink()
    os.mkfifo(blob)
    process = ForkedRucket(("restore", str(backup), "-c", str(server.config_path)), 1, 2)
    try:
        wait_until(
            lambda: "files" in rucket(server, "admin", "bucket", "list").stdout, "the bucket"
        )
        yield
    finally:
        process.kill()
        process.wait()
        blob.unlink()
        blob.write_bytes(content)


@pytest.mark.slow
@pytest.mark.parametrize("is_overridden", [False, True])
def test_a_running_store_refuses_clients_during_a_restore(tmp_path, stack, is_overridden):
    regions, backup = Regions(tmp_path), tmp_path / "backup"
    eu = back_up_region(regions, backup, stack)
    shutil.rmtree(eu.data_dir)
    del eu.config["geo"]
    eu.start()
    s3 = client(eu)

    def assert_closed():
        assert not eu.is_ready()
        assert status_of(eu, "/files/key") == 503
        assert code_of(s3.get_object, Bucket="files", Key="key") == "ServiceUnavailable"
        assert code_of(s3.put_object, Bucket="files", Key="key") == "ServiceUnavailable"

    with stalled_restore(eu, backup):
        assert_closed()
        assert status_of(eu, "/minio/health/live") == 200
    assert_closed()
    if is_overridden:
        assert rucket(eu, "geo", "serve", "--yes").returncode == 0
        assert eu.is_ready()
    assert rucket(eu, "restore", str(backup)).returncode == 0
    assert_closed()
    assert rucket(eu, "geo", "serve", "--yes").returncode == 0
    assert s3.get_object(Bucket="files", Key="key")["Body"].read() == _BODY

    # Neither override covers the catch-up.
    eu.stop()
    eu.config["geo"] = regions.geo
    regions.start_closed(EU, stack)
    wait_until(lambda: regions.geo_command(EU, "status")["is_joined"], "the join")
    assert regions.geo_command(EU, "status")["serving"]["state"] == "catching-up"
    assert_closed()
