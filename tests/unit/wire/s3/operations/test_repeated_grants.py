"""Repeating a grant in one region does not undo its revocation in another region."""

import json

import pytest

from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, ROOT
from tests.unit.in_process_client import Client
from tests.unit.service.replicating_sites import settle
from tests.unit.service.sessions.deferred_work import VERSIONING
from tests.unit.wire.key_callers import KEYS, allow, configured

WIDE, NARROW = (f"arn:aws:iam::aws:policy/{name}" for name in ("readwrite", "readonly"))


def _trust(effect):
    statement = {"Effect": effect, "Action": "sts:AssumeRole", "Principal": {"AWS": "123456789012"}}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


def _iam_changes(policy_arn):
    """Yields a grant and its revocation, each as an action and its parameters."""
    member = {"UserName": "app", "GroupName": "app"}
    yield ("AddUserToGroup", member), ("RemoveUserFromGroup", member)
    yield tuple(
        ("UpdateAssumeRolePolicy", {"RoleName": "app", "PolicyDocument": _trust(effect)})
        for effect in ("Allow", "Deny")
    )
    for noun in ("User", "Group", "Role"):
        holder = {f"{noun}Name": "app"}
        inline = {**holder, "PolicyName": "own"}
        document = {**inline, "PolicyDocument": json.dumps(allow("s3:*"))}
        yield (f"Put{noun}Policy", document), (f"Delete{noun}Policy", inline)
        for arn in (policy_arn, WIDE):
            yield tuple(
                (f"{verb}{noun}Policy", {**holder, "PolicyArn": arn})
                for verb in ("Attach", "Detach")
            )
        if noun != "Group":
            action = f"Put{noun}PermissionsBoundary"
            yield tuple((action, {**holder, "PermissionsBoundary": arn}) for arn in (WIDE, NARROW))
            tag = {**holder, "Tags.member.1.Key": "team", "Tags.member.1.Value": "ops"}
            yield (f"Tag{noun}", tag), (f"Untag{noun}", {**holder, "TagKeys.member.1": "team"})


@pytest.mark.thorough
async def test_iam_revocations_stay_in_force(sites):
    eu, us = await sites.add("eu"), await sites.add("us")
    await settle(eu, us)

    async def call(site, action, parameters):
        response = await configured(site, ROOT).call("iam", action, **parameters)
        assert response.status == 200, response.body
        return response

    async def state(site):
        return list((await call(site, "GetAccountAuthorizationDetails", {})).xml[0].itertext())

    await call(eu, "CreateUser", {"UserName": "app"})
    await call(eu, "CreateGroup", {"GroupName": "app"})
    await call(eu, "CreateRole", {"RoleName": "app", "AssumeRolePolicyDocument": _trust("Deny")})
    policy = {"PolicyName": "all", "PolicyDocument": json.dumps(allow("s3:*"))}
    (arn,) = (await call(eu, "CreatePolicy", policy)).texts(".//{*}Arn")
    for grant, revocation in _iam_changes(arn):
        await call(eu, *grant)
        await settle(eu, us)
        await call(eu, *revocation)
        revoked = await state(eu)
        assert await state(us) != revoked

        await call(us, *grant)
        await settle(eu, us)

        assert [await state(eu), await state(us)] == [revoked, revoked], grant


_PUBLIC = allow("s3:ListBucket", "arn:aws:s3:::data")
_PUBLIC["Statement"][0]["Principal"] = "*"
_BLOCK = (
    b"<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls>"
    b"</PublicAccessBlockConfiguration>"
)
_OWNERSHIP = (
    b"<OwnershipControls><Rule><ObjectOwnership>%s</ObjectOwnership></Rule></OwnershipControls>"
)
_ACLS = [("PUT", b"", {"x-amz-acl": name}) for name in ("public-read", "private")]
_REPLICATION = b"""<ReplicationConfiguration><Role>any</Role><Rule><ID>all</ID><Prefix/>
    <Status>Enabled</Status><Destination><Bucket>arn:aws:s3:::copy</Bucket></Destination></Rule>
    </ReplicationConfiguration>"""
_LOGGING = b"""<BucketLoggingStatus><LoggingEnabled><TargetBucket>copy</TargetBucket>
    <TargetPrefix/></LoggingEnabled></BucketLoggingStatus>"""
S3_CHANGES = {
    "/data?replication": [("PUT", _REPLICATION), ("DELETE",)],
    "/data/?replication": [("PUT", _REPLICATION.replace(b"<ID>all</ID>", b"")), ("DELETE",)],
    "/data?logging": [("PUT", _LOGGING), ("PUT", b"<BucketLoggingStatus/>")],
    "/data?policy": [("PUT", json.dumps(_PUBLIC).encode()), ("DELETE",)],
    "/data?publicAccessBlock": [("DELETE",), ("PUT", _BLOCK)],
    "/data?ownershipControls": [
        ("PUT", _OWNERSHIP % each) for each in (b"ObjectWriter", b"BucketOwnerEnforced")
    ],
    "/data?acl": _ACLS,
    "/data/key?acl": _ACLS,
}


@pytest.mark.parametrize("target", S3_CHANGES)
async def test_s3_revocations_stay_in_force(sites, target):
    eu, us = await sites.add("eu"), await sites.add("us")
    grant, revocation = S3_CHANGES[target]

    async def send(site, method, *more):
        client = Client(make_app(site.gateway), ROOT, site.gateway.clock.wall_ms())
        response = await client.request(method, target, *more)
        assert response.status < 300 or method == "GET", response.body
        return response.body if response.status == 200 else None

    owner = Client(make_app(eu.gateway), ROOT, eu.gateway.clock.wall_ms())
    for path in ("/data", "/data/key", "/copy"):
        await owner.request("PUT", path)
    for path in ("/data?versioning", "/copy?versioning"):
        await owner.request("PUT", path, VERSIONING)
    await send(eu, *grant)
    await settle(eu, us)
    await send(eu, *revocation)
    revoked = await send(eu, "GET")
    assert await send(us, "GET") != revoked

    await send(us, *grant)
    await settle(eu, us)

    assert [await send(eu, "GET"), await send(us, "GET")] == [revoked, revoked]


@pytest.mark.parametrize(
    ("revocation", "changes"),
    [
        ({"policy": allow("s3:GetObject")}, [{"policy": None}]),
        ({"disabled": True}, [{"disabled": True}, {"disabled": False}]),
    ],
)
async def test_an_owner_cannot_restore_a_service_key_from_another_region(
    sites, revocation, changes
):
    eu, us = await sites.add("eu"), await sites.add("us")
    key = await configured(eu, ALICE).new_key()
    path = f"{KEYS}/{key.key_id}"
    await settle(eu, us)

    await configured(eu, ROOT).json("PATCH", path, revocation)
    for change in changes:
        await configured(us, ALICE).json("PATCH", path, change)
    await settle(eu, us)

    assert [await key.at(site.gateway).status("GET") for site in (eu, us)] == [403, 403]


async def test_only_an_administrator_enables_a_key_that_was_disabled_before_the_upgrade(
    sites, monkeypatch
):
    site = await sites.add()
    root, alice = configured(site, ROOT), configured(site, ALICE)
    key = await alice.new_key()
    path = f"{KEYS}/{key.key_id}"
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(
            "rucket.service.identity.service_keys._party_writes", lambda *_, **__: []
        )
        await root.json("PATCH", path, {"disabled": True})
    assert await alice.status("PATCH", path, {"disabled": False}) == 403

    await alice.json("PATCH", path, {"disabled": True})

    assert await alice.status("PATCH", path, {"disabled": False}) == 403
    await root.json("PATCH", path, {"disabled": False})
    assert await key.status("GET") == 200
