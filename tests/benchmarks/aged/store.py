"""Builds the aged store.

The objects are written in this process, because HTTP would take most of the time. A real server
with default settings then collects the garbage and compacts the segments.
"""

import asyncio
from dataclasses import dataclass

from rucket.model.records import Content, Extent, ObjectMetadata
from rucket.state.commands import DeleteObject, PutObject
from tests.benchmarks.aged.nodes import WAIT_S, Node
from tests.benchmarks.growth.server import BODY, BODY_ETAG, key_of, running_server
from tests.support.polling import wait_until

PLAIN, VERSIONED = "plain", "versioned"
ONE_PART, MANY_PARTS = "one-part", "many-parts"
PART_SIZE_BYTES = 5 * 1024 * 1024
_OBJECTS_PER_STEP = 10_000
_PART_COUNT_MAX = 10_000


@dataclass(frozen=True)
class Shape:
    """The size of a store.

    Of every ten objects, four are deleted and one is overwritten. One more key for every fifty
    objects has two versions, and every second such key also has a delete marker.
    """

    count: int
    segment_size_bytes: int = 64 * 1024 * 1024

    @property
    def part_count(self):
        """The number of parts of the object `MANY_PARTS`."""
        return min(_PART_COUNT_MAX, self.count // 20)

    @property
    def live_count(self):
        """The number of blobs that remain."""
        return self.count * 6 // 10 + self.count // 25

    def compacted_paths(self, random, count):
        """Returns the paths of random objects that have survived in compacted segments."""
        tens = random.sample(range(self.count // 2), count)
        return [f"/{PLAIN}/{key_of(each // 5 * 10 + 5 + each % 5)}" for each in tens]


def fill(server, shape):
    """Writes the objects into a stopped server, and leaves `garbage` and `compaction` paused."""
    with server:
        node = Node(server)
        for bucket in (PLAIN, VERSIONED):
            node.s3.create_bucket(Bucket=bucket)
        status = {"Status": "Enabled"}
        node.s3.put_bucket_versioning(Bucket=VERSIONED, VersioningConfiguration=status)
        node.pause("garbage", "compaction", "scrub")
    asyncio.run(_write(server.directory, shape))


def age(node, shape):
    """Lets a filled server collect and compact."""
    node.pause("garbage", is_paused=False)
    wait_until(lambda: node.done_count("garbage") >= shape.count // 2, "all is collected", WAIT_S)
    node.pause("compaction", is_paused=False)

    def is_compacted():
        freed_bytes = node.metric("storage_packed_freed_bytes_total")
        dead_bytes = node.metric("storage_packed_dead_bytes")
        return freed_bytes and dead_bytes is not None and dead_bytes < freed_bytes / 10

    wait_until(is_compacted, "the segments are compacted", WAIT_S, 1.0)
    node.s3.put_object(Bucket=PLAIN, Key=ONE_PART, Body=bytes(PART_SIZE_BYTES))
    node.put_parts(PLAIN, MANY_PARTS, ONE_PART, shape.part_count)


async def _write(directory, shape):
    packed = {"segment_size_bytes": shape.segment_size_bytes}
    async with running_server(directory, shape.count, None, packed=packed) as server:
        plain, versioned = [await server.create_bucket(name) for name in (PLAIN, VERSIONED)]
        await _put(server, plain, range(shape.count))
        await _put(server, plain, range(4, shape.count, 10))
        for first in range(4):
            await _delete(server, plain, range(first, shape.count, 10))
        for _ in range(2):
            await _put(server, versioned, range(shape.count // 50))
        await _delete(server, versioned, range(0, shape.count // 50, 2))


async def _put(server, bucket, numbers):
    metadata = ObjectMetadata(b"", 0, len(BODY), BODY_ETAG, bucket.owner_id)
    for start in range(0, len(numbers), _OBJECTS_PER_STEP):
        some = numbers[start : start + _OBJECTS_PER_STEP]
        await server.commit_all(
            PutObject(
                server.new_id(),
                bucket.bucket_id,
                key_of(number),
                metadata,
                Content(extents=(Extent(blob_id, len(BODY)),)),
                bucket_name=bucket.name,
                versioning=bucket.versioning,
            )
            for number, blob_id in zip(some, server.write_blobs(len(some)), strict=True)
        )


async def _delete(server, bucket, numbers):
    options = {"versioning": bucket.versioning, "requester_id": bucket.owner_id}
    await server.commit_all(
        DeleteObject(server.new_id(), bucket.bucket_id, key_of(number), **options)
        for number in numbers
    )
