"""A declaration gives nothing to a namesake that has won its name after a join."""

from dataclasses import replace

import pytest

from rucket.service.declarations.access.watching import CONTESTED
from tests.unit.fakes import ALICE
from tests.unit.service.declarations.declared_store import (
    PLAIN_BUCKET,
    Store,
    group_entry,
    policy_document,
    policy_entry,
    user_entry,
)
from tests.unit.service.replicating_sites import settle


@pytest.fixture
async def stores(sites):
    return [Store(await sites.add(name), name) for name in ("eu", "us")]


async def _add_user(store, name):
    await store.iam.CreateUser(UserName=name)
    key = (await store.iam.CreateAccessKey(UserName=name))["AccessKey"]
    return replace(
        ALICE, access_key_id=key["AccessKeyId"], secret_access_key=key["SecretAccessKey"]
    )


async def test_a_declared_user_that_has_lost_its_name_stays_the_declared_user(stores):
    ours, theirs = stores
    stranger = await _add_user(theirs, "app")
    await ours.start(PLAIN_BUCKET + user_entry())
    await settle(ours.site, theirs.site)

    await ours.start(PLAIN_BUCKET + user_entry())
    assert (await ours.may(stranger), await ours.app_may()) == (False, True)

    await ours.start(PLAIN_BUCKET + user_entry("second-secret", ["readonly"], key="new"))
    assert (await ours.may(stranger), await ours.app_may()) == (False, False)
    assert [await ours.app_may(it, "second-secret", "new") for it in ("GET", "PUT")] == [
        True,
        False,
    ]
    assert await ours.problems() == []

    await ours.start(PLAIN_BUCKET)
    assert not await ours.app_may("GET", "second-secret", "new")


@pytest.mark.parametrize("policy", ["readwrite", "readonly"], ids=["unchanged", "edited"])
async def test_a_foreign_group_gets_no_declared_policy(stores, policy):
    ours, theirs = stores
    stranger = await _add_user(theirs, "stranger")
    await theirs.iam.CreateGroup(GroupName="team")
    await theirs.iam.AddUserToGroup(GroupName="team", UserName="stranger")
    user = PLAIN_BUCKET + user_entry(policies=[], groups=["team"])
    await ours.start(user + group_entry("readwrite"))
    await settle(ours.site, theirs.site)

    await ours.start(user + group_entry(policy))

    assert (await ours.may(stranger), await ours.app_may()) == (False, True)


@pytest.mark.parametrize("more", [[], ["readonly"]], ids=["unchanged", "edited"])
async def test_a_declared_user_gets_no_foreign_policy(stores, more):
    ours, theirs = stores
    await theirs.iam.CreatePolicy(PolicyName="own", PolicyDocument=policy_document("s3:*"))
    text = PLAIN_BUCKET + policy_entry("s3:GetObject")
    await ours.start(text + user_entry(policies=["own"]))
    await settle(ours.site, theirs.site)

    await ours.start(text + user_entry(policies=["own", *more]))

    assert (await ours.app_may(), await ours.app_may("PUT")) == (True, False)
    assert await ours.problems() == [CONTESTED] * 2
