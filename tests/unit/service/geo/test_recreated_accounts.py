"""A new account does not inherit the grants of a deleted account with the same name."""

from rucket.service.identity.user_administration import (
    UserRequest,
    create_user,
    delete_user,
    get_user,
)
from tests.unit.service.replicating_sites import settle


async def create(site):
    user = await create_user(site.gateway, UserRequest("team"), None)
    return user.canonical_id, user.account_id


async def test_a_recreated_account_has_new_ids(sites):
    eu, us = await sites.add("eu"), await sites.add("us")
    ids = []
    for site in (eu, us, eu):
        ids += await create(site)
        await delete_user(site.gateway, "team")
        await settle(eu, us)

    assert len(set(ids)) == 6


async def test_regions_that_recreate_an_account_concurrently_get_one_account(sites):
    eu, us = await sites.add("eu"), await sites.add("us")
    await create(eu)
    await delete_user(eu.gateway, "team")
    await settle(eu, us)

    created = {await create(eu), await create(us)}
    await settle(eu, us)

    users = [get_user(each.gateway, "team") for each in (eu, us)]
    assert len(created) == 1
    assert {(each.canonical_id, each.account_id) for each in users} == created


async def test_an_explicit_canonical_id_restores_an_account(sites):
    eu = await sites.add("eu")
    canonical_id, account_id = await create(eu)
    await delete_user(eu.gateway, "team")

    user = await create_user(eu.gateway, UserRequest("team", canonical_id), None)

    assert user.account_id == account_id
