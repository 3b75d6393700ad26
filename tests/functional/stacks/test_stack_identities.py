"""The provider's groups, roles, managed policies and OIDC providers, against a real server."""

import json
import secrets
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.iam import IamClient
from rucket_platform.errors import ResourceRefused
from rucket_platform.provider.iam import role
from rucket_platform.provider.iam.group import IamGroupKind
from rucket_platform.provider.iam.oidc_provider import OidcProviderKind
from rucket_platform.provider.iam.policy import IamPolicyKind
from rucket_platform.provider.iam.role import IamRoleKind
from rucket_platform.provider.iam.user import IamUserKind
from rucket_platform.provider.resource_kind import Effect

BUILT_IN = "arn:aws:iam::aws:policy/AmazonS3ReadOnlyAccess"
KINDS = [IamGroupKind, IamPolicyKind, IamRoleKind, OidcProviderKind, IamUserKind]


def policy(action):
    return {"Statement": [{"Effect": "Allow", "Action": action, "Resource": "*"}]}


def trusting(principal):
    statement = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": principal}}
    return {"Statement": [statement]}


def drift(kind, name, state, inputs):
    return kind.diff(kind.read(name, state, inputs).state, inputs)


@pytest.fixture
def connection(target):
    owner = target.owner
    return Connection(target.endpoint, target.region, owner.access_key, owner.secret_key)


@pytest.fixture
def iam(connection):
    with IamClient(connection) as client:
        yield client


@pytest.fixture
def name():
    return f"new-{secrets.token_hex(4)}"


@pytest.fixture
def shared(connection):
    """The name of both a user and a policy of the stack."""
    name = f"shared-{secrets.token_hex(4)}"
    IamPolicyKind(connection).create({"policy_name": name, "document": policy("s3:*")})
    IamUserKind(connection).create({"user": name, "key_count": 0})
    yield name
    IamUserKind(connection).delete(name, {})
    IamPolicyKind(connection).delete(name, {})


def variants(kind, name, shared):
    """Return the plainest inputs, and inputs in which every other value differs."""
    grants = {"policy": policy("s3:GetObject"), "policies": [BUILT_IN, shared]}
    tags = {"tags": {"team": "data", "empty": ""}}
    plain, more = {
        IamGroupKind: ({"group": name}, {"members": [shared], **grants}),
        IamPolicyKind: (
            {"policy_name": name, "document": policy("s3:*")},
            {"document": policy(["admin:List*", "iam:GetRole", "sts:AssumeRole"]), **tags},
        ),
        IamRoleKind: (
            {"role": name, "trust_policy": trusting("root"), "max_session_s": 3600},
            {"trust_policy": trusting([f"user/{shared}"]), "max_session_s": 7200}
            | {"description": "Deploys", "boundary": shared, **grants, **tags},
        ),
        OidcProviderKind: (
            {"url": f"https://{name}.example.com/realm"},
            {"client_ids": ["a", "b"], "thumbprints": ["a" * 40], **tags},
        ),
        IamUserKind: ({"user": name, "key_count": 0}, {"boundary": shared, **grants, **tags}),
    }[kind]
    return plain, plain | more


@pytest.mark.parametrize("kind_type", KINDS)
def test_every_attribute_is_applied_compared_and_removed(kind_type, connection, name, shared):
    kind = kind_type(connection)
    plain, full = variants(kind_type, name, shared)
    everything = {key: Effect.UPDATE for key in full if full[key] != plain.get(key)}

    identifier, state = kind.create(full)
    assert drift(kind, identifier, state, full) == {}
    assert kind.diff(state, plain) == everything

    edited = kind.update(identifier, state, plain)
    assert drift(kind, identifier, edited, plain) == {}
    assert drift(kind, identifier, state, full) == everything

    assert kind.create(full) == (identifier, state)
    assert drift(kind, identifier, state, full) == {}
    for _ in range(2):
        kind.delete(identifier, state)
        assert kind.read(identifier, state, full) is None


@pytest.mark.parametrize("kind_type", KINDS)
def test_a_record_of_somebody_else_is_left_alone(kind_type, connection, iam, name):
    kind, (inputs, _) = kind_type(connection), variants(kind_type, name, "")
    account = f"arn:aws:iam::{iam.account_id}"
    noun, created, named = {
        IamGroupKind: ("group", {"GroupName": name}, {"GroupName": name}),
        IamUserKind: ("user", {"UserName": name}, {"UserName": name}),
        IamRoleKind: (
            "role",
            {"RoleName": name, "AssumeRolePolicyDocument": json.dumps(trusting(iam.account_id))},
            {"RoleName": name},
        ),
        IamPolicyKind: (
            "policy",
            {"PolicyName": name, "PolicyDocument": json.dumps(policy("s3:*"))},
            {"PolicyArn": f"{account}:policy/{name}"},
        ),
        OidcProviderKind: (
            "open_id_connect_provider",
            {"Url": inputs.get("url")},
            {"OpenIDConnectProviderArn": f"{account}:oidc-provider/{name}.example.com/realm"},
        ),
    }[kind_type]
    iam.call(f"create_{noun}", **created)
    identifier = inputs.get("url", name)

    with pytest.raises(ResourceRefused, match="not created by a stack"):
        kind.create(inputs)
    assert kind.read(identifier, inputs, inputs) is None
    kind.delete(identifier, inputs)

    assert iam.call_if_exists(f"delete_{noun}", **named) is not None


def test_a_name_that_differs_only_in_case_is_not_adopted(connection, name):
    kind = IamGroupKind(connection)
    kind.create({"group": name})

    with pytest.raises(ResourceRefused, match="differs only in case"):
        kind.create({"group": name.upper()})
    kind.delete(name, {})


def test_an_inline_policy_that_was_added_by_hand_is_removed(connection, iam, name):
    kind, inputs = IamGroupKind(connection), {"group": name}
    _, state = kind.create(inputs)
    document = json.dumps(policy("s3:*"))
    iam.call("put_group_policy", GroupName=name, PolicyName="extra", PolicyDocument=document)

    assert drift(kind, name, state, inputs) == {"policy": Effect.UPDATE}
    kind.update(name, state, inputs)

    assert iam.call("list_group_policies", GroupName=name)["PolicyNames"] == []
    kind.delete(name, state)


def test_a_policy_can_be_edited_more_often_than_it_has_versions(connection, iam, shared):
    kind = IamPolicyKind(connection)
    for number in range(7):
        inputs = {"policy_name": shared, "document": policy("s3:*") | {"Id": f"edit{number}"}}
        state = kind.update(shared, {}, inputs)

    versions = iam.list_all("list_policy_versions", "Versions", PolicyArn=state["arn"])
    assert [version["VersionId"] for version in versions] == ["v8", "v7", "v6", "v5", "v4"]


def test_a_policy_that_is_in_use_is_not_deleted(connection, iam, shared):
    arn = f"arn:aws:iam::{iam.account_id}:policy/rucket-stack/{shared}"
    iam.call("put_user_permissions_boundary", UserName=shared, PermissionsBoundary=arn)

    with pytest.raises(ResourceRefused, match="still in use"):
        IamPolicyKind(connection).delete(shared, {})


def test_undeclared_attachments_of_a_user_stay_until_they_are_declared(connection, iam, shared):
    kind, inputs = IamUserKind(connection), {"user": shared, "key_count": 0}
    iam.call("attach_user_policy", UserName=shared, PolicyArn=BUILT_IN)

    state = kind.update(shared, inputs, inputs)
    assert drift(kind, shared, state, inputs) == {}
    assert iam.call("list_attached_user_policies", UserName=shared)["AttachedPolicies"]

    assert kind.diff(state, inputs | {"policies": []}) == {"policies": Effect.UPDATE}
    kind.update(shared, state, inputs | {"policies": []})
    assert iam.call("list_attached_user_policies", UserName=shared)["AttachedPolicies"] == []


@pytest.mark.parametrize("worker_count", [1, 2])
def test_roles_may_trust_each_other_and_themselves(connection, name, worker_count):
    kind, names = IamRoleKind(connection), [f"{name}-a", f"{name}-b"]
    trust = trusting([f"role/{each}" for each in names])
    roles = [{"role": each, "trust_policy": trust, "max_session_s": 3600} for each in names]

    with ThreadPoolExecutor(worker_count) as pool:
        created = list(pool.map(kind.create, roles))

    for (identifier, state), inputs in zip(created, roles, strict=True):
        assert drift(kind, identifier, state, inputs) == {}
    for identifier, state in created:
        kind.delete(identifier, state)


def test_a_role_waits_for_a_user_that_it_trusts_by_arn(connection, iam, name, monkeypatch):
    users, roles = IamUserKind(connection), IamRoleKind(connection)
    waits = []

    def create_user(_seconds):
        waits.append(users.create({"user": name, "key_count": 0}))

    monkeypatch.setattr(role, "time", SimpleNamespace(sleep=create_user))
    trust = trusting(f"arn:aws:iam::{iam.account_id}:user/rucket-stack/{name}")
    inputs = {"role": name, "trust_policy": trust, "max_session_s": 3600}

    _, state = roles.create(inputs)

    assert (len(waits), drift(roles, name, state, inputs)) == (1, {})
    roles.delete(name, state)
    users.delete(name, {})
