"""A revocation ends everything that it claims to end, and fails if it can end nothing."""

import pytest

from rucket.service.sessions import delegations
from rucket.service.sessions.key_rotation import SessionKeys
from rucket.state.commands import PutEntities
from tests.unit.service.sessions.deferred_work import allow, create_versioned, put_rule, replicate
from tests.unit.service.sessions.store import policy


def is_replicated(store, key):
    assert store.root.request("PUT", f"/own/{key}", b"x").code == "ok"
    replicate(store, "own", key)
    return store.root.request("GET", f"/copy/{key}").code == "ok"


def put_earlier_rule(session):
    """Stores a rule as releases before 0.7.0 did, without the revocations of its session."""

    def without_revocations(*arguments, **fields):
        return delegation_type(*arguments, **fields | {"revocations": ()})

    delegation_type = delegations.Delegation
    with pytest.MonkeyPatch.context() as earlier_release:
        earlier_release.setattr(delegations, "Delegation", without_revocations)
        return put_rule(session)


@pytest.mark.parametrize("put", [put_earlier_rule, put_rule])
def test_revoking_all_sessions_stops_the_rules_that_run_as_a_session(store, put):
    create_versioned(store.root, "own", "copy")
    role = store.role("job", policy(allow("*")))
    assert put(store.root.session(RoleArn=role)) == "ok"
    assert is_replicated(store, "before")

    assert store.revoke(all=True) == 200

    assert not is_replicated(store, "revoked")
    assert put_rule(store.root.session(RoleArn=role)) == "ok"
    assert is_replicated(store, "stored-again")


def test_revoking_all_sessions_spares_the_rules_that_a_user_stored_with_a_key(store):
    create_versioned(store.root, "own", "copy")
    assert put_rule(store.user("ann", policy(allow("*")))) == "ok"

    assert store.revoke(all=True) == 200

    assert is_replicated(store, "after")


def test_a_concurrent_key_rotation_does_not_revive_revoked_sessions(store):
    session = store.root.session()
    key = store.runner.run(store.gateway.singleton(SessionKeys).current())
    assert store.revoke(all=True) == 200

    activation = PutEntities(b"a" * 16, (key.changed(is_active=True),))
    store.runner.run(store.gateway.commits.commit(activation))

    assert session.get() == "InvalidToken"
    assert store.root.session().get() == "ok"


def test_revoking_all_sessions_ends_monitoring_sessions(store):
    def works(caller):
        return caller.call("GetCallerIdentity").code != "InvalidClientTokenId"

    session = store.root.session("GetMonitoringToken")
    assert works(session)

    assert store.revoke(all=True) == 200

    assert not works(session)
    store.advance(1000)
    assert works(store.root.session("GetMonitoringToken"))


def test_revoking_a_mistyped_session_fails(store):
    session = store.root.session()
    mistyped = session.key[:-1] + ("A" if session.key[-1] != "A" else "B")

    assert store.revoke(access_key_id=mistyped) == 404

    assert session.get() == "ok"
    assert store.revoke(access_key_id=session.key) == 200


def test_a_session_whose_id_has_no_checksum_is_still_revoked(store, monkeypatch):
    monkeypatch.setattr("rucket.service.sessions.tokens._id_checksum", lambda _: "AA")
    session = store.root.session()
    monkeypatch.undo()

    store.revoke(access_key_id=session.key)

    assert session.get() == "InvalidToken"


def test_repeating_a_rule_from_before_the_upgrade_makes_it_revocable(store):
    create_versioned(store.root, "own", "copy")
    role = store.role("job", policy(allow("*")))
    for put in (put_earlier_rule, put_rule):
        assert put(store.root.session(RoleArn=role)) == "ok"

    assert store.revoke(role_arn=role) == 200

    assert not is_replicated(store, "revoked")
