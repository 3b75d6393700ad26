"""Every route is tried with a narrow user, a Deny and a forbidden network, and must be audited."""

import json
import re
from dataclasses import replace
from ipaddress import ip_network

import pytest

from rucket.service.minio import payload_encryption
from rucket.wire.admin.api import AdminApi
from rucket.wire.app import make_app
from rucket.wire.minio.api import ROUTES
from rucket.wire.s3.extensions.routes import (
    BUCKET_EXTENSIONS,
    OBJECT_EXTENSIONS,
    SERVICE_EXTENSIONS,
)
from rucket.wire.s3.request_audit import RequestAudit
from tests.unit.fakes import ROOT
from tests.unit.wire.audited_world import World
from tests.unit.wire.iam_client import Iam, document
from tests.unit.wire.route_guards import BODIES, GUARDS
from tests.unit.wire.user_below import user_below

_ARN = "arn:aws:s3:::"


@pytest.fixture(autouse=True)
def cheap_key_derivation(monkeypatch):
    monkeypatch.setattr(payload_encryption, "_ARGON2_MEMORY_KIB", 32)


def _rule(action, resource="*", effect="Allow"):
    return {"Effect": effect, "Action": action, "Resource": resource}


_EVERYTHING = _rule(["*", "admin:*"])


async def _world():
    world = World()
    await world.root.request("PUT", "/data")
    await world.root.request("PUT", "/data/k", b"x")
    return world, await user_below(world, ROOT.name)


def _behind_network(world, network):
    settings = replace(world.gateway.settings, admin_networks=(ip_network(network),))
    return replace(world.gateway, settings=settings)


def _client_behind(world, client, network):
    gateway = _behind_network(world, network)
    audit = RequestAudit(gateway, [world.queue], "all")
    return replace(client, application=make_app(gateway, audit=audit))


async def _audited(world, client, guard):
    """Sends a route's request, and returns its audit record."""
    target = re.sub(r"{\w+}", "data", guard.target.replace("{number}", "1"))
    body = json.dumps(BODIES[guard.route]).encode() if guard.route in BODIES else b""
    if guard.api == "minio":
        target = f"/minio/admin/v3/{target}"
        if ROUTES[guard.route].decrypts:
            salt = bytes(payload_encryption.RANDOM_BYTES)
            body = payload_encryption.encrypt(client.user.secret_access_key, body, salt)
    headers = {"x-amz-copy-source": "/data/k"} if "/new" in target else {}
    response = await client.request(guard.method, target, body, headers)
    record = (await world.requests())[-1]
    assert record["request"]["path"] == target.partition("?")[0]
    assert record["result"]["status"] == response.status
    return record


def _refused_action(record):
    return record["decision"]["action"] if record["result"]["status"] == 403 else "none"


async def test_every_route_has_an_entry():
    admin = AdminApi(World().gateway)._application.routes
    routes = {f"{m} {each.path_format}" for each in admin for m in each.methods - {"HEAD"}}
    routes |= {f"{method} /?{name}" for method, name in SERVICE_EXTENSIONS}
    routes |= {f"{method} /data?{name}" for method, name in BUCKET_EXTENSIONS}
    routes |= {f"{method} /data/k?{name}" for method, name in OBJECT_EXTENSIONS}

    assert {each.route.replace("/new", "/k") for each in GUARDS} == routes | ROUTES.keys()


@pytest.mark.thorough
@pytest.mark.parametrize("guard", GUARDS, ids=lambda each: each.route)
async def test_a_route_is_guarded_and_audited(guard):
    world, user = await _world()
    resource = _ARN + guard.resource if guard.resource else "*"

    await user.may(_rule(["s3:*", "admin:*"], [f"{_ARN}other", f"{_ARN}other/*"]))
    narrow = await _audited(world, user.client, guard)
    assert (_refused_action(narrow), narrow["actor"]["name"]) == (guard.action, "worker")

    if guard.action != "none":
        # Permission to list a bucket would be enough for its usage.
        rest = _rule("admin:*") if guard.target == "datausageinfo" else _EVERYTHING
        await user.may(rest, _rule(guard.action, resource, "Deny"))
        denied = await _audited(world, user.client, guard)
        assert _refused_action(denied) == guard.action
        assert denied["decision"]["reason"] == "user_policy_denies"
        assert not guard.resource or denied["decision"]["resource"] == resource

        await user.may(_rule(guard.action, resource))
        assert _refused_action(await _audited(world, user.client, guard)) != guard.action

    await user.may(_EVERYTHING)
    outside = await _audited(world, _client_behind(world, user.client, "192.0.2.0/24"), guard)
    is_closed = guard.api != "s3" or guard.action.startswith("admin:")
    assert (outside["result"]["status"] == 403) == is_closed
    if is_closed and guard.api == "s3":
        assert outside["decision"]["reason"] == "outside_admin_networks"
    inside = await _audited(world, _client_behind(world, user.client, "127.0.0.0/8"), guard)
    assert _refused_action(inside) == "none"


@pytest.mark.parametrize(
    ("denial", "status"),
    [
        (_rule("admin:ImportObjects", f"{_ARN}data/*", "Deny"), 403),
        (_rule("*", f"{_ARN}data/hr/*", "Deny"), 403),
        (_rule("*", f"{_ARN}other/*", "Deny"), 200),
        ({"Effect": "Deny", "Action": "admin:*", "NotResource": f"{_ARN}data"}, 200),
    ],
)
async def test_a_deny_for_some_objects_refuses_the_import_of_their_bucket(denial, status):
    _, user = await _world()
    await user.may(_EVERYTHING, denial)

    assert (await user.client.request("GET", "/data?x-rucket-import-versions")).status == status


async def test_admin_actions_cannot_be_granted_through_iam_from_a_forbidden_network():
    world, _ = await _world()
    iam = Iam(_behind_network(world, "192.0.2.0/24"), ROOT.access_key_id, ROOT.secret_access_key)

    for action, error in (("s3:*", ""), ("admin:*", "AccessDenied")):
        grant = {"PolicyName": "p", "PolicyDocument": document("Allow", action)}
        assert await iam.error_of("PutUserPolicy", UserName="worker", **grant) == error
