"""Users and access keys by the admin API, and what they may do then."""

from __future__ import annotations

import json
import secrets
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError

from tests.functional.admin_api import Admin, credentials_of
from tests.support.clients import s3_client
from tests.support.raw_http import RawClient

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.server import Credentials
    from tests.support.target import Target

WORKER_PATIENCE = 20
"""How often something is tried where any of the workers might answer."""


@pytest.fixture
def admin(target: Target, root_credentials: Credentials) -> Iterator[Admin]:
    """The admin API, as root."""
    with RawClient(target.endpoint, target.region, root_credentials) as raw:
        yield Admin(raw)


@pytest.fixture
def user_name(admin: Admin) -> Iterator[str]:
    """A name for a user that the test may make."""
    name = f"user-{secrets.token_hex(4)}"
    yield name
    admin.call("DELETE", f"/users/{name}")


def test_info_is_there(admin: Admin) -> None:
    """Version, region, node and start."""
    status, info = admin.call("GET", "/info")

    assert status == 200
    assert set(info) == {"version", "region", "node_id", "started_at"}


def test_a_new_user_can_work_at_once_in_every_worker(
    target: Target, admin: Admin, user_name: str
) -> None:
    """And has nothing in common with the others."""
    status, user = admin.call("POST", "/users", {"name": user_name})

    assert status == 201
    for _ in range(WORKER_PATIENCE):
        # A client of its own has a connection of its own, which may lead to another worker.
        assert s3_client(target, credentials_of(user)).list_buckets()["Buckets"] == []


def test_a_deleted_user_is_out_at_once_in_every_worker(
    target: Target, admin: Admin, user_name: str
) -> None:
    """Not one more request."""
    _, user = admin.call("POST", "/users", {"name": user_name})
    s3_client(target, credentials_of(user)).list_buckets()

    status, _ = admin.call("DELETE", f"/users/{user_name}")

    assert status == 204
    for _ in range(WORKER_PATIENCE):
        with pytest.raises(ClientError) as caught:
            s3_client(target, credentials_of(user)).list_buckets()
        assert caught.value.response["Error"]["Code"] == "InvalidAccessKeyId"


def test_an_owner_of_buckets_stays(target: Target, admin: Admin, user_name: str) -> None:
    """Until the buckets are gone."""
    _, user = admin.call("POST", "/users", {"name": user_name})
    client = s3_client(target, credentials_of(user))
    client.create_bucket(Bucket=user_name)

    refused, error = admin.call("DELETE", f"/users/{user_name}")
    client.delete_bucket(Bucket=user_name)
    deleted, _ = admin.call("DELETE", f"/users/{user_name}")

    assert (refused, error["error"]["code"]) == (409, "UserOwnsBuckets")
    assert deleted == 204


def test_every_user_has_an_account(target: Target, admin: Admin, user_name: str) -> None:
    """By which clients make sure whose a bucket is: the one they write to, the one they copy from.
    It stays, whatever changes.
    """
    _, user = admin.call("POST", "/users", {"name": user_name})
    _, changed = admin.call("PATCH", f"/users/{user_name}", {"display_name": "Else"})
    account, client = user["account_id"], s3_client(target, credentials_of(user))
    assert len(account) == 12
    assert account.isdigit()
    assert changed["account_id"] == account
    name = {"Bucket": user_name, "Key": "key"}
    client.create_bucket(Bucket=user_name)
    try:
        client.put_object(**name, Body=b"x", ExpectedBucketOwner=account)
        copy = {**name, "Key": "copy", "CopySource": name}
        client.copy_object(**copy, ExpectedBucketOwner=account, ExpectedSourceBucketOwner=account)

        refusals = {"111111111111": "AccessDenied", "someone": "InvalidBucketOwnerAWSAccountID"}
        for wrong, code in refusals.items():
            for field in ("ExpectedBucketOwner", "ExpectedSourceBucketOwner"):
                with pytest.raises(ClientError, match=code):
                    client.copy_object(**copy, **{field: wrong})
    finally:
        for key in ("key", "copy"):
            client.delete_object(Bucket=user_name, Key=key)
        client.delete_bucket(Bucket=user_name)


def test_access_keys_can_be_replaced(target: Target, admin: Admin, user_name: str) -> None:
    """The new one works before the old one goes."""
    _, user = admin.call("POST", "/users", {"name": user_name})
    _, new = admin.call("POST", f"/users/{user_name}/access-keys", {})
    s3_client(target, credentials_of(new)).list_buckets()

    old = user["access_key_id"]
    status, _ = admin.call("DELETE", f"/users/{user_name}/access-keys/{old}")

    assert status == 204
    with pytest.raises(ClientError):
        s3_client(target, credentials_of(user)).list_buckets()
    _, keys = admin.call("GET", f"/users/{user_name}/access-keys")
    assert keys == {"access_keys": [{"access_key_id": new["access_key_id"]}]}


def test_the_admin_api_is_for_root_only(target: Target) -> None:
    """Others get 403 in JSON."""
    with RawClient(target.endpoint, target.region, target.owner) as raw:
        answer = raw.request("GET", "/_admin/v1/users")

    assert answer.status == 403
    assert json.loads(answer.body)["error"]["code"] == "AccessDenied"


def test_users_of_the_configuration_are_shown_and_left_alone(admin: Admin) -> None:
    """They are changed in the configuration."""
    _, listed = admin.call("GET", "/users")
    configured = [user["name"] for user in listed["users"] if user["source"] == "config"]

    status, error = admin.call("DELETE", f"/users/{configured[-1]}")

    assert configured[0] == "root"
    assert (status, error["error"]["code"]) == (409, "UserFromConfig")


def test_a_disabled_user_is_out_until_enabled_again(
    target: Target, admin: Admin, user_name: str
) -> None:
    """With all that was made: nothing of it is lost."""
    user = admin.call("POST", "/users", {"name": user_name})[1]
    client = s3_client(target, credentials_of(user))
    client.create_bucket(Bucket=user_name)

    assert admin.call("PATCH", f"/users/{user_name}", {"disabled": True})[1]["disabled"]
    with pytest.raises(ClientError, match="InvalidAccessKeyId"):
        client.list_buckets()
    assert not admin.call("PATCH", f"/users/{user_name}", {"disabled": False})[1]["disabled"]

    client.delete_bucket(Bucket=user_name)


def test_buckets_of_a_user_who_leaves_go_to_another(
    target: Target, admin: Admin, user_name: str
) -> None:
    """Whoever wants to delete the user is told which are in the way. The new owner reads what the
    old one wrote, who is out.
    """
    heir_name = f"{user_name}-heir"
    leaver, heir = (
        s3_client(target, credentials_of(admin.call("POST", "/users", {"name": name})[1]))
        for name in (user_name, heir_name)
    )
    leaver.create_bucket(Bucket=user_name)
    leaver.put_object(Bucket=user_name, Key="a", Body=b"12345")

    status, refused = admin.call("DELETE", f"/users/{user_name}")
    assert status == 409
    assert f"owns the buckets {user_name}. " in refused["error"]["message"]
    listed = admin.call("GET", f"/buckets?after={user_name[:-1]}")[1]["buckets"]
    found = next(each for each in listed if each["name"] == user_name)
    assert (found["owner"], found["object_count"], found["size_bytes"]) == (user_name, 1, 5)

    assert admin.call("PUT", f"/buckets/{user_name}/owner", {"user": heir_name})[0] == 200
    assert heir.get_object(Bucket=user_name, Key="a")["Body"].read() == b"12345"
    assert [each["Name"] for each in heir.list_buckets()["Buckets"]] == [user_name]
    with pytest.raises(ClientError, match="AccessDenied"):
        leaver.get_object(Bucket=user_name, Key="a")
    assert admin.call("DELETE", f"/users/{user_name}")[0] == 204

    heir.delete_object(Bucket=user_name, Key="a")
    heir.delete_bucket(Bucket=user_name)
    assert admin.call("DELETE", f"/users/{heir_name}")[0] == 204
