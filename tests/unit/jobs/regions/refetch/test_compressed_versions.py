"""Compressed versions replicate as their original bytes, and are refetched compressed."""

from __future__ import annotations

import hashlib
import random

import pytest
import zstandard

from rucket.model.objects.encryption import streams_of
from rucket.service.encryption.chunks import reseal
from rucket.service.geo.refetch import recompression
from rucket.service.s3 import compressing
from rucket.service.s3.ingest import ingest
from rucket.state.compression_totals import compression_totals
from tests.unit.jobs.regions.refetching_regions import regions_with_bucket
from tests.unit.service.payloads import TestPayload

LARGE = random.Random(0).randbytes(1_300_000).hex().encode()
SMALL = LARGE[:100_000]


async def _share(region, data):
    context = region.context
    record, sealer = context.encryption.new_object(context.random)
    payload = TestPayload(context.tasks, data, piece_size_bytes=1 << 20)
    content = (await ingest(context, payload, "STANDARD", sealer=sealer, compresses=True)).content
    fields = {"size_bytes": len(data), "etag": hashlib.md5(data).hexdigest()}
    await region.put("key", content, encryption=record, **fields)
    assert content.is_compressed
    assert (await region.verify()).result == "equal"


def _lose_all(region):
    return [region.blobs.blobs.pop(each) for each in region.blob_ids("key")]


@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["whole", "pieces"])
@pytest.mark.parametrize("encrypted", [(), ("eu",), ("us",)], ids="+".join)
async def test_a_compressed_version_replicates_and_returns_in_both_directions(encrypted, data):
    async with regions_with_bucket(encrypted=encrypted) as (_, eu, us):
        await _share(eu, data)
        assert us.row("key")[1].is_compressed == (not encrypted)
        for region, other in ((eu, us), (us, eu)):
            totals = region.context.index.read(compression_totals)
            _lose_all(region)

            assert (await other.verify()).result == "equal"

            assert await region.download("key") == data
            assert region.context.index.read(compression_totals) == totals
        assert (await eu.verify_data()).result == "equal"


async def test_the_nonces_of_an_object_only_ever_encrypt_its_plaintext(monkeypatch):
    monkeypatch.setattr(compressing, "CODED_HELD_BYTES_MAX", 100_000)
    async with regions_with_bucket(encrypted=("eu",)) as (_, eu, us):
        eu.blobs.space_factor = lambda size: 1.5 if size else 3.0
        await _share(eu, LARGE)
        metadata, before = eu.row("key")
        key = eu.context.encryption.sse_s3_data_key(metadata.encryption)
        sent = b"".join(us.blobs.blobs[each] for each in us.blob_ids("key"))
        assert sent == reseal(key, streams_of(metadata)[0], 0, LARGE)
        _lose_all(eu)

        assert (await us.verify()).result == "equal"

        extents = before.extents + eu.row("key")[1].extents
        stream_ids = {each.compression.stream_id for each in extents} - {b""}
        assert len(stream_ids) == len(extents) > 2
        assert await eu.download("key") == LARGE


@pytest.mark.parametrize("encrypted", [(), ("eu",)], ids="+".join)
async def test_data_that_now_compresses_worse_returns_uncompressed(encrypted, monkeypatch):
    async with regions_with_bucket(encrypted=encrypted) as (_, eu, us):
        await _share(eu, LARGE)
        _lose_all(eu)
        monkeypatch.setattr(recompression, "new_compressor", lambda: zstandard.ZstdCompressor(-5))

        assert (await us.verify()).result == "equal"

        assert not eu.row("key")[1].is_compressed
        assert await eu.download("key") == LARGE
        assert not eu.context.index.read(compression_totals).saved_bytes
