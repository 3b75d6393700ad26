"""The provider's users and access keys, against a real server."""

import secrets
from dataclasses import asdict

import pytest

from rucket_platform.clients.admin import AdminClient
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.iam import IamClient
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.contents.derived_keys import derive_key
from rucket_platform.provider.contents.user_keys import UserKeysKind
from rucket_platform.provider.iam.user import IamUserKind
from rucket_platform.provider.resource_kind import Effect


def policy(action):
    return {"Statement": [{"Effect": "Allow", "Action": action, "Resource": "*"}]}


@pytest.fixture
def connection(target, root_credentials):
    root = root_credentials
    return Connection(target.endpoint, target.region, root.access_key, root.secret_key)


@pytest.fixture
def iam(connection):
    with IamClient(connection) as client:
        yield client


@pytest.fixture
def inputs(iam):
    name = f"app-{secrets.token_hex(4)}"
    yield {"user": name, "policy": policy("s3:GetObject"), "key_count": 1}
    iam.delete_user(name)


def test_a_policy_changes_in_place_and_keys_rotate_oldest_first(connection, iam, inputs):
    kind = IamUserKind(connection)
    name, first = kind.create(inputs)

    second = kind.update(name, first, inputs | {"policy": policy("s3:*"), "key_count": 2})
    assert iam.find_user(name).policy == policy("s3:*")
    third = kind.update(name, second, inputs)

    old, new = second["access_keys"]
    assert (first["access_keys"], third["access_keys"]) == ([old], [new])
    assert iam.find_user(name).access_key_ids == (new["access_key_id"],)
    kind.delete(name, third)
    assert kind.read(name, third, inputs) is None


def test_a_refresh_finds_a_changed_policy_and_a_deleted_key(connection, iam, inputs):
    kind = IamUserKind(connection)
    name, state = kind.create(inputs)
    assert kind.diff(kind.read(name, state, inputs).state, inputs) == {}

    iam.put_policy(name, policy("s3:*"))
    iam.delete_access_key(name, state["access_keys"][0]["access_key_id"])

    effects = kind.diff(kind.read(name, state, inputs).state, inputs)
    assert effects == {"policy": Effect.UPDATE, "key_count": Effect.UPDATE}


def test_a_create_keeps_and_reports_a_key_that_it_does_not_know(connection, iam, inputs, caplog):
    _, lost_state = IamUserKind(connection).create(inputs)

    name, state = IamUserKind(connection).create(inputs)

    unknown, new = (each["access_keys"][0]["access_key_id"] for each in (lost_state, state))
    assert {*iam.find_user(name).access_key_ids} == {unknown, new}
    assert f"does not manage: {unknown}." in caplog.text


def test_a_user_that_no_stack_created_is_left_alone(connection, iam, inputs):
    iam.create_user(inputs["user"], "/")
    key = iam.create_access_key(inputs["user"])

    with pytest.raises(ResourceRefused, match="not created by a stack"):
        IamUserKind(connection).create(inputs)

    assert iam.find_user(inputs["user"]).access_key_ids == (key.access_key_id,)


@pytest.fixture
def account(connection):
    name = f"account-{secrets.token_hex(4)}"
    AdminClient(connection).create_user(name, display_name=None, email=None)
    yield {"user": name, "key_count": 1}
    AdminClient(connection).delete_user(name)


def test_the_keys_of_an_account_rotate_oldest_first(connection, account):
    kind = UserKeysKind(connection, lambda _: [])
    name, first = kind.create(account)

    second = kind.update(name, first, account | {"key_count": 2})
    third = kind.update(name, second, account)

    old, new = second["access_keys"]
    assert (first["access_keys"], third["access_keys"]) == ([old], [new])
    assert AdminClient(connection).find_user(name).access_key_ids == (new["access_key_id"],)


def test_a_revoked_key_is_never_restored(connection, account):
    admin, released = AdminClient(connection), derive_key(connection, account["user"], 1)
    admin.create_access_key(account["user"], released)
    kind = UserKeysKind(connection, lambda _: [asdict(released)])
    name, state = kind.create(account)
    assert state["access_keys"] == [asdict(released)]

    admin.delete_access_key(name, released.access_key_id)
    refreshed = kind.read(name, state, account).state
    assert kind.diff(refreshed, account) == {"key_count": Effect.UPDATE}
    kind.update(name, refreshed, account)
    kind.create(account)

    assert released.access_key_id not in admin.find_user(name).access_key_ids


def test_a_rotation_that_an_earlier_release_began_keeps_the_new_key(connection, account):
    admin, name = AdminClient(connection), account["user"]
    old, new = (derive_key(connection, name, number) for number in (1, 2))
    for key in (old, new):
        admin.create_access_key(name, key)

    UserKeysKind(connection, lambda _: []).create(account)

    assert admin.find_user(name).access_key_ids == (new.access_key_id,)
