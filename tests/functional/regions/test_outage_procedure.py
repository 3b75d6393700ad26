"""Real servers go through an outage, a declaration and a return."""

import sys
from contextlib import ExitStack

import boto3
import pytest
from botocore.config import Config

from tests.functional.previous_release import unpack_release
from tests.support.clients import code_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import ROOT, free_ports

EU, US = NAMES
_VERSIONING = {"Bucket": "state", "VersioningConfiguration": {"Status": "Enabled"}}
_LOCK = {"Bucket": "state", "Key": "lock", "Body": b"", "IfNoneMatch": "*"}


def client(server, service="s3", key=(ROOT.access_key, ROOT.secret_key)):
    config = Config(retries={"total_max_attempts": 1}, s3={"addressing_style": "path"})
    session = boto3.Session(*key, region_name=server.config["server"]["region"])
    return session.client(service, endpoint_url=server.endpoint, config=config)


def create_key(server):
    iam = client(server, "iam")
    iam.create_user(UserName="app")
    key = iam.create_access_key(UserName="app")["AccessKey"]
    return key["AccessKeyId"], key["SecretAccessKey"]


def delete_key(server, key):
    return code_of(client(server, "iam").delete_access_key, UserName="app", AccessKeyId=key[0])


def first_result(server, key):
    """Returns the first result of a request with a key that is not a 503."""
    sts = client(server, "sts", key)

    def result():
        code = code_of(sts.get_caller_identity)
        return code != "ServiceUnavailable" and code

    return wait_until(result, "the opening")


@pytest.mark.parametrize("is_released", [False, pytest.param(True, marks=pytest.mark.slow)])
def test_a_declaration_outlasts_a_restart_and_the_region_returns_current(tmp_path, is_released):
    regions = Regions(tmp_path)
    lost, survivor = regions.servers.values()
    if is_released:
        (source := tmp_path / "released").mkdir()
        unpack_release(source)
        lost.command = (sys.executable, "-P", "-m", "rucket")
        lost.environment["PYTHONPATH"] = str(source)
    with ExitStack() as stack:
        regions.start(stack)
        client(lost).create_bucket(
            Bucket="state", CreateBucketConfiguration={"LocationConstraint": EU}
        )
        key = create_key(lost)
        assert run_rucket("geo", "away", EU, "--yes", "-e", survivor.endpoint).returncode == 1
        lost.kill()

        rucket_output("geo", "away", EU, "--yes", "-e", survivor.endpoint)
        survivor.stop()
        survivor.start()

        assert delete_key(survivor, key) == "ok"
        client(survivor).put_bucket_versioning(**_VERSIONING)
        client(survivor).put_object(**_LOCK)
        lost.spawn()
        lost.wait_live()
        assert first_result(lost, key) == "InvalidClientTokenId"
        assert regions.geo_command(US, "status")["regions"][0]["away_since_ms"] is None
        assert client(lost).head_object(Bucket="state", Key="lock")["VersionId"]


@pytest.mark.slow
def test_the_unconfirmed_withdrawal_of_a_region_survives_its_absence(tmp_path):
    regions = Regions(tmp_path)
    returning, survivor = regions.servers.values()
    with ExitStack() as stack:
        regions.start(stack)
        key = create_key(returning)
        survivor.stop()
        assert delete_key(returning, key) == "ServiceUnavailable"
        status = rucket_output("geo", "status", "-e", returning.endpoint)
        assert f"in force here, but {US} has not confirmed them" in status
        returning.kill()
        survivor.start()
        rucket_output("geo", "away", EU, "--yes", "-e", survivor.endpoint)

        returning.start()

        assert first_result(returning, key) == "InvalidClientTokenId"
        assert first_result(survivor, key) == "InvalidClientTokenId"


def test_a_declaration_fails_until_it_applies_in_every_surviving_region(tmp_path):
    regions = Regions(tmp_path)
    with ExitStack() as stack:
        regions.start(stack)
        regions.servers[EU].kill()
        regions.servers[US].stop()
        regions.geo["regions"].append(f"ap-south-1=127.0.0.1:{free_ports(1)[0]}")
        regions.servers[US].start()
        options = "--yes", "-e", regions.servers[US].endpoint

        result = run_rucket("geo", "away", EU, *options)

        assert result.returncode == 1
        assert "does not apply in region ap-south-1" in result.stderr
        rucket_output("geo", "away", EU, "ap-south-1", *options)
