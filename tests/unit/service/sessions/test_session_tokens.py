"""Tokens cannot be altered, expire on time, and end with their source."""

import json
from dataclasses import replace

import pytest

from rucket.service.identity.service_keys import (
    KeyProperties,
    create_service_key,
    update_service_key,
)
from rucket.service.identity.user_administration import NewAccessKey
from rucket.service.sessions import credentials
from rucket.state.credentials.service_keys import find_service_key
from tests.unit.fakes import ALICE, BOB, NOW_MS, ROOT
from tests.unit.service.sessions.store import ISSUER, Caller, Store, policy, reading

EVERYTHING = policy({"Action": "*", "Resource": "*"})
ENDED = "InvalidToken"


def test_an_altered_token_is_refused(store: Store) -> None:
    session, other = store.root.session(), store.root.session()
    token = session.token
    assert token is not None
    assert session.get() == "ok"
    altered = [
        *(
            token[:at] + ("B" if old == "A" else "A") + token[at + 1 :]
            for at, old in enumerate(token)
        ),
        *(token[:length] for length in (0, 1, 10, 28, 30, len(token) - 1)),
        *(token + end for end in ("=", "A", "!", "A" * 5000)),
        other.token,
    ]

    assert {replace(session, token=each).get() for each in altered} == {ENDED}
    assert replace(session, token="é").get() == ENDED
    assert replace(session, token=None).get() == "InvalidAccessKeyId"
    assert replace(session, secret=other.secret).get() == "SignatureDoesNotMatch"
    assert replace(store.root, token=token).get() == ENDED
    refused = replace(session, token=other.token).call("GetCallerIdentity")
    assert (refused.answer.status, refused.code) == (403, "InvalidClientTokenId")


def test_a_token_survives_a_restart_and_expires_on_time(store: Store) -> None:
    session = store.root.session(DurationSeconds=900)
    store.restart()

    store.node.clock.now_ms = session.expires_ms - 1
    assert session.get() == "ok"
    store.advance(1)
    s3, sts = session.request("GET", "/data/a/1"), session.call("GetCallerIdentity")
    assert (s3.answer.status, s3.code) == (400, "ExpiredToken")
    assert (sts.answer.status, sts.code) == (403, "ExpiredToken")


def test_a_token_is_opened_once(store: Store, monkeypatch: pytest.MonkeyPatch) -> None:
    session, opened, open_token = store.root.session(), [], credentials.open_token
    monkeypatch.setattr(credentials, "open_token", lambda *a: opened.append(a) or open_token(*a))

    assert [session.get(), session.put(), session.get()] == ["ok"] * 3
    assert len(opened) == 1


def _family(store: Store) -> tuple[Caller, list[Caller]]:
    """Returns a user, and one session of each kind that begins with the user's key."""
    ada, role = store.user("ada", EVERYTHING), store.role("reader", reading(""))
    plain = ada.session("GetSessionToken")
    sessions = [plain, ada.session(), ada.session(RoleArn=role), plain.session(RoleArn=role)]
    assert {session.get() for session in sessions} == {"ok"}
    return ada, sessions


def test_deactivating_the_key_ends_its_sessions_for_good(store: Store) -> None:
    ada, sessions = _family(store)
    key = {"UserName": "ada", "AccessKeyId": ada.key}
    store.root.do("UpdateAccessKey", **key, Status="Active")
    assert {session.get() for session in sessions} == {"ok"}

    for status in ("Inactive", "Active"):
        store.root.do("UpdateAccessKey", **key, Status=status)
        assert {session.get() for session in sessions} == {ENDED}
    assert ada.session().get() == "ok"


def test_a_renamed_user_keeps_sessions_and_a_recreated_user_inherits_none(store: Store) -> None:
    ada, sessions = _family(store)
    store.root.do("UpdateUser", UserName="ada", NewUserName="eve")
    assert {session.get() for session in sessions} == {"ok"}

    store.root.do("DeleteAccessKey", UserName="eve", AccessKeyId=ada.key)
    assert {session.get() for session in sessions} == {ENDED}
    store.root.do("DeleteUserPolicy", UserName="eve", PolicyName="own")
    store.root.do("DeleteUser", UserName="eve")
    store.user("ada", EVERYTHING)
    assert {session.get() for session in sessions} == {ENDED}


def test_an_account_that_is_disabled_or_recreated_loses_its_sessions(store: Store) -> None:
    def admin(method: str, path: str, **body: object) -> None:
        result = store.root.request(method, f"/_admin/v1/users{path}", json.dumps(body).encode())
        assert result.answer.status < 300, result.answer.body

    team = Caller(store, "TEAMKEY", "team-secret")
    fields = {"canonical_id": "c" * 64, "access_key_id": team.key, "secret_access_key": team.secret}
    admin("POST", "", name="team", **fields)
    sessions = [team.session(), store.user("ada", owner=team).session()]

    for is_disabled in (True, False):
        admin("PATCH", "/team", disabled=is_disabled)
        assert {each.call("GetCallerIdentity").code for each in sessions} == {
            "InvalidClientTokenId"
        }
    session = team.session()
    assert session.request("GET", "/").code == "ok"
    admin("DELETE", "/team/access-keys/TEAMKEY")
    admin("POST", "/team/access-keys", access_key_id=team.key, secret_access_key=team.secret)
    assert session.request("GET", "/").code == ENDED


def test_a_session_keeps_the_policy_expiry_and_state_of_its_service_key(store: Store) -> None:
    gateway, run = store.gateway, store.runner.run
    key, expires_ms = Caller(store, "SERVICEKEY", "service-secret"), NOW_MS + 1_000_000
    properties = KeyProperties(policy=reading("a/").encode(), expires_ms=expires_ms)
    run(
        create_service_key(
            gateway, ROOT.canonical_id, NewAccessKey(key.key, key.secret), properties
        )
    )

    def switch(*, is_disabled: bool) -> None:
        found = find_service_key(store.node.index, key.key)
        run(update_service_key(gateway, found, KeyProperties(is_disabled=is_disabled), None))

    sessions = [key.session("GetSessionToken"), key.session(Policy=EVERYTHING)]
    switch(is_disabled=False)
    for session in sessions:
        assert [session.get("a/1"), session.get("b/1")] == ["ok", "AccessDenied"]
        assert session.expires_ms == expires_ms
    for is_disabled in (True, False):
        switch(is_disabled=is_disabled)
        assert {session.get() for session in sessions} == {ENDED}
    assert key.session().get() == "ok"


def test_a_new_secret_in_the_settings_ends_the_sessions_of_the_old_secret(store: Store) -> None:
    session = store.root.session()

    store.restart(users=(replace(ROOT, secret_access_key="another-secret"), ALICE, BOB))

    assert session.get() == ENDED


def test_a_new_sealing_key_ends_sessions_but_allows_new_sessions(store: Store) -> None:
    session = store.root.session()

    store.restart(sealing_key=b"n" * 32)

    assert [session.get(), store.root.session().get()] == [ENDED, "ok"]


def test_a_recreated_role_inherits_no_sessions(store: Store) -> None:
    session = store.root.session(RoleArn=store.role("reader"))

    store.root.do("DeleteRole", RoleName="reader")
    store.role("reader", EVERYTHING)

    assert session.get() == ENDED


def test_revoking_a_session_ends_only_it_and_its_descendants(store: Store) -> None:
    _, sessions = _family(store)

    assert store.revoke(access_key_id=sessions[0].key) == 200

    assert [session.get() for session in sessions] == [ENDED, "ok", "ok", ENDED]


def test_revoking_a_user_or_role_needs_no_clock_and_allows_new_sessions(store: Store) -> None:
    store.advance(600_000)
    ada, sessions = _family(store)
    role, bystander = f"arn:aws:iam::{store.account}:role/reader", store.root.session()
    store.advance(-600_000)

    assert store.revoke(role_arn=role) == 200
    assert [session.get() for session in sessions] == ["ok", "ok", ENDED, ENDED]
    sessions.append(ada.session(RoleArn=role))
    assert sessions[-1].get() == "ok"

    assert store.revoke(user=f"{store.account}/ada") == 200
    assert {session.get() for session in sessions} == {ENDED}
    assert [ada.get(), ada.session(RoleArn=role).get(), bystander.get()] == ["ok"] * 3


def test_revoking_a_subject_or_an_issuer(store: Store) -> None:
    ada, eve = (store.sign_in(store.id_token(sub=name)) for name in ("ada", "eve"))
    derived = ada.session()

    assert store.revoke(issuer=ISSUER, subject="ada") == 200
    assert [ada.get(), derived.get(), eve.get()] == [ENDED, ENDED, "ok"]
    assert store.revoke(issuer=ISSUER) == 200
    assert [eve.get(), store.sign_in(store.id_token()).get()] == [ENDED, "ok"]


@pytest.mark.parametrize(
    ("selection", "status"),
    [
        ({}, 400),
        ({"subject": "ada"}, 400),
        ({"issuer": ISSUER, "subject": ""}, 400),
        ({"issuer": "https://typo.example.com"}, 400),
        ({"user": "root", "issuer": ISSUER}, 400),
        ({"access_key_id": ROOT.access_key_id}, 400),
        ({"user": "nobody"}, 404),
        ({"role_arn": "reader"}, 404),
    ],
)
def test_a_revocation_that_would_end_nothing_is_refused(
    store: Store, selection: dict[str, str], status: int
) -> None:
    assert store.revoke(**selection) == status


def test_revoking_everything_ends_all_sessions_and_share_links(store: Store) -> None:
    session, link = store.root.session(), store.root.share()
    assert (session.get(), store.nobody.request("GET", link).code) == ("ok", "ok")
    assert store.revoke(all=True, user=ROOT.name) == 400

    assert store.revoke(all=True) == 200

    assert {session.get(), store.nobody.request("GET", link).code} == {"InvalidToken"}
    assert store.root.session().get() == "ok"


def test_revoking_needs_its_admin_action(store: Store) -> None:
    operator = store.user("operator", policy({"Action": "admin:RevokeSessions", "Resource": "*"}))

    assert store.revoke(store.user("ada", EVERYTHING).session(), user=ROOT.name) == 403
    assert store.revoke(operator.session(), user=ROOT.name) == 200
