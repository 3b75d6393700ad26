"""What a region stream sends while transfers run in the background."""

import asyncio

from rucket.model.errors import OverloadedError
from rucket.model.messages.region_messages import SentVersion
from rucket.state.commands import ChangeObject, ObjectChanges
from tests.unit.jobs.regions.region_pair import IN_PIECES, LARGE, synced_pair

PUBLIC = (
    b'{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", '
    b'"Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/*"}]}'
)


def _record_batches(pair):
    batches, send = [], pair.peer.send_changes
    pair.peer.send_changes = lambda batch: batches.append(batch) or send(batch)
    return batches


async def test_a_large_version_is_completed_with_its_current_acl():
    async with synced_pair() as pair:
        batches, private = _record_batches(pair), ObjectChanges(acl=b"private")
        pair.put("key", IN_PIECES)
        pair.before_read = [
            lambda: pair.apply(ChangeObject, 1, "key", None, private, bucket_name="bucket")
        ]
        await pair.run()

    versions = [
        each for batch in batches for each in batch.changes if isinstance(each, SentVersion)
    ]
    assert [each.metadata.acl for each in versions if each.upload_id] == [b"private"]


async def test_a_stream_that_keeps_failing_locally_does_not_report_following():
    async with synced_pair() as pair:
        pair.put("key", LARGE)
        pair.errors["key"] = OverloadedError("too many open files")
        await pair.run(20)
        for _ in range(20):
            await pair.run(1)
            assert "too many open files" in (await pair.view()).reason
        pair.errors.clear()
        await pair.run()
        assert await pair.claims_no_lag()


async def test_a_paused_stream_starts_no_requests():
    async with synced_pair() as pair:
        pair.put("key", LARGE)
        await pair.run(1)
        pair.node.clock.now_ms += 10_000
        for _ in range(200):
            await asyncio.sleep(0)
        assert not pair.peer.objects
        while not pair.peer.objects:
            await pair.run(1)


async def test_data_that_arrived_before_a_restart_is_not_sent_again():
    async with synced_pair() as pair:
        pair.put("key", 100_000)
        pair.fails_commit = lambda: True
        await pair.run(1)
        for _ in range(200):
            await asyncio.sleep(0)
        assert pair.peer.objects == pair.objects
        pair.fails_commit = lambda: False
        pair.restart()
        batches = _record_batches(pair)
        await pair.run()

    assert [each.data for batch in batches for each in batch.changes] == [None]
