"""A region stores received data in a layout that matches the version's encryption record."""

import random

import pytest

from rucket.model.region_messages import Result
from rucket.service.geo.outgoing import OutgoingChanges
from rucket.state.changes import VersionChange
from rucket.state.object_versions import name_of
from tests.unit.jobs.refetching_regions import regions_with_bucket

MIB = 1024 * 1024
DATA = random.Random(0).randbytes(2 * MIB)


def _outgoing(region):
    context = region.context
    key = context.settings.sealing_key
    return OutgoingChanges(region.name, region.index, context.blobs, context.encryption, key)


def _batch(region, *, with_data):
    change = VersionChange(region.bucket.bucket_id, "bucket", "key", name_of(region.row("key")[0]))
    return _outgoing(region).build_batch([change], with_data=with_data, data_size_bytes_max=8 * MIB)


@pytest.mark.parametrize("parts", [(DATA, b"last"), (DATA, b""), (b"a", b"b", b"c")], ids=len)
@pytest.mark.parametrize("encrypted", [("eu",), ("us",), ("eu", "us")], ids="+".join)
async def test_a_multipart_object_that_arrives_in_one_request_is_readable(encrypted, parts):
    async with regions_with_bucket(encrypted=encrypted) as (_, eu, us):
        await eu.upload("key", *parts)

        response = await us.send_changes(_batch(eu, with_data=True).batch)

        assert response.results == (Result.TAKEN,)
        assert await us.download("key") == b"".join(parts)
