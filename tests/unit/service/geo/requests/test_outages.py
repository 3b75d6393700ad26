"""What each change to a bucket or an identity does while a region does not confirm."""

import asyncio
import json
from base64 import b64encode
from hashlib import md5

import pytest

from rucket.jobs.regions.confirmations import Confirmations
from rucket.model.errors import CommitUnknownError, RegionRejectedError, ServiceUnavailable
from rucket.ports.jobs import JobName
from rucket.service.geo.progress.stream_notes import AWAY
from rucket.service.geo.progress.unconfirmed_changes import count_unconfirmed_items
from rucket.service.identity.iam import find_iam_user
from rucket.service.identity.user_administration import NewAccessKey
from rucket.service.minio.users import put_access_key
from rucket.service.sessions.key_rotation import SessionKeys
from rucket.state import commands
from rucket.state.changes import BucketChange
from rucket.state.job_controls import pause_job
from tests.unit.service.geo.requests.clients import (
    cut,
    gateways,
    meet,
    policy,
    public,
    reading,
    reconnect,
)

BOTH, OPEN = {"open", "secret"}, {"open"}
APP, ROLE = {"UserName": "app"}, {"RoleName": "job"}
UNAVAILABLE = "ServiceUnavailable"
TRUST = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"AWS": "*"}})
VERSIONING = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


def block(value="true"):
    names = "BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy"
    flags = "".join(f"<{name}>true</{name}>" for name in names)
    last = f"<RestrictPublicBuckets>{value}</RestrictPublicBuckets>"
    return f"<PublicAccessBlockConfiguration>{flags}{last}</PublicAccessBlockConfiguration>"


def http(request, body=""):
    """Builds a request that returns its status."""

    async def send(region, key):
        return (await region.send(request.format(key=key[0]), body)).status

    return send


def iam(action, **parameters):
    """Builds an IAM request that returns its status."""

    async def send(region, key):
        named = {"AccessKeyId": key[0]} if "AccessKeyId" in parameters else {}
        code = await region.iam.error_of(action, **parameters | named)
        return {"": 200, "NoSuchEntity": 404, UNAVAILABLE: 503}[code]

    return send


async def deployment(sites, *names):
    """Returns regions with a public object, a role, and the key of a user who may read both."""
    regions = await gateways(sites, *names)
    key = await regions[0].new_user("app", policy(reading()))
    await regions[0].iam.CreateUser(UserName="keyless")
    await regions[0].iam.CreateRole(**ROLE, AssumeRolePolicyDocument=TRUST)
    await regions[0].do("POST /_admin/v1/users", json.dumps({"name": "tenant"}))
    await regions[0].do("PUT /site?policy", public("open"))
    await regions[0].context.singleton(SessionKeys).current()
    await meet(*regions)
    return regions, key


def log_of(region):
    return [*region.region.site._log.entries]


CHANGES = {
    "bucket policy": http("PUT /site?policy", public("")),
    "deleted bucket policy": http("DELETE /site?policy"),
    "versioning": http("PUT /site?versioning", VERSIONING),
    "partial block": http("PUT /site?publicAccessBlock", block("false")),
    "bucket": http("DELETE /site"),
    "inline policy": iam("DeleteUserPolicy", **APP, PolicyName="p0"),
    "first key": iam("CreateAccessKey", UserName="keyless"),
    "rename": iam("UpdateUser", **APP, NewUserName="other"),
    "role": iam("UpdateRole", **ROLE, MaxSessionDuration=7200),
    "display name": http("PATCH /_admin/v1/users/tenant", '{"display_name": "Tenant"}'),
    "MinIO policy": http(
        "PUT /minio/admin/v3/set-user-or-group-policy"
        "?policyName=readonly&userOrGroup=app&isGroup=false"
    ),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
async def test_a_change_is_refused_and_commits_nothing(sites, change):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    before = log_of(eu)

    assert await change(eu, key) == 503
    assert log_of(eu) == before


async def test_a_refusal_names_the_region_the_outcome_and_the_command(sites):
    (eu, us), _ = await deployment(sites)
    await cut(eu, us)
    refused = (await eu.send("DELETE /site?policy")).body.decode()
    applied = (await eu.send("PUT /site?publicAccessBlock", block())).body.decode()

    assert all(
        "Region us " in each and "`rucket geo away us`" in each for each in (refused, applied)
    )
    assert "Nothing was changed in any region" in refused
    assert "is in force in region eu" in applied


async def test_a_change_succeeds_without_a_region_that_is_away(sites):
    (eu, us), _ = await deployment(sites)
    await cut(eu, us)
    await eu.region.links["us"].note(AWAY.update(1))
    await eu.do("PUT /site?policy", public(""))

    assert await eu.readable() == BOTH


async def test_paused_replication_counts_as_an_outage(sites):
    (eu, _), _ = await deployment(sites)
    await eu.region.site.commit(pause_job, JobName.REGION_REPLICATION, is_paused=True)
    before = eu.call_count()
    response = await eu.send("PUT /site?policy", public(""))

    assert (response.status, eu.call_count(), await eu.readable()) == (503, before, OPEN)
    assert b"rucket admin job resume" in response.body


async def test_a_request_waits_for_a_region_that_restarts(sites):
    (eu, us), _ = await deployment(sites)
    link = eu.region.links["us"]
    link.is_cut = True
    asyncio.get_running_loop().call_later(0.3, lambda: setattr(link, "is_cut", False))
    await eu.do("PUT /site?policy", public(""))

    assert await us.readable() == BOTH


WITHDRAWALS = {
    "IAM key": iam("DeleteAccessKey", **APP, AccessKeyId="{key}"),
    "inactive key": iam("UpdateAccessKey", **APP, AccessKeyId="{key}", Status="Inactive"),
    "disabled MinIO user": http(
        "PUT /minio/admin/v3/set-user-status?accessKey=app&status=disabled"
    ),
    "MinIO user": http("DELETE /minio/admin/v3/remove-user?accessKey=app"),
}
OTHER_WITHDRAWALS = {
    "IAM user": iam("DeleteUser", UserName="keyless"),
    "role": iam("DeleteRole", **ROLE),
    "account": http("DELETE /_admin/v1/users/tenant"),
    "disabled account": http("PATCH /_admin/v1/users/tenant", '{"disabled": true}'),
    "disabled account with a new name": http(
        "PATCH /_admin/v1/users/tenant", '{"disabled": true, "display_name": "Leaked"}'
    ),
    "all sessions": http("POST /_admin/v1/sessions/revoke", '{"all": true}'),
    "sessions of a user": http("POST /_admin/v1/sessions/revoke", '{"user": "tenant"}'),
    "public access block": http("PUT /site?publicAccessBlock", block()),
}
ALL_WITHDRAWALS = WITHDRAWALS | OTHER_WITHDRAWALS


@pytest.mark.parametrize("withdraw", WITHDRAWALS.values(), ids=WITHDRAWALS)
async def test_a_withdrawal_takes_effect_at_once_and_its_retry_delivers_it(sites, withdraw):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    assert await withdraw(eu, key) == 503
    assert (await eu.readable(key), await us.readable(key)) == (set(), BOTH)

    await reconnect(eu, us)
    assert await withdraw(eu, key) < 300
    assert await us.readable(key) == set()


@pytest.mark.parametrize("withdraw", ALL_WITHDRAWALS.values(), ids=ALL_WITHDRAWALS)
async def test_retries_get_503_and_then_succeed_although_the_stream_was_first(sites, withdraw):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    assert [await withdraw(eu, key) for _ in range(3)] == [503] * 3
    assert count_unconfirmed_items(eu.region.site.index, "us") > 0

    await meet(eu, us)
    assert count_unconfirmed_items(eu.region.site.index, "us") == 0
    assert await withdraw(eu, key) < 300


async def test_only_the_first_retry_of_a_confirmed_deletion_succeeds(sites):
    (eu, us), key = await deployment(sites)
    delete = WITHDRAWALS["IAM key"]
    await cut(eu, us)
    await delete(eu, key)
    await meet(eu, us)

    assert [await delete(eu, key) for _ in range(2)] == [200, 404]


async def test_only_related_deletions_share_an_unconfirmed_deletion(sites):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    await WITHDRAWALS["MinIO user"](eu, key)

    assert await WITHDRAWALS["IAM key"](eu, key) == 503
    assert await eu.iam.error_of("DeleteUser", **APP) == UNAVAILABLE
    assert await eu.iam.error_of("DeleteUser", UserName="nobody") == "NoSuchEntity"


@pytest.mark.parametrize(
    ("deletion", "other"),
    [
        ("IAM key", "inactive key"),
        ("MinIO user", "disabled MinIO user"),
        ("account", "disabled account"),
        ("account", "sessions of a user"),
    ],
)
async def test_no_withdrawal_reports_an_item_as_missing_whose_deletion_is_unconfirmed(
    sites, deletion, other
):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    await ALL_WITHDRAWALS[deletion](eu, key)

    assert await ALL_WITHDRAWALS[other](eu, key) == 503


async def test_a_new_item_does_not_hide_the_unconfirmed_deletion_of_its_name(sites):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    await OTHER_WITHDRAWALS["role"](eu, key)
    await eu.iam.CreateRole(**ROLE, AssumeRolePolicyDocument=TRUST)

    assert await OTHER_WITHDRAWALS["role"](eu, key) == 503


async def test_a_refused_replacement_of_a_secret_keeps_the_old_secret(sites):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    user = find_iam_user(
        eu.context, (await eu.iam.GetUser(**APP))["User"]["Arn"].split(":")[4], "app"
    )

    with pytest.raises(ServiceUnavailable):
        async with eu.context.commits.settings.one_change():
            await put_access_key(eu.context, user, NewAccessKey(key[0], "another-secret"))
    assert await eu.readable(key) == BOTH


async def test_rules_without_ids_can_be_stored_again(sites):
    eu, us = await gateways(sites)
    rule = "<Status>Enabled</Status><Filter/><Expiration><Days>9</Days></Expiration>"
    rules = f"<LifecycleConfiguration><Rule>{rule}</Rule></LifecycleConfiguration>"
    digest = b64encode(md5(rules.encode(), usedforsecurity=False).digest()).decode()
    await eu.do("PUT /site?lifecycle", rules, content_md5=digest)
    await cut(eu, us)

    await eu.do("PUT /site?lifecycle", rules, content_md5=digest)


async def test_storing_the_current_home_again_moves_nothing(sites):
    eu, us = await gateways(sites)
    await cut(eu, us)
    before = log_of(eu)
    await eu.do("PUT /_geo/buckets/site", '{"home_region": "eu"}')

    assert log_of(eu) == before


async def test_a_retry_in_a_third_region_gets_503_too(sites):
    (eu, us, ap), key = await deployment(sites, "eu", "us", "ap")
    delete = WITHDRAWALS["IAM key"]
    await cut(ap, eu, us)
    assert await delete(eu, key) == 503
    await cut(us, eu)
    assert (await us.readable(key), await delete(us, key)) == (set(), 503)

    await reconnect(us, ap)
    assert (await delete(us, key), await ap.readable(key)) == (200, set())


async def test_a_deletion_is_unconfirmed_after_its_gateway_has_failed(sites, monkeypatch):
    (eu, us), key = await deployment(sites)
    log, delete = eu.region.site._log, WITHDRAWALS["IAM key"]
    commit = log.commit

    async def lose_the_response(command):
        outcome = await commit(command)
        if isinstance(command, commands.DeleteAccessKey):
            raise CommitUnknownError("the node did not respond")
        return outcome

    await cut(eu, us)
    monkeypatch.setattr(log, "commit", lose_the_response)

    assert [await delete(eu, key) for _ in range(2)] == [503, 503]


REPETITIONS = {
    "bucket": http("PUT /site"),
    "bucket policy": http("PUT /site?policy", public("open")),
    "missing CORS rules": http("DELETE /site?cors"),
    "inline policy": iam("PutUserPolicy", **APP, PolicyName="p0", PolicyDocument=policy(reading())),
    "active key": iam("UpdateAccessKey", **APP, AccessKeyId="{key}", Status="Active"),
    "enabled user": http("PUT /minio/admin/v3/set-user-status?accessKey=app&status=enabled"),
}


@pytest.mark.parametrize("repeat", REPETITIONS.values(), ids=REPETITIONS)
async def test_a_request_that_changes_nothing_succeeds(sites, repeat):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    await OTHER_WITHDRAWALS["role"](eu, key)

    assert await repeat(eu, key) < 300


async def test_a_repetition_gets_503_while_its_item_has_an_unconfirmed_change(sites):
    (eu, us), key = await deployment(sites)
    await cut(eu, us)
    await eu.send("PUT /site?publicAccessBlock", block())
    assert await REPETITIONS["missing CORS rules"](eu, key) == 503

    await meet(eu, us)
    await cut(eu, us)
    await eu.do("PUT /site?publicAccessBlock", block())


async def test_a_change_that_the_region_stops_confirming_halfway_is_completed_by_its_retry(sites):
    (eu, us), _ = await deployment(sites)
    link, clock = eu.region.links["us"], eu.context.clock
    send_changes = link.send_changes

    async def refuse_rows(batch):
        if batch.buckets:
            clock.now_ms += 10_000
            raise RegionRejectedError("the database is down")
        return await send_changes(batch)

    link.send_changes = refuse_rows
    assert [(await eu.send("DELETE /site?policy")).status for _ in range(2)] == [503, 503]
    link.send_changes = send_changes
    await eu.do("DELETE /site?policy")

    assert await us.readable() == set()


@pytest.mark.parametrize("names", [("eu", "us"), ("eu", "us", "ap")], ids=len)
async def test_new_items_can_be_created_configured_and_deleted(sites, names):
    regions, _ = await deployment(sites, *names)
    eu, absent = regions[0], regions[-1]
    await cut(absent, *regions[:-1])
    await eu.do("PUT /new")
    await regions[-2].do("PUT /new?versioning", VERSIONING)
    first = await eu.new_user("new", policy(reading("open")))
    await eu.iam.CreateAccessKey(**APP)
    await eu.iam.CreateGroup(GroupName="team")
    await eu.iam.AddUserToGroup(GroupName="team", UserName="new")
    await eu.iam.CreateUser(UserName="brief")
    await eu.iam.DeleteUser(UserName="brief")
    await eu.do("POST /_admin/v1/service-keys", "{}")
    assert await eu.iam.error_of("AddUserToGroup", GroupName="team", **APP) == UNAVAILABLE

    await meet(*regions)
    assert await absent.readable(first) == OPEN
    assert b"Enabled" in (await absent.do("GET /new?versioning")).body
    await cut(absent, *regions[:-1])
    assert (
        await eu.send(
            "PUT /new?policy", policy(reading("", "Deny", Principal="*")).replace("site", "new")
        )
    ).status == 503


async def test_a_region_refuses_a_new_item_until_it_counts_as_having_the_item(sites):
    """Otherwise, a link that returns briefly would deliver a setting that is then withdrawn."""
    (eu, us), _ = await deployment(sites)
    await cut(eu, us)
    await eu.do("PUT /new")

    with pytest.raises(RegionRejectedError):
        await eu.region.site.send_changes(us.region.site, [BucketChange("new")])


async def test_a_new_item_needs_a_region_that_a_third_region_reaches(sites):
    (eu, us, ap), _ = await deployment(sites, "eu", "us", "ap")
    await cut(eu, ap)
    await eu.do("PUT /new")
    await Confirmations(us.stream_ports("ap")).step()

    assert (await eu.send("PUT /new?versioning", VERSIONING)).status == 503
