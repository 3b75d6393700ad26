"""A region stores received data in a layout that matches the version's encryption record."""

import random

import pytest
from msgspec.structs import replace

from rucket.model.errors import CorruptionError
from rucket.model.messages.region_messages import Result
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.objects.encryption import SSE_C
from rucket.model.records import Content, Extent
from rucket.service.encryption.key_ring import KeyOrigin, MasterKey
from rucket.service.encryption.object_encryption import Wrapping
from rucket.service.geo.refetch.stored_versions import StoredVersion
from rucket.service.geo.sending.outgoing import OutgoingChanges
from rucket.service.geo.sending.piece_sending import PieceSender, send_in_pieces
from rucket.state.changes import VersionChange
from rucket.state.versions.object_versions import name_of
from tests.unit.jobs.regions.refetching_regions import regions_with_bucket

MIB = 1024 * 1024
DATA = random.Random(0).randbytes(2 * MIB)


def _outgoing(region):
    context = region.context
    key = context.settings.sealing_key
    return OutgoingChanges(region.name, region.index, context.blobs, context.encryption, key)


def _batch(region, *, with_data):
    change = VersionChange(region.bucket.bucket_id, "bucket", "key", name_of(region.row("key")[0]))
    return _outgoing(region).build_batch([change], with_data=with_data, data_size_bytes_max=8 * MIB)


async def _send(sender, receiver, version, piece_size_bytes):
    tasks = sender.context.tasks
    schedule = PieceSender(tasks)
    schedule.piece_size_bytes = lambda: piece_size_bytes
    await send_in_pieces(tasks, _outgoing(sender), receiver, version, schedule=schedule)


@pytest.mark.thorough
@pytest.mark.parametrize("parts", [(DATA, b"last"), (DATA, b""), (b"a", b"b", b"c")], ids=len)
@pytest.mark.parametrize("encrypted", [("eu",), ("us",), ("eu", "us")], ids="+".join)
async def test_a_multipart_object_that_arrives_in_one_request_is_readable(encrypted, parts):
    async with regions_with_bucket(encrypted=encrypted) as (_, eu, us):
        await eu.upload("key", *parts)

        response = await us.send_changes(_batch(eu, with_data=True).batch)

        assert response.results == (Result.TAKEN,)
        assert await us.download("key") == b"".join(parts)


@pytest.mark.parametrize("is_encrypted", [False, True])
async def test_a_sender_whose_replica_has_changed_does_not_resume_its_transfer(is_encrypted):
    """A region that has lost its disks receives its versions back in another form."""
    async with regions_with_bucket(("ap", "eu", "us"), ("ap",) * is_encrypted) as (_, ap, eu, us):
        await eu.upload("key", DATA * 2)
        version, send_piece = _batch(eu, with_data=False).extract_version(0), us.send_piece

        async def fail_after_first(name, upload_id, number, data):
            if number > 1:
                raise ConnectionError
            await send_piece(name, upload_id, number, data)

        us.send_piece = fail_after_first
        with pytest.raises(ConnectionError):
            await _send(eu, us, version, 2 * MIB)
        us.send_piece = send_piece
        await _send(eu, ap, version, 2 * MIB if is_encrypted else MIB)
        returned = _batch(ap, with_data=False).extract_version(0)

        await _send(ap, us, returned._replace(batch=replace(returned.batch, region="eu")), MIB)

        assert await us.download("key") == DATA * 2


async def test_verifying_the_data_reports_an_unreadable_layout_without_the_customer_key():
    async with regions_with_bucket() as (_, eu, _):
        key = MasterKey(b"c" * 32)
        keyed = eu.context.encryption.with_wrapping(Wrapping(key, KeyOrigin(SSE_C)))
        await eu.upload("key", DATA, b"last", encryption=keyed.with_customer_keys(key))
        metadata, content = eu.row("key")
        assert (
            await StoredVersion(eu.context, metadata, content).find_damage(eu.context.tasks) is None
        )
        data = _outgoing(eu).read(content)
        joined = Content(extents=(Extent(eu.blobs.store_all("STANDARD", [data])[0], len(data)),))

        damage = await StoredVersion(eu.context, metadata, joined).find_damage(eu.context.tasks)

        assert "layout" in damage.reason
        assert _outgoing(eu).read(joined, metadata) == data


@pytest.mark.parametrize("encrypted", [(), ("eu",)], ids=["plain", "sse"])
async def test_a_version_without_its_short_last_piece_is_damaged_and_is_not_sent(encrypted):
    async with regions_with_bucket(encrypted=encrypted) as (_, eu, _):
        await eu.upload("key", DATA, b"last")
        metadata, content = eu.row("key")
        # The ETag of a multipart replica proves nothing.
        metadata, truncated = replace(metadata, etag="0-9"), Content(extents=content.extents[:-1])

        damage = await StoredVersion(eu.context, metadata, truncated).find_damage(eu.context.tasks)

        assert "extent list" in damage.reason
        with pytest.raises(CorruptionError):
            _outgoing(eu).read(truncated, metadata)
        with pytest.raises(CorruptionError):
            check_not_truncated(metadata, truncated)
