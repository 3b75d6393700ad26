"""A revocation holds whatever else other regions change, also during an upgrade and a restore."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import msgspec
import pytest

from rucket.model.errors import ConfigurationError, LimitExceeded
from rucket.model.messages.region_messages import Result
from rucket.ports.index import Table
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.service.identity import iam, user_administration
from rucket.service.identity.user_administration import UserRequest
from rucket.service.identity.users import find_credentials, find_requester
from rucket.state.changes import AccessKeyChange, UserChange
from rucket.state.commands import PutEntities
from rucket.state.iam.user_facts import INACTIVE_KEY, INLINE_POLICY, POLICIES_SIZE_BYTES_MAX
from rucket.state.outcomes import Rejected
from rucket.state.rows import USER, find_user
from rucket.state.rules import user_conversion
from rucket.state.users.user_view import is_converted
from rucket.upgrade.user_conversion import finish_user_conversion
from tests.simulation.product.conflicts.administrators import policy
from tests.simulation.product.conflicts.revocations import identities
from tests.unit.service.old_users import WHOLE_RECORDS, whole_user_records  # noqa: F401
from tests.unit.service.replicating_sites import Site, Sites, settle

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.model.records import User

FULL_ACCESS = "arn:aws:iam::aws:policy/AmazonS3FullAccess"
READ_IAM = "arn:aws:iam::aws:policy/IAMReadOnlyAccess"

pytestmark = pytest.mark.usefixtures("whole_user_records")


@dataclass(frozen=True)
class Team:
    """An account with one IAM user, and an access key of each."""

    user: User
    key_id: str
    root_key_id: str


async def _create_account(site: Site) -> str:
    key = user_administration.new_access_key(site.gateway)
    await user_administration.create_user(site.gateway, UserRequest("team"), key)
    return key.access_key_id


async def _create_user(site: Site, name: str = "app") -> tuple[User, str]:
    root = find_requester(site.gateway, "team")
    assert root is not None
    user = await iam.create_iam_user(site.gateway, root, name, "/")
    return user, (await iam.add_access_key(site.gateway, user)).access_key_id


async def _create_team(site: Site) -> Team:
    root_key_id = await _create_account(site)
    user, key_id = await _create_user(site)
    await iam.attach_policy(site.gateway, user, FULL_ACCESS)
    await iam.put_policy(site.gateway, user, "data", policy("*"))
    return Team(user, key_id, root_key_id)


def _works(site: Site, key_id: str) -> bool:
    return find_credentials(site.gateway, key_id) is not None


def _iam(site: Site, team: Team) -> Any:
    user = find_user(site.index, team.user.name)
    assert user is not None
    return user.iam


def _switch(site: Site, team: Team, *, is_active: bool) -> Awaitable[None]:
    return iam.set_access_key_active(site.gateway, team.user, team.key_id, is_active=is_active)


def _disable(site: Site, *, is_disabled: bool = True) -> Awaitable[object]:
    return user_administration.update_user(
        site.gateway, "team", None, None, is_disabled=is_disabled
    )


def _is_locked_out(site: Site, team: Team) -> bool:
    return not _works(site, team.key_id)


REVOCATIONS: dict[
    str, tuple[Callable[[Site, Team], Awaitable[object]], Callable[[Site, Team], bool]]
] = {
    "key deactivated": (lambda site, team: _switch(site, team, is_active=False), _is_locked_out),
    "key deleted": (
        lambda site, team: iam.remove_access_key(site.gateway, team.user, team.key_id),
        _is_locked_out,
    ),
    "policy detached": (
        lambda site, team: iam.detach_policy(site.gateway, team.user, FULL_ACCESS),
        lambda site, team: FULL_ACCESS not in _iam(site, team).managed_policies,
    ),
    "policy deleted": (
        lambda site, team: iam.delete_policy(site.gateway, team.user, "data"),
        lambda site, team: "data" not in _iam(site, team).policies,
    ),
    "policy narrowed": (
        lambda site, team: iam.put_policy(site.gateway, team.user, "data", policy("one")),
        lambda site, team: _iam(site, team).policies["data"] == policy("one"),
    ),
    "policy added": (
        lambda site, team: iam.put_policy(site.gateway, team.user, "deny", policy("one")),
        lambda site, team: "deny" in _iam(site, team).policies,
    ),
    "user moved": (
        lambda site, team: iam.move_iam_user(site.gateway, team.user, "/former/"),
        lambda site, team: _iam(site, team).path == "/former/",
    ),
    "user deleted": (
        lambda site, team: user_administration.delete_user(site.gateway, team.user.name),
        lambda site, team: find_user(site.index, team.user.name) is None,
    ),
    "account disabled": (lambda site, _: _disable(site), _is_locked_out),
    "account deleted": (
        lambda site, _: user_administration.delete_user(site.gateway, "team"),
        lambda site, _: not site.index.scan(Table.USERS, b"", None, 1),
    ),
}
"""How to revoke something, and how to see that it is revoked."""


async def _change_something_else(site: Site, team: Team) -> None:
    await iam.attach_policy(site.gateway, team.user, READ_IAM)
    await user_administration.update_user(site.gateway, "team", "The team", None, is_disabled=False)


def _assert_same(*sites: Site) -> None:
    assert [identities(site.index) for site in sites] == [identities(sites[0].index)] * len(sites)


@pytest.mark.thorough
@pytest.mark.parametrize("revocation", REVOCATIONS)
@pytest.mark.parametrize("other", ["upgraded", "upgraded before it reconnects"])
@pytest.mark.parametrize("first", ["revocation", "other change"])
async def test_a_revocation_survives_a_later_change_in_another_region(
    sites: Sites, revocation: str, other: str, first: str
) -> None:
    """Both changes take effect in both regions, whichever is sent first."""
    revoke, is_revoked = REVOCATIONS[revocation]
    eu, us = await sites.add("eu", WHOLE_RECORDS), await sites.add("us", WHOLE_RECORDS)
    team = await _create_team(eu)
    await settle(eu, us)
    await eu.finish_upgrade()
    if other == "upgraded":
        await us.finish_upgrade()

    await revoke(eu, team)
    await _change_something_else(us, team)
    if other == "upgraded before it reconnects":
        await us.finish_upgrade()
    await settle(*((eu, us) if first == "revocation" else (us, eu)))

    assert [is_revoked(site, team) for site in (eu, us)] == [True, True]
    _assert_same(eu, us)
    if find_user(eu.index, team.user.name) is not None:
        assert READ_IAM in _iam(eu, team).managed_policies


@pytest.mark.parametrize("revocation", REVOCATIONS)
async def test_a_revocation_survives_a_full_sync(sites: Sites, revocation: str) -> None:
    """The region that missed the revocation sends everything first."""
    revoke, is_revoked = REVOCATIONS[revocation]
    eu, us = await sites.add("eu"), await sites.add("us")
    team = await _create_team(eu)
    await eu.sync_fully(us)
    await revoke(eu, team)
    await _change_something_else(us, team)

    await us.sync_fully(eu)
    await eu.sync_fully(us)

    assert [is_revoked(site, team) for site in (eu, us)] == [True, True]
    _assert_same(eu, us)


@pytest.mark.thorough
@pytest.mark.parametrize("revocation", REVOCATIONS)
@pytest.mark.parametrize("version", [WHOLE_RECORDS, 5])
async def test_a_revocation_survives_an_upgrade_and_a_restore(
    sites: Sites, revocation: str, version: int
) -> None:
    """The backup is from a server on its own, which records no times of change."""
    revoke, is_revoked = REVOCATIONS[revocation]
    source, target = await sites.add(version=version), await sites.add()
    team = await _create_team(source)
    await revoke(source, team)
    before = identities(source.index)

    await target.restore(source)
    await source.finish_upgrade()

    for site in (source, target):
        assert is_revoked(site, team)
        assert identities(site.index) == before
        assert site.problems() == []


async def test_a_key_can_be_switched_in_either_region(sites: Sites) -> None:
    """A region that has seen a deactivation can undo it."""
    eu, us = await sites.add("eu"), await sites.add("us")
    team = await _create_team(eu)
    await settle(eu, us)

    for number, site in enumerate((eu, us, us, us, us, eu, eu, eu, us, us)):
        await _switch(site, team, is_active=number % 2 == 1)
        await settle(eu, us)
        assert [_works(each, team.key_id) for each in (eu, us)] == [number % 2 == 1] * 2


async def test_a_repeated_revocation_counts_and_a_repeated_grant_does_not(sites: Sites) -> None:
    """Neither changes anything in the region that receives the request."""
    eu, us = await sites.add("eu"), await sites.add("us")
    team = await _create_team(eu)
    await _switch(eu, team, is_active=False)
    await settle(eu, us)

    await _switch(eu, team, is_active=True)
    await iam.detach_policy(eu.gateway, team.user, FULL_ACCESS)
    await _switch(us, team, is_active=False)
    await iam.attach_policy(us.gateway, team.user, FULL_ACCESS)
    await settle(eu, us)

    assert _is_locked_out(eu, team)
    assert _iam(eu, team).managed_policies == ()
    _assert_same(eu, us)


async def test_a_recreated_user_inherits_nothing(sites: Sites) -> None:
    """The other region learns of the deletion and the creation in one message."""
    eu, us = await sites.add("eu"), await sites.add("us")
    team = await _create_team(eu)
    await settle(eu, us)
    await user_administration.delete_user(eu.gateway, team.user.name)
    user, key_id = await _create_user(eu)
    await _change_something_else(us, team)

    await settle(eu, us)

    for site in (eu, us):
        assert (_works(site, team.key_id), _works(site, key_id)) == (False, True)
        assert find_user(site.index, user.name).canonical_id == user.canonical_id  # type: ignore[union-attr]
        assert (_iam(site, team).policies, _iam(site, team).managed_policies) == ({}, ())
    _assert_same(eu, us)


@pytest.mark.parametrize("is_deletion_first", [True, False])
async def test_a_recreated_account_gets_no_keys_or_users_of_the_deleted_one(
    sites: Sites, *, is_deletion_first: bool
) -> None:
    """It has the same id, and the other region added them after the deletion."""
    eu, us = await sites.add("eu"), await sites.add("us")
    await _create_team(eu)
    await settle(eu, us)
    await user_administration.delete_user(eu.gateway, "team")
    new_key_id = await _create_account(eu)
    late_key = user_administration.new_access_key(us.gateway)
    await user_administration.create_access_key(us.gateway, "team", late_key)
    await _create_user(us, "late")

    await settle(*((eu, us) if is_deletion_first else (us, eu)))

    for site in (eu, us):
        assert [key for key, _ in site.index.scan(Table.ACCESS_KEYS, b"", None, 9)] == [
            new_key_id.encode()
        ]
        assert [key for key, _ in site.index.scan(Table.USERS, b"", None, 9)] == [b"team"]


async def test_a_user_that_came_back_before_the_upgrade_keeps_working(sites: Sites) -> None:
    """It may be in use again, so neither the conversion nor a restore removes it."""
    eu, us = await sites.add("eu", WHOLE_RECORDS), await sites.add("us", WHOLE_RECORDS)
    team = await _create_team(eu)
    await settle(eu, us)
    await user_administration.delete_user(eu.gateway, team.user.name)
    await _change_something_else(us, team)
    await settle(eu, us)
    key_id = (await iam.add_access_key(eu.gateway, team.user)).access_key_id
    restored = await sites.add()

    await restored.restore(eu)
    for site in (eu, us):
        await site.finish_upgrade()
    for site in (eu, us):
        await iam.move_iam_user(site.gateway, team.user, "/other/")
        await settle(eu, us)

    assert [_works(site, key_id) for site in (eu, us, restored)] == [True] * 3


@pytest.mark.parametrize("is_recreated", [False, True])
async def test_a_key_that_overtakes_its_user_is_not_lost(
    sites: Sites, *, is_recreated: bool
) -> None:
    """A full sync that has passed the users sends the key before the log sends both."""
    eu, us = await sites.add("eu"), await sites.add("us")
    if is_recreated:
        await _create_account(eu)
        await settle(eu, us)
        await user_administration.delete_user(eu.gateway, "team")
    key_id = await _create_account(eu)

    await eu.send_changes(us, [AccessKeyChange(key_id)])
    await settle(eu, us)

    assert _works(us, key_id)


async def test_a_key_waits_for_a_user_that_is_ahead_of_the_clock(sites: Sites) -> None:
    """The key is older than the last change of its user."""
    eu, us = await sites.add("eu", WHOLE_RECORDS), await sites.add("us", WHOLE_RECORDS)
    key_id = await _create_account(eu)
    now_ms, sites.clock.now_ms = sites.clock.now_ms, sites.clock.now_ms + 60_000
    await _disable(eu)
    sites.clock.now_ms = now_ms

    batch = eu.batch_of([UserChange("team"), AccessKeyChange(key_id)])
    answer = await IncomingChanges(us.gateway).apply(batch)

    assert answer.results == (Result.AHEAD, Result.AHEAD)


async def test_a_deleted_key_leaves_no_state_behind(sites: Sites) -> None:
    """Rotating keys does not grow the user."""
    eu, us = await sites.add("eu"), await sites.add("us")
    team = await _create_team(eu)
    await _switch(eu, team, is_active=False)
    await settle(eu, us)

    await iam.remove_access_key(eu.gateway, team.user, team.key_id)
    await settle(eu, us)

    for site in (eu, us):
        assert INACTIVE_KEY.entities_of(site.index, team.user.canonical_id) == []
        assert _iam(site, team).inactive_access_key_ids == ()


async def test_merged_policies_above_the_limit_can_shrink_but_not_grow(sites: Sites) -> None:
    """The limit also holds for a command whose gateway read the user earlier."""
    eu, us = await sites.add("eu"), await sites.add("us")
    team = await _create_team(eu)
    await settle(eu, us)
    large = policy("x" * (POLICIES_SIZE_BYTES_MAX * 3 // 4))
    await iam.put_policy(eu.gateway, team.user, "eu", large)
    await iam.put_policy(us.gateway, team.user, "us", large)
    await settle(eu, us)

    await iam.put_policy(eu.gateway, team.user, "eu", policy("x" * (POLICIES_SIZE_BYTES_MAX // 2)))
    outcome = await eu.commit(
        PutEntities, (INLINE_POLICY.write(team.user.canonical_id, large, "eu"),)
    )

    assert isinstance(outcome, Rejected)
    assert outcome.code == LimitExceeded.code


async def test_users_are_converted_in_batches_and_work_meanwhile(
    sites: Sites, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No entity is stored before the cluster version rises."""
    monkeypatch.setattr(user_conversion, "USERS_PER_BATCH", 2)
    site = await sites.add(version=WHOLE_RECORDS)
    await _create_account(site)
    users = [await _create_user(site, f"user-{number}") for number in range(5)]
    await iam.set_access_key_active(site.gateway, *users[-1], is_active=False)
    assert site.index.scan(Table.ENTITIES, b"", None, 1) == []

    await site.finish_upgrade()
    assert sum(is_converted(site.index, user.canonical_id) for user, _ in users) == 2
    before = identities(site.index)
    gateway: Any = site.gateway
    converting = finish_user_conversion(
        gateway.tasks, gateway.commits, site.index, gateway.random, lambda: True
    )
    await asyncio.wait_for(converting, 60)

    assert all(is_converted(site.index, user.canonical_id) for user, _ in users)
    assert [_works(site, key_id) for _, key_id in users] == [True] * 4 + [False]
    assert identities(site.index) == before


async def test_a_restore_refuses_a_cluster_that_cannot_store_the_backup(sites: Sites) -> None:
    """Nothing is restored, so that no entity is lost without notice."""
    source, target = await sites.add(), await sites.add(version=WHOLE_RECORDS)
    await _create_team(source)

    with pytest.raises(ConfigurationError, match="needs cluster version 5"):
        await target.restore(source)

    assert identities(target.index) == {}


async def test_verify_finds_a_user_that_contradicts_its_facts(sites: Sites) -> None:
    """Authentication reads only the user's row."""
    site = await sites.add()
    team = await _create_team(site)
    await _switch(site, team, is_active=False)
    active = msgspec.structs.replace(_iam(site, team), inactive_access_key_ids=())

    site.index.put(
        Table.USERS,
        team.user.name.encode(),
        USER.encode(msgspec.structs.replace(team.user, iam=active)),
    )

    assert site.problems() == [
        f"USERS: the user's row does not match the stored attribute user-inactive-key {team.key_id}"
    ]
