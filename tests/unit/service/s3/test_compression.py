"""Compressed objects read like any other, use less space, and fail cleanly when damaged."""

from __future__ import annotations

import functools
import hashlib
import random
import tracemalloc
from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest
import zstandard

from rucket.model.buckets.compression import DefaultCompression
from rucket.model.errors import BadDigest, CorruptionError, IncompleteBody, StorageFullError
from rucket.model.objects.encryption import SSE_C
from rucket.model.records import Compression, Conflict, Content, Extent, VersionName
from rucket.service.data.compressed_extents import FRAME_SIZE_BYTES, CompressedData
from rucket.service.data.reading import ByteSpan
from rucket.service.data.upload_memory import UploadMemory
from rucket.service.encryption.key_ring import KeyOrigin, KeyRing, MasterKey
from rucket.service.encryption.object_encryption import NO_ENCRYPTION, ObjectEncryption, Wrapping
from rucket.service.s3 import compressing
from rucket.service.s3.content_moving import move_to_class
from rucket.service.s3.copying import CopyPlan, PartPlan, copy_object, copy_part
from rucket.service.s3.multipart import (
    RequestedPart,
    UploadName,
    complete_upload,
    create_upload,
    put_part,
)
from rucket.service.s3.new_objects import metadata_of
from rucket.service.s3.objects import Deletion, delete_object, open_object, put_object
from rucket.state.commands import WriteCondition
from rucket.state.compression_totals import CompressionTotals, compression_totals
from rucket.state.rows import CONFLICT, CONTENT
from rucket.state.versions.object_versions import name_of
from tests.unit.service.actions import DESCRIPTION, find, finder, put, read
from tests.unit.service.payloads import KIB, MIB, Crc32, TestPayload
from tests.unit.service.world import OWNER_ID, World

TEMPLATE = metadata_of(DESCRIPTION, OWNER_ID)
SSE_S3 = ObjectEncryption(KeyRing(MasterKey(bytes(32))), is_enabled=True)
EVERYTHING = DefaultCompression(enabled=True, compress_encrypted=True)
encryptions = pytest.mark.parametrize("encryption", [NO_ENCRYPTION, SSE_S3], ids=["plain", "sse"])


@functools.cache
def text(size_bytes):
    """Returns data that compresses to about a half."""
    return noise(size_bytes // 2 + 1).hex().encode()[:size_bytes]


def noise(size_bytes):
    return random.Random(size_bytes).randbytes(size_bytes)


def new_world(encryption=NO_ENCRYPTION, default=EVERYTHING):
    world = World(encryption=encryption)
    use_default(world, default)
    return world


def use_default(world, default):
    settings = replace(world.gateway.settings, compression=default)
    world.gateway = replace(world.gateway, settings=settings)


def use_erasure_coding(world, monkeypatch, from_bytes=64 * KIB):
    """Makes the blobs behave like those of a cluster, and checks their announced sizes."""
    monkeypatch.setattr(compressing, "CODED_HELD_BYTES_MAX", 100 * KIB)
    world.blobs.space_factor = lambda size: 1.5 if (size or 0) >= from_bytes else 3.0
    writers, create = [], world.blobs.create

    def record(*arguments):
        writers.append(create(*arguments))
        return writers[-1]

    world.blobs.create = record
    return lambda: all(
        len(world.blobs.finished[each.blob_id]) == each.size_bytes_expected for each in writers
    )


def content_of(world, key="key"):
    return world.index.read(finder(world, key))[1]


def stored_bytes(world):
    return sum(map(len, world.blobs.finished.values()))


def upload(world, payload):
    return world.run(
        put_object(world.gateway, world.bucket, "key", TEMPLATE, payload, WriteCondition())
    )


def check_reads(world, data, key="key"):
    source = random.Random(len(data))
    spans = [ByteSpan(0, len(data)), ByteSpan(len(data) - 1, 1)]
    for _ in range(8):
        offset = source.randrange(len(data))
        spans.append(ByteSpan(offset, source.randint(1, min(len(data) - offset, 700 * KIB))))
    for span in spans:
        assert world.run(read(world, key, span)) == data[span.offset : span.end], span
    assert not world.blobs.open_readers
    assert not world.blobs.open_writers
    assert not world.gateway.upload_memory.held_bytes


@encryptions
@pytest.mark.parametrize("is_size_known", [True, False])
@pytest.mark.parametrize(
    "size_bytes", [20_000, 128 * KIB + 1, 262_080, FRAME_SIZE_BYTES, MIB, 3 * MIB + 5]
)
def test_a_compressed_object_has_its_bytes_size_and_etag(encryption, is_size_known, size_bytes):
    world, data = new_world(encryption), text(size_bytes)

    stored = upload(world, TestPayload(world.tasks, data, is_size_known=is_size_known))

    assert (stored.etag, find(world, "key").size_bytes) == (
        hashlib.md5(data).hexdigest(),
        size_bytes,
    )
    assert len(content_of(world).extents) == 1
    assert stored_bytes(world) < 0.6 * size_bytes
    check_reads(world, data)
    world.blobs.at_hand |= set(world.blobs.finished)
    check_reads(world, data)


def test_an_unencrypted_blob_is_a_zstd_file():
    world, data = new_world(), text(MIB)
    world.run(put(world, "key", data))
    (blob,) = world.blobs.finished.values()

    assert zstandard.ZstdDecompressor().stream_reader(blob, read_across_frames=True).read() == data


@encryptions
@pytest.mark.parametrize("size_bytes", [4096, 50_000, 3 * MIB])
def test_incompressible_data_is_stored_as_it_is(encryption, size_bytes, monkeypatch):
    monkeypatch.setattr(compressing.CompressingSink, "write", None)  # The probe must prevent this.
    world, data = new_world(encryption), noise(size_bytes)

    world.run(put(world, "key", data))

    assert not content_of(world).is_compressed
    check_reads(world, data)


@encryptions
def test_data_that_misleads_the_probe_is_stored_as_it_is(encryption, monkeypatch):
    monkeypatch.setattr(compressing, "seems_compressible", lambda _: True)
    for size_bytes in (50_000, 600 * KIB, 3 * MIB):
        world, data = new_world(encryption), noise(size_bytes)

        world.run(put(world, "key", data))

        assert not content_of(world).is_compressed
        check_reads(world, data)


@pytest.mark.parametrize(("size_bytes", "is_kept"), [(80 * KIB, False), (160 * KIB, True)])
def test_compression_that_would_turn_fragments_into_replicas_is_dropped(
    size_bytes, is_kept, monkeypatch
):
    world = new_world()
    use_erasure_coding(world, monkeypatch)

    world.run(put(world, "key", text(size_bytes)))

    assert content_of(world).is_compressed == is_kept


@encryptions
@pytest.mark.parametrize("seed", range(6))
def test_erasure_coded_blobs_get_exact_sizes_whatever_the_data(encryption, seed, monkeypatch):
    source, world = random.Random(seed), new_world(encryption)
    are_sizes_exact = use_erasure_coding(world, monkeypatch)
    sections = [source.choice([text, text, noise, bytes])(source.randrange(MIB)) for _ in range(8)]
    data = text(MIB) + b"".join(sections)

    world.run(put(world, "key", data))

    assert are_sizes_exact()
    assert len(content_of(world).extents) <= compressing.EXTENTS_PER_BODY_MAX
    assert stored_bytes(world) < len(data)
    check_reads(world, data)


@encryptions
def test_the_last_permitted_extent_takes_the_rest_uncompressed(encryption, monkeypatch):
    monkeypatch.setattr(compressing, "EXTENTS_PER_BODY_MAX", 2)
    world, data = new_world(encryption), text(6 * MIB)
    are_sizes_exact = use_erasure_coding(world, monkeypatch)

    world.run(put(world, "key", data))

    assert [each.compression is None for each in content_of(world).extents] == [False, True]
    assert are_sizes_exact()
    check_reads(world, data)


def test_a_slow_body_is_not_split(monkeypatch):
    monkeypatch.setattr(compressing, "DURATION_S_MAX", -1.0)
    world = new_world()
    use_erasure_coding(world, monkeypatch)

    world.run(put(world, "key", text(3 * MIB)))

    assert len(content_of(world).extents) == 1


def test_a_small_range_reads_only_its_frame():
    world, data = new_world(), text(6 * MIB)
    world.run(put(world, "key", data))

    assert world.run(read(world, "key", ByteSpan(3 * MIB, 10))) == data[3 * MIB : 3 * MIB + 10]
    assert world.blobs.bytes_read < 0.6 * FRAME_SIZE_BYTES


def _start_sink(world, size_bytes):
    payload = SimpleNamespace(size_bytes=size_bytes)
    return compressing.CompressingSink.start(world.gateway, "STANDARD", payload, None, bytes(MIB))


def test_the_memory_of_an_upload_does_not_grow_with_its_compression_ratio():
    sink, zeros = _start_sink(new_world(), 1024 * MIB), bytearray(MIB)
    tracemalloc.start()
    try:
        before_bytes, _ = tracemalloc.get_traced_memory()
        for _ in range(64):
            sink.write(zeros, is_last=False)
        after_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()

    assert after_bytes - before_bytes < sink.reserved_bytes


def test_many_erasure_coded_uploads_are_compressed_and_leave_memory_for_other_requests():
    world = new_world()
    world.blobs.space_factor = lambda size: 1.5 if size else 3.0

    assert all(_start_sink(world, 64 * MIB) for _ in range(40))
    assert world.gateway.upload_memory.acquire(16 * MIB)


@encryptions
@pytest.mark.parametrize(("limit_bytes", "piece_bytes"), [(MIB, FRAME_SIZE_BYTES), (64 * MIB, MIB)])
def test_a_download_decompresses_large_pieces_only_with_spare_memory(
    encryption, limit_bytes, piece_bytes
):
    world, data, memory = new_world(encryption), text(3 * MIB), UploadMemory(limit_bytes)
    world.run(put(world, "key", data))
    world.gateway = replace(world.gateway, upload_memory=memory)

    async def download():
        opened = await open_object(
            world.gateway, finder(world, "key"), lambda _: ByteSpan(0, len(data))
        )
        assert bool(memory.held_bytes) == (piece_bytes == MIB)
        pieces = [each async for each in opened.body]
        await opened.body.aclose()
        return pieces

    assert max(map(len, world.run(download()))) == piece_bytes
    check_reads(world, data)


def test_a_body_is_stored_as_it_is_without_upload_memory():
    world, data = new_world(), text(3 * MIB)
    world.gateway = replace(world.gateway, upload_memory=UploadMemory(512 * KIB))

    world.run(put(world, "key", data))

    assert not content_of(world).is_compressed
    check_reads(world, data)


@pytest.mark.parametrize(
    ("options", "error"),
    [
        ({"breaks_off_at": 5 * MIB}, IncompleteBody),
        ({"is_verified": False}, BadDigest),
        ({}, StorageFullError),
    ],
)
def test_a_failed_upload_leaves_nothing_behind(options, error, monkeypatch):
    world = new_world()
    use_erasure_coding(world, monkeypatch)

    def fill(call):
        if error is StorageFullError and call == "create" and world.blobs.finished:
            raise StorageFullError("full")

    world.blobs.before = fill
    with pytest.raises(error):
        upload(world, TestPayload(world.tasks, text(6 * MIB), **options))

    assert not world.blobs.finished
    assert not world.blobs.open_writers
    assert not world.gateway.upload_memory.held_bytes


@pytest.mark.parametrize("seed", range(40))
def test_damage_is_reported_and_never_returned(seed):
    source, world, data = random.Random(seed), new_world(), text(600 * KIB)
    world.run(put(world, "key", data))
    (extent,) = content_of(world).extents
    blob = bytearray(world.blobs.finished[extent.blob_id])
    position = source.choice(
        [source.randrange(12), source.randrange(len(blob) - 32), -source.randint(1, 24)]
    )
    blob[position] ^= 1 << source.randrange(8)
    world.blobs.finished[extent.blob_id] = bytes(blob[: -1 if seed % 10 == 0 else None])

    try:
        found = world.run(read(world, "key"))
    except CorruptionError as error:
        assert extent.blob_id.hex() in str(error)  # noqa: PT017 - some bits have no effect
    else:
        assert found == data


def test_a_frame_that_declares_more_than_its_share_is_not_decompressed():
    world = new_world()
    frame = zstandard.compress(bytes(8 * MIB))
    blob = frame + bytes(8) + len(frame).to_bytes(8, "little")
    (blob_id,) = world.blobs.store_all("STANDARD", [blob])
    data = CompressedData.unencrypted(Extent(blob_id, len(blob), 0, Compression(5000, 8192)))

    with pytest.raises(CorruptionError, match="instead of 5000"):
        data.open(world.blobs, 5000).read(0, 5000)


def test_rows_of_uncompressed_objects_keep_their_released_bytes():
    world, content = new_world(), Content(extents=(Extent(b"id", 7),))
    world.run(put(world, "key", b"data"))
    conflict = Conflict(
        find(world, "key"), content, VersionName(0, b""), is_hidden=True, noted_hlc=1
    )

    assert CONTENT.encode(content)[1:] == msgspec.msgpack.encode([None, [[b"id", 7, 0]]])
    assert msgspec.msgpack.decode(CONFLICT.encode(conflict)[1:])[1] == [None, [[b"id", 7, 0]]]


def _with_customer_key():
    key = MasterKey(b"c" * 32)
    return SSE_S3.with_wrapping(Wrapping(key, KeyOrigin(SSE_C))).with_customer_keys(key)


@pytest.mark.parametrize(
    ("encryption", "default"),
    [(SSE_S3, DefaultCompression(enabled=True)), (_with_customer_key(), EVERYTHING)],
    ids=["not requested", "customer key"],
)
def test_encrypted_data_is_compressed_only_with_sse_s3_on_request(encryption, default):
    world, data = new_world(SSE_S3), text(MIB)
    world.run(put(world, "source", data))
    world.use(encryption)
    use_default(world, default)

    world.run(put(world, "key", data))
    _copy(world, "source", "copy")

    assert not content_of(world, "key").is_compressed
    assert not content_of(world, "copy").is_compressed
    check_reads(world, data, "copy")


def _copy(world, source, key):
    plan = CopyPlan(TEMPLATE)
    return world.run(
        copy_object(
            world.gateway,
            finder(world, source),
            world.bucket,
            key,
            lambda _: plan,
            WriteCondition(),
        )
    )


@encryptions
def test_the_totals_count_a_blob_once_until_its_last_copy_is_deleted(encryption):
    world, data = new_world(encryption), text(MIB)
    world.run(put(world, "key", data))
    totals = CompressionTotals(content_of(world).original_size_bytes, stored_bytes(world))

    _copy(world, "key", "copy")
    version = name_of(find(world, "copy"))
    assert world.index.read(compression_totals) == totals
    world.run(delete_object(world.gateway, world.bucket, Deletion("key")))
    world.run(move_to_class(world.gateway, world.bucket, "copy", version, "STANDARD_IA"))

    assert world.index.read(compression_totals) == totals
    check_reads(world, data, "copy")
    world.run(delete_object(world.gateway, world.bucket, Deletion("copy")))
    assert world.index.read(compression_totals) == CompressionTotals()


@encryptions
def test_uploaded_and_copied_parts_form_one_object(encryption):
    world, data = new_world(encryption), text(5 * MIB)
    world.run(put(world, "source", data))
    gateway, bucket, source = world.gateway, world.bucket, finder(world, "source")
    name = UploadName(
        bucket, "key", world.run(create_upload(gateway, bucket, "key", TEMPLATE, OWNER_ID, None))
    )

    parts = [
        world.run(put_part(gateway, name, 1, TestPayload(world.tasks, noise(5 * MIB)))),
        world.run(
            copy_part(gateway, source, PartPlan(name, 2, lambda _: ByteSpan(0, 5 * MIB), Crc32))
        ),
        world.run(
            copy_part(gateway, source, PartPlan(name, 3, lambda _: ByteSpan(77, MIB), Crc32))
        ),
    ]
    requested = [RequestedPart(number, part.etag) for number, part in enumerate(parts, 1)]
    world.run(complete_upload(gateway, name, requested, WriteCondition(), lambda *_: None))

    extents = content_of(world).extents
    assert [each.compression is not None for each in extents] == [False, True, True]
    assert (extents[1] in content_of(world, "source").extents) == (encryption is NO_ENCRYPTION)
    check_reads(world, noise(5 * MIB) + data + data[77 : 77 + MIB])
