"""A restored cluster needs no more space for compressed versions than the original did."""

from __future__ import annotations

import random
from contextlib import closing
from dataclasses import replace

import pytest

from rucket.model.errors import CorruptionError
from rucket.service.data.reading import ByteSpan, scan_content
from rucket.service.encryption.object_encryption import ObjectEncryption
from rucket.service.geo.recovery.restoring import Restore, RestoreSource
from rucket.service.s3 import compressing
from rucket.service.s3.ingest import ingest
from rucket.state.compression_totals import compression_totals
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version
from tests.unit.fakes import FakeRandom, Node
from tests.unit.jobs.regions.refetching_regions import regions_with_bucket
from tests.unit.service.payloads import TestPayload

LARGE = random.Random(0).randbytes(1_300_000).hex().encode()
SMALL = LARGE[:100_000]


@pytest.fixture
async def node():
    node = Node()
    with closing(node.tasks):
        yield node


async def _store(region, data, lost_bytes=0):
    context = region.context
    record, sealer = context.encryption.new_object(context.random)
    payload = TestPayload(context.tasks, data, piece_size_bytes=1 << 20)
    content = (await ingest(context, payload, "STANDARD", sealer=sealer, compresses=True)).content
    await region.put("key", content, encryption=record, size_bytes=len(data) + lost_bytes)
    assert content.is_compressed


async def _restore(region, node, *, encrypts=False):
    encryption = ObjectEncryption(region.context.encryption.ring, is_enabled=encrypts)
    node.gateway = replace(node.gateway, encryption=encryption, random=FakeRandom(99))
    node.clock.now_ms = region.context.clock.now_ms + 60_000
    source = RestoreSource("backup", region.index, region.blobs, None)
    return await Restore(node.gateway, source, lambda _: None).run()


async def _download(node):
    bucket_id, data = find_bucket(node.index, "bucket").bucket_id, bytearray()
    metadata, content = find_version(node.index, bucket_id, "key", None)
    span, opener = ByteSpan(0, metadata.size_bytes), node.gateway.encryption.opener(metadata)
    await scan_content(node.blobs, node.tasks, content, span, data.extend, opener)
    return data


@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["small", "large"])
@pytest.mark.parametrize("encrypted", [(), ("eu",)], ids=["plain", "sse"])
async def test_a_restore_keeps_the_saved_space(node, encrypted, data, monkeypatch):
    monkeypatch.setattr(compressing, "CODED_HELD_BYTES_MAX", 50_000)
    monkeypatch.setattr(compressing, "EXTENTS_PER_BODY_MAX", 3)  # The last extent is uncompressed.
    async with regions_with_bucket(("eu",), encrypted) as (_, eu):
        eu.blobs.space_factor = lambda size: 1.5 if size else 3.0
        await _store(eu, data)

        await _restore(eu, node, encrypts=bool(encrypted))

        assert compression_totals(node.index) == compression_totals(eu.index)
        assert await _download(node) == data


async def test_data_that_the_restore_encrypts_is_not_compressed(node):
    async with regions_with_bucket(("eu",)) as (_, eu):
        await _store(eu, LARGE)

        await _restore(eu, node, encrypts=True)

        assert not compression_totals(node.index).stored_bytes
        assert await _download(node) == LARGE


async def test_a_damaged_compressed_version_is_left_out(node):
    def fail(blob_id):
        raise CorruptionError(f"blob {blob_id.hex()}", "checksum mismatch")

    async with regions_with_bucket(("eu",), ("eu",)) as (_, eu):
        await _store(eu, SMALL)
        eu.blobs.open = fail

        report = await _restore(eu, node)

        assert (report.version_count, report.left_out_count, node.blobs.blobs) == (0, 1, {})


@pytest.mark.parametrize("data", [SMALL, LARGE], ids=["small", "large"])
@pytest.mark.parametrize("encrypted", [(), ("eu",)], ids=["plain", "sse"])
async def test_a_truncated_version_is_left_out(node, encrypted, data):
    async with regions_with_bucket(("eu",), encrypted) as (_, eu):
        await _store(eu, data, lost_bytes=1 << 16)

        report = await _restore(eu, node)

        assert (report.version_count, report.left_out_count, node.blobs.blobs) == (0, 1, {})
