"""Restrictions overtake object data between two real servers, and grants do not."""

import json
import os
from contextlib import ExitStack

import boto3
from botocore import UNSIGNED
from botocore.config import Config

from tests.support.clients import code_of
from tests.support.polling import wait_until
from tests.support.regions import NAMES, Regions

SLOW_BYTES_PER_S = 64 * 1024


def _publish(s3, bucket, *prefixes):
    resources = [f"arn:aws:s3:::{bucket}/{prefix}*" for prefix in prefixes]
    allow = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": resources}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [allow]}))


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
