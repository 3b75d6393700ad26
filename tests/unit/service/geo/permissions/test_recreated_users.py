"""A grant to a deleted user does not pass to a user who takes the name in another region."""

import json

import pytest

from rucket.model.buckets.configurations import POLICY
from rucket.service.authorization.policy_binding import bind_bucket_policy
from rucket.service.identity import iam
from rucket.service.identity.users import find_requester
from tests.unit.fakes import ROOT
from tests.unit.jobs.regions.restrictions.lanes import connected, deliver_all
from tests.unit.service.sessions.store import READ_ONLY


@pytest.mark.parametrize("is_granted_during_partition", [False, True])
async def test_a_successor_in_another_region_inherits_no_grant(sites, is_granted_during_partition):
    eu, us = await connected(sites, "eu", "us")
    root = find_requester(eu.site.gateway, ROOT.name)
    principal = {"AWS": f"arn:aws:iam::{root.account_id}:user/ann"}
    allow = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*"}
    document = json.dumps({"Statement": [{**allow, "Principal": principal}]}).encode()

    async def create(region):
        user = await iam.create_iam_user(region.site.gateway, root, "ann", "/")
        await iam.attach_policy(region.site.gateway, user, READ_ONLY)
        return user

    async def grant():
        await eu.configure(POLICY, bind_bucket_policy(eu.site.index, document))

    def access():
        name = f"{root.account_id}/ann"
        return [each.allows("secret", find_requester(each.site.gateway, name)) for each in (eu, us)]

    ann = await create(eu)
    if not is_granted_during_partition:
        await grant()
    await deliver_all(eu, us)
    assert access() == [not is_granted_during_partition] * 2

    await iam.detach_policy(us.site.gateway, ann, READ_ONLY)
    await iam.delete_iam_user(
        us.site.gateway, iam.find_iam_user(us.site.gateway, root.account_id, "ann")
    )
    await create(us)
    if is_granted_during_partition:
        await grant()
    await deliver_all(eu, us)
    assert access() == [False, False]

    await grant()
    await deliver_all(eu, us)
    assert access() == [True, True]
