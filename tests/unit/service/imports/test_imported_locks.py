"""An import mirrors the locks of its source, but never lifts a lock that a client has set."""

import pytest

from rucket.model.errors import AccessDenied
from rucket.model.objects.imports import ImportControl, RemoveVersion, UpdateVersion, import_of
from rucket.model.records import Content, Retention
from rucket.service.imports.control import control_import
from rucket.service.imports.passes import ImportPass
from rucket.state.versions.object_versions import name_of
from tests.support.object_import import SOURCE, version
from tests.unit.service.replicating_sites import settle
from tests.unit.service.site_buckets import SiteBucket

UNTIL_MS = 2 * 10**12
LOCKS = pytest.mark.parametrize(
    "lock", [{"legal_hold": True}, {"retention": Retention("GOVERNANCE", UNTIL_MS)}]
)
WAYS = pytest.mark.parametrize("way", ["update", "remove", "replace"])


async def begin(bucket):
    await control_import(bucket.site.gateway, bucket.info, ImportControl("begin", SOURCE))
    return ImportPass(bucket.site.gateway, bucket.info, import_of(bucket.info).pass_id)


async def abandon(bucket):
    await control_import(bucket.site.gateway, bucket.info, ImportControl("abandon"))


async def put(current, version_id="v1", data=b"data", **fields):
    change, data = version("key", version_id, data, **fields)
    await current.put(change, current.new_metadata(change, {}, {}), Content(data))


async def imported_bucket(site, version_id="v1", **lock):
    bucket = await SiteBucket(site).create("Enabled")
    await put(await begin(bucket), version_id, **lock)
    return bucket


async def lift(current, way, version_id="v1"):
    """Repeats a change of the source after which the version is not locked."""
    if way == "update":
        await current.update(UpdateVersion("key", version_id))
    elif way == "remove":
        await current.remove(RemoveVersion("key", version_id))
    else:
        await put(current, version_id, b"other", modified_ms=1_600_000_000_000)


def is_locked(bucket):
    found = bucket.find(None)
    return found is not None and bool(found.legal_hold or found.retention)


@LOCKS
@WAYS
@pytest.mark.parametrize("is_copied_too", [False, True])
@pytest.mark.parametrize("cluster_version", [6, 7])
async def test_a_resumed_import_keeps_a_client_s_lock(
    sites, lock, way, is_copied_too, cluster_version
):
    site = await sites.add(version=cluster_version)
    bucket = await imported_bucket(site, **(lock if is_copied_too else {}))
    await abandon(bucket)
    await bucket.change(None, **lock)
    await site.finish_upgrade()
    before = bucket.find(None)

    with pytest.raises(AccessDenied, match="conflict"):
        await lift(await begin(bucket), way)

    assert bucket.find(None) == before


@pytest.mark.thorough
@LOCKS
@WAYS
@pytest.mark.parametrize("version_id", ["v1", "null"])
@pytest.mark.parametrize("is_set_later", [False, True])
async def test_a_resumed_import_lifts_its_own_lock_in_all_regions(
    sites, lock, way, version_id, is_set_later
):
    eu, us = await sites.add("eu"), await sites.add("us")
    bucket = await imported_bucket(eu, version_id, **({} if is_set_later else lock))
    await (await begin(bucket)).update(UpdateVersion("key", version_id, **lock))
    await abandon(bucket)
    await bucket.tag()
    await settle(eu, us)
    assert is_locked(SiteBucket(us))

    await lift(await begin(bucket), way, version_id)
    await settle(eu, us)

    assert not is_locked(bucket)
    assert await SiteBucket(us).versions() == await bucket.versions()


@LOCKS
async def test_an_import_that_runs_during_the_upgrade_lifts_its_own_lock(sites, lock):
    site = await sites.add(version=6)
    bucket = await imported_bucket(site, **lock)
    await site.finish_upgrade()

    await lift(await begin(bucket), "update")

    assert not is_locked(bucket)


async def test_an_import_may_extend_a_client_s_retention_but_not_take_it_over(sites):
    bucket = await imported_bucket(await sites.add())
    await abandon(bucket)
    await bucket.change(None, retention=Retention("GOVERNANCE", UNTIL_MS))
    current, longer = await begin(bucket), Retention("GOVERNANCE", UNTIL_MS + 1)

    await current.update(UpdateVersion("key", "v1", retention=longer))

    assert bucket.find(None).retention == longer
    with pytest.raises(AccessDenied):
        await lift(current, "update")


@LOCKS
async def test_a_client_s_lock_in_another_region_defeats_an_import_s_deletion(sites, lock):
    eu, us = await sites.add("eu"), await sites.add("us")
    bucket = await imported_bucket(eu, **lock)
    await abandon(bucket)
    await settle(eu, us)
    name = name_of(bucket.find(None))
    await SiteBucket(us).change(name, **lock)

    await lift(await begin(bucket), "remove")
    await settle(eu, us)

    assert is_locked(bucket)
    assert is_locked(SiteBucket(us))
