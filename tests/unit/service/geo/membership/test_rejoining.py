"""Changes that a store acknowledges without `[geo]` hold after it has rejoined."""

from dataclasses import replace

import pytest

from rucket.model.buckets.configurations import POLICY
from rucket.model.errors import InvalidRequest
from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.objects.imports import RemoveVersion
from rucket.model.records import AccessKey, Content, User
from rucket.ports.index import Table
from rucket.service.admin.bucket_administration import transfer_bucket
from rucket.service.geo.membership.former_peers import record_removal_of_peers
from rucket.service.geo.membership.joining import find_closure, join_if_new
from rucket.service.geo.membership.rejoining import DetachedCommits
from rucket.service.geo.override import ServeRequest, serve_now
from rucket.service.geo.serving.gate import ServingGate
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.state import commands
from rucket.state.changes import VersionChange
from rucket.state.regions.restore_notes import records_changes
from rucket.state.regions.serving import CLOSURE, Reason
from rucket.state.rows import find_access_key, find_bucket, find_object, find_user
from rucket.state.versions.expirations import rules_digest
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.revisions import revision_of
from tests.support.object_import import version
from tests.unit.fakes import SETTINGS
from tests.unit.service.replicating_sites import Sites
from tests.unit.state.applied_log import OWNER_ID, metadata
from tests.unit.wire.s3.extensions.imports.destination import Destination


async def fill(site):
    await site.commit(commands.CreateBucket, "bucket", OWNER_ID)
    await set_policy(site, b"public")
    for key in ("deleted", "tagged"):
        await site.commit(
            commands.PutObject, bucket_of(site).bucket_id, key, metadata(), Content(b"x")
        )
    for name in ("kept", "gone"):
        await site.commit(commands.PutUser, User(name, name.ljust(64, "0"), name), must_be_new=True)
    sealed = sealer_of(SETTINGS.sealing_key).seal("secret", "KEY", "kept", site.gateway.random)
    await site.commit(commands.PutAccessKey, AccessKey("KEY", "kept", sealed))


def bucket_of(site):
    return find_bucket(site.index, "bucket")


def object_of(site, key):
    return find_object(site.index, bucket_of(site).bucket_id, key)


async def set_policy(site, document):
    bucket_id = bucket_of(site).bucket_id
    await site.commit(commands.PutBucketConfiguration, bucket_id, "bucket", POLICY, document)


async def delete(site, **fields):
    bucket_id = bucket_of(site).bucket_id
    await site.commit(commands.DeleteObject, bucket_id, "deleted", bucket_name="bucket", **fields)


async def restore(sites, source, *, is_released=False):
    """Restores a backup into a server that is already running."""
    site = await sites.add()
    if not is_released:
        commits = DetachedCommits(site._log, site.index, "eu")
        site.gateway = replace(site.gateway, commits=commits)
        await site.commit(commands.DeleteUser, "nobody")  # The server has served requests before.
    await site.restore(source)
    if is_released:
        site.index.delete(Table.STREAMS, b"rejoin\0\0region")
    return site


async def regions():
    sites = Sites()
    eu, us = await sites.add("eu"), await sites.add("us")
    await fill(us)
    await us.sync_fully(eu)
    return sites, eu, us


async def rejoin(site, peer):
    assert await join_if_new(site.gateway)
    await peer.sync_fully(site)
    await site.sync_fully(peer)


@pytest.mark.parametrize("policy", [None, b"narrow"])
async def test_changes_between_a_restore_and_the_rejoin_reach_every_region(policy):
    sites, eu, us = await regions()
    site = await restore(sites, eu)
    await site.commit(commands.DeleteAccessKey, "kept", "KEY")
    await site.commit(commands.DeleteUser, "gone")
    await set_policy(site, policy)
    await delete(site)
    changes = commands.ObjectChanges(tags={"checked": "yes"})
    await site.commit(commands.ChangeObject, bucket_of(site).bucket_id, "tagged", None, changes)
    await rejoin(site, us)

    for each in (site, us):
        assert not find_access_key(each.index, "KEY")
        assert not find_user(each.index, "gone")
        assert bucket_of(each).configurations.get(POLICY) == policy
        assert not object_of(each, "deleted")
        assert object_of(each, "tagged").tags == {"checked": "yes"}


@pytest.mark.parametrize("has_note", [True, False])
async def test_a_restored_region_without_geo_is_closed_until_an_override(has_note):
    sites, eu, _ = await regions()
    site = await restore(sites, eu)
    if not has_note:  # Release 0.7.0 stored no closure.
        site.index.delete(Table.STREAMS, CLOSURE.row_key())
    gate = ServingGate(site.gateway)
    gate.start((), None)

    assert "rucket geo serve" in str(gate.refusal())
    await serve_now(site.gateway, ServeRequest())
    assert not gate.is_closed()
    with_geo = replace(site.gateway.settings, other_regions=("us",))
    assert find_closure(site.index, with_geo, 0).reason == Reason.RESTORED


async def test_rejoining_undoes_an_expiration_under_the_rules_of_the_backup():
    sites, eu, us = await regions()
    site = await restore(sites, eu)
    found = object_of(site, "deleted")
    rules = commands.ExaminedRules("bucket", rules_digest(bucket_of(site)))
    version = commands.ExaminedVersion(name_of(found), revision_of(found))
    await delete(site, expiration=commands.Expiration(rules, version))
    assert not object_of(site, "deleted")
    await rejoin(site, us)

    assert object_of(site, "deleted")
    assert object_of(us, "deleted")


async def test_a_region_whose_data_predates_replication_is_recognized_in_its_backup():
    sites = Sites()
    founder = await sites.add()
    await fill(founder)
    await founder.commit(commands.JoinRegions, "first")
    site = await restore(sites, await restore(sites, founder))

    assert records_changes(site.index)
    change = VersionChange(
        bucket_of(site).bucket_id, "bucket", "tagged", name_of(object_of(site, "tagged"))
    )
    assert site.batch_of([change]).changes[0].origin == "first"


async def test_a_server_without_peers_keeps_no_tombstones_after_repeated_restores():
    sites = Sites()
    alone = await sites.add()
    await fill(alone)
    site = await restore(sites, await restore(sites, alone))
    await delete(site)

    assert not site.index.scan(Table.TOMBSTONES, b"", None, 1)
    await set_policy(site, None)
    await transfer_bucket(site.gateway, "bucket", "kept")


async def test_a_change_of_owner_is_refused_while_a_rejoin_is_expected():
    sites, eu, _us = await regions()
    site = await restore(sites, eu)
    sites.clock.now_ms += 1000 * 24 * 60 * 60 * 1000
    with pytest.raises(InvalidRequest, match="could not merge"):
        await transfer_bucket(site.gateway, "bucket", "kept")

    alone = replace(site.gateway.settings, region_rank=0)
    await record_removal_of_peers(replace(site.gateway, settings=alone))
    await set_policy(site, None)
    await transfer_bucket(site.gateway, "bucket", "kept")


@pytest.mark.parametrize("policy", [None, b"narrow"])
async def test_revocations_that_an_earlier_release_did_not_record_hold(policy):
    sites, eu, us = await regions()
    site = await restore(sites, eu, is_released=True)
    await site.commit(commands.DeleteAccessKey, "kept", "KEY")
    await set_policy(site, policy)
    await rejoin(site, us)

    for each in (site, us):
        assert not find_access_key(each.index, "KEY")
        assert bucket_of(each).configurations.get(POLICY) == policy


async def test_a_setting_from_an_old_backup_loses_to_a_later_change():
    sites, eu, us = await regions()
    site = await restore(sites, eu, is_released=True)
    await set_policy(us, None)
    await rejoin(site, us)

    assert POLICY not in bucket_of(site).configurations
    assert POLICY not in bucket_of(us).configurations


async def test_an_import_before_the_rejoin_records_its_time_and_its_removals():
    sites = Sites()
    home = await sites.add("us-east-1")
    await (await Destination(home.gateway).create()).apply(version("removed", "1"))
    site = await restore(sites, home)
    restored_hlc = sites.clock.now_ms << 16
    bucket = Destination(site.gateway)
    await bucket.control("begin")
    await bucket.apply(RemoveVersion("removed", "1"), version("added", "2"))
    await rejoin(site, home)

    assert await Destination(home.gateway).ids() == await bucket.ids()
    bucket_id = find_bucket(home.index, "data").bucket_id
    assert not find_object(home.index, bucket_id, "removed")
    assert written_hlc(find_object(home.index, bucket_id, "added")) > restored_hlc
