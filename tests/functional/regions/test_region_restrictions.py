"""Restrictions overtake object data between two real servers, and grants do not."""

import json
import os
from contextlib import ExitStack

import boto3
import pytest
from botocore import UNSIGNED
from botocore.config import Config

from tests.support.clients import code_of
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions, rucket_output
from tests.support.server import ROOT

SLOW_BYTES_PER_S = 64 * 1024


def _client(service, server, key_id, secret):
    keys = {"aws_access_key_id": key_id, "aws_secret_access_key": secret}
    return boto3.client(service, "us-east-1", endpoint_url=server.endpoint, **keys)


def _publish(s3, bucket, *prefixes):
    resources = [f"arn:aws:s3:::{bucket}/{prefix}*" for prefix in prefixes]
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resources}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [allow]}))


@pytest.mark.slow
def test_only_the_restricting_part_of_a_policy_overtakes_a_large_overwrite(tmp_path):
    pair = Regions(tmp_path)
    pair.geo["max_bytes_per_s"] = SLOW_BYTES_PER_S
    with ExitStack() as stack:
        eu, us = pair.start(stack)
        endpoint = pair.servers[NAMES[1]].endpoint
        anyone = boto3.client(
            "s3", endpoint_url=endpoint, config=Config(signature_version=UNSIGNED)
        )

        def is_public(bucket, key):
            return code_of(anyone.get_object, Bucket=bucket, Key=key) == "ok"

        for bucket in ("quiet", "busy"):
            eu.create_bucket(Bucket=bucket)
            eu.delete_public_access_block(Bucket=bucket)
            for key in ("old", "secret"):
                eu.put_object(Bucket=bucket, Key=key, Body=b"secret")
        _publish(eu, "busy", "old")
        wait_until(lambda: is_public("busy", "old"), "the first policy works")

        eu.put_object(Bucket="busy", Key="secret", Body=os.urandom(200 * SLOW_BYTES_PER_S))
        _publish(eu, "busy", "secret")
        _publish(eu, "quiet", "")
        wait_until(lambda: not is_public("busy", "old"), "the restriction has arrived")
        wait_until(lambda: is_public("quiet", "secret"), "the other bucket is public")
        assert us.get_object(Bucket="busy", Key="secret")["Body"].read() == b"secret"
        assert not is_public("busy", "secret")


def test_an_application_keeps_working_through_rotations_behind_a_backlog_and_a_failover(tmp_path):
    pair = Regions(tmp_path)
    pair.geo["max_bytes_per_s"] = SLOW_BYTES_PER_S
    first, second = (pair.servers[name] for name in NAMES)
    allow = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::app/*"}
    document, user = (
        json.dumps({"Version": "2012-10-17", "Statement": [allow]}),
        {"UserName": "app"},
    )
    with ExitStack() as stack:
        eu, _ = pair.start(stack)
        iam = _client("iam", first, ROOT.access_key, ROOT.secret_key)

        def attach(name):
            arn = iam.create_policy(PolicyName=name, PolicyDocument=document)["Policy"]["Arn"]
            iam.attach_user_policy(**user, PolicyArn=arn)
            return arn

        def read(key):
            s3 = _client("s3", second, key["AccessKeyId"], key["SecretAccessKey"])
            return code_of(s3.get_object, Bucket="app", Key="config")

        def permissions():
            return pair.geo_command(NAMES[0], "status")["regions"][0]["permissions"]["state"]

        eu.create_bucket(Bucket="app")
        eu.put_object(Bucket="app", Key="config", Body=b"config")
        eu.put_object(Bucket="app", Key="video", Body=b"A grant waits for this overwrite.")
        iam.create_user(**user)
        old_policy, old_key = attach("old"), iam.create_access_key(**user)["AccessKey"]
        wait_until(lambda: permissions() == "current", "the status vouches for the first key")
        assert read(old_key) == "ok"

        eu.put_object(Bucket="app", Key="video", Body=os.urandom(400 * SLOW_BYTES_PER_S))
        attach("new")
        iam.detach_user_policy(**user, PolicyArn=old_policy)
        iam.delete_policy(PolicyArn=old_policy)
        new_key = iam.create_access_key(**user)["AccessKey"]
        iam.delete_access_key(**user, AccessKeyId=old_key["AccessKeyId"])
        wait_until(lambda: read(old_key) == "InvalidAccessKeyId", "the deletion has arrived")
        assert read(new_key) == "ok"
        wait_until(lambda: permissions() == "pending", "the status shows the new policy")
        assert "pending (current until " in rucket_output("geo", "status", "-e", first.endpoint)
        assert pair.geo_command(NAMES[1], "status")["pending_grants"]

        first.kill()
        second.stop()
        second.config["geo"] = {**pair.geo, "regions": pair.geo["regions"][1:]}
        second.start()
        assert read(new_key) == "ok"
