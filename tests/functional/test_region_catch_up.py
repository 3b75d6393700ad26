"""Real servers refuse clients until their region has caught up."""

import json
import shutil
from contextlib import ExitStack

import boto3
import httpx
import pytest
from botocore.config import Config

from tests.support.clients import code_of
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions
from tests.support.server import ROOT, RucketProcess
from tests.support.transcripts import Procedure

EU, US = NAMES
_ROOT = ROOT.access_key, ROOT.secret_key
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


def test_a_server_that_serves_no_clients_can_be_administered(tmp_path, stack):
    server = RucketProcess(tmp_path, {"server": {"serves_clients": False, "workers": 1}})
    server.spawn()
    stack.callback(server.kill)
    server.wait_live()
    wait_until(lambda: status_of(server, "/minio/health/ready?scope=node") == 200, "the start")

    assert not server.is_ready()
    assert code_of(client(server).list_buckets) == "ServiceUnavailable"
    assert run_rucket("admin", "user", "list", "-e", server.endpoint).returncode == 0
    assert "serves_clients" in run_rucket("geo", "serve", "--yes", "-e", server.endpoint).stderr
