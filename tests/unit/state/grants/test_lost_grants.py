"""A grant whose earlier changes were lost waits until its owner sets the permission again."""

import asyncio
import copy
import json
from contextlib import suppress
from dataclasses import replace

import pytest
from msgspec import structs

from rucket.jobs.regions.ports import StreamPorts
from rucket.jobs.regions.restrictions import outbox
from rucket.model.buckets.configurations import (
    POLICY,
    PUBLIC_ACCESS_BLOCK,
    PublicAccessBlock,
    encode_configuration,
)
from rucket.model.buckets.delegation import Delegation
from rucket.model.errors import RegionUnreachableError, StorageFullError
from rucket.service.authorization.decision import decide_action
from rucket.service.bucket_replication.permissions import _trusts_replication
from rucket.service.geo.comparison.notes import LOSS, TRIGGER
from rucket.service.geo.permissions.grant_order import forget_removed_regions
from rucket.service.s3 import buckets
from rucket.service.sessions.delegations import delegated_access
from rucket.state.changes import BucketChange
from rucket.state.grants.pending_grants import pending_grants, relayed_grants
from tests.unit.jobs.regions.restrictions.lanes import acl, connected, deliver_all, public, remove
from tests.unit.state.grants.accounts import ADA, Account, listing
from tests.unit.state.grants.losses import holds, publish_without_secret, take_snapshot


@pytest.mark.thorough
@pytest.mark.parametrize("write_count", [0, 30])
@pytest.mark.parametrize("is_sync_first", [False, True])
@pytest.mark.parametrize("owner_region", [0, 1])
async def test_a_grant_stays_pending_everywhere_after_its_region_returns_with_old_state(
    sites, write_count, is_sync_first, owner_region
):
    regions = eu, us, ap = await connected(sites, "eu", "us", "ap")
    restore = take_snapshot(eu)
    await publish_without_secret(eu)
    restore()
    for number in range(write_count):
        await eu.put(str(number))
    if not is_sync_first:
        await deliver_all(*regions)
    for other in (eu, ap):
        await us.site.sync_fully(other.site)
        assert POLICY in other.bucket().configurations
        assert not other.allows("secret")
    await deliver_all(*regions)
    assert [each.allows("secret") for each in regions] == [False] * 3
    assert [holds(each) for each in regions] == [[("changes-lost", "bucket")]] * 3

    owner = regions[owner_region]
    await publish_again(owner)
    assert not any(each.allows("secret") for each in regions if each is not owner)
    await deliver_all(*regions)
    assert [each.allows("other") for each in regions] == [True] * 3
    assert not any(pending_grants(each.site.index) for each in regions)


async def test_a_client_confirms_a_lost_grant_by_repeating_the_same_policy(sites):
    eu, us = await connected(sites, "eu", "us")
    await publish_without_secret(eu)
    await buckets.put_configuration(us.site.gateway, us.bucket(), POLICY, public(""))
    assert not us.allows("other")  # The grant is only waiting, so a repetition changes nothing.
    await remove(us, "eu")

    await buckets.put_configuration(us.site.gateway, us.bucket(), POLICY, public(""))

    assert us.allows("other")
    assert not holds(us)


async def test_a_client_confirms_a_lost_grant_by_repeating_a_deletion(sites):
    eu, us = await connected(sites, "eu", "us")
    block = encode_configuration(PublicAccessBlock(restrict_public_buckets=True))
    await eu.configure(PUBLIC_ACCESS_BLOCK, block)
    await deliver_all(eu, us)
    await eu.delete("secret")
    await eu.configure(PUBLIC_ACCESS_BLOCK, None)
    await eu.links["us"].run_lane()
    await remove(us, "eu")
    assert holds(us)

    await buckets.delete_configuration(us.site.gateway, us.bucket(), PUBLIC_ACCESS_BLOCK)

    assert not holds(us)


async def test_a_grant_from_after_the_return_is_not_lost(sites):
    eu, us = await connected(sites, "eu", "us")
    restore = take_snapshot(eu)
    await eu.configure(POLICY, public("old"))
    await deliver_all(eu, us)
    restore()
    eu.site.gateway.clock.now_ms += 1000
    await eu.delete("secret")
    await eu.configure(POLICY, public(""))

    await eu.site.sync_fully(us.site)  # The grant arrives before the lane reports the loss.
    await deliver_all(eu, us)

    assert holds(us) == []
    assert us.allows("other")


async def publish_again(region):
    await region.delete("secret")
    await region.configure(POLICY, public(""))
    for link in region.links.values():
        await link.run_lane(4)


async def test_a_grant_stays_pending_if_the_restored_log_has_been_truncated(sites):
    eu, us = await connected(sites, "eu", "us")
    restore = take_snapshot(eu)
    await publish_without_secret(eu)
    restore()
    for number in range(30):
        await eu.put(str(number))
    eu.links["us"].truncate_log()
    await deliver_all(eu, us)
    assert not us.allows("secret")


@pytest.mark.parametrize("cause", ["truncated log", "lag"])
@pytest.mark.parametrize("is_restored", [False, True])
async def test_a_rescanned_grant_is_lost_only_with_its_earlier_changes(
    sites, monkeypatch, cause, is_restored
):
    eu, us = await connected(sites, "eu", "us")
    link = eu.links["us"]
    for number in range(150):
        await eu.put(str(number))
    restart = take_snapshot(eu) if is_restored else link.restart
    await eu.delete("secret")
    await eu.configure(POLICY, public(""))
    if cause == "lag":
        monkeypatch.setattr(outbox, "LAG_RECORDS_MAX", 100)
    else:
        link.truncate_log()
    await link.run_lane(10)  # A lagging lane has not read as far as the snapshot.
    assert pending_grants(us.site.index)

    restart()
    await eu.put("later")
    await deliver_all(eu, us)

    assert holds(us) == [("changes-lost", "bucket")] * is_restored
    assert us.allows("other") != is_restored


@pytest.mark.parametrize("is_log_truncated", [False, True])
async def test_a_restart_loses_no_grant(sites, is_log_truncated):
    eu, us = await connected(sites, "eu", "us")
    link = eu.links["us"]
    await eu.delete("secret")
    await eu.configure(POLICY, public(""))
    await link.run_lane(10 if is_log_truncated else 1)
    if is_log_truncated:
        link.truncate_log()
    link.restart()
    await link.run_lane()
    await link.deliver()
    assert us.allows("other")


@pytest.mark.parametrize("is_restored", [False, True])
async def test_a_region_that_has_lost_its_last_revocation_is_compared_once(sites, is_restored):
    eu, us = await connected(sites, "eu", "us")
    link = eu.links["us"]
    await eu.configure(POLICY, public(""))
    await deliver_all(eu, us)
    restart = take_snapshot(eu) if is_restored else link.restart
    await eu.configure(POLICY, None)
    await link.run_lane()  # The stream of us stores no position that would reveal the restore.
    before = TRIGGER.read(us.site.index)

    restart()
    await link.run_lane()

    requested = TRIGGER.read(us.site.index)
    assert (requested != before) == LOSS.exists(us.site.index) == is_restored
    link.restart()
    await link.run_lane()
    assert TRIGGER.read(us.site.index) == requested


class CrashError(Exception):
    pass


@pytest.mark.parametrize("error", [RegionUnreachableError, CrashError])
async def test_a_restart_after_a_lost_response_loses_no_grant(sites, monkeypatch, error):
    eu, us = await connected(sites, "eu", "us")
    link = eu.links["us"]
    send_changes = link.send_changes

    async def lose_response(batch):
        await send_changes(batch)
        raise error("the response is lost")

    await eu.delete("secret")
    await eu.configure(POLICY, public(""))
    with monkeypatch.context() as patch, suppress(CrashError):
        patch.setattr(link, "send_changes", lose_response)
        await link.run_lane(1)
    link.truncate_log()
    link.restart()
    await link.run_lane()
    await link.deliver()
    assert us.allows("other")


@pytest.mark.parametrize("hangs", [False, True])
@pytest.mark.parametrize("failed_send_count", [0, 1])
async def test_revocations_are_sent_although_their_claim_cannot_be_stored(
    sites, monkeypatch, hangs, failed_send_count
):
    eu, us = await connected(sites, "eu", "us")
    await eu.configure(POLICY, public(""))
    await eu.change("secret", acl=acl("public-read"))
    await deliver_all(eu, us)
    await eu.configure(POLICY, None)
    await eu.change("secret", acl=acl("private"))  # This change needs a second batch.
    assert us.allows("secret")

    async def fail(*_):
        if hangs and us.allows("secret"):
            await asyncio.Event().wait()
        raise StorageFullError("the disk is full")

    monkeypatch.setattr(StreamPorts, "commit_notes", fail)
    link = eu.links["us"]
    link.is_cut = True
    await asyncio.wait_for(link.run_lane(failed_send_count), 20)
    link.is_cut = False
    with pytest.raises(StorageFullError):
        await asyncio.wait_for(link.run_lane(), 20)
    assert not us.allows("secret")


async def test_only_the_restricting_part_applies_after_the_granting_region_is_removed(sites):
    eu, us = await connected(sites, "eu", "us")
    await eu.configure(POLICY, public("a", "b"))
    await deliver_all(eu, us)
    await eu.delete("secret")
    await eu.configure(POLICY, public("b", "secret"))
    await eu.links["us"].run_lane()
    await remove(us, "eu")
    assert list(filter(us.allows, ["a", "b", "secret"])) == ["b"]
    assert holds(us) == [("changes-lost", "bucket")]
    await us.configure(POLICY, public("b", "secret"))
    assert us.allows("secret")
    assert not holds(us)


@pytest.mark.parametrize("is_backup", [False, True])
async def test_an_empty_region_inherits_a_lost_grant(sites, is_backup):
    eu, us = await connected(sites, "eu", "us")
    await publish_without_secret(eu)
    await remove(us, "eu")
    new = copy.copy(us)
    new.site = await sites.add("" if is_backup else "new")
    await (new.site.restore(us.site) if is_backup else us.site.sync_fully(new.site))
    assert new.version("secret")
    assert not new.allows("secret")
    assert holds(new)
    await new.configure(POLICY, public(""))
    assert new.allows("secret")
    assert not holds(new)


@pytest.mark.parametrize("is_backup", [False, True])
async def test_an_empty_region_inherits_a_pending_grant_that_was_stored_twice(sites, is_backup):
    eu, us = await connected(sites, "eu", "us")
    await eu.configure(POLICY, public("").replace(b"Allow", b"Deny"))
    await eu.change("secret", acl=acl("public-read"))
    await deliver_all(eu, us)
    await eu.delete("secret")
    narrower = public("other").replace(b"Allow", b"Deny")
    for _ in range(2):
        await buckets.put_configuration(eu.site.gateway, eu.bucket(), POLICY, narrower)
        await eu.links["us"].run_lane()
    new = copy.copy(us)
    new.site = await sites.add("" if is_backup else "new")

    await (new.site.restore(us.site) if is_backup else us.site.sync_fully(new.site))

    assert new.version("secret")
    assert not new.allows("secret")


async def test_an_empty_region_inherits_a_grant_whose_successor_is_of_unknown_origin(sites):
    eu, us = await connected(sites, "eu", "us")
    await publish_without_secret(eu)
    await eu.configure(POLICY, public("secret"))
    eu.links["us"].truncate_log()
    await eu.links["us"].run_lane()
    new = copy.copy(us)
    new.site = await sites.add("new")

    await us.site.sync_fully(new.site)

    assert new.version("secret")
    assert not new.allows("secret")


async def test_a_relayed_grant_that_was_stored_twice_is_released(sites):
    regions = eu, us, ap = await connected(sites, "eu", "us", "ap")
    await publish_without_secret(eu)
    await eu.configure(POLICY, public(""))
    await eu.links["us"].run_lane()
    await us.site.sync_fully(ap.site)
    await us.links["ap"].run_lane()
    assert len(relayed_grants(ap.site.index)) == 2
    eu.links["ap"].truncate_log()
    for region in regions:
        await region.put("later")

    for _ in range(2):
        await deliver_all(*regions)

    assert [each.allows("other") for each in regions] == [True] * 3
    assert not relayed_grants(ap.site.index)


async def test_a_relayed_grant_is_released_with_the_grant_of_the_relaying_region(sites):
    regions = eu, us, ap = await connected(sites, "eu", "us", "ap")
    await publish_without_secret(eu)
    await us.site.sync_fully(ap.site)
    eu.links["ap"].truncate_log()  # The origin of the grant stays unknown there.
    await us.put("later")
    await ap.put("later")
    await deliver_all(*regions)
    assert [each.allows("other") for each in regions] == [True] * 3


async def test_a_region_passes_a_relayed_grant_on(sites):
    regions = eu, us, ap, far = await connected(sites, "eu", "us", "ap", "far")
    await publish_without_secret(eu)
    await us.site.sync_fully(ap.site)
    await far.links["ap"].run_lane()
    new = copy.copy(ap)
    new.site = await sites.add("new")
    await ap.site.sync_fully(new.site)
    assert new.version("secret")
    assert not new.allows("secret")

    await ap.site.sync_fully(far.site)
    await ap.links["far"].run_lane()
    await far.links["ap"].run_lane()
    for name in ("ap", "far"):
        eu.links[name].truncate_log()  # The origin of the grant stays unknown there.
    for region in regions[1:]:
        await region.put("later")
    for _ in range(2):
        await deliver_all(*regions)
    assert [each.allows("other") for each in regions] == [True] * 4


async def test_a_backup_keeps_a_relayed_grant_pending(sites):
    eu, us, ap = await connected(sites, "eu", "us", "ap")
    await publish_without_secret(eu)
    await us.site.sync_fully(ap.site)
    restored = copy.copy(ap)
    restored.site = await sites.add()
    await restored.site.restore(ap.site)
    assert restored.version("secret")
    assert not restored.allows("secret")


async def test_no_batch_lists_every_pending_grant(sites, monkeypatch):
    monkeypatch.setattr("rucket.state.grants.pending_lists.PAGE_SIZE", 3)
    regions = eu, us, ap = await connected(sites, "eu", "us", "ap")
    names = [f"bucket-{number}" for number in range(10)]
    for name in names:
        await eu.create(name)
    await deliver_all(*regions)
    for name in names:
        await eu.put("secret", name)
        await eu.configure(POLICY, public("", bucket=name), name)
    await eu.links["us"].run_lane()
    assert us.site.batch_of([BucketChange("bucket")]).pending is None
    assert len(us.site.batch_of([BucketChange(names[0])]).pending.waiting) == 1

    await us.site.sync_fully(ap.site)
    await us.links["ap"].run_lane()
    assert max(len(each.pending.waiting) for each in us.links["ap"].batches if each.pending) == 3
    assert len(relayed_grants(ap.site.index)) == len(names)

    await eu.links["us"].deliver()
    await us.links["ap"].run_lane()
    assert not relayed_grants(ap.site.index)


async def test_a_grant_stays_pending_if_the_relaying_region_is_removed(sites):
    eu, us, ap = await connected(sites, "eu", "us", "ap")
    await publish_without_secret(eu)
    await us.site.sync_fully(ap.site)
    settings = replace(ap.site.gateway.settings, other_regions=(), region_rank=0)
    await forget_removed_regions(replace(ap.site.gateway, settings=settings))
    assert not ap.allows("secret")
    assert holds(ap)


async def test_a_lost_grant_to_a_user_waits_until_it_is_made_again(sites):
    account = await Account().create(sites)
    eu, us, admin = account.eu, account.us, account.admin
    await deliver_all(eu, us)
    restore = take_snapshot(eu)
    await eu.delete("secret")
    policy = {**ADA, "PolicyName": "p1"}
    await admin.PutUserPolicy(**policy, PolicyDocument=listing("Roles"))
    await admin.new_user("bob")
    await account.link.run_lane()
    restore()
    await us.site.sync_fully(eu.site)
    await eu.put("later")
    await deliver_all(eu, us)
    for client in (account.ada, account.remote):
        assert await client.may_list() == {"Users", "Groups"}
    assert holds(eu) == holds(us) == [("changes-lost", "everything")]

    await admin.DeleteUserPolicy(**policy)
    await admin.PutUserPolicy(**policy, PolicyDocument=listing("Roles"))
    for key in (await admin.ListAccessKeys(UserName="bob"))["AccessKeyMetadata"]:
        await admin.DeleteAccessKey(UserName="bob", AccessKeyId=key["AccessKeyId"])
    await admin.DeleteUser(UserName="bob")
    await deliver_all(eu, us)
    for client in (account.ada, account.remote):
        assert await client.may_list() == {"Users", "Groups", "Roles"}
    assert holds(eu) == holds(us) == []


@pytest.mark.parametrize("is_role", [False, True])
async def test_a_delegation_does_not_use_a_pending_grant(sites, is_role):
    account = await Account().create(sites)
    admin, policy = account.admin, {"PolicyName": "p1", "PolicyDocument": listing("Roles")}
    role = await admin.new_role("role")
    await account.start_backlog()
    await admin.PutRolePolicy(RoleName="role", **policy)
    await admin.PutUserPolicy(**ADA, **policy)
    user_id = (await admin.GetUser(**ADA))["User"]["UserId"]
    delegation = Delegation("", role["RoleId"] if is_role else user_id, is_role=is_role)

    def is_allowed():
        access = delegated_access(account.us.site.gateway, delegation)
        return decide_action(structs.replace(access, action="iam:ListRoles"), "*").is_allowed

    await account.link.run_lane()
    assert not is_allowed()
    await account.link.deliver()
    assert is_allowed()


async def test_replication_cannot_assume_a_role_while_its_trust_policy_is_pending(sites):
    account = await Account().create(sites)
    role, us = await account.admin.new_role("role"), account.us
    await account.start_backlog()
    service = {"Service": "s3.amazonaws.com"}
    allow = {"Effect": "Allow", "Principal": service, "Action": "sts:AssumeRole"}
    trust = json.dumps({"Version": "2012-10-17", "Statement": [allow]})
    await account.admin.UpdateAssumeRolePolicy(RoleName="role", PolicyDocument=trust)
    delegation = Delegation("", role["RoleId"], is_role=True, is_passed=True)

    await account.link.run_lane()
    assert not _trusts_replication(us.site.gateway, delegation, us.bucket(), "")
    await account.link.deliver()
    assert _trusts_replication(us.site.gateway, delegation, us.bucket(), "")
