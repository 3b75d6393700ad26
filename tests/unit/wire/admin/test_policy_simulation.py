"""`rucket admin policy simulate`, as the admin API answers it."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from tests.unit.fakes import BOB
from tests.unit.wire.app_setting import Setting

if TYPE_CHECKING:
    from tests.unit.in_process_client import Answer

_POLICY = {
    "Version": "2012-10-17",
    "Statement": [
        {
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::bucket/open/*",
        },
        {
            "Sid": "Office",
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:*",
            "Resource": "arn:aws:s3:::bucket/*",
            "Condition": {
                "NotIpAddress": {"aws:SourceIp": "10.0.0.0/8"},
                "StringNotEquals": {"aws:UserAgent": "backup"},
            },
        },
    ],
}
_INSIDE = {"source_ip": "10.1.2.3"}


async def _simulate(setting: Setting, **fields: Any) -> Answer:
    body = json.dumps({"bucket": "bucket", **fields}).encode()
    return await setting.root.request("POST", "/_admin/v1/policy/simulate", body)


@pytest.mark.parametrize(
    ("asked", "allowed", "decided_by", "more"),
    [
        ({"key": "open/a"}, False, "policy_denies", {"number": 2, "sid": "Office"}),
        ({"key": "open/a", **_INSIDE}, True, "policy_allows", {"number": 1, "sid": ""}),
        ({"key": "open/a", "headers": {"User-Agent": "backup"}}, True, "policy_allows", {}),
        ({"key": "mine", **_INSIDE}, False, "nothing", None),
        ({"key": "mine", "user": "alice", **_INSIDE}, True, "bucket_owner", None),
        ({"key": "granted", "user": "bob", **_INSIDE}, True, "object_acl", None),
        ({"key": "theirs", "user": "alice", **_INSIDE}, False, "not_the_buckets", None),
        ({"key": "theirs", "user": "bob", **_INSIDE}, True, "object_owner", None),
        ({"action": "s3:ListBucket", "user": "bob"}, True, "bucket_acl", None),
        ({"action": "s3:DeleteBucket", "user": "bob"}, False, "nothing", None),
        ({"action": "s3:ListBucket", "policy": '{"Statement": []}'}, "MalformedPolicy", "", None),
        ({"action": "s3:ListBuckets"}, "InvalidArgument", "", None),
        ({"action": "s3:ListBucket", "key": "a"}, "InvalidArgument", "", None),
        ({"key": "a", "source_ip": "here"}, "InvalidArgument", "", None),
        ({"key": "a", "user": "carol"}, "NoSuchUser", "", None),
        ({"key": "a", "bucket": "none"}, "NoSuchBucket", "", None),
    ],
)
async def test_what_decides_is_named(
    asked: dict[str, Any],
    allowed: bool | str,  # noqa: FBT001 - of a table
    decided_by: str,
    more: dict[str, Any] | None,
) -> None:
    """The statement, the grant, the ownership; or why the question is none."""
    setting = Setting()
    alice, bob = setting.alice, setting.bob
    grant = {"x-amz-grant-read": f"id={BOB.canonical_id}"}
    await alice.request("PUT", "/bucket", headers={"x-amz-acl": "public-read-write"})
    for key, client in (("open/a", alice), ("mine", alice), ("theirs", bob)):
        await client.request("PUT", f"/bucket/{key}", b"x")
    await alice.request("PUT", "/bucket/granted", b"x", headers=grant)
    await alice.request("PUT", "/bucket?policy", json.dumps(_POLICY).encode())

    answer = json.loads((await _simulate(setting, **{"action": "s3:GetObject", **asked})).body)

    if isinstance(allowed, str):
        assert answer["error"]["code"] == allowed
        return
    assert (answer["allowed"], answer["decided_by"]) == (allowed, decided_by)
    assert (more is None) == ("statement" not in answer)
    assert {**answer.get("statement", {}), **(more or {})} == answer.get("statement", {})
    assert ("grant" in answer) == decided_by.endswith("_acl")


async def test_a_policy_can_be_tried_before_it_is_put() -> None:
    """The bucket keeps its own."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    asked = {"action": "s3:GetObject", "key": "open/a", **_INSIDE}

    tried = await _simulate(setting, **asked, policy=json.dumps(_POLICY))
    now = await _simulate(setting, **asked)

    assert json.loads(tried.body)["allowed"]
    assert json.loads(now.body)["decided_by"] == "nothing"
    assert not json.loads(now.body)["object_exists"]
