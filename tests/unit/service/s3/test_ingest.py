"""Taking in bodies: what becomes a blob, what stays in memory, and what is left of a failure."""

from __future__ import annotations

import hashlib
from dataclasses import replace
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import (
    BadDigest,
    CommitUnknownError,
    EntityTooLarge,
    IncompleteBody,
    StorageFullError,
)
from rucket.model.names import BlobId
from rucket.service.data.upload_memory import UploadMemory
from rucket.service.s3.ingest import (
    BUFFER_SIZE_BYTES,
    Ingested,
    commit_new_blobs,
    ingest,
)
from rucket.service.s3.new_objects import ObjectDescription, metadata_of
from rucket.state.commands import PutObject
from tests.simulator.errors import Cancelled
from tests.unit.service.payloads import MIB, TestPayload, content
from tests.unit.service.world import INLINE_SIZE_BYTES_MAX, OWNER_ID, World

if TYPE_CHECKING:
    from rucket.model.records import Record

SIZES = {
    "empty": 0,
    "one byte": 1,
    "just inline": INLINE_SIZE_BYTES_MAX,
    "just not inline": INLINE_SIZE_BYTES_MAX + 1,
    "one buffer": BUFFER_SIZE_BYTES,
    "a bit more than a buffer": BUFFER_SIZE_BYTES + 1,
    "several buffers": 3 * BUFFER_SIZE_BYTES + 12_345,
}


@pytest.fixture
def world() -> World:
    return World()


@pytest.mark.thorough
@pytest.mark.parametrize("is_size_known", [True, False], ids=["size known", "size unknown"])
@pytest.mark.parametrize("may_be_inline", [True, False], ids=["object", "part"])
@pytest.mark.parametrize("size_bytes", SIZES.values(), ids=SIZES.keys())
def test_every_byte_is_kept_and_hashed(
    world: World, size_bytes: int, *, may_be_inline: bool, is_size_known: bool
) -> None:
    """Whatever its size, a body is found again where the content says, with its MD5."""
    data = content(size_bytes)
    payload = TestPayload(world.tasks, data, piece_size_bytes=70_001, is_size_known=is_size_known)

    ingested = world.run(ingest(world.gateway, payload, "STANDARD", may_be_inline=may_be_inline))

    is_inline = may_be_inline and size_bytes <= INLINE_SIZE_BYTES_MAX
    assert (ingested.content.inline is not None) == is_inline
    kept = ingested.content.inline or b"".join(
        world.blobs.finished[BlobId(extent.blob_id)] for extent in ingested.content.extents
    )
    assert kept == data
    assert ingested.md5 == hashlib.md5(data).digest()
    assert ingested.size_bytes == size_bytes
    assert len(world.blobs.finished) == (0 if is_inline or not size_bytes else 1)
    assert not world.blobs.open_writers


@pytest.mark.parametrize("size_bytes", [2000, MIB, MIB + 1], ids=["small", "buffer", "a bit more"])
def test_a_body_of_about_a_buffer_costs_one_hop(world: World, size_bytes: int) -> None:
    """Creating, hashing, writing and syncing such a blob happen in one blocking call."""
    calls: list[str] = []
    world.blobs.before = calls.append

    world.run(ingest(world.gateway, TestPayload(world.tasks, content(size_bytes)), "STANDARD"))

    assert calls == ["create", "write", "finish"]


def test_memory_is_bounded_by_two_buffers(world: World) -> None:
    """While one buffer is being written, no more than another is read from the client."""
    payload = TestPayload(world.tasks, content(6 * MIB), piece_size_bytes=MIB // 4)
    written: list[int] = []
    world.blobs.before = lambda call: (
        written.append(payload.read_count) if call == "write" else None
    )

    world.run(ingest(world.gateway, payload, "STANDARD"))

    assert all(read_count <= 4 * (number + 2) + 1 for number, read_count in enumerate(written)), (
        written
    )


@pytest.mark.thorough
@pytest.mark.parametrize("is_size_known", [True, False], ids=["size known", "size unknown"])
def test_the_memory_of_all_bodies_is_bounded(world: World, *, is_size_known: bool) -> None:
    """Many uploads at a time take 16 MiB, and a little each; every byte of them is kept."""
    memory = UploadMemory(16 * MIB)
    world.gateway = replace(world.gateway, upload_memory=memory)
    data, count = content(MIB + 12_345), 60
    seen: list[int] = []
    world.blobs.before = lambda _: seen.append(memory.held_bytes)

    async def upload_all() -> list[Ingested]:
        payloads = [
            TestPayload(world.tasks, data, is_size_known=is_size_known) for _ in range(count)
        ]
        uploads = [
            world.tasks.spawn(ingest(world.gateway, payload, "STANDARD"), "upload")
            for payload in payloads
        ]
        return [await upload for upload in uploads]

    ingested = world.run(upload_all())

    a_little = 192 * 1024
    assert 12 * MIB < max(seen) < 16 * MIB + count * a_little
    assert memory.held_bytes == 0
    assert {each.md5 for each in ingested} == {hashlib.md5(data).digest()}
    assert list(world.blobs.finished.values()) == [data] * count


def test_a_few_large_uploads_have_large_buffers(world: World) -> None:
    """A hop and a write for every MiB."""
    calls: list[str] = []
    world.blobs.before = calls.append

    world.run(ingest(world.gateway, TestPayload(world.tasks, content(8 * MIB)), "STANDARD"))

    assert calls.count("write") == 8
    assert world.gateway.upload_memory.held_bytes == 0


@pytest.mark.parametrize("size_bytes", [100, 100_000, 3 * MIB], ids=["inline", "small", "large"])
def test_a_body_that_breaks_off_leaves_nothing(world: World, size_bytes: int) -> None:
    """The client is gone in the middle: no blob, no open file."""
    payload = TestPayload(
        world.tasks, content(size_bytes), piece_size_bytes=50, breaks_off_at=size_bytes // 2
    )

    with pytest.raises(IncompleteBody):
        world.run(ingest(world.gateway, payload, "STANDARD"))

    assert not world.blobs.finished
    assert world.gateway.upload_memory.held_bytes == 0
    assert world.is_at_rest()


@pytest.mark.parametrize("size_bytes", [100, 100_000, 3 * MIB], ids=["inline", "small", "large"])
def test_a_body_that_is_not_what_was_meant_leaves_nothing(world: World, size_bytes: int) -> None:
    """A wrong digest is found before anything can be read."""
    payload = TestPayload(world.tasks, content(size_bytes), is_verified=False)

    with pytest.raises(BadDigest):
        world.run(ingest(world.gateway, payload, "STANDARD"))

    assert not world.blobs.finished
    assert world.gateway.upload_memory.held_bytes == 0
    assert world.is_at_rest()


@pytest.mark.parametrize("failing_call", ["create", "write", "finish"])
def test_a_full_device_leaves_nothing(world: World, failing_call: str) -> None:
    """Whichever call finds no room, what was written is given up."""

    def fail(call: str) -> None:
        if call == failing_call:
            raise StorageFullError(call)

    world.blobs.before = fail

    with pytest.raises(StorageFullError):
        world.run(ingest(world.gateway, TestPayload(world.tasks, content(3 * MIB)), "STANDARD"))

    assert not world.blobs.finished
    assert world.gateway.upload_memory.held_bytes == 0
    assert world.is_at_rest()


@pytest.mark.thorough
@pytest.mark.parametrize("seed", range(30))
def test_a_cancelled_request_leaves_nothing(seed: int) -> None:
    """Cancelled at any moment, even while a thread is writing or syncing: no blob, no open file."""
    world = World(seed)

    async def cancel_somewhere() -> bool:
        payload = TestPayload(world.tasks, content(3 * MIB + seed))
        task = world.tasks.spawn(ingest(world.gateway, payload, "STANDARD"), "request")
        await world.tasks.sleep(0.0005 * seed)
        task.cancel()
        try:
            await task
        except Cancelled:
            return True
        return False

    was_cancelled = world.run(cancel_somewhere())

    assert not world.blobs.open_writers
    assert world.gateway.upload_memory.held_bytes == 0
    assert bool(world.blobs.finished) != was_cancelled


def test_a_declared_size_beyond_the_limit_is_refused_unread(world: World) -> None:
    """Nothing of the body is asked for, so that the client isn't told to go on."""
    payload = TestPayload(world.tasks, b"")
    payload.size_bytes = world.gateway.settings.max_body_size_bytes + 1

    with pytest.raises(EntityTooLarge):
        world.run(ingest(world.gateway, payload, "STANDARD"))

    assert payload.read_count == 0


def _ingested(world: World) -> Ingested:
    return world.run(ingest(world.gateway, TestPayload(world.tasks, content(5000)), "STANDARD"))


def _command(world: World, ingested: Ingested, bucket_id: int) -> PutObject:
    return PutObject(
        commit_id=world.random.token_bytes(16),
        bucket_id=bucket_id,
        key="key",
        metadata=metadata_of(ObjectDescription(), OWNER_ID),
        content=ingested.content,
    )


def test_blobs_of_a_rejected_command_are_removed(world: World) -> None:
    """The bucket was deleted meanwhile: nobody will ever name the blob."""
    ingested = _ingested(world)
    world.run(commit_new_blobs(world.gateway, _command(world, ingested, 999), ingested.content))

    assert not world.blobs.finished


def test_blobs_of_a_command_that_was_not_taken_are_removed(world: World) -> None:
    """The log had no room, so nothing was committed."""

    def refuse(_: Record) -> None:
        raise StorageFullError("log")

    ingested = _ingested(world)
    world.commits.before = refuse

    with pytest.raises(StorageFullError):
        world.run(
            commit_new_blobs(
                world.gateway,
                _command(world, ingested, world.bucket.bucket_id),
                ingested.content,
            )
        )

    assert not world.blobs.finished


def test_blobs_stay_while_nobody_knows(world: World) -> None:
    """The node went away after it had committed: removing the blob would lose the object."""

    def lose_the_answer(_: Record) -> None:
        raise CommitUnknownError("gone")

    ingested = _ingested(world)
    world.commits.after = lose_the_answer

    with pytest.raises(CommitUnknownError):
        world.run(
            commit_new_blobs(
                world.gateway,
                _command(world, ingested, world.bucket.bucket_id),
                ingested.content,
            )
        )

    assert world.blobs.finished
    assert world.is_at_rest()


@pytest.mark.parametrize(
    ("node_count", "setting", "limit_bytes"),
    [(1, None, 8192), (5, None, 8192), (6, None, 1024), (20, 4096, 4096), (1, 0, 0)],
)
def test_the_default_inline_limit_is_lower_in_a_large_cluster(
    world, node_count, setting, limit_bytes
):
    settings = replace(world.gateway.settings, inline_size_bytes_max=setting)
    gateway = replace(world.gateway, settings=settings, node_count=lambda: node_count)

    def blob_count(size_bytes):
        payload = TestPayload(world.tasks, content(size_bytes))
        return len(world.run(ingest(gateway, payload, "STANDARD")).content.extents)

    assert (blob_count(limit_bytes), blob_count(limit_bytes + 1)) == (0, 1)
