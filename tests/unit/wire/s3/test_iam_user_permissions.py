"""What users below an account may, where an operation takes more than one action on one bucket."""

from __future__ import annotations

import json
from base64 import b64encode
from typing import Any

import pytest

from rucket.wire.sigv2.signature import sign
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.form_parts import FILE, HEADERS, field
from tests.unit.wire.user_below import user_below

_REPLICATION = b"""<ReplicationConfiguration><Role>arn:aws:iam::111111111111:role/copier</Role>
    <Rule><Status>Enabled</Status><Prefix/><Destination><Bucket>arn:aws:s3:::other</Bucket>
    </Destination></Rule></ReplicationConfiguration>"""

_BUCKET, _OBJECTS = "arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"
_GET, _LIST, _BUCKETS = "GET /bucket/worker/a", "GET /bucket?prefix=worker/", "GET /"
_MEANINGS: list[tuple[str, dict[str, Any], bool]] = [
    (_GET, {"Resource": "arn:aws:s3:::bucket/${aws:username}/*"}, True),
    (_GET, {"Resource": "arn:aws:s3:::bucket/${aws:userid}/*"}, False),
    (_GET, {"Resource": "arn:*:s3:::bucket/worker/?"}, True),
    (_GET, {"Resource": "arn:aws:s3:*:*:bucket/*"}, True),
    (_GET, {"Resource": "arn:aws:s3:us-east-1::bucket/*"}, False),
    (_GET, {"Resource": _BUCKET}, False),
    (_GET, {"Action": "*:*"}, True),
    (_GET, {"Action": "S3:getobject"}, True),
    (_GET, {"NotAction": "s3:Put*"}, True),
    (_GET, {"NotAction": "s3:Get*"}, False),
    (_GET, {"NotResource": "arn:aws:s3:::other/*"}, True),
    (_GET, {"NotResource": _OBJECTS}, False),
    (_GET, {"Condition": {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}}, True),
    (_GET, {"Condition": {"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}}}, False),
    (_GET, {"Condition": {"Bool": {"aws:SecureTransport": "true"}}}, False),
    (_GET, {"Condition": {"StringEquals": {"s3:ExistingObjectTag/team": "red"}}}, True),
    (_GET, {"Condition": {"StringEquals": {"s3:ExistingObjectTag/team": "blue"}}}, False),
    (_GET, {"Condition": {"StringLike": {"aws:userid": "AIDA*"}}}, True),
    (_LIST, {"Condition": {"StringLike": {"s3:prefix": "${aws:username}/*"}}}, True),
    (_LIST, {"Condition": {"StringLike": {"s3:prefix": "other/*"}}}, False),
    (_LIST, {"Resource": _OBJECTS}, False),
    (_BUCKETS, {"Action": "s3:ListAllMyBuckets"}, True),
    (_BUCKETS, {"Resource": "arn:aws:s3:::*"}, True),
    (_BUCKETS, {"Resource": _BUCKET}, False),
    (_BUCKETS, {"NotAction": "s3:ListAllMyBuckets"}, False),
    ("PUT /new", {"Action": "s3:CreateBucket", "Resource": "arn:aws:s3:::new"}, True),
    ("PUT /new", {"Resource": "arn:aws:s3:::old*"}, False),
]
"""Requests, what makes a statement differ from one about everything, and whether it fits them."""


async def test_who_has_buckets_replicated_may_pass_a_role() -> None:
    """As with AWS: it reads here and writes there in the account's name, which they may not."""
    setting = Setting()
    below = await user_below(setting)
    locked = {"x-amz-bucket-object-lock-enabled": "true"}
    for target in ("/bucket", "/other"):
        assert (await setting.alice.request("PUT", target, headers=locked)).status == 200
    everything = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    passing = {
        "Effect": "Allow",
        "Action": "iam:PassRole",
        "Resource": "arn:aws:iam::*:role/copier",
        "Condition": {"StringEquals": {"iam:PassedToService": "s3.amazonaws.com"}},
    }

    await below.may(everything)
    refused = await below.client.request("PUT", "/bucket?replication", _REPLICATION)
    await below.may(everything, passing)
    done = await below.client.request("PUT", "/bucket?replication", _REPLICATION)

    assert (refused.status, done.status) == (403, 200)


async def test_what_a_new_bucket_has_takes_the_actions_that_give_it() -> None:
    """Who may make buckets may not make public ones by that alone."""
    setting = Setting()
    below = await user_below(setting)
    del setting
    tags = b"""<CreateBucketConfiguration><Tags><Tag><Key>a</Key><Value>b</Value></Tag></Tags>
            </CreateBucketConfiguration>"""
    for number, (headers, body, actions) in enumerate(
        (
            ({"x-amz-acl": "private"}, b"", []),
            ({"x-amz-acl": "public-read"}, b"", ["PutBucketAcl"]),
            ({"x-amz-object-ownership": "ObjectWriter"}, b"", ["PutBucketOwnershipControls"]),
            ({}, tags, ["TagResource"]),
            (
                {"x-amz-bucket-object-lock-enabled": "true"},
                b"",
                ["PutBucketObjectLockConfiguration", "PutBucketVersioning"],
            ),
        )
    ):
        needed = ["s3:CreateBucket", *(f"s3:{action}" for action in actions)]
        for count in range(1, len(needed) + 1):
            statement = {"Effect": "Allow", "Action": needed[:count], "Resource": "*"}
            await below.may(statement)
            answer = await below.client.request("PUT", f"/bucket-{number}", body, headers)
            assert answer.status == (200 if count == len(needed) else 403), needed[:count]


async def test_tags_are_copied_by_who_may_give_them() -> None:
    """Policies may let in others by an object's tags, wherever it has got them."""
    setting = Setting()
    below = await user_below(setting)
    await setting.alice.request("PUT", "/bucket")
    await setting.alice.request("PUT", "/bucket/a", b"data", {"x-amz-tagging": "team=red"})
    actions = ["s3:PutObject", "s3:GetObject", "s3:GetObjectTagging"]
    copying = {"x-amz-copy-source": "/bucket/a"}
    without_tags = {**copying, "x-amz-tagging-directive": "REPLACE"}

    await below.may({"Effect": "Allow", "Action": actions, "Resource": _OBJECTS})
    refused = await below.client.request("PUT", "/bucket/b", headers=copying)
    untagged = await below.client.request("PUT", "/bucket/b", headers=without_tags)
    actions.append("s3:PutObjectTagging")
    await below.may({"Effect": "Allow", "Action": actions, "Resource": _OBJECTS})
    tagged = await below.client.request("PUT", "/bucket/b", headers=copying)

    assert [refused.status, untagged.status, tagged.status] == [403, 200, 200]


@pytest.mark.parametrize(("asked", "changes", "fits"), _MEANINGS)
async def test_statements_mean_what_they_do_in_aws(
    asked: str, changes: dict[str, Any], *, fits: bool
) -> None:
    """Whether they allow something or deny it."""
    setting = Setting()
    below = await user_below(setting)
    await setting.alice.request("PUT", "/bucket")
    tags = {"x-amz-tagging": "team=red"}
    await setting.alice.request("PUT", "/bucket/worker/a", b"data", tags)
    everything = {"Action": "*", "Resource": "*"}
    meant = {**everything, **changes}
    for element in ("Action", "Resource"):
        if f"Not{element}" in changes:
            del meant[element]
    method, target = asked.split()

    await below.may({"Effect": "Allow", **everything}, {"Effect": "Deny", **meant})
    denied = await below.client.request(method, target)
    await below.may({"Effect": "Allow", **meant})
    allowed = await below.client.request(method, target)

    assert (denied.status, allowed.status) == ((403, 200) if fits else (200, 403))


async def test_logs_call_users_by_name_whichever_way_they_come() -> None:
    """A form says who has signed it in its body."""
    setting = Setting()
    below = await user_below(setting)
    await setting.alice.request("PUT", "/bucket")
    await below.may({"Effect": "Allow", "Action": "s3:*", "Resource": "*"})
    user = below.client.user
    assert user is not None
    conditions = [{"bucket": "bucket"}, ["starts-with", "$key", ""]]
    wanted = {"expiration": "2060-01-01T00:00:00Z", "conditions": conditions}
    policy = b64encode(json.dumps(wanted).encode()).decode()
    signature = sign(user.secret_access_key, policy)
    fields = {"AWSAccessKeyId": user.access_key_id, "policy": policy, "signature": signature}
    sent = b"".join(field(name, value) for name, value in {"key": "k", **fields}.items())

    await below.client.request("PUT", "/bucket/k", b"data")
    answer = await setting.nobody.request("POST", "/bucket", sent + FILE, HEADERS)

    assert answer.status == 204
    names = {report.requester_id for report in setting.records.reports[-2:]}
    assert names == {f"arn:aws:iam::{below.account_id}:user/worker"}
