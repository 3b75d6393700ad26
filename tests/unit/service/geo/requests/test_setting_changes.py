"""A change to a bucket or an identity holds in all regions when it returns."""

import asyncio
import copy
import json

import pytest

from rucket.model.errors import RegionRejectedError, RegionUnreachableError
from rucket.model.messages.key_messages import KeyReply, ObjectRef
from rucket.model.messages.region_messages import Batch
from rucket.ports.jobs import JobName
from rucket.service.geo.sending import peers
from rucket.state.changes import BucketChange
from rucket.state.grants.pending_grants import pending_grants
from rucket.state.job_controls import pause_job
from rucket.state.rows import find_bucket
from tests.unit.jobs.regions.restrictions.lanes import remove
from tests.unit.service.geo.requests.clients import (
    gateways,
    isolate,
    meet,
    policy,
    public,
    reading,
)

BOTH, OPEN = {"open", "secret"}, {"open"}


async def test_grants_and_revocations_work_in_all_regions_when_they_return(sites):
    eu, us, ap = await gateways(sites, "eu", "us", "ap")
    key = await eu.new_user("app", policy(reading()))
    await us.do("PUT /site?policy", public("open"))
    assert (await ap.readable(key), await ap.readable()) == (BOTH, OPEN)

    await ap.iam.UpdateAccessKey(UserName="app", AccessKeyId=key[0], Status="Inactive")
    await ap.do("DELETE /site?policy")
    await ap.do("PUT /another")
    assert (await eu.readable(key), await us.readable()) == (set(), set())
    await eu.do("HEAD /another")


async def test_a_request_with_many_commands_takes_two_round_trips(sites):
    eu, us = await gateways(sites)
    for name in ("one", "two", "three"):
        await eu.new_user(name)
    before = eu.call_count()
    body = {"group": "readers", "members": ["one", "two", "three"], "isRemove": False}
    await eu.minio("PUT update-group-members", json.dumps(body))

    assert eu.call_count() - before == 3  # The probe and the query for deletions run at once.
    assert len((await us.iam.GetGroup(GroupName="readers"))["Users"]) == 3


async def test_plain_object_requests_call_no_other_region(sites):
    eu, _ = await gateways(sites)
    before = eu.call_count()
    for request in ("PUT /site/new", "GET /site/new", "DELETE /site/new"):
        await eu.do(request)

    assert eu.call_count() == before


async def test_a_peer_that_is_briefly_overloaded_still_receives_a_revocation(sites):
    eu, us = await gateways(sites)
    await _publish(eu)
    link, refused = eu.region.links["us"], []
    send_changes = link.send_changes

    async def refuse_first_attempts(batch):
        if batch not in refused:
            refused.append(batch)
            raise RegionRejectedError("too many connections")
        return await send_changes(batch)

    link.send_changes = refuse_first_attempts
    await eu.do("DELETE /site?policy")

    assert await us.readable() == set()


async def test_only_the_first_call_waits_for_a_silent_peer(sites, monkeypatch):
    monkeypatch.setattr(peers, "RESPONSE_TIMEOUT_S", 0.02)
    eu, _ = await gateways(sites)
    link, is_back, calls = eu.region.links["us"], asyncio.Event(), []

    async def respond(argument):
        calls.append(argument)
        await is_back.wait()

    link.handshake = link.send_changes = respond
    peer, batch = peers.Peer(link, link, link, link), Batch("eu", (), ())
    for _ in range(3):
        with pytest.raises(RegionUnreachableError):
            await peer.ask(link.send_changes, batch)
    assert calls.count(batch) == 1

    is_back.set()
    async with asyncio.timeout(10):
        while peer.is_unresponsive:
            await asyncio.sleep(0)
    await peer.ask(link.send_changes, batch)


def _site_bucket(snapshot):
    return find_bucket(snapshot, "site")


async def test_a_busy_gateway_refuses_changes_to_objects_and_still_sends_settings(
    sites, monkeypatch
):
    eu, us = await gateways(sites)
    await eu.do("PUT /site?policy", public(""))
    assert await eu.readable()

    async def read_keys(request):
        return KeyReply((), Batch("us", (), ()), len(request.objects), "")

    eu.region.links["us"].read_keys = read_keys
    fetches, bucket = eu.context.commits.fetches, eu.context.index.read(_site_bucket)
    assert await fetches.fetch_newest(bucket, ObjectRef("open"))
    monkeypatch.setattr(peers.Peer, "is_busy", True)

    assert not await fetches.fetch_newest(bucket, ObjectRef("open"))
    await us.do("DELETE /site?policy")
    assert not await eu.readable()


async def _publish(region):
    await region.do("PUT /site?policy", public(""))


async def _attach_policy(region):
    await region.iam.PutUserPolicy(UserName="app", PolicyName="p", PolicyDocument=policy(reading()))


@pytest.mark.parametrize("removal", ["DELETE /site/secret", "PUT /site/secret"])
@pytest.mark.parametrize("grant", [_publish, _attach_policy])
async def test_a_grant_waits_for_the_removals_of_another_region(sites, grant, removal):
    regions = eu, us, ap = await gateways(sites, "eu", "us", "ap")
    app = await eu.new_user("app")
    key = None if grant is _publish else app
    await eu.do(removal)
    await grant(us)

    assert [await each.readable(key) for each in (us, ap)] == [set(), set()]
    assert "open" in await eu.readable(key)
    await meet(*regions)
    assert all("open" in readable for readable in [await each.readable(key) for each in regions])


async def test_no_grant_waits_for_a_region_whose_replication_is_paused(sites):
    eu, us = await gateways(sites)
    await eu.region.site.commit(pause_job, JobName.REGION_REPLICATION, is_paused=True)
    await eu.do("DELETE /site/open")
    await _publish(us)

    assert await us.readable() == BOTH


async def test_a_backlog_of_new_objects_delays_no_grant(sites):
    eu, us = await gateways(sites)
    await eu.do("PUT /site/new")
    await _publish(eu)

    assert await us.readable() == BOTH


async def test_a_full_sync_delivers_the_dependencies_of_a_grant(sites):
    eu, us, ap = await gateways(sites, "eu", "us", "ap")
    await isolate(ap, eu, us)
    await eu.do("DELETE /site/secret")
    await eu.region.links["us"].deliver()
    await _publish(us)
    us.region.site.skip_log()
    await us.region.site.send_changes(ap.region.site, [BucketChange("site")])

    assert await ap.readable() == set()
    await meet(eu, us, ap)
    assert await ap.readable() == OPEN


@pytest.mark.parametrize("second", [public(""), public("", "open")], ids=["repeated", "changed"])
async def test_a_later_request_does_not_release_a_pending_grant(sites, second):
    eu, us = await gateways(sites)
    await eu.do("DELETE /site/secret")
    await _publish(eu)
    await us.do("PUT /site?policy", second)

    assert await us.readable() == set()
    await meet(eu, us)
    assert (await us.readable(), pending_grants(us.region.site.index)) == (OPEN, {})


async def test_resolving_a_conflict_waits_for_earlier_deletions(sites):
    eu, us = await gateways(sites)
    await eu.do("PUT /site?policy", public("open"))
    await isolate(eu, us)
    await _publish(eu)
    await us.do("PUT /site?policy", public("open"))
    await meet(eu, us)
    await eu.do("DELETE /site/secret")
    await _publish(eu)

    assert (us.conflicts(), await us.readable()) == ([], OPEN)
    await meet(eu, us)
    assert pending_grants(us.region.site.index) == {}


async def test_a_first_key_waits_for_deletions_but_a_further_key_does_not(sites):
    eu, us = await gateways(sites)
    await eu.new_user("old", policy(reading()))
    await eu.iam.CreateUser(UserName="app")
    await _attach_policy(eu)
    await eu.do("DELETE /site/secret")
    created = [
        (await eu.iam.CreateAccessKey(UserName=each))["AccessKey"] for each in ("app", "old")
    ]
    first, further = ((each["AccessKeyId"], each["SecretAccessKey"]) for each in created)

    assert (await us.readable(first), await us.readable(further)) == (set(), BOTH)
    await meet(eu, us)
    assert await us.readable(first) == OPEN


async def test_a_region_that_is_cut_off_can_replace_a_grant_that_waits_for_a_peer(sites):
    eu, us = await gateways(sites)
    await eu.do("DELETE /site/secret")
    await _publish(us)
    await isolate(eu, us)
    await us.do("PUT /site?policy", public("open"))
    await us.do("PUT /site?policy", public("open", "other"))

    assert await us.readable() == OPEN


async def test_repeating_a_policy_does_not_confirm_a_grant_whose_deletions_were_lost(sites):
    eu, us, ap = await gateways(sites, "eu", "us", "ap")
    await eu.do("DELETE /site/secret")
    await _publish(us)
    for survivor in (us, ap):
        await isolate(survivor, eu)
        await remove(survivor.region, "eu")
    await _publish(us)
    await meet(us, ap)
    assert [await each.readable() for each in (us, ap)] == [set(), set()]

    await us.do("DELETE /site?policy")
    await _publish(us)
    await meet(us, ap)
    assert [await each.readable() for each in (us, ap)] == [BOTH, BOTH]


async def test_removing_a_region_whose_deletions_have_arrived_holds_no_grant(sites):
    eu, us, ap = await gateways(sites, "eu", "us", "ap")
    await isolate(ap, eu, us)
    await _publish(eu)
    await us.region.site.send_changes(ap.region.site, [BucketChange("site")])
    for survivor in (us, ap):
        await remove(survivor.region, "eu")

    assert await ap.readable() == BOTH


async def test_a_grant_stays_pending_if_a_peer_returns_without_the_deletion(sites):
    eu, us = await gateways(sites)
    site = eu.region.site
    rows, length = copy.deepcopy(site.index.__dict__), len(site._log.entries)
    await eu.do("DELETE /site/secret")
    await _publish(us)
    site.index.__dict__.update(rows)
    del site._log.entries[length:], site._log.applied[length:]
    site._log._sequence_number = length
    eu.region.links["us"].restart()
    await eu.do("PUT /site/later")
    await meet(eu, us)

    assert await us.readable() == set()
