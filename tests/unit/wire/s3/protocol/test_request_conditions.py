"""What conditions of policies are told of requests, and of what is written besides bytes."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import msgspec
import pytest

from rucket.policy.condition_keys import PROVIDED_KEYS
from rucket.policy.requester import ANONYMOUS
from rucket.wire.http.request_target import parse_query
from rucket.wire.s3.protocol.request_conditions import RequestConditions, access_of
from tests.unit.fakes import BOB
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.s3.protocol.sample_request import REQUEST

if TYPE_CHECKING:
    from rucket.wire.s3.protocol.operation import S3Request
    from tests.unit.in_process_client import Client

DAY_MS = 24 * 60 * 60 * 1000
_PROVIDED_ELSEWHERE = frozenset(
    """
    aws:federatedprovider aws:multifactorauthpresent aws:principalservicename
    aws:principalservicenameslist aws:sourceidentity aws:tagkeys aws:tokenissuetime
    s3:locationconstraint
    """.split()
)
"""The keys of sessions, services and bucket operations, which `test_condition_keys` covers."""


def _told(request: S3Request, key: str) -> Any:
    values = RequestConditions(request).values(key)
    return values[0] if values is not None and len(values) == 1 else values


@pytest.mark.parametrize("key", ["s3:prefix", "s3:delimiter", "s3:max-keys"])
def test_the_parameters_of_a_listing_do_not_count_for_other_actions(key: str) -> None:
    assert access_of(REQUEST, "s3:ListBucket").known.values(key) is not None
    for action in ("s3:PutObject", "s3:PutBucketPolicy"):
        assert access_of(REQUEST, action).known.values(key) is None


def test_every_key_that_policies_may_ask_for_is_told() -> None:
    """As S3's documentation has it."""
    keys = PROVIDED_KEYS - _PROVIDED_ELSEWHERE
    assert {key: _told(REQUEST, key) for key in keys if "x-amz" not in key} == {
        "aws:currenttime": "2023-11-14T22:13:20.000Z",
        "aws:epochtime": "1700000000",
        "aws:principalaccount": "111111111111",
        "aws:principalarn": (
            "arn:aws:iam::111111111111:root",
            "arn:aws:iam::111111111111:user/alice",
        ),
        "aws:principalisawsservice": "false",
        "aws:principaltype": "Account",
        "aws:referer": "http://example.com/",
        "aws:requestedregion": "eu-west-3",
        "aws:resourceaccount": "111111111111",
        "aws:securetransport": "true",
        "aws:sourceaccount": "222222222222",
        "aws:sourcearn": "arn:aws:s3:::logged",
        "aws:sourceip": "2001:db8::1",
        "aws:useragent": "a browser",
        "aws:userid": "111111111111",
        "aws:username": None,
        "aws:viaawsservice": "false",
        "s3:authtype": "REST-HEADER",
        "s3:delimiter": "/",
        "s3:if-match": '"tag"',
        "s3:if-none-match": "*",
        "s3:max-keys": "7",
        "s3:object-lock-legal-hold": "ON",
        "s3:object-lock-mode": "GOVERNANCE",
        "s3:object-lock-remaining-retention-days": "2",
        "s3:object-lock-retain-until-date": "2023-11-16T00:00:00Z",
        "s3:objectcreationoperation": "true",
        "s3:prefix": "a/",
        "s3:requestobjecttagkeys": ("team", "x"),
        "s3:resourceaccount": "111111111111",
        "s3:signatureage": "10000",
        "s3:signatureversion": "AWS4-HMAC-SHA256",
        "s3:tlsversion": "1.3",
        "s3:versionid": "null",
    }
    assert _told(REQUEST, "s3:x-amz-copy-source") == "from/a key"
    assert _told(REQUEST, "S3:RequestObjectTag/team") == "a b"
    assert _told(REQUEST, "s3:RequestObjectTag/Team") is None
    assert all(_told(REQUEST, key) for key in keys - {"aws:username"})


@pytest.mark.parametrize(
    ("changes", "told"),
    [
        ({"requester": ANONYMOUS}, (None, None, None, "anonymous")),
        (
            {"query": parse_query(b"X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Date=20231114T221320Z")},
            ("REST-QUERY-STRING", "AWS4-HMAC-SHA256", "0", "1" * 12),
        ),
        (
            {"query": parse_query(b"AWSAccessKeyId=a&Expires=1&Signature=b")},
            ("REST-QUERY-STRING", "AWS", None, "1" * 12),
        ),
        (
            {"headers": {"x-amz-algorithm": "AWS4-HMAC-SHA256", "x-amz-date": "20231114T221320Z"}},
            ("POST", "AWS4-HMAC-SHA256", "0", "1" * 12),
        ),
    ],
    ids=["nobody", "URL", "old URL", "form"],
)
def test_how_a_request_was_signed_is_told(changes: dict[str, Any], told: tuple[str, ...]) -> None:
    """By header, by its URL, by a form's fields, or not at all."""
    request = msgspec.structs.replace(REQUEST, **{"headers": {}, **changes})
    keys = ("s3:authType", "s3:signatureversion", "s3:signatureAge", "aws:userid")

    assert tuple(_told(request, key) for key in keys) == told


async def _guard(setting: Setting, *statements: dict[str, Any]) -> None:
    """A bucket with an object that has a tag, under a policy."""
    lock = {"x-amz-bucket-object-lock-enabled": "true"}
    await setting.alice.request("PUT", "/bucket", headers=lock)
    await setting.alice.request("PUT", "/bucket/tagged", b"x", {"x-amz-tagging": "a=b"})
    common = {"Principal": "*", "Resource": "arn:aws:s3:::bucket/*"}
    document = {"Statement": [{**common, **statement} for statement in statements]}
    answer = await setting.alice.request("PUT", "/bucket?policy", json.dumps(document).encode())
    assert answer.status == 204


async def _status(client: Client, target: str, body: str = "x", **headers: str) -> int:
    named = {name.replace("_", "-"): value for name, value in headers.items()}
    return (await client.request("PUT", target, body.encode(), named)).status


async def test_what_is_written_besides_bytes_has_permissions_of_its_own() -> None:
    """Tags, ACLs and locks each need their own action."""
    setting = Setting()
    bob, until = setting.bob, "2030-01-01T00:00:00Z"
    locked = {
        "x_amz_object_lock_mode": "COMPLIANCE",
        "x_amz_object_lock_retain_until_date": until,
        "content_md5": "ndTkYSaMgDT1yFZOFVxnpg==",  # of the body
    }
    await _guard(setting, {"Effect": "Allow", "Action": "s3:PutObject"})
    assert await _status(bob, "/bucket/a") == 200
    assert await _status(bob, "/bucket/a", x_amz_acl="private") == 200
    assert await _status(bob, "/bucket/a", x_amz_tagging="a=b") == 403
    assert await _status(bob, "/bucket/a", **locked) == 403
    assert await _status(bob, "/bucket/a", x_amz_object_lock_legal_hold="ON") == 403

    actions = ["s3:PutObjectTagging", "s3:PutObjectAcl"]
    await _guard(
        setting,
        {"Effect": "Allow", "Action": ["s3:PutObject", "s3:PutObjectRetention"]},
        {"Effect": "Deny", "Action": actions},
    )
    assert await _status(bob, "/bucket/a", **locked) == 200
    assert await _status(bob, "/bucket/a", x_amz_tagging="a=b") == 403
    assert await _status(setting.alice, "/bucket/a", x_amz_acl="public-read") == 403
    assert await _status(setting.alice, "/bucket/a", x_amz_acl="private") == 200


async def test_a_copy_has_tags_that_its_maker_may_read() -> None:
    """Or none, where they want none."""
    setting = Setting()
    await _guard(setting, {"Effect": "Allow", "Action": "s3:GetObject"})
    await setting.bob.request("PUT", "/mine")
    copy = {"x_amz_copy_source": "/bucket/tagged"}

    assert await _status(setting.bob, "/mine/copy", "", **copy) == 403
    assert (
        await _status(setting.bob, "/mine/copy", "", x_amz_tagging_directive="REPLACE", **copy)
        == 200
    )
    await _guard(setting, {"Effect": "Allow", "Action": ["s3:GetObject", "s3:GetObjectTagging"]})
    assert await _status(setting.bob, "/mine/copy", "", **copy) == 200


async def test_nobody_gives_by_a_copy_the_tags_that_they_may_not_give() -> None:
    """Policies let others in by an object's tags, wherever these come from."""
    setting = Setting()
    bob = setting.bob
    public = {"StringEquals": {"s3:RequestObjectTag/public": "yes"}}
    await _guard(
        setting,
        {"Effect": "Allow", "Action": ["s3:PutObject", "s3:PutObjectTagging"]},
        {"Effect": "Deny", "Action": "s3:PutObjectTagging", "Condition": public},
    )
    await bob.request("PUT", "/mine")
    for key, tags in {"public": "public=yes", "other": "public=no"}.items():
        await bob.request("PUT", f"/mine/{key}", b"x", {"x-amz-tagging": tags})

    assert await _status(bob, "/bucket/a", x_amz_tagging="public=yes") == 403
    assert await _status(bob, "/bucket/a", "", x_amz_copy_source="/mine/public") == 403
    assert await _status(bob, "/bucket/a", "", x_amz_copy_source="/mine/other") == 200
    untagged = {"x_amz_copy_source": "/mine/public", "x_amz_tagging_directive": "REPLACE"}
    assert await _status(bob, "/bucket/a", "", **untagged) == 200


async def test_nor_by_another_name() -> None:
    """Where a policy keeps tags from the objects of a folder, a tagged one can't be moved there."""
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    await setting.alice.request("PUT", "/bucket/tagged", b"x", {"x-amz-tagging": "a=b"})
    folder = {"Principal": "*", "Resource": "arn:aws:s3:::bucket/public/*"}
    kept = {"Statement": {"Effect": "Deny", "Action": "s3:PutObjectTagging", **folder}}
    await setting.alice.request("PUT", "/bucket?policy", json.dumps(kept).encode())
    old = {"x_amz_rename_source": "bucket/tagged"}

    assert await _status(setting.alice, "/bucket/public/a?renameObject", "", **old) == 403
    assert await _status(setting.alice, "/bucket/a?renameObject", "", **old) == 200


async def test_conditions_see_what_is_in_a_body() -> None:
    """Tags, and how long a lock is to last."""
    setting = Setting()
    tags = "<Tagging><TagSet><Tag><Key>team</Key><Value>{}</Value></Tag></TagSet></Tagging>"
    lock = "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{}</RetainUntilDate></Retention>"
    await _guard(
        setting,
        {
            "Effect": "Allow",
            "Principal": {"CanonicalUser": BOB.canonical_id},
            "Action": "s3:PutObjectTagging",
            "Condition": {"StringEquals": {"s3:RequestObjectTag/team": "red"}},
        },
        {
            "Effect": "Deny",
            "Action": "s3:PutObjectRetention",
            "Condition": {"NumericGreaterThan": {"s3:object-lock-remaining-retention-days": "30"}},
        },
    )

    assert await _status(setting.bob, "/bucket/tagged?tagging", tags.format("red")) == 200
    assert await _status(setting.bob, "/bucket/tagged?tagging", tags.format("blue")) == 403
    assert await _status(setting.bob, "/bucket/tagged?tagging", "<Tagging>") == 403
    assert (
        await _status(setting.alice, "/bucket/tagged?retention", lock.format("2023-12-01")) == 200
    )
    assert (
        await _status(setting.alice, "/bucket/tagged?retention", lock.format("2024-12-01")) == 403
    )


async def test_a_version_that_a_policy_keeps_can_t_be_reached_in_other_ways() -> None:
    """Its id may stand in the list of what is to be deleted, or in the source of a copy."""
    setting = Setting()
    alice = setting.alice
    await alice.request("PUT", "/bucket")
    versioned = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    await alice.request("PUT", "/bucket?versioning", versioned)
    kept = (await alice.request("PUT", "/bucket/key", b"x")).headers["x-amz-version-id"]
    document = {
        "Statement": {
            "Effect": "Deny",
            "Principal": "*",
            "Action": ["s3:GetObjectVersion", "s3:DeleteObjectVersion"],
            "Resource": "arn:aws:s3:::bucket/*",
            "Condition": {"StringEquals": {"s3:VersionId": kept}},
        }
    }
    await alice.request("PUT", "/bucket?policy", json.dumps(document).encode())
    named = f"<Object><Key>key</Key><VersionId>{kept}</VersionId></Object>"

    deleted = await alice.request("DELETE", f"/bucket/key?versionId={kept}")
    listed = await alice.request("POST", "/bucket?delete", f"<Delete>{named}</Delete>".encode())
    source = {"x-amz-copy-source": f"/bucket/key?versionId={kept}"}
    copied = await alice.request("PUT", "/bucket/copy", b"", source)

    assert (deleted.status, copied.status) == (403, 403)
    assert listed.texts("Error/Code") == ["AccessDenied"]
    assert (await alice.request("HEAD", "/bucket/key")).status == 200


async def test_a_deletion_may_say_for_each_key_what_it_is_to_be() -> None:
    """A policy that wants it said takes that for If-Match."""
    setting = Setting()
    alice = setting.alice
    unconditional = {"Null": {"s3:if-match": "true"}}
    await _guard(
        setting, {"Effect": "Deny", "Action": "s3:DeleteObject", "Condition": unconditional}
    )
    etag = (await alice.request("HEAD", "/bucket/tagged")).headers["etag"]
    keys = ("<Key>tagged</Key>", f"<Key>tagged</Key><ETag>{etag}</ETag>")
    bodies = [f"<Delete><Object>{key}</Object></Delete>".encode() for key in keys]

    answers = [await alice.request("POST", "/bucket?delete", body) for body in bodies]

    assert [answer.texts("Error/Code") for answer in answers] == [["AccessDenied"], []]
