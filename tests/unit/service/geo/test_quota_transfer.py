"""A quota travels with its bucket in replication, in a full sync and in a cluster's backup."""

import pytest

from rucket.model.records import Content, MultipartUpload, Part
from rucket.service.admin.quotas import QuotaView, change_quota, get_quota
from rucket.state.commands import CreateBucket, CreateMultipartUpload, PutObject, PutPart
from tests.unit.service.replicating_sites import Sites, settle
from tests.unit.state.applied_log import OWNER_ID, metadata


@pytest.mark.parametrize("way", ["replication", "full sync", "restore"])
async def test_a_bucket_that_is_over_its_quota_arrives_completely(sites: Sites, way: str) -> None:
    names = ("", "") if way == "restore" else ("eu", "us")
    source, destination = [await sites.add(name) for name in names]
    await source.commit(CreateBucket, "bucket", OWNER_ID)
    for key in "ab":
        body = Content(inline=b"123")
        await source.commit(PutObject, 1, key, metadata(size_bytes=3), body, bucket_name="bucket")
    part_content = Content(inline=bytes(9))
    upload = MultipartUpload(b"", 0, OWNER_ID, metadata())
    started = await source.commit(CreateMultipartUpload, 1, "c", upload)
    await source.commit(PutPart, 1, "c", started.version_id, 1, Part(0, 9, "etag"), part_content)
    limits = {"max_bytes": 1, "max_objects": 1}
    assert (await change_quota(source.gateway, "bucket", limits)).used_bytes == 15

    if way == "restore":
        await destination.restore(source)
    elif way == "full sync":
        await source.sync_fully(destination)
    else:
        await settle(source, destination)

    # Unfinished uploads stay where they were started.
    expected = QuotaView("bucket", 1, 1, 6, 2, 0, is_counting=False)
    assert get_quota(destination.gateway, "bucket") == expected
    assert destination.problems() == []
