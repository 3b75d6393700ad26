"""A grant to a deleted user does not pass to a user who takes the name in another region."""

import json
from dataclasses import replace
from urllib.parse import unquote

import pytest

from rucket.model.buckets.configurations import POLICY
from rucket.policy.requester import Session, SessionKind
from rucket.service.authorization_cache import AuthorizationCache
from rucket.service.identity import iam
from rucket.service.identity.identities import identity_of_role
from rucket.service.identity.policy_principals import bind_bucket_policy
from rucket.service.identity.users import find_requester
from rucket.state.iam.kinds import RecordType
from rucket.state.iam.lookups import find_by_name
from rucket.wire.app import make_app
from tests.unit.fakes import ROOT
from tests.unit.in_process_client import Client
from tests.unit.jobs.regions.restrictions.lanes import connected, deliver_all
from tests.unit.service.sessions.store import READ_ONLY
from tests.unit.wire.key_callers import configured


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
        stored = bind_bucket_policy(eu.site.gateway.settings, eu.site.index, document)
        await eu.configure(POLICY, stored)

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


@pytest.mark.parametrize("name", ["user/ann", "role/ann", "assumed-role/ann/test"])
@pytest.mark.parametrize("is_granted_to_winner", [False, True])
async def test_a_name_conflict_passes_no_grant_to_the_winner(sites, name, is_granted_to_winner):
    eu, us = await connected(sites, "eu", "us")
    account_id = find_requester(eu.site.gateway, ROOT.name).account_id
    is_user = name.startswith("user/")
    service = "sts" if name.startswith("assumed-role/") else "iam"
    allow = {"Effect": "Allow", "Principal": {"AWS": f"arn:aws:{service}::{account_id}:{name}"}}
    reading = {**allow, "Action": "s3:GetObject", "Resource": "arn:aws:s3:::shared/*"}
    document = json.dumps({"Statement": [reading]}).encode()
    trust = json.dumps({"Statement": [{**allow, "Action": "sts:AssumeRole"}]})
    trust_in_all = json.dumps(
        {"Statement": [{"Effect": "Allow", "Principal": {"AWS": "*"}, "Action": "sts:AssumeRole"}]}
    )

    async def call(region, action, **parameters):
        response = await configured(region.site, ROOT).call("iam", action, **parameters)
        assert response.status == 200, response.body
        return response

    async def send(region, method, target, body=b""):
        client = Client(make_app(region.site.gateway), ROOT)
        response = await client.request(method, target, body=body)
        assert response.status < 300, response.body
        return response

    def may_read(region):
        context, index = region.site.gateway, region.site.index
        requester = find_requester(context, f"{account_id}/ann")
        if not is_user:
            role = find_by_name(index, account_id, RecordType.ROLE, "ann")
            requester = replace(
                find_requester(context, ROOT.name),
                name="ann",
                is_root=False,
                identity=identity_of_role(AuthorizationCache(), index, role),
                session=Session(SessionKind.ASSUMED_ROLE, "test"),
            )
        return region.allows("key", requester, "shared")

    await send(eu, "PUT", "/shared")
    await deliver_all(eu, us)
    for region in (eu, us):
        sites.clock.now_ms += 1000
        if is_user:
            await call(region, "CreateUser", UserName="ann")
        else:
            await call(region, "CreateRole", RoleName="ann", AssumeRolePolicyDocument=trust_in_all)
    granting = eu if is_granted_to_winner else us
    await send(granting, "PUT", "/shared?policy", document)
    await call(granting, "CreateRole", RoleName="job", AssumeRolePolicyDocument=trust)
    assert may_read(granting)

    await deliver_all(eu, us)

    for region in (eu, us):
        assert may_read(region) == is_granted_to_winner
        shown = json.loads((await send(region, "GET", "/shared?policy")).body)
        assert (shown == json.loads(document)) == is_granted_to_winner
        role = await call(region, "GetRole", RoleName="job")
        shown = json.loads(unquote(role.texts(".//{*}AssumeRolePolicyDocument")[0]))
        assert (shown == json.loads(trust)) == is_granted_to_winner
