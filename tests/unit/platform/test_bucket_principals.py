"""A stack stores a bucket policy after the users that the policy names."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients import bucket_settings
from tests.unit.platform.aws_stacks import run_program, stack_config, template


def test_a_bucket_waits_only_for_the_users_that_its_policy_names():
    allow = {
        "Effect": "Allow",
        "Principal": {"AWS": "arn:aws:iam::123456789012:user/rucket/ann"},
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::shared/*",
    }
    first, *others = template()["rucket:topology"]["regions"]
    listing = {"Effect": "Allow", "Action": "s3:ListAllMyBuckets", "Resource": "*"}
    contents = {
        "buckets": [{"name": "shared", "policy": {"Version": "2012-10-17", "Statement": [allow]}}],
        "users": [
            {"name": name, "policy": {"Version": "2012-10-17", "Statement": [listing]}}
            for name in ("ann", "bea")
        ],
    }

    report = run_program(stack_config(template(), {}, regions=[first | contents, *others]))

    assert report["error"] is None
    dependencies = report["dependencies"][f"Bucket {first['name']}-shared"]
    users = [each for each in dependencies if each.startswith("IamUser ")]
    assert users == [f"IamUser {first['name']}-ann"]


@pytest.mark.parametrize(
    ("message", "refusal_count", "request_count"),
    [
        ("Create the user before you store the policy.", 2, 3),
        ("Create the user before you store the policy.", 100, 61),
        ("Policy has invalid resource", 100, 1),
    ],
)
def test_a_policy_waits_a_minute_for_a_user_from_another_region(
    monkeypatch, message, refusal_count, request_count
):
    monkeypatch.setattr(bucket_settings, "time", SimpleNamespace(sleep=lambda _: None))
    requests = []

    def put_bucket_policy(**request):
        requests.append(request)
        if len(requests) <= refusal_count:
            raise ClientError({"Error": {"Code": "MalformedPolicy", "Message": message}}, "Put")

    client = SimpleNamespace(put_bucket_policy=put_bucket_policy)
    with pytest.raises(ClientError) if refusal_count >= request_count else nullcontext():
        bucket_settings._put_policy(client, "shared", {})

    assert len(requests) == request_count
