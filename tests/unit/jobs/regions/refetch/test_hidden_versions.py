"""The loser of a conflict stays recoverable when its data is lost in one region."""

import pytest

from rucket.model.records import NULL_VERSION, Tombstone
from rucket.service.geo.requests.conflict_erasure import Erasure, erase_conflicts
from rucket.state.commands import MergeRemoval
from rucket.state.versions.tombstones import conflicts_of
from tests.unit.jobs.regions.refetching_regions import regions_with_bucket


def hidden_blob_id(region):
    ((_, conflict),) = conflicts_of(region.index, b"", 10)
    return conflict.content.extents[0].blob_id


async def hide_everywhere(eu, us, data):
    await eu.upload("key", data)
    await eu.verify()
    # Both regions have the version when a deletion that has not seen it arrives.
    tombstone = Tombstone(eu.row("key")[0].hlc + 1, "ap")
    for region in (eu, us):
        place = region.bucket.bucket_id, "bucket", "key", NULL_VERSION
        await region.commit(MergeRemoval, *place, tombstone)


@pytest.mark.parametrize("is_corrupt", [False, True])
async def test_the_data_of_a_hidden_version_is_refetched(is_corrupt):
    data = b"loser" * 20_000
    async with regions_with_bucket() as (_, eu, us):
        await hide_everywhere(eu, us, data)
        blob_id = hidden_blob_id(eu)
        if is_corrupt:
            eu.blobs.blobs[blob_id] = b"?" + data[1:]
        else:
            del eu.blobs.blobs[blob_id]

        await eu.verify_data()

        assert eu.blobs.blobs[hidden_blob_id(eu)] == data


async def test_an_unrecoverable_version_is_reported_as_hidden_until_it_is_erased():
    async with regions_with_bucket() as (_, eu, us):
        await hide_everywhere(eu, us, b"loser" * 20_000)
        for region in (eu, us):
            del region.blobs.blobs[hidden_blob_id(region)]

        view = await eu.verify()

        assert view.result == "different"
        assert "cannot refetch a hidden version of 'key'" in view.regions[0].reason

        for region in (eu, us):
            await erase_conflicts(region.context, Erasure("bucket", "key"))

        assert (await eu.verify()).result == "equal"
