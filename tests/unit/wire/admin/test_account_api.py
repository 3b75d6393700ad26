"""Users without admin actions can see their own account, and nothing of other accounts."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

import pytest

from rucket.service.admin import name_search
from rucket.service.authorization.decision import Reason
from rucket.service.authorization.explanations import explain
from rucket.wire.admin.api import REQUIRED_ACTIONS
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.iam_client import Iam, document, trusting
from tests.unit.wire.user_below import user_below

if TYPE_CHECKING:
    from tests.unit.in_process_client import Client

ACCOUNT_PATH = "/_admin/v1/account"
_EXPLAIN = {"x-rucket-explain": "true"}


def _allow(action: str, resource: str = "*", **more: Any) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": action, "Resource": resource, **more}


def _bucket_policy(effect: str = "Allow", bucket: str = "bucket") -> str:
    statement = _allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*", Principal="*", Effect=effect)
    return json.dumps({"Version": "2012-10-17", "Statement": [{**statement, "Sid": "Web"}]})


async def _call(client: Client, path: str, **body: Any) -> Any:
    """Returns the response document, or the status of an error."""
    content = json.dumps(body).encode() if body else b""
    answer = await client.request("POST" if body else "GET", ACCOUNT_PATH + path, content)
    return json.loads(answer.body) if answer.status == 200 else answer.status


async def _names(client: Client, path: str, field: str) -> list[str]:
    names: list[str] = []
    after = ""
    while True:
        page = json.loads((await client.request("GET", f"{path}&after={after}")).body)
        names += [each["name"] for each in page[field]]
        if not (after := page["next"]):
            return names


async def _denial(client: Client, method: str, path: str) -> Any:
    answer = await client.request(method, path, b"", _EXPLAIN)
    assert answer.status == 403
    return json.loads(dict(answer.headers).get("x-rucket-denial", "null"))


async def test_anonymous_clients_may_use_no_account_route() -> None:
    setting = Setting()
    for route in REQUIRED_ACTIONS:
        method, path = route.split()
        if path.startswith(ACCOUNT_PATH):
            answer = await setting.nobody.request(method, path.replace("{name}", "bucket"))
            assert answer.status == 403


async def test_a_bucket_summary_shows_only_what_the_policies_allow() -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    await setting.alice.request("PUT", "/bucket/key", b"12345")
    user = await user_below(setting)
    owners = await _call(setting.alice, "/buckets/bucket")
    assert (owners["quota"]["max_bytes"], owners["quota"]["used_bytes"]) == (None, 5)
    assert (owners["size_bytes"], owners["object_count"], owners["public"]) == (5, 1, False)
    assert await _call(setting.bob, "/buckets/bucket") == 403
    assert await _call(setting.alice, "/buckets/missing") == 404

    await user.may(_allow("s3:ListBucket", Condition={"StringLike": {"s3:prefix": "home/*"}}))
    assert await _call(user.client, "/buckets/bucket?prefix=home/") == 403
    await user.may(_allow("s3:ListBucket", "arn:aws:s3:::bucket"))
    seen = await _call(user.client, "/buckets/bucket")
    assert (seen["size_bytes"], seen["noncurrent_count"], seen["public"]) == (5, None, None)


async def test_the_quota_of_a_shared_bucket_is_hidden_from_other_accounts() -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket", b"", {"x-amz-acl": "public-read"})

    assert (await _call(setting.alice, "/buckets/bucket"))["quota"] is not None
    seen = await _call(setting.bob, "/buckets/bucket")
    assert (seen["noncurrent_count"], seen["quota"]) == (0, None)


async def test_the_bucket_list_follows_the_requesters_permissions() -> None:
    setting = Setting()
    for name in ("logs", "photos"):
        await setting.alice.request("PUT", f"/{name}")
    user = await user_below(setting)

    async def sizes(client: Client) -> dict[str, int | None]:
        return {b["name"]: b["size_bytes"] for b in (await _call(client, "/buckets"))["buckets"]}

    assert await sizes(setting.bob) == await sizes(user.client) == {}
    photos = _allow("s3:ListBucket", "arn:aws:s3:::photos")
    await user.may(photos)
    assert await sizes(user.client) == {"photos": 0}
    await user.may(photos, _allow("s3:ListAllMyBuckets"))
    assert await sizes(user.client) == {"logs": None, "photos": 0}
    await user.may(photos, _allow("s3:ListAllMyBuckets", Effect="Deny"))
    assert await _call(user.client, "/buckets") == 403


async def test_pages_contain_every_matching_name_once(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(name_search, "ROWS_PER_SLICE", 2)
    monkeypatch.setattr(name_search, "SLICES_MAX", 2)

    setting = Setting()
    names = sorted(f"{kind}-{number}" for kind in ("aaa", "bob", "zzz") for number in range(5))
    for name in names:
        await setting.alice.request("PUT", f"/{name}")
        await Iam(setting.node.gateway).CreateUser(UserName=name)
        body = json.dumps({"name": name}).encode()
        await setting.root.request("POST", "/_admin/v1/users", body)
    for field in ("buckets", "users"):
        path = f"{ACCOUNT_PATH}/{field}?limit=3"
        assert await _names(setting.alice, path, field) == names
        assert await _names(setting.alice, f"{path}&search=ZZ", field) == names[10:]
        assert await _names(setting.bob, path, field) == []
    everybody = json.loads((await setting.root.request("GET", "/_admin/v1/users")).body)
    expected = sorted(user["name"] for user in everybody["users"])
    assert await _names(setting.root, "/_admin/v1/users?limit=3", "users") == expected
    found = await _names(setting.root, "/_admin/v1/users?limit=2&search=bob", "users")
    assert found == ["bob", *names[5:10]]
    assert await _call((await user_below(setting)).client, "/users") == 403
    assert await _call(setting.alice, "/users?limit=0") == 400


async def test_the_features_list_what_settings_can_refer_to() -> None:
    setting = Setting()
    features = await _call((await user_below(setting)).client, "/features")
    assert features["notification_targets"] == []
    assert "STANDARD" in features["storage_classes"]
    assert "STANDARD_IA" in features["transition_classes"]
    assert "GLACIER" not in features["transition_classes"]
    assert features["encryption"]["kms_keys"] == features["replication_targets"] == []


@pytest.mark.parametrize(
    ("check", "is_valid", "warning"),
    [
        ({"type": "bucket", "bucket": "bucket", "policy": _bucket_policy()}, True, "public"),
        ({"type": "bucket", "bucket": "other", "policy": _bucket_policy()}, False, ""),
        ({"type": "identity", "policy": document("Allow", "s3:Get*")}, True, ""),
        ({"type": "identity", "policy": document("Allow", "s3:GetObjcet")}, True, "GetObjcet"),
        ({"type": "identity", "policy": "{"}, False, ""),
        ({"type": "trust", "policy": trusting("123456789012")}, True, ""),
        ({"type": "trust", "policy": document("Allow", "s3:*")}, False, ""),
    ],
)
async def test_a_policy_is_checked_without_being_stored(
    check: dict[str, str], *, is_valid: bool, warning: str
) -> None:
    setting = Setting()
    result = await _call(setting.bob, "/policy/check", **check)
    assert (result["valid"], bool(result["error"])) == (is_valid, not is_valid)
    assert [warning in each for each in result["warnings"]] == [True] * bool(warning)


async def test_the_simulator_stays_within_the_account() -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    user = await user_below(setting)

    async def simulate(client: Client, **more: str) -> Any:
        request = {"action": "s3:GetObject", "bucket": "bucket", "key": "k", **more}
        return await _call(client, "/policy/simulate", **request)

    assert not (await simulate(setting.alice, user="worker"))["allowed"]
    draft = await simulate(setting.alice, policy=_bucket_policy())
    assert draft["message"] == "Statement Web of the bucket policy allows it."
    assert await simulate(setting.alice, user="bob") == 404
    assert await simulate(setting.bob) == await simulate(user.client) == 403
    await user.may(_allow("s3:GetBucketPolicy"))
    assert "object_exists" not in await simulate(user.client, user="worker")
    assert await simulate(user.client, user="alice") == 403
    assert await simulate(user.client, policy=_bucket_policy()) == 403


async def test_a_denial_names_the_policy_on_request() -> None:
    setting = Setting()
    await setting.alice.request("PUT", "/bucket")
    user = await user_below(setting)
    await user.may(_allow("s3:*"), _allow("s3:ListBucket", Effect="Deny", Sid="NoLists"))

    for method in ("GET", "HEAD"):
        denial = await _denial(user.client, method, "/bucket")
        assert (denial["policy"], denial["statement"]) == ("user/worker/own", "NoLists")
        assert "s3:ListBucket on arn:aws:s3:::bucket" in denial["message"]
    assert "x-rucket-denial" not in dict((await user.client.request("GET", "/bucket")).headers)
    denial = await _denial(user.client, "GET", "/_admin/v1/users")
    assert denial["reason"] == "not_in_root_account"
    await user.may(_allow("s3:ListBucket"))
    denial = await _denial(user.client, "PUT", "/bucket/" + "%F0%9F%99%82" * 250)
    assert len(json.dumps(denial)) < 3100


async def test_a_denial_reveals_nothing_about_another_account() -> None:
    setting = Setting()
    await setting.bob.request("PUT", "/bucket")
    await setting.bob.request("PUT", "/bucket/key", b"1")
    await setting.bob.request("PUT", "/bucket?policy", _bucket_policy("Deny").encode())
    user = await user_below(setting)
    await user.may(_allow("s3:*", Effect="Deny"))
    for client in (setting.alice, user.client, setting.nobody):
        for path in ("/bucket", "/bucket/key", "/bucket/missing"):
            assert await _denial(client, "GET", path) is None


def test_every_reason_has_an_explanation() -> None:
    assert all(explain(reason.name.lower(), "p", "1").endswith(".") for reason in Reason)
