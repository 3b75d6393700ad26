"""GetSignInToken and SignOut."""

import json

from tests.unit.service.sessions.store import (
    HOUR_MS,
    Caller,
    Store,
    has_admin_access,
    policy,
    reading,
    service_key_caller,
)

_EVERYTHING = policy({"Action": "*", "Resource": "*"})


def _sign_in(caller: Caller) -> Caller:
    return caller.session("GetSignInToken")


def _can_create_service_keys(caller: Caller) -> bool:
    return caller.request("POST", "/_admin/v1/service-keys", b"{}").answer.status == 201


def test_the_root_user_keeps_all_permissions_for_twelve_hours(store: Store) -> None:
    session = _sign_in(store.root)

    store.advance(12 * HOUR_MS - 1000)
    assert [session.put(), session.call("ListUsers").code] == ["ok", "ok"]
    assert has_admin_access(session)
    assert _can_create_service_keys(session)
    store.advance(1000)
    assert session.get() == "ExpiredToken"
    assert store.root.call("GetSignInToken", DurationSeconds=43201).code == "ValidationError"


def test_a_user_gains_no_permissions_and_manages_their_own_keys(store: Store) -> None:
    session = _sign_in(store.user("ada", reading("a/")))

    assert [session.get("a/1"), session.get("b/1")] == ["ok", "AccessDenied"]
    assert session.call("ListUsers").code == "AccessDenied"
    assert not has_admin_access(session)
    assert _can_create_service_keys(session)


def test_a_service_key_cannot_escape_its_policy_or_its_expiry(store: Store) -> None:
    ada = store.user("ada", _EVERYTHING)
    narrow = _sign_in(service_key_caller(store.root, policy=json.loads(reading("a/"))))
    expiring = _sign_in(service_key_caller(ada, expiration="2100-01-01T00:00:00Z"))

    assert [narrow.get("a/1"), narrow.get("b/1")] == ["ok", "AccessDenied"]
    assert not has_admin_access(narrow)
    for session in (narrow, expiring):
        assert not _can_create_service_keys(session)
        assert session.call("CreateAccessKey").code == "AccessDenied"


def test_a_session_can_neither_renew_itself_nor_pass_on_key_management(store: Store) -> None:
    session = _sign_in(store.user("ada", _EVERYTHING))

    assert session.call("GetSignInToken").code == "AccessDenied"
    assert not _can_create_service_keys(session.session())
    assert session.session().call("CreateAccessKey").code == "AccessDenied"
    assert session.call("CreateAccessKey").code == "ok"


def test_signing_out_ends_only_that_session_and_those_derived_from_it(store: Store) -> None:
    leaving, staying = _sign_in(store.root), _sign_in(store.root)
    derived = leaving.session()

    leaving.do("SignOut")

    assert [leaving.get(), derived.get(), staying.get()] == ["InvalidToken", "InvalidToken", "ok"]
    assert store.root.call("SignOut").code == "AccessDenied"


def test_a_monitoring_session_is_short_and_can_do_nothing_else(store: Store) -> None:
    role = store.role("powerful", _EVERYTHING)
    session = store.root.session("GetMonitoringToken")

    refusals = [session.get(), session.put(), session.assume(role)]
    actions = "ListUsers", "AssumeRole", "GetSessionToken", "GetMonitoringToken"
    refusals += [session.call(action).code for action in actions]
    assert set(refusals) == {"AccessDenied"}
    assert not has_admin_access(session)
    assert not _can_create_service_keys(session)
    store.advance(HOUR_MS // 4)
    assert session.get() == "ExpiredToken"


def test_only_operators_who_may_sign_in_get_a_monitoring_session(store: Store) -> None:
    viewing = {"Action": "admin:GetOverview", "Resource": "*"}
    ban = {"Effect": "Deny", "Action": "sts:GetSignInToken", "Resource": "*"}
    documents = {"viewer": policy(viewing), "banned": policy(viewing, ban), "app": _EVERYTHING}

    codes = [store.user(*each).call("GetMonitoringToken").code for each in documents.items()]

    assert codes == ["ok", "AccessDenied", "AccessDenied"]
