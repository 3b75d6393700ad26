"""Disabling a user or a key, or revoking a person's sessions, really ends the access."""

import json

import pytest

from tests.unit.service.sessions.store import ISSUER, Caller, policy, reading

KEYS = "/_admin/v1/service-keys"


def _allow(*actions):
    return policy({"Action": actions, "Resource": "*"})


def _patch(caller, path, **fields):
    return caller.request("PATCH", path, json.dumps(fields).encode()).answer.status


def _set_status(caller, name, **fields):
    return _patch(caller, f"/_admin/v1/account/users/{name}", **fields)


def _service_key(owner, **fields):
    created = json.loads(owner.request("POST", KEYS, json.dumps(fields).encode()).answer.body)
    return Caller(owner.store, created["access_key_id"], created["secret_access_key"])


def test_disabling_a_user_ends_all_credentials_and_enabling_restores_only_the_keys(store):
    user, other = (store.user(name, _allow("*")) for name in ("clerk", "other"))
    key, link, role = _service_key(user), user.share(), store.role("reader", reading(""))
    callers = user, key, key.session(), user.session("GetSignInToken"), user.session(RoleArn=role)

    def working():
        codes = [*(each.get() for each in callers), store.nobody.request("GET", link).code]
        return [code == "ok" for code in codes]

    assert all(working())
    assert _set_status(store.root, "Clerk", disabled=True) == 200
    assert not any(working())
    assert other.get() == "ok"
    assert _set_status(store.root, "clerk", disabled=False) == 200
    assert working() == [True, True, False, False, False, False]


def test_a_tenants_user_is_disabled_by_the_tenant_or_by_an_administrator(store):
    clerk = store.user("clerk", _allow("iam:UpdateAccessKey"), store.alice)
    account = {"account_id": clerk.do("GetCallerIdentity")["Account"]}
    manager = store.user("manager", _allow("*", "admin:SetUserStatus"))

    for caller in (store.nobody, store.bob, clerk, manager):
        assert _set_status(caller, "clerk", disabled=True, **account) == 403
    for caller in (store.alice, store.user("operator", _allow("admin:UpdateUser"))):
        assert _set_status(caller, "missing", disabled=True, **account) == 404
        for is_disabled in (True, False):
            assert _set_status(caller, "clerk", disabled=is_disabled, **account) == 200
            assert (clerk.call("GetCallerIdentity").code != "ok") == is_disabled


def test_enabling_an_administrator_needs_the_right_to_grant_admin_actions(store):
    store.user("boss", _allow("admin:*"))
    manager = store.user("manager", _allow("iam:*", "admin:SetUserStatus"))

    assert _set_status(store.user("clerk", _allow("*")), "boss", disabled=True) == 403
    assert _set_status(manager, "boss", disabled=True) == 200
    assert _set_status(manager, "boss", disabled=False) == 403


def test_owners_enable_only_the_keys_that_nobody_else_disabled(store):
    for owner in (store.alice, store.user("clerk", _allow("*", "admin:*ServiceKey"))):
        path = f"{KEYS}/{_service_key(owner, disabled=True).key}"
        for caller, is_disabled, status in (
            (owner, False, 200),
            (owner, True, 200),
            (store.root, True, 200),
            (owner, False, 403),
            (owner, True, 200),
            (owner, False, 403),
            (store.root, False, 200),
            (owner, True, 200),
            (owner, True, 200),
            (owner, False, 200),
        ):
            assert _patch(caller, path, disabled=is_disabled) == status


def test_an_owner_who_may_not_create_keys_cannot_widen_a_key(store):
    denial = policy({"Effect": "Deny", "Action": "admin:CreateServiceKey", "Resource": "*"})
    owner = store.user("clerk", denial)
    limits = {"policy": json.loads(reading("a/")), "expiration": "2100-01-01T00:00:00Z"}
    key = _service_key(store.root, user=f"{store.account}/clerk", **limits)

    for change, status in (
        ({"policy": None}, 403),
        ({"policy": json.loads(reading(""))}, 403),
        ({"expiration": None}, 403),
        ({"expiration": "2101-01-01T00:00:00Z"}, 403),
        ({"name": "renamed", **limits}, 200),
        ({"expiration": "2099-01-01T00:00:00Z", "disabled": True}, 200),
        ({"disabled": False}, 403),
    ):
        assert _patch(owner, f"{KEYS}/{key.key}", **change) == status, change


@pytest.mark.parametrize("subject", ["42", "Zoë A", "zoe@example.com"])
def test_sessions_are_revoked_by_subject_user_name_or_email(store, subject):
    token = store.id_token(sub="42", preferred_username="Zoë A", email="zoe@example.com")
    person, other = store.sign_in(token), store.sign_in(store.id_token())

    assert store.revoke(issuer=ISSUER, subject=subject) == 200

    assert [person.get(), other.get(), store.sign_in(token).get()] == ["InvalidToken", "ok", "ok"]


def test_denying_the_sign_in_action_blocks_single_sign_on_only_for_the_console(store):
    store.group(
        "banned", policy({"Effect": "Deny", "Action": "sts:GetSignInToken", "Resource": "*"})
    )
    token = store.id_token(groups=["banned"])

    assert store.exchange(token, SignIn="true") == "AccessDenied"
    assert store.exchange(token) == store.exchange(store.id_token(), SignIn="true") == "ok"


def test_an_account_cannot_activate_through_iam_a_key_that_an_administrator_disabled(store):
    created = [store.alice.do("CreateAccessKey") for _ in range(2)]
    owner, key = (Caller(store, each["AccessKeyId"], each["SecretAccessKey"]) for each in created)

    def set_status(status):
        return owner.call("UpdateAccessKey", AccessKeyId=key.key, Status=status).code

    assert [set_status("Inactive"), set_status("Active")] == ["ok", "ok"]
    assert _patch(store.root, f"{KEYS}/{key.key}", disabled=True) == 200

    assert [set_status("Inactive"), set_status("Active")] == ["ok", "AccessDenied"]
    assert key.call("GetCallerIdentity").code != "ok"


def test_a_user_activates_only_the_access_keys_that_nobody_else_deactivated(store):
    own = "arn:aws:iam::*:user/${aws:username}"
    user = store.user("clerk", policy({"Action": "iam:*AccessKey", "Resource": own}))
    owner = _service_key(user)

    for caller, status, is_active in (
        (owner, "Inactive", False),
        (owner, "Active", True),
        (store.root, "Inactive", False),
        (owner, "Active", False),
        (owner, "Inactive", False),
        (owner, "Active", False),
        (store.root, "Active", True),
        (owner, "Inactive", False),
        (owner, "Active", True),
    ):
        caller.call("UpdateAccessKey", UserName="clerk", AccessKeyId=user.key, Status=status)
        assert (user.call("GetCallerIdentity").code == "ok") == is_active


@pytest.mark.parametrize("is_disabled_by_owner", [False, True])
def test_an_owner_cannot_recreate_a_key_that_an_administrator_disabled(store, is_disabled_by_owner):
    owner = store.user("clerk", _allow("s3:*", "admin:CreateServiceKey"))
    chosen = {"access_key_id": "leaked-key", "secret_access_key": "leaked-secret"}
    key, path = _service_key(owner, **chosen), f"{KEYS}/leaked-key"

    def can_recreate():
        assert owner.request("DELETE", path).code == "ok"
        owner.request("POST", KEYS, json.dumps(chosen).encode())
        return key.get() == "ok"

    assert _patch(owner if is_disabled_by_owner else store.root, path, disabled=True) == 200

    assert can_recreate() == is_disabled_by_owner
    if not is_disabled_by_owner:
        assert _service_key(store.root, user=f"{store.account}/clerk", **chosen).get() == "ok"
        assert can_recreate()


def test_a_deactivated_access_key_cannot_return_as_a_service_key(store):
    user = store.user("clerk", _allow("*", "admin:CreateServiceKey"))
    second = store.root.do("CreateAccessKey", UserName="clerk")
    key = {"UserName": "clerk", "AccessKeyId": second["AccessKeyId"]}
    chosen = {"access_key_id": key["AccessKeyId"], "secret_access_key": second["SecretAccessKey"]}
    store.root.do("UpdateAccessKey", Status="Inactive", **key)
    user.do("DeleteAccessKey", **key)

    assert user.request("POST", KEYS, json.dumps(chosen).encode()).answer.status == 403


def test_revoking_a_subject_that_never_signed_in_is_reported(store):
    person = store.sign_in(store.id_token(sub="42", email="zoe@example.com"))
    store.restart()

    assert store.revoke(issuer=ISSUER, subject="zoe@exmaple.com") == 404

    assert person.get() == "ok"


def test_a_revocation_also_ends_sessions_that_predate_the_record_of_subjects(store, monkeypatch):
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr("rucket.service.sessions.revocation.is_subject", lambda _: False)
        person = store.sign_in(store.id_token())

    assert store.revoke(issuer=ISSUER, subject="ada") == 404

    assert person.get() == "InvalidToken"
