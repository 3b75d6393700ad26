"""Users and roles of the root user's account may use the admin routes that their policies name."""

from __future__ import annotations

import json
import re
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import pytest

from rucket.wire.admin import api
from rucket.wire.admin.api import REQUIRED_ACTIONS, ROUTES
from rucket.wire.admin.routing import Deferral
from tests.unit.fakes import ALICE, BOB, ROOT
from tests.unit.in_process_client import Client
from tests.unit.wire.app_setting import Setting
from tests.unit.wire.iam_client import Iam, document
from tests.unit.wire.user_below import user_below

if TYPE_CHECKING:
    from tests.unit.in_process_client import Answer

_READ_ONLY = "arn:aws:iam::aws:policy/RucketAdminReadOnly"
_OPERATOR = "arn:aws:iam::aws:policy/RucketOperator"
_ROUTES = {
    route: action
    for route, action in REQUIRED_ACTIONS.items()
    if "service-keys" not in route and action.startswith("admin:")
}
"""Users may manage their own service keys without an action. `test_service_keys` covers that."""
_READING = {route for route in _ROUTES if route.startswith("GET")} | {
    "POST /_admin/v1/policy/simulate"
}


def _allow(action: str, **more: Any) -> dict[str, Any]:
    return {"Effect": "Allow", "Action": action, "Resource": "*", **more}


def _root_iam(setting: Setting) -> Iam:
    return Iam(setting.node.gateway, ROOT.access_key_id, ROOT.secret_access_key)


async def _send(client: Client, route: str, name: str = "1", **headers: str) -> Answer:
    """Sends a request with a body that no route accepts, so that it changes nothing."""
    method, path = route.split()
    body = b"" if method in ("GET", "DELETE") else b"?"
    return await client.request(method, re.sub(r"{\w+}", name, path), body, headers)


async def _allowed_routes(client: Client, **headers: str) -> set[str]:
    return {route for route in _ROUTES if (await _send(client, route, **headers)).status != 403}


async def _with_managed_policy(setting: Setting, arn: str) -> Client:
    user = await user_below(setting, ROOT.name)
    await _root_iam(setting).AttachUserPolicy(UserName="worker", PolicyArn=arn)
    return user.client


def test_each_route_is_declared_once() -> None:
    assert len(ROUTES) == len(REQUIRED_ACTIONS)


def test_only_the_known_routes_defer_their_authorization() -> None:
    """The generated admin API reference pins the actions, and this test pins the deferrals."""
    for route in ROUTES:
        expected = None
        if route.path.startswith("/_admin/v1/account/"):
            expected = Deferral.ACCOUNT
        elif route.path.startswith("/_admin/v1/service-keys"):
            expected = Deferral.KEY_OWNER
        elif route.path in ("/_geo/resolve", "/_geo/conflicts/restore", "/_geo/conflicts/erase"):
            expected = Deferral.BUCKET_IN_BODY
        assert route.deferral is expected, route


async def test_head_does_not_finish_an_upgrade(monkeypatch):
    finished = []

    async def finish_upgrade(context):
        finished.append(context)

    monkeypatch.setattr(api, "finish_upgrade", finish_upgrade)
    root = Setting().root

    await root.request("HEAD", "/_cluster/upgrade")
    assert not finished

    await root.request("POST", "/_cluster/upgrade")
    assert finished


async def test_head_is_answered_like_get_unless_the_handler_authorizes():
    root = Setting().root
    for route in ROUTES:
        if route.method == "GET":
            path = re.sub(r"{\w+}", "1", route.path_format)
            expected = 405 if route.deferral else (await root.request("GET", path)).status
            assert (await root.request("HEAD", path)).status == expected, path


@pytest.mark.thorough
async def test_an_action_allows_its_own_routes_and_no_others() -> None:
    setting = Setting()
    user = await user_below(setting, ROOT.name)
    for action in set(_ROUTES.values()):
        await user.may(_allow(action))
        expected = {route for route, needed in _ROUTES.items() if needed == action}
        assert await _allowed_routes(user.client) == expected


@pytest.mark.parametrize(
    "statements",
    [
        [_allow("*")],
        [_allow("*:*")],
        [{"Effect": "Allow", "NotAction": "s3:*", "Resource": "*"}],
        [{"Effect": "Allow", "NotAction": "admin:DeleteUser", "Resource": "*"}],
        [_allow("admin:*"), _allow("*", Effect="Deny")],
        [_allow("admin:*"), {"Effect": "Deny", "NotAction": "s3:*", "Resource": "*"}],
        [_allow("admin:*", Condition={"IpAddress": {"aws:SourceIp": "192.0.2.0/24"}})],
    ],
)
async def test_a_policy_that_does_not_name_an_action_or_denies_it_allows_nothing(
    statements: list[dict[str, Any]],
) -> None:
    setting = Setting()
    user = await user_below(setting, ROOT.name)
    await user.may(*statements)
    assert await _allowed_routes(user.client) == set()


async def test_admin_actions_allow_nothing_in_other_accounts() -> None:
    setting = Setting()
    user = await user_below(setting, ALICE.name)
    await user.may(_allow("admin:*"))
    for client in (user.client, setting.alice, setting.nobody):
        assert await _allowed_routes(client) == set()


async def test_the_read_only_policy_changes_nothing_and_reveals_no_secret() -> None:
    setting = Setting()
    created = await setting.root.request("POST", "/_admin/v1/users", b'{"name": "carol"}')
    secrets = [user.secret_access_key for user in (ROOT, ALICE, BOB)]
    secrets.append(json.loads(created.body)["secret_access_key"])
    client = await _with_managed_policy(setting, _READ_ONLY)

    assert await _allowed_routes(client) == _READING
    assert (await client.request("HEAD", "/_cluster/upgrade")).status == 403
    for route in _READING:
        for name in ("carol", ROOT.name):
            body = (await _send(client, route, name)).body.decode()
            assert not any(secret in body for secret in secrets), route


async def test_the_operator_can_reach_neither_credentials_nor_data() -> None:
    setting = Setting()
    await setting.root.request("PUT", "/bucket")
    client = await _with_managed_policy(setting, _OPERATOR)

    changing = await _allowed_routes(client) - _READING

    assert "POST /_cluster/nodes/{name}/maintenance" in changing
    assert not [route for route in changing if re.search("user|key|bucket.*owner|geo", route)]
    assert (await client.request("GET", "/bucket")).status == 403
    for_root = json.dumps({"user": ROOT.name, "name": "more"}).encode()
    assert (await client.request("POST", "/_admin/v1/service-keys", for_root)).status == 403
    assert client.user is not None
    iam = Iam(setting.node.gateway, client.user.access_key_id, client.user.secret_access_key)
    assert await iam.error_of("CreateUser", UserName="more") == "AccessDenied"


async def test_even_all_admin_actions_yield_no_key_of_the_root_user() -> None:
    setting = Setting()
    user = await user_below(setting, ROOT.name)
    await user.may(_allow("admin:*"))
    twin = json.dumps({"name": "twin", "canonical_id": ROOT.canonical_id}).encode()

    for path, body in ((f"/users/{ROOT.name}/access-keys", b"{}"), ("/users", twin)):
        answer = await user.client.request("POST", f"/_admin/v1{path}", body)
        assert 400 <= answer.status < 500, answer.body


async def test_an_iam_administrator_cannot_grant_itself_admin_actions() -> None:
    setting = Setting()
    root = _root_iam(setting)
    user = await root.new_user("ann", document("Allow", "*"))
    inline = {
        "UserName": "ann",
        "PolicyName": "p",
        "PolicyDocument": document("Allow", "admin:*"),
    }
    attachment = {"UserName": "ann", "PolicyArn": _OPERATOR}

    assert await user.error_of("PutUserPolicy", **inline) == "AccessDenied"
    assert await user.error_of("AttachUserPolicy", **attachment) == "AccessDenied"
    granting = document("Allow", "admin:GrantAdminActions")
    await root.PutUserPolicy(UserName="ann", PolicyName="grant", PolicyDocument=granting)
    assert await user.error_of("AttachUserPolicy", **attachment) == ""


@pytest.mark.parametrize(
    ("action", "routes"), [("*", set()), ("admin:GetServerInfo", {"GET /_admin/v1/info"})]
)
async def test_a_session_policy_narrows_the_root_user_to_the_admin_actions_that_it_names(
    action: str, routes: set[str]
) -> None:
    setting = Setting()
    body = await _root_iam(setting).send(
        Action="AssumeRole", RoleSessionName="narrow", Policy=document("Allow", action)
    )
    found = dict(re.findall(r"<(\w+)>([^<]+)<", body.decode()))
    session = replace(
        ROOT, access_key_id=found["AccessKeyId"], secret_access_key=found["SecretAccessKey"]
    )
    client = Client(setting.root.application, session)

    token = {"x-amz-security-token": found["SessionToken"]}
    assert await _allowed_routes(client, **token) == routes
