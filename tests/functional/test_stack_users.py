"""The provider's IAM users, against a real server."""

import secrets

import pytest

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.iam import IamClient
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.iam.user import IamUserKind
from rucket_platform.provider.resource_kind import Effect


def policy(action):
    return {"Statement": [{"Effect": "Allow", "Action": action, "Resource": "*"}]}


@pytest.fixture
def connection(target):
    owner = target.owner
    return Connection(target.endpoint, target.region, owner.access_key, owner.secret_key)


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


def test_a_repeated_create_leaves_no_unknown_key(connection, iam, inputs):
    IamUserKind(connection).create(inputs)

    name, state = IamUserKind(connection).create(inputs)

    assert iam.find_user(name).access_key_ids == (state["access_keys"][0]["access_key_id"],)


def test_a_user_that_no_stack_created_is_left_alone(connection, iam, inputs):
    iam.create_user(inputs["user"], "/")
    key = iam.create_access_key(inputs["user"])

    with pytest.raises(ResourceRefused, match="not created by a stack"):
        IamUserKind(connection).create(inputs)

    assert iam.find_user(inputs["user"]).access_key_ids == (key.access_key_id,)
