"""A bucket's access settings are not undone by what other regions do with the bucket."""

from __future__ import annotations

import itertools

import pytest

from rucket.model.buckets.configurations import CORS, POLICY
from rucket.model.records import Content
from rucket.service.geo.receiving.incoming import IncomingChanges
from rucket.state.buckets.last_access_settings import ACCESS_DOCUMENTS
from rucket.state.changes import BucketChange
from rucket.state.commands import CreateBucket, DeleteBucket, PutBucketConfiguration, PutObject
from rucket.state.rows import find_bucket
from tests.unit.service.replicating_sites import Site, Sites, settle
from tests.unit.state.applied_log import OWNER_ID, metadata

CHANGES = [(b"wide", None), (b"wide", b"narrow"), (None, b"narrow")]
"""A document before and after a change that removes a permission."""


def _bucket_id(site: Site) -> int:
    bucket = find_bucket(site.index, "bucket")
    assert bucket is not None
    return bucket.bucket_id


def _documents(site: Site) -> dict[str, bytes]:
    bucket = find_bucket(site.index, "bucket")
    assert bucket is not None
    return bucket.configurations


async def _set(site: Site, name: str, document: bytes | None) -> None:
    await site.commit(PutBucketConfiguration, _bucket_id(site), "bucket", name, document)


async def _delete(site: Site) -> None:
    await site.commit(DeleteBucket, name="bucket", bucket_id=_bucket_id(site))


async def _put_object(site: Site) -> None:
    await site.commit(
        PutObject, _bucket_id(site), "key", metadata(), Content(b"x"), bucket_name="bucket"
    )


async def _regions(sites: Sites, count: int, name: str, document: bytes | None) -> list[Site]:
    regions = [await sites.add(f"region-{number}") for number in range(count)]
    await regions[0].commit(CreateBucket, "bucket", OWNER_ID)
    if document is not None:
        await _set(regions[0], name, document)
    await settle(*regions)
    return regions


@pytest.mark.thorough
@pytest.mark.parametrize("name", ACCESS_DOCUMENTS)
@pytest.mark.parametrize(("before", "after"), CHANGES)
@pytest.mark.parametrize("is_deleted", [False, True])
@pytest.mark.parametrize("order", [1, -1])
async def test_a_setting_survives_later_changes_in_another_region(
    sites: Sites,
    *,
    name: str,
    before: bytes | None,
    after: bytes | None,
    is_deleted: bool,
    order: int,
) -> None:
    """It also does if the bucket is deleted and the other region's object brings it back."""
    eu, us = await _regions(sites, 2, name, before)
    await _set(eu, name, after)
    if is_deleted:
        await _delete(eu)
    await _set(us, CORS, b"rules")
    await _put_object(us)

    await settle(*[eu, us][::order])

    assert [_documents(site).get(name) for site in (eu, us)] == [after, after]
    assert [_documents(site)[CORS] for site in (eu, us)] == [b"rules", b"rules"]


@pytest.mark.parametrize("order", list(itertools.permutations(range(3))))
@pytest.mark.parametrize("is_changed_first", [False, True])
async def test_a_third_region_s_change_survives_the_return_of_a_bucket(
    sites: Sites, *, order: tuple[int, ...], is_changed_first: bool
) -> None:
    """It arrives only after the bucket has come back with the old policy."""
    eu, us, ap = regions = await _regions(sites, 3, POLICY, b"wide")
    if is_changed_first:
        await _set(ap, POLICY, b"narrow")
    await _delete(eu)
    if not is_changed_first:
        await _set(ap, POLICY, b"narrow")
    await _put_object(us)
    await settle(eu, us)

    await settle(*(regions[number] for number in order))

    assert [_documents(site) for site in regions] == [{POLICY: b"narrow"}] * 3


async def test_a_bucket_does_not_come_back_with_the_policy_of_an_earlier_bucket(
    sites: Sites,
) -> None:
    """The earlier bucket had the same name and owner."""
    eu, us = await _regions(sites, 2, POLICY, b"wide")
    await _delete(eu)
    await settle(eu, us)
    await eu.commit(CreateBucket, "bucket", OWNER_ID)
    await settle(eu, us)
    await _delete(eu)
    await _put_object(us)

    await settle(eu, us)

    assert [_documents(site) for site in (eu, us)] == [{}, {}]


@pytest.mark.parametrize("is_back_first", [False, True])
@pytest.mark.parametrize("order", [1, -1])
async def test_a_recreated_bucket_does_not_get_the_policy_of_the_one_that_came_back(
    sites: Sites, *, is_back_first: bool, order: int
) -> None:
    """The other region brings the deleted bucket back before it learns of the new one."""
    eu, us = await _regions(sites, 2, POLICY, b"wide")
    await _delete(eu)
    await _put_object(us)
    deletion = eu.batch_of([BucketChange("bucket")])
    if is_back_first:
        await IncomingChanges(us.gateway).apply(deletion)
    await eu.commit(CreateBucket, "bucket", OWNER_ID)
    await IncomingChanges(us.gateway).apply(deletion)

    await settle(*[eu, us][::order])

    assert [_documents(site).get(POLICY) for site in (eu, us)] == [None, None]
