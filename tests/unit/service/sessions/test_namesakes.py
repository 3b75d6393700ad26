"""A configured user does not inherit the account of a removed user with the same name."""

from dataclasses import replace

import pytest

from rucket.jobs.configured_accounts import record_configured_accounts
from rucket.service.admin.settings_problems import settings_problems
from rucket.service.identity.namesakes import may_record_accounts
from rucket.service.identity.users import derived_account_id
from rucket.service.settings_checks.settings_guard import guard_of
from rucket.state.commands import PutEntities
from rucket.state.iam.configured_accounts import CONFIGURED_ACCOUNT, ConfiguredAccount
from rucket.state.iam.legacy_grants import record_upgrade
from rucket.state.keys.shared_settings import SEALING_KEY
from tests.unit.fakes import ALICE, ROOT
from tests.unit.service.sessions.store import policy

FIRST = replace(ALICE, has_derived_id=True)
NAMESAKE = replace(FIRST, secret_access_key="secret-of-another-alice")


def start(store, *users, **settings):
    """Restarts the server with these users, and returns whether it serves."""
    store.restart(users=(ROOT, *users), **settings)
    store.runner.run(record_configured_accounts(store.gateway))
    return not guard_of(store.gateway).contradictions()


def test_a_namesake_of_a_removed_user_is_refused_with_advice(store):
    assert [start(store, FIRST), start(store)] == [True, True]

    assert [start(store, NAMESAKE), start(store, NAMESAKE)] == [False, False]

    (problem,) = settings_problems(store.gateway)
    assert "auth.users[alice].canonical_id" in problem.summary
    assert ALICE.canonical_id in problem.description


@pytest.mark.parametrize("canonical_id", [ALICE.canonical_id, "f" * 64])
def test_an_explicit_id_takes_over_the_account_or_begins_a_new_one(store, canonical_id):
    assert [start(store, FIRST), start(store)] == [True, True]

    assert start(store, replace(NAMESAKE, canonical_id=canonical_id, has_derived_id=False))

    assert start(store, NAMESAKE) == (canonical_id == ALICE.canonical_id)


def test_a_user_keeps_its_account_through_an_upgrade_a_rotation_and_an_absence(store):
    assert store.alice.request("PUT", "/own").code == "ok"

    assert all([start(store, FIRST), start(store, NAMESAKE), start(store), start(store, NAMESAKE)])


def test_the_buckets_of_a_user_that_an_earlier_release_lost_go_to_no_namesake(store):
    assert store.alice.request("PUT", "/own").code == "ok"

    assert [start(store), start(store, NAMESAKE)] == [True, False]


def test_a_removal_outlasts_a_new_region_name(store):
    assert [start(store, FIRST, region="old"), start(store, region="new")] == [True, True]

    assert not start(store, NAMESAKE, region="newer")


def test_a_user_of_another_region_may_be_added_to_this_region(store):
    assert [start(store, FIRST), start(store)] == [True, True]
    write = CONFIGURED_ACCOUNT.write(ALICE.canonical_id, ConfiguredAccount(b"theirs"), "far")
    store.runner.run(store.gateway.commits.commit(PutEntities(b"w" * 16, (write,))))

    assert start(store, NAMESAKE, other_regions=("far",))


def test_a_server_is_not_ready_until_it_has_recorded_a_removal(store):
    assert start(store, FIRST)
    store.restart(users=(ROOT,), started_at_ms=store.node.clock.now_ms)
    assert not guard_of(store.gateway).allows_restart_of_next_node()

    store.runner.run(record_configured_accounts(store.gateway))

    assert guard_of(store.gateway).allows_restart_of_next_node()


def test_a_node_whose_users_are_not_in_force_records_nothing(store):
    store.restart(users=(ROOT,), shared_values={SEALING_KEY: (b"key",)})

    assert not may_record_accounts(store.gateway.settings, store.node.index)


def _grant_to_alice(store, kind):
    """Grants access to an account in a store that has just been upgraded."""
    record_upgrade(store.node.clock.now_ms << 16, store.node.index)
    account_id = derived_account_id(ALICE.canonical_id)
    if kind == "IAM user":
        store.alice.do("CreateUser", UserName="app")
    elif kind == "ACL":
        headers = {"x-amz-grant-read": f'id="{ALICE.canonical_id}"'}
        assert store.root.request("PUT", "/data?acl", **headers).code == "ok"
    else:
        principal = {
            "account": {"AWS": account_id},
            "ARN": {"AWS": f"arn:aws:iam::{account_id}:root"},
            "canonical ID": {"CanonicalUser": ALICE.canonical_id},
        }[kind]
        grant = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data/*"}
        document = policy(grant | {"Principal": principal}).encode()
        assert store.root.request("PUT", "/data?policy", document).code == "ok"


@pytest.mark.parametrize("kind", ["account", "ARN", "canonical ID", "ACL", "IAM user"])
def test_the_grants_of_a_user_that_an_earlier_release_lost_go_to_no_namesake(store, kind):
    _grant_to_alice(store, kind)

    assert [start(store), start(store, NAMESAKE)] == [True, False]

    assert start(store, replace(NAMESAKE, has_derived_id=False))
    assert start(store, NAMESAKE)


def test_a_policy_that_is_stored_after_the_upgrade_reserves_no_name(store):
    _grant_to_alice(store, "account")
    later_ms = store.node.clock.now_ms + 3_600_000

    assert start(store, started_at_ms=later_ms)
    assert start(store, FIRST, started_at_ms=later_ms)
