"""A request that changes nothing in a region that is cut off still counts when the regions meet."""

import json
import random
from base64 import b64encode
from dataclasses import replace
from hashlib import md5

import pytest

from tests.unit.service.geo.requests.clients import (
    gateways,
    isolate,
    meet,
    policy,
    public,
    reading,
)

BOTH, OPEN = {"open", "secret"}, {"open"}
APP = {"UserName": "app"}
DENY_SECRET = reading("secret", "Deny", Principal="*")


async def put_inline(region, prefix, name="p0"):
    await region.iam.PutUserPolicy(**APP, PolicyName=name, PolicyDocument=policy(reading(prefix)))


async def readable_in(regions, key=None):
    found = [await each.readable(key) for each in regions]
    assert all(each == found[0] for each in found), found
    return found[0]


async def test_rolling_back_a_bucket_policy_ends_the_wide_access(sites):
    regions = eu, us, _ = await gateways(sites, "eu", "us", "ap")
    await eu.do("PUT /site?policy", public("open"))
    await isolate(us, *{*regions} - {us})
    await eu.do("PUT /site?policy", public(""))
    await us.do("PUT /site?policy", public("open"))
    await meet(*regions)

    assert await readable_in(regions) == OPEN
    assert [each.conflicts() for each in regions] == [[("site", "policy", "both-apply", "us")]] * 3


async def test_repeating_a_bucket_policy_does_not_undo_its_deletion(sites):
    regions = eu, us = await gateways(sites)
    await eu.do("PUT /site?policy", public(""))
    await isolate(eu, us)
    await eu.do("DELETE /site?policy")
    await us.do("PUT /site?policy", public(""))
    await meet(eu, us)

    assert await readable_in(regions) == set()


@pytest.mark.parametrize(("prefix", "readable"), [("", BOTH), ("open", OPEN)])
async def test_storing_either_value_again_resolves_the_conflict(sites, prefix, readable):
    regions = eu, us = await gateways(sites)
    await eu.do("PUT /site?policy", public("open"))
    await isolate(eu, us)
    await eu.do("PUT /site?policy", public(""))
    await us.do("PUT /site?policy", public("open"))
    await meet(eu, us)
    await us.do("PUT /site?policy", public(prefix))

    assert await readable_in(regions) == readable
    assert eu.conflicts() == us.conflicts() == []


async def test_a_repetition_that_resolves_a_conflict_does_not_undo_a_newer_revocation(sites):
    regions = eu, us = await gateways(sites)
    await isolate(eu, us)
    await us.do("PUT /site?policy", public("open"))
    await eu.do("PUT /site?policy", public(""))
    await meet(eu, us)
    assert eu.conflicts() == [("site", "policy", "overwritten", "us")]
    await isolate(eu, us)
    await eu.do("DELETE /site?policy")
    await us.do("PUT /site?policy", public(""))
    await meet(eu, us)

    assert await readable_in(regions) == set()


async def test_deleting_a_missing_policy_ends_its_grants_and_keeps_its_denials(sites):
    regions = eu, us = await gateways(sites)
    key = await eu.new_user("app", policy(reading()))
    await isolate(eu, us)
    await eu.do("PUT /site?policy", policy(reading(Principal="*"), DENY_SECRET))
    await us.do("DELETE /site?policy")
    await meet(eu, us)

    assert (await readable_in(regions), await readable_in(regions, key)) == (set(), OPEN)


async def test_deleting_a_missing_default_encryption_takes_effect(sites):
    eu, us = await gateways(sites)
    await eu.do("DELETE /site?encryption")
    before = eu.region.bucket("site").configurations.get("encryption")
    await isolate(eu, us)
    await eu.region.configure("encryption", b"another default", bucket="site")
    await us.do("DELETE /site?encryption")
    await meet(eu, us)

    assert eu.region.bucket("site").configurations.get("encryption") == before


def _expiry(days):
    rule = f"<Status>Enabled</Status><Filter/><Expiration><Days>{days}</Days></Expiration>"
    return f"<LifecycleConfiguration><Rule><ID>old</ID>{rule}</Rule></LifecycleConfiguration>"


async def test_rolling_back_an_expiry_rule_stops_the_shorter_rule(sites):
    regions = eu, us = await gateways(sites)

    async def store(region, days):
        digest = b64encode(md5(_expiry(days).encode(), usedforsecurity=False).digest()).decode()
        await region.do("PUT /site?lifecycle", _expiry(days), content_md5=digest)

    async def expire():
        responses = [await each.do("HEAD /site/open") for each in regions]
        return ["x-amz-expiration" in each.headers for each in responses]

    await store(eu, 365)
    await isolate(eu, us)
    await store(eu, 1)
    await store(us, 365)
    await meet(eu, us)
    assert (await expire(), eu.conflicts()) == (
        [False] * 2,
        [("site", "lifecycle", "both-apply", "us")],
    )

    await store(eu, 365)
    assert (await expire(), eu.conflicts()) == ([True] * 2, [])


async def test_the_last_change_wins_and_the_other_is_listed(sites):
    regions = eu, us = await gateways(sites)
    key = await eu.new_user("app")
    await isolate(eu, us)
    await put_inline(us, "secret")
    await put_inline(eu, "open")
    await meet(eu, us)

    assert await readable_in(regions, key) == OPEN
    assert eu.conflicts() == us.conflicts() == [("app", "inline-policy p0", "overwritten", "us")]
    await put_inline(us, "open")
    assert eu.conflicts() == us.conflicts() == []


async def test_changes_on_healthy_links_and_equal_changes_are_no_conflicts(sites):
    eu, us = await gateways(sites)
    await eu.new_user("app")
    for region, prefix in ((eu, ""), (us, "open"), (eu, "open"), (us, "")):
        await region.do("PUT /site?policy", public(prefix))
        await put_inline(region, prefix)
    await isolate(eu, us)
    for region in (eu, us):
        await region.do("PUT /site?policy", public("secret"))
    await meet(eu, us)

    assert eu.conflicts() == us.conflicts() == []


async def test_a_service_key_is_no_conflict_although_regions_seal_it_differently(sites):
    eu, us = await gateways(sites)
    us.region.site.gateway = replace(
        us.region.site.gateway, settings=replace(us.context.settings, sealing_key=b"u" * 32)
    )
    await eu.do("POST /_admin/v1/service-keys", "{}")

    assert eu.conflicts() == us.conflicts() == []


async def test_a_rollback_and_a_revocation_of_two_policies_both_hold(sites):
    regions = eu, us = await gateways(sites)
    key = await eu.new_user("app", policy(reading("open")), policy(reading()))
    await isolate(eu, us)
    await put_inline(eu, "", "p0")
    await put_inline(eu, "open", "p1")
    await put_inline(us, "open", "p0")
    await put_inline(us, "", "p1")
    await meet(eu, us)

    assert await readable_in(regions, key) == OPEN


async def _join_group(region):
    await region.iam.AddUserToGroup(**APP, GroupName="readers")


async def _leave_group(region):
    body = {"group": "readers", "members": ["app"], "isRemove": True}
    await region.minio("PUT update-group-members", json.dumps(body))


def _set_policies(names):
    request = f"PUT set-user-or-group-policy?policyName={names}&userOrGroup=app&isGroup=false"
    return lambda region: region.minio(request)


def _create_policy(prefix):
    return lambda region: region.minio("PUT add-canned-policy?name=own", policy(reading(prefix)))


GRANTS_AND_WITHDRAWALS = {
    "membership": (_join_group, _leave_group),
    "built-in policy": (_set_policies("own,readonly"), _set_policies("own")),
    "managed policy": (_set_policies("own,wide"), _set_policies("own")),
    "policy document": (_create_policy(""), _create_policy("open")),
    "tag": (
        lambda region: region.iam.TagUser(**APP, Tags=[{"Key": "team", "Value": "hr"}]),
        lambda region: region.iam.UntagUser(**APP, TagKeys=["team"]),
    ),
}


@pytest.mark.parametrize("is_cut", [False, True], ids=["healthy", "outage"])
@pytest.mark.parametrize("kind", GRANTS_AND_WITHDRAWALS)
async def test_withdrawing_access_through_another_region_takes_effect(sites, kind, is_cut):
    regions = eu, us = await gateways(sites)
    condition = {"StringEquals": {"aws:PrincipalTag/team": "hr"}}
    key = await eu.new_user("app", policy(reading(Condition=condition)))
    await eu.iam.CreateGroup(GroupName="readers")
    wide = policy(reading())
    await eu.iam.PutGroupPolicy(GroupName="readers", PolicyName="all", PolicyDocument=wide)
    await eu.iam.new_policy("wide", wide)
    await _create_policy("open")(eu)
    await _set_policies("own")(eu)
    grant, withdraw = GRANTS_AND_WITHDRAWALS[kind]
    await isolate(eu, *[us] * is_cut)
    await grant(eu)
    assert await eu.readable(key) == BOTH
    await withdraw(us)
    await meet(eu, us)

    assert await readable_in(regions, key) == OPEN
    assert [each[2] for each in eu.conflicts()] == ["both-apply"] * is_cut
    await grant(eu)
    assert await readable_in(regions, key) == BOTH
    assert eu.conflicts() == us.conflicts() == []


async def test_a_reformatted_policy_does_not_undo_a_revocation(sites):
    regions = eu, us = await gateways(sites)
    key = await eu.new_user("app", policy(reading()))
    await eu.do("PUT /site?policy", public(""))
    await isolate(eu, us)
    await eu.do("DELETE /site?policy")
    await eu.iam.DeleteUserPolicy(**APP, PolicyName="p0")
    await us.do("PUT /site?policy", public("") + "\n")
    indented = json.dumps(json.loads(policy(reading())), indent=2, sort_keys=True)
    await us.iam.PutUserPolicy(**APP, PolicyName="p0", PolicyDocument=indented)
    await meet(eu, us)

    assert (await readable_in(regions), await readable_in(regions, key)) == (set(), set())


async def test_a_new_version_with_the_same_document_does_not_undo_a_revocation(sites):
    regions = eu, us = await gateways(sites)
    key, arn = await eu.new_user("app"), await eu.iam.new_policy("own", policy(reading()))
    await eu.iam.AttachUserPolicy(**APP, PolicyArn=arn)

    async def add_version(region, prefix):
        document = policy(reading(prefix))
        await region.iam.CreatePolicyVersion(
            PolicyArn=arn, PolicyDocument=document, SetAsDefault=True
        )

    await isolate(eu, us)
    for region, prefix in ((eu, "open"), (us, ""), (us, "")):
        await add_version(region, prefix)
    await meet(eu, us)
    assert await readable_in(regions, key) == OPEN
    await add_version(us, "")
    assert (await readable_in(regions, key), eu.conflicts()) == (BOTH, [])


@pytest.mark.parametrize("kind", ["membership", "attachment", "inline policy"])
async def test_removing_a_disputed_item_again_resolves_its_conflict(sites, kind):
    regions = eu, us = await gateways(sites)
    key, denial = await eu.new_user("app", policy(reading())), policy(reading("secret", "Deny"))
    await eu.iam.CreateGroup(GroupName="limited")
    await eu.iam.PutGroupPolicy(GroupName="limited", PolicyName="p", PolicyDocument=denial)
    arn = await eu.iam.new_policy("limits", denial)
    add, remove, item, more = {
        "membership": ("AddUserToGroup", "RemoveUserFromGroup", {"GroupName": "limited"}, {}),
        "attachment": ("AttachUserPolicy", "DetachUserPolicy", {"PolicyArn": arn}, {}),
        "inline policy": (
            *("PutUserPolicy", "DeleteUserPolicy"),
            *({"PolicyName": "limits"}, {"PolicyDocument": denial}),
        ),
    }[kind]
    await eu.iam.call(add, **APP, **item, **more)
    await isolate(eu, us)
    await eu.iam.call(remove, **APP, **item)
    await us.iam.call(add, **APP, **item, **more)
    await meet(eu, us)
    assert await readable_in(regions, key) == OPEN

    await us.iam.call(remove, **APP, **item)
    assert (await readable_in(regions, key), eu.conflicts()) == (BOTH, [])
    assert await us.iam.error_of(remove, **APP, **item) == "NoSuchEntity"


async def test_the_conflicts_of_a_deleted_user_are_not_listed(sites):
    eu, us = await gateways(sites)
    await eu.new_user("app", policy(reading("open")))
    await isolate(eu, us)
    await put_inline(eu, "")
    await put_inline(us, "open")
    await meet(eu, us)
    await eu.minio("DELETE remove-user?accessKey=app")
    await meet(eu, us)

    assert eu.conflicts() == us.conflicts() == []


@pytest.mark.parametrize("seed", range(8))
async def test_no_region_allows_more_than_the_last_request(sites, seed):
    """Clients store two policies at random, while regions are isolated and meet at random."""
    chance, regions = random.Random(seed), await gateways(sites, "eu", "us", "ap")
    allowed = {"": BOTH, "open": OPEN, "secret": {"secret"}}
    key = await regions[0].new_user("app")
    for _ in range(4):
        isolated = chance.choice(regions)
        await isolate(isolated, *{*regions} - {isolated})
        for _ in range(chance.randint(1, 4)):
            prefix = chance.choice([*allowed])
            await put_inline(chance.choice(regions), prefix)
        await meet(*regions)
        readable = await readable_in(regions, key)
        assert readable <= allowed[prefix]
        assert readable == allowed[prefix] or regions[0].conflicts()
        assert all(each.conflicts() == regions[0].conflicts() for each in regions)
