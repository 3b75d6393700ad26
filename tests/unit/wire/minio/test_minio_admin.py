"""MinIO's admin API has the permissions, limits and audit records of the APIs that it maps to."""

from __future__ import annotations

import asyncio
import cProfile
import json
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any

import pytest

from rucket.model.errors import InvalidArgument, SlowDown
from rucket.service.identity import iam
from rucket.service.minio import payload_encryption
from rucket.service.minio import users as minio_users
from rucket.service.minio.key_derivation_queue import REQUESTS_PER_USER_MAX, KeyDerivationQueue
from rucket.service.minio.payload_encryption import RANDOM_BYTES, Scheme, decrypt, encrypt
from rucket.wire.minio.api import ROUTES
from tests.unit.fakes import ROOT
from tests.unit.in_process_client import Client
from tests.unit.service.sessions.store import Caller, Store, policy, reading
from tests.unit.wire.audited_world import World

if TYPE_CHECKING:
    from collections.abc import Iterator

_PREFIX = "/minio/admin/v3/"
_SECRET = "a-secret-key"
_IAM = {"Action": "iam:*", "Resource": "*"}
_CHOOSE = {"Action": "admin:ChooseAccessKey", "Resource": "*"}


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[Store]:
    monkeypatch.setattr(payload_encryption, "_ARGON2_MEMORY_KIB", 32)
    with asyncio.Runner() as runner:
        created = Store(runner)
        yield created
        created.node.tasks.close()


def _call(caller: Caller, request: str, body: object = None) -> Any:
    """Returns the decoded response, or the code of an error."""
    method, target = request.split()
    route = ROUTES[f"{method} {target.partition('?')[0]}"]
    data = b"" if body is None else (body if isinstance(body, str) else json.dumps(body)).encode()
    if route.decrypts:
        data = encrypt(caller.secret, data, bytes(RANDOM_BYTES))
    response = caller.request(method, _PREFIX + target, data).answer
    if response.status >= 300:
        return json.loads(response.body)["Code"]
    data = decrypt(caller.secret, response.body) if route.encrypts else response.body
    return json.loads(data) if data else "ok"


def _add(caller: Caller, name: str, secret: str = _SECRET) -> Any:
    return _call(caller, f"PUT add-user?accessKey={name}", {"secretKey": secret})


def _attach(caller: Caller, name: str, **holder: str) -> Any:
    result = _call(caller, "POST idp/builtin/policy/attach", {"policies": name.split(), **holder})
    return result if isinstance(result, str) else "ok"


def _join(caller: Caller, group: str, *members: str, removes: bool = False) -> Any:
    body = {"group": group, "members": members, "isRemove": removes}
    return _call(caller, "PUT update-group-members", body)


def _user(store: Store, name: str, policy_name: str = "") -> Caller:
    assert _add(store.root, name) == "ok"
    assert not policy_name or _attach(store.root, policy_name, user=name) == "ok"
    return Caller(store, name, _SECRET)


def _service_account(store: Store, user: str, **fields: object) -> Caller:
    body = {"targetUser": user, "accessKey": "service", "secretKey": _SECRET, **fields}
    assert "credentials" in _call(store.root, "PUT add-service-account", body)
    return Caller(store, "service", _SECRET)


@pytest.mark.parametrize(
    ("name", "allowed"),
    [
        ("readonly", {"get"}),
        ("writeonly", {"put"}),
        ("readwrite", {"get", "put", "list"}),
        ("diagnostics", {"info"}),
        ("consoleAdmin", {"get", "put", "list", "info", "add user"}),
    ],
)
def test_the_built_in_policies_match_those_of_minio(
    store: Store, name: str, allowed: set[str]
) -> None:
    ada = _user(store, "ada", name)
    results = {
        "get": ada.get(),
        "put": ada.put(),
        "list": ada.request("GET", "/data").code,
        "info": _call(ada, "GET info"),
        "add user": _add(ada, "other"),
    }
    assert {request for request, result in results.items() if result != "AccessDenied"} == allowed


def test_a_user_who_may_rotate_keys_can_choose_only_their_own_secret(store: Store) -> None:
    def grant(*statements: dict[str, Any]) -> None:
        document = policy(*statements)
        store.root.do("PutUserPolicy", UserName="ada", PolicyName="own", PolicyDocument=document)

    ada, _ = _user(store, "ada", "readonly"), _user(store, "eve")
    rotate = {"Action": ["iam:CreateAccessKey", "iam:DeleteAccessKey"], "Resource": "*"}
    assert _add(ada, "ada", "new-secret") == "AccessDenied"
    grant(rotate, {**_CHOOSE, "Effect": "Deny"})
    assert _add(ada, "ada", "new-secret") == "AccessDenied"
    grant(rotate)
    assert _add(ada, "eve", "new-secret") == "AccessDenied"
    assert _add(_service_account(store, "ada"), "ada", "new-secret") == "AccessDenied"
    grant({**rotate, "Resource": "arn:aws:iam::*:user/${aws:username}"})
    assert _add(ada, "ada", "new-secret") == "ok"
    assert (ada.get(), Caller(store, "ada", "new-secret").get()) == ("SignatureDoesNotMatch", "ok")


@pytest.mark.thorough
def test_no_route_is_open_to_a_requester_without_permissions(store: Store) -> None:
    _user(store, "ada", "readonly")
    _service_account(store, "ada")
    _join(store.root, "ada", "ada")
    _call(store.root, "PUT add-canned-policy?name=ada", reading(""))
    eve = _user(store, "eve")
    for name in ("ada", "missing", "service"):
        names = "accessKey group name user users userOrGroup policyName bucket".split()
        query = "&".join(f"{each}={name}" for each in names) + "&status=disabled&fullRevoke=true"
        body = {"secretKey": _SECRET, "policies": [name], "group": name, "targetUser": name}
        for caller in (eve, store.alice, store.nobody):
            results = {route: _call(caller, f"{route}?{query}", body) for route in ROUTES}
            own = results.pop("GET accountinfo")
            assert own == "AccessDenied" if caller is store.nobody else own["Buckets"] is None
            assert results == dict.fromkeys(results, "AccessDenied")


def test_account_information_shows_only_what_the_requester_may_read(store: Store) -> None:
    for name, reads, objects in (("readwrite", True, 2), ("writeonly", False, 0)):
        info = _call(_user(store, name, name), "GET accountinfo")
        (bucket,) = info["Buckets"]
        assert (info["AccountName"], bucket["objects"]) == (name, objects)
        assert bucket["access"] == {"read": reads, "write": True}
    info = _call(store.root.session(Policy=reading("a/")), "GET accountinfo")
    assert (info["Buckets"], len(info["Policy"]["Statement"])) == (None, 1)


def test_null_fields_count_as_absent(store: Store) -> None:
    body = dict.fromkeys(("accessKey", "secretKey", "policy", "name", "targetUser", "status"))
    key = _call(store.root, "PUT add-service-account", body)["credentials"]
    assert Caller(store, key["accessKey"], key["secretKey"]).get() == "ok"
    assert _call(store.root, "PUT set-bucket-quota?bucket=data", {"size": 9, "rate": None}) == "ok"


def test_a_service_account_can_be_created_disabled(store: Store) -> None:
    assert _service_account(store, "", status="off").get() == "InvalidAccessKeyId"


def test_iam_permissions_do_not_lead_to_admin_actions(store: Store) -> None:
    _user(store, "boss", "consoleAdmin")
    _join(store.root, "bosses")
    _attach(store.root, "consoleAdmin", group="bosses")
    _call(store.root, "PUT set-group-status?group=bosses&status=disabled")
    _call(store.root, "PUT set-user-status?accessKey=boss&status=disabled")
    _call(store.root, "PUT add-canned-policy?name=plain", reading(""))
    assert _add(store.user("bob", policy(_IAM)), "chosen") == "AccessDenied"
    eve = store.user("eve", policy(_IAM, _CHOOSE))
    admin = policy({"Action": "admin:*"})
    results = [
        _attach(eve, "readonly consoleAdmin", user="eve"),
        _call(eve, "PUT set-user-or-group-policy?policyName=consoleAdmin&userOrGroup=eve"),
        _call(eve, "PUT add-canned-policy?name=new", admin),
        _call(eve, "PUT add-canned-policy?name=plain", admin),
        _add(eve, "boss", "another-secret"),
        _join(eve, "bosses", "eve"),
        eve.call("AddUserToGroup", GroupName="bosses", UserName="eve").code,
        _call(eve, "PUT set-group-status?group=bosses&status=enabled"),
        _call(eve, "PUT set-user-status?accessKey=boss&status=enabled"),
        _call(eve, "PUT add-service-account", {"targetUser": ROOT.access_key_id}),
    ]
    assert results == ["AccessDenied"] * len(results)
    assert "policyName" not in _call(store.root, "GET user-info?accessKey=eve")
    assert _add(eve, "plain") == _attach(eve, "readonly", user="plain") == "ok"


def test_managing_keys_and_renaming_groups_does_not_allow_changing_their_status(
    store: Store,
) -> None:
    _user(store, "ada")
    _join(store.root, "team", "ada")
    _call(store.root, "PUT set-user-status?accessKey=ada&status=disabled")
    actions = ["iam:*AccessKey", "iam:UpdateGroup"]
    eve = store.user("eve", policy({"Action": actions, "Resource": "*"}, _CHOOSE))
    results = [
        _call(eve, "PUT set-user-status?accessKey=ada&status=enabled"),
        _add(eve, "ada"),
        _call(eve, "PUT set-group-status?group=team&status=disabled"),
    ]
    assert results == ["AccessDenied"] * len(results)

    _call(store.root, "PUT add-canned-policy?name=desk", policy({"Action": "admin:EnableUser"}))
    desk = _user(store, "desk", "desk")
    assert _call(desk, "PUT set-user-status?accessKey=ada&status=enabled") == "ok"


def test_minio_admin_actions_allow_their_commands_but_no_new_accounts(store: Store) -> None:
    actions = "CreateUser DeleteUser ListUsers GetUser AttachUserOrGroupPolicy".split()
    document = policy({"Action": [f"admin:{each}" for each in actions]})
    assert _call(store.root, "PUT add-canned-policy?name=helpdesk", document) == "ok"
    ada = _user(store, "ada", "helpdesk")
    assert _add(ada, "new") == _attach(ada, "readonly", user="new") == "ok"
    assert _call(ada, "GET list-users")["new"]["policyName"] == "readonly"
    assert _call(ada, "DELETE remove-user?accessKey=new") == "ok"
    assert _call(ada, "GET groups") == "AccessDenied"
    assert ada.request("POST", "/_admin/v1/users", b'{"name": "new"}').answer.status == 403


def test_a_service_account_cannot_replace_the_secret_of_its_user(store: Store) -> None:
    ada = _user(store, "ada", "consoleAdmin")
    assert _add(_service_account(store, "ada"), "ada", "another-secret") == "AccessDenied"
    assert ada.get() == "ok"


def test_adding_a_user_again_changes_only_the_secret(store: Store) -> None:
    ada = _user(store, "ada", "readonly")
    session = ada.session("GetSessionToken")
    assert _add(store.root, "ada") == session.get() == "ok"
    assert _add(store.root, "ada", "short") == "InvalidArgument"
    assert _add(store.root, "ada", "another-secret") == "ok"
    assert (ada.get(), session.get()) == ("SignatureDoesNotMatch", "InvalidToken")
    assert Caller(store, "ada", "another-secret").get() == "ok"


def test_names_that_differ_only_in_case_are_never_merged(store: Store) -> None:
    ada = _user(store, "ada", "readonly")
    _join(store.root, "team", "ada")
    _call(store.root, "PUT add-canned-policy?name=own", reading(""))
    assert _add(store.root, "Ada") == _join(store.root, "Team") == "EntityAlreadyExists"
    assert (
        _call(store.root, "PUT add-canned-policy?name=Own", reading("a")) == "EntityAlreadyExists"
    )
    assert _attach(store.root, "readwrite", user="Ada") == "XMinioAdminNoSuchUser"
    assert _call(store.root, "DELETE remove-user?accessKey=Ada") == "XMinioAdminNoSuchUser"
    assert (ada.get(), ada.put()) == ("ok", "AccessDenied")


@pytest.mark.parametrize(
    ("request_line", "expected"),
    [
        ("DELETE remove-user?accessKey=ada", "ok"),
        ("PUT set-user-status?accessKey=ada&status=disabled", "XMinioAdminNoSuchUser"),
    ],
)
def test_a_user_that_is_deleted_during_a_request_gets_minio_s_response(
    store, monkeypatch, request_line, expected
):
    _user(store, "ada")
    commit = minio_users.commit_user_change

    async def delete_first(context, user, *arguments):
        await iam.remove_access_key(context, user, "ada")
        await iam.delete_iam_user(context, user)
        return await commit(context, user, *arguments)

    monkeypatch.setattr(minio_users, "commit_user_change", delete_first)

    assert _call(store.root, request_line) == expected


def test_a_user_cannot_take_the_id_of_another_key(store: Store) -> None:
    _service_account(store, ROOT.access_key_id)
    for name in ("service", ROOT.access_key_id):
        assert _add(store.root, name) == "EntityAlreadyExists"
    assert _call(store.root, "GET list-users") == {}


def test_disabling_or_removing_a_user_stops_all_of_its_credentials(store: Store) -> None:
    ada = _user(store, "ada", "readonly")
    callers = [ada, _service_account(store, "ada"), ada.session("GetSessionToken")]
    assert _call(store.root, "PUT set-user-status?accessKey=ada&status=disabled") == "ok"
    assert "ok" not in [each.get() for each in callers]
    assert _call(store.root, "PUT set-user-status?accessKey=ada&status=enabled") == "ok"
    assert [each.get() for each in callers[:2]] == ["ok", "ok"]
    _join(store.root, "team", "ada")
    store.root.do("PutUserPolicy", UserName="ada", PolicyName="own", PolicyDocument=reading(""))
    assert _call(store.root, "DELETE remove-user?accessKey=ada") == "ok"
    assert "ok" not in [each.get() for each in callers]
    assert _user(store, "ada").get() == _service_account(store, "ada").get() == "AccessDenied"


def test_concurrent_requests_for_the_same_user_all_succeed(store: Store) -> None:
    document = json.dumps({"secretKey": _SECRET}).encode()
    body = encrypt(ROOT.secret_access_key, document, bytes(RANDOM_BYTES))

    async def scenario() -> list[int]:
        client = Client(store.application, ROOT, store.node.clock.now_ms)
        requests = [client.request("PUT", f"{_PREFIX}add-user?accessKey=ada", body) for _ in "abc"]
        return [response.status for response in await asyncio.gather(*requests)]

    assert store.runner.run(scenario()) == [200] * 3
    assert Caller(store, "ada", _SECRET).get() == "AccessDenied"


def test_a_removal_that_is_not_fully_allowed_changes_nothing(store: Store) -> None:
    ada = _user(store, "ada", "readonly")
    eve = store.user("eve", policy({"Action": "iam:Delete*", "Resource": "*"}))
    assert _call(eve, "DELETE remove-user?accessKey=ada") == "AccessDenied"
    assert ada.get() == "ok"


def test_a_disabled_group_keeps_only_its_denials(store: Store) -> None:
    ada = _user(store, "ada", "readonly")
    denial = {"Effect": "Deny", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/b/*"}
    store.group("team", policy({"Action": "s3:PutObject", "Resource": "*"}, denial))
    _join(store.root, "team", "ada")
    for status, put in (("disabled", "AccessDenied"), ("enabled", "ok")):
        assert _call(store.root, f"PUT set-group-status?group=team&status={status}") == "ok"
        assert _call(store.root, "GET group?group=team")["status"] == status
        assert (ada.put(), ada.get("a/1"), ada.get("b/1")) == (put, "ok", "AccessDenied")
    assert _join(store.root, "team", removes=True) == "XMinioAdminGroupNotEmpty"
    assert _join(store.root, "team", "ada", removes=True) == "ok"
    assert _join(store.root, "team", removes=True) == "ok"
    assert _join(store.root, "new", "missing") == "XMinioAdminNoSuchUser"
    assert _call(store.root, "GET groups") == []


def test_a_policy_can_be_replaced_more_often_than_it_has_versions(store: Store) -> None:
    _call(store.root, "PUT add-canned-policy?name=own", reading("x"))
    ada = _user(store, "ada", "own")
    for prefix in "abababa":
        assert _call(store.root, "PUT add-canned-policy?name=own", reading(prefix)) == "ok"
        assert (ada.get("a/1") == "ok") == (prefix == "a")
    assert _call(store.root, "DELETE remove-canned-policy?name=own") == "XMinioIAMPolicyInUse"
    assert _call(store.root, "PUT set-user-or-group-policy?policyName=writeonly&userOrGroup=ada")
    assert (ada.get(), ada.put()) == ("AccessDenied", "ok")
    assert _call(store.root, "DELETE remove-canned-policy?name=own") == "ok"
    assert _call(store.root, "GET info-canned-policy?name=own") == "XMinioAdminNoSuchPolicy"


def test_a_built_in_policy_can_be_replaced_only_while_it_is_unused(store: Store) -> None:
    _user(store, "ada", "readwrite")
    assert _call(store.root, "PUT add-canned-policy?name=readwrite", reading("a")) == "InvalidInput"
    assert _call(store.root, "PUT add-canned-policy?name=readonly", reading("a")) == "ok"
    bob = _user(store, "bob", "readonly")
    assert (bob.get("a/1"), bob.get("b/1")) == ("ok", "AccessDenied")


def test_a_policy_that_would_change_its_meaning_is_refused(store: Store) -> None:
    condition = {"StringEquals": {"aws:groups": "staff"}}
    document = policy({"Action": "s3:*", "Resource": "*", "Condition": condition})
    assert _call(store.root, "PUT add-canned-policy?name=own", document) == "MalformedPolicy"


def test_a_service_account_keeps_its_policy_until_the_policy_is_replaced(store: Store) -> None:
    _user(store, "ada", "readonly")
    service = _service_account(store, "ada", policy=json.loads(reading("a")))
    update = "POST update-service-account?accessKey=service"
    assert _call(store.root, update, {"newName": "backup"}) == "ok"
    assert (service.get("a/1"), service.get("b/1")) == ("ok", "AccessDenied")
    assert _call(store.root, update, {"newPolicy": {"Version": "", "Statement": None}}) == "ok"
    assert (service.get("b/1"), service.put()) == ("ok", "AccessDenied")


def test_a_session_encrypts_with_its_own_secret(store: Store) -> None:
    session = store.root.session(RoleArn=store.role("admin", policy(_IAM, _CHOOSE)))
    assert _add(session, "ada") == "ok"
    assert [*_call(session, "GET list-users")] == ["ada"]


@pytest.mark.parametrize(
    ("path", "status", "text"),
    [
        ("admin/v4/list-users", 426, "XMinioAdminVersionMismatch"),
        ("admin/v3/pools/list", 501, "rucket cluster remove-node"),
        ("admin/v3/unheard-of", 501, "unheard-of"),
        ("v2/metrics/cluster", 501, "/metrics"),
        ("webrpc", 501, "webrpc"),
    ],
)
def test_other_paths_are_refused_by_name(store: Store, path: str, status: int, text: str) -> None:
    for method in ("GET", "PUT"):
        response = store.root.request(method, f"/minio/{path}").answer
        assert (response.status, text in response.body.decode()) == (status, True)


def test_the_admin_networks_apply(store: Store) -> None:
    store.restart(admin_networks=(ip_network("192.0.2.0/24"),))
    assert _call(store.root, "GET groups") == "AccessDenied"


def test_no_key_is_derived_for_a_stranger(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    derived: list[object] = []
    monkeypatch.setattr(payload_encryption, "decrypt", lambda *given: derived.append(given))
    assert _add(Caller(store, ROOT.access_key_id, "wrong"), "ada") == "SignatureDoesNotMatch"
    assert _add(store.nobody, "ada") == _add(store.alice, "ada") == "AccessDenied"
    assert derived == []


def test_keys_are_derived_one_at_a_time_for_a_bounded_number_of_requests(store: Store) -> None:
    class Threads:
        """Holds each piece of work until the test releases it."""

        promise, spawn = store.node.tasks.promise, store.node.tasks.spawn

        def __init__(self) -> None:
            self.started: asyncio.Queue[asyncio.Event] = asyncio.Queue()

        async def run_blocking(self, work: Any) -> Any:
            self.started.put_nowait(released := asyncio.Event())
            await released.wait()
            return work()

    async def scenario() -> None:
        threads: Any = Threads()
        queue = KeyDerivationQueue(threads)

        async def request(user: str) -> bytes:
            with queue.admitted(user):
                return await queue.run(user.encode)

        waiting = [asyncio.create_task(request("ada")) for _ in range(REQUESTS_PER_USER_MAX)]
        waiting.append(asyncio.create_task(request("bob")))
        released = await threads.started.get()
        with pytest.raises(SlowDown):
            await request("ada")
        waiting.pop(0).cancel()
        for _ in waiting:
            await asyncio.sleep(0)
            assert threads.started.empty()
            released.set()
            released = await threads.started.get()
        released.set()
        assert (await asyncio.gather(*waiting))[-2:] == [b"ada", b"bob"]
        with queue.admitted("ada"):
            pass

    store.runner.run(scenario())


@pytest.mark.usefixtures("store")
@pytest.mark.parametrize("scheme", Scheme)
@pytest.mark.parametrize("size", [0, 16_384, 40_000])
def test_a_body_decrypts_only_in_full_and_with_its_secret(scheme: Scheme, size: int) -> None:
    body = encrypt(_SECRET, bytes(size), bytes(RANDOM_BYTES), scheme)
    assert decrypt(_SECRET, body) == bytes(size)
    first_fragment = body[: min(41 + 16_400, len(body) - 1)]
    for secret, damaged in (("other", body), (_SECRET, first_fragment), (_SECRET, b"")):
        with pytest.raises(InvalidArgument):
            decrypt(secret, damaged)


async def test_the_audit_log_names_the_user_and_omits_the_secret() -> None:
    world = World()
    document = json.dumps({"secretKey": _SECRET}).encode()
    body = encrypt(ROOT.secret_access_key, document, bytes(RANDOM_BYTES))
    await world.root.request("PUT", f"{_PREFIX}add-user?accessKey=ada", body)
    [record], changes = await world.requests(), await world.changes()
    assert record["request"]["operation"] == "MinioAdmin"
    assert record["request"]["parameters"] == {"UserName": "ada"}
    assert {each["request_id"] for each in changes} == {record["request_id"]}
    assert _SECRET not in json.dumps([record, changes])


def test_a_user_is_shown_as_disabled_only_if_no_key_works(store: Store) -> None:
    _user(store, "ada", "readonly")
    service = _service_account(store, "ada")
    store.root.do("UpdateAccessKey", UserName="ada", AccessKeyId="ada", Status="Inactive")
    assert _call(store.root, "GET user-info?accessKey=ada")["status"] == "enabled"
    assert service.get() == "ok"

    _call(store.root, "PUT add-user?accessKey=ada", {"secretKey": _SECRET, "status": "disabled"})

    assert _call(store.root, "GET user-info?accessKey=ada")["status"] == "disabled"
    assert service.get() == "InvalidAccessKeyId"


def test_an_owner_cannot_enable_a_service_account_that_root_disabled(store: Store) -> None:
    ada = _user(store, "ada", "readonly")
    _service_account(store, "ada")
    update = "POST update-service-account?accessKey=service"

    assert _call(store.root, update, {"newStatus": "off"}) == "ok"
    assert _call(ada, update, {"newStatus": "on"}) == "AccessDenied"


@pytest.mark.parametrize(
    "route", ["list-users", "list-canned-policies", "idp/builtin/policy-entities"]
)
def test_a_listing_costs_a_small_and_constant_number_of_calls_for_each_item(store, route):
    def call_count(numbers):
        for number in numbers:
            name, resource = f"item{number}", f"arn:aws:s3:::b{number}/*"
            document = policy({"Action": ["s3:GetObject", "s3:ListBucket"], "Resource": resource})
            assert _call(store.root, f"PUT add-canned-policy?name={name}", document) == "ok"
            store.user(name)
            arn = f"arn:aws:iam::{store.account}:policy/{name}"
            store.root.do("AttachUserPolicy", UserName=name, PolicyArn=arn)
        with cProfile.Profile() as profile:
            assert f"item{numbers[-1]}" in str(_call(store.root, f"GET {route}"))
        return sum(each.callcount for each in profile.getstats())

    small, large = call_count(range(15)), call_count(range(15, 150))

    assert large < min(11 * small, 150 * 2000)
