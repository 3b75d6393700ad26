"""A new key works at once with its user's permissions, and escapes none of its restrictions."""

import pytest

from rucket.service.authorization.decision import EMPTY_CONTEXT, Access, decide_action
from rucket.service.identity import user_administration as administration
from rucket.service.identity.service_keys import (
    delete_service_key,
)
from rucket.service.identity.user_administration import NewAccessKey, UserRequest
from rucket.service.identity.users import find_credentials
from rucket.service.minio.users import set_user_disabled
from rucket.service.sessions.assume_role import Caller, get_session_token
from rucket.service.sessions.credentials import resolve_credentials
from rucket.service.sessions.session_requests import SessionRequest
from rucket.state.credentials.service_keys import find_service_key
from rucket.state.grants.pending_grants import pending_grants
from tests.unit.jobs.regions.restrictions.lanes import connected, deliver_all, remove
from tests.unit.state.grants.accounts import (
    ADA,
    NEW,
    OLD,
    USUAL,
    Account,
    add_key,
    change_service_key,
    client,
    listing,
)

each_kind_of_key = pytest.mark.parametrize("is_service_key", [False, True])
each_version = pytest.mark.parametrize("version", [7, 8])


async def set_disabled(account, region, is_disabled):
    await set_user_disabled(region.site.gateway, account.user(region), is_disabled=is_disabled)


@pytest.mark.thorough
@each_version
@pytest.mark.parametrize("path", ["lane", "rescan", "full sync"])
@pytest.mark.parametrize("deactivates", [False, True])
async def test_a_rotated_key_works_behind_a_backlog(sites, version, path, deactivates):
    account = await Account().create(sites, version)
    await add_key(account, NEW)
    if deactivates:
        await account.admin.UpdateAccessKey(**account.key, Status="Inactive")
    else:
        await account.admin.DeleteAccessKey(**account.key)
    await account.send(path)
    assert await client(account.us, NEW).may_list() == USUAL
    assert not await account.remote.may_list()


@each_version
async def test_a_rotated_service_key_works_within_its_policy(sites, version):
    account = await Account().create(sites, version)
    await add_key(account, OLD, is_service_key=True)
    await account.start_backlog()
    await add_key(account, NEW, is_service_key=True, policy=listing("Users").encode())
    old = find_service_key(account.eu.site.index, OLD.access_key_id)
    await delete_service_key(account.eu.site.gateway, old)
    await account.link.run_lane()
    assert await client(account.us, NEW).may_list() == {"Users"}
    assert not await client(account.us, OLD).may_list()
    assert version == 7 or not pending_grants(account.us.site.index)


@each_version
@each_kind_of_key
async def test_a_replaced_secret_works_behind_a_backlog(sites, version, is_service_key):
    account = await Account().create(sites, version)
    await add_key(account, OLD, is_service_key=is_service_key)
    await account.start_backlog()
    replaced = NewAccessKey(OLD.access_key_id, NEW.secret_access_key)
    if is_service_key:
        await change_service_key(account, OLD, replaced.secret_access_key)
    else:
        await add_key(account, replaced)
    await account.link.run_lane()
    assert await client(account.us, replaced).may_list() == USUAL
    assert not await client(account.us, OLD).may_list()


async def test_the_rotated_key_of_a_root_user_works_after_its_region_is_removed(sites):
    regions = eu, us, ap = await connected(sites, "eu", "us", "ap")
    await administration.create_user(eu.site.gateway, UserRequest("tenant"), OLD)
    await deliver_all(*regions)
    await eu.put("backlog")
    await administration.create_access_key(eu.site.gateway, "tenant", NEW)
    await administration.delete_access_key(eu.site.gateway, "tenant", OLD.access_key_id)
    await eu.links["us"].run_lane()
    await us.site.sync_fully(ap.site)
    for region in (us, ap):
        await remove(region, "eu")
        assert find_credentials(region.site.gateway, NEW.access_key_id)
        assert not find_credentials(region.site.gateway, OLD.access_key_id)
        assert not pending_grants(region.site.index)


async def test_a_rescan_sends_a_new_key_before_it_deletes_the_old_key(sites):
    account = await Account().create(sites)
    await add_key(account, NewAccessKey("ZKEY", NEW.secret_access_key))
    await account.admin.DeleteAccessKey(**account.key)
    await account.send("rescan")
    changes = [each for batch in account.link.batches for each in batch.changes]
    key_ids = [each.access_key_id for each in changes if hasattr(each, "secret")]
    assert key_ids[-2:] == ["ZKEY", account.ada.key_id]


@pytest.mark.thorough
@each_version
@each_kind_of_key
@pytest.mark.parametrize("is_key_first", [False, True])
async def test_a_new_key_does_not_use_a_pending_policy(
    sites, version, is_service_key, is_key_first
):
    account = await Account().create(sites, version)
    if is_key_first:
        await add_key(account, NEW, is_service_key=is_service_key)
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Roles"))
    await account.link.run_lane()
    if not is_key_first:
        await add_key(account, NEW, is_service_key=is_service_key)
    account.remote = client(account.us, NEW)
    await account.assert_listings(USUAL, {*USUAL, "Roles"})


@each_kind_of_key
async def test_a_new_key_waits_until_its_user_is_enabled(sites, is_service_key):
    account = await Account().create(sites)
    await set_disabled(account, account.eu, is_disabled=True)
    await account.link.run_lane()
    await set_disabled(account, account.eu, is_disabled=False)
    await add_key(account, NEW, is_service_key=is_service_key)
    account.remote = client(account.us, NEW)
    await account.assert_listings(set(), USUAL)


@each_kind_of_key
async def test_a_new_key_obeys_a_concurrent_restriction_of_its_user(sites, is_service_key):
    account = await Account().create(sites)
    await set_disabled(account, account.us, is_disabled=True)
    await add_key(account, NEW, is_service_key=is_service_key)
    account.remote = client(account.us, NEW)
    await account.assert_listings(set(), set())


async def test_a_new_key_does_not_use_the_permissions_of_a_deleted_namesake(sites):
    eu, us = await connected(sites, "eu", "us")
    await administration.create_user(eu.site.gateway, UserRequest("tenant"), OLD)
    await deliver_all(eu, us)
    await eu.delete("secret")
    await administration.delete_user(eu.site.gateway, "tenant")
    await administration.create_user(eu.site.gateway, UserRequest("tenant"), NEW)
    await eu.links["us"].run_lane()
    assert not any(find_credentials(us.site.gateway, each.access_key_id) for each in (OLD, NEW))
    await eu.links["us"].deliver()
    assert find_credentials(us.site.gateway, NEW.access_key_id)


@pytest.mark.parametrize(
    ("before", "after", "early"),
    [
        ({"is_disabled": True}, {"is_disabled": False}, set()),
        ({"policy": listing("Users").encode()}, {"policy": b""}, {"Users"}),
    ],
)
async def test_a_new_secret_does_not_release_a_widened_service_key(sites, before, after, early):
    account = await Account().create(sites)
    await add_key(account, OLD, is_service_key=True, **before)
    await account.start_backlog()
    await change_service_key(account, OLD, NEW.secret_access_key, **after)
    account.remote = client(account.us, NewAccessKey(OLD.access_key_id, NEW.secret_access_key))
    await account.assert_listings(early, USUAL)


async def test_a_new_key_works_while_the_renaming_of_its_user_is_pending(sites):
    account = await Account().create(sites)
    user_id = account.user(account.eu).canonical_id
    await account.admin.UpdateUser(**ADA, NewUserName="eve")
    await account.link.run_lane()
    key = (await account.admin.CreateAccessKey(UserName="eve"))["AccessKey"]
    await account.link.run_lane()
    new = client(account.us, NewAccessKey(key["AccessKeyId"], key["SecretAccessKey"]))
    assert await new.may_list() == await account.remote.may_list() == USUAL
    assert find_credentials(account.us.site.gateway, new.key_id).requester.user_id == user_id


@each_version
async def test_a_new_key_starts_sessions_without_the_pending_policy(sites, version):
    account = await Account().create(sites, version)
    await account.admin.PutUserPolicy(**ADA, PolicyName="p1", PolicyDocument=listing("Roles"))
    await add_key(account, NEW)
    await account.link.run_lane()
    there, key_id = account.us.site.gateway, NEW.access_key_id

    def access_of(key_id, token, action):
        found = resolve_credentials(there, key_id, token, there.clock.wall_ms())
        return Access(found.requester, action, None, EMPTY_CONTEXT)

    caller = Caller(access_of(key_id, None, "sts:GetSessionToken"), key_id, None)
    session = await get_session_token(there, caller, SessionRequest())
    signed = session.claims.links[-1].access_key_id, session.sealed.token
    assert decide_action(access_of(*signed, "iam:ListUsers"), "*").is_allowed
    assert not decide_action(access_of(*signed, "iam:ListRoles"), "*").is_allowed
