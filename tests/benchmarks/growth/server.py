"""A server in this process, with a real log, index and blob store, but without syncs."""

from __future__ import annotations

import asyncio
import os
import random
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import msgspec

from rucket.config.settings import Settings
from rucket.daemon.wiring.build import build_maintenance, build_node
from rucket.daemon.wiring.system_resources import SystemResources
from rucket.devices.node_devices import prepare_node_devices
from rucket.jobs.pacing.throttle import Throttle
from rucket.model.records import Content, Extent, ObjectMetadata
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.state.commands import CreateBucket, DeleteObject, PutObject
from rucket.state.outcomes import Committed
from rucket.state.rows import find_bucket
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from rucket.upgrade.version_raising import raise_standalone_version
from tests.simulation.consensus.cluster import replaced

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Iterable, Sequence
    from contextlib import AbstractContextManager
    from pathlib import Path

    from rucket.model.names import BlobId
    from rucket.model.records import BucketInfo, Record

OWNER_ID = "a" * 64
BODY = bytes(1000)
_BATCH = 100
_MIB = 1024 * 1024
_LATER_MS = 3 * 24 * 60 * 60 * 1000


class Ignored:
    """An observer that accepts and ignores all calls."""

    def __getattr__(self, name: str) -> Callable[..., None]:
        """Returns a method that does nothing."""
        return lambda *_arguments, **_options: None


class _LaterClock(SystemClock):
    """Makes objects old enough to expire, and blobs old enough to be orphans."""

    def wall_ms(self) -> int:
        return super().wall_ms() + _LATER_MS


class Server:
    """The server of a benchmark case.

    Attributes:
        count: The number of objects that the case must create.
        measured: Returns the context in which the case runs its job.
    """

    def __init__(
        self, root: Path, count: int, measured: Callable[[], AbstractContextManager[None]]
    ) -> None:
        self.root, self.count, self.measured = root, count, measured
        self.random = random.Random(0)
        self.throttle = Throttle(SystemClock(), SystemThreads(), 0)
        self.stack = AsyncExitStack()

    async def start(self, **storage: object) -> None:
        """Starts the server, or restarts it with other storage settings."""
        await self.stack.aclose()
        self.settings = Settings(
            storage={
                "data_dir": str(self.root / "data"),
                "packed": {"segment_size_bytes": _MIB},
                **storage,
            }
        )
        prepare_node_devices(self.settings.storage)
        node = self.node = build_node(self.settings, RowVersions(bytearray(SIZE_BYTES)))
        for resource in (node.log, node.index, node.tasks):
            self.stack.callback(resource.close)
        await node.tasks.run_blocking(node.open)
        self.stack.push_async_callback(_cancel, asyncio.ensure_future(node.store.run()))
        await raise_standalone_version(node.store, node.index, SystemRandom())
        parts = self.parts = build_maintenance(self.settings, None)
        self.resources = self.stack.enter_context(SystemResources(self.settings))
        for resource in (*parts.devices.by_number.values(), parts.index, parts.tasks):
            self.resources.register(resource)
        self.gateway = replace(parts.context, commits=node.store)
        self.later = replace(self.gateway, clock=_LaterClock())
        self.own = parts.devices.blobs

    def new_id(self) -> bytes:
        """Returns a new commit ID."""
        return self.random.randbytes(16)

    async def commit_all(self, commands: Iterable[Record]) -> None:
        """Commits commands in batches. All commands must succeed."""
        every = list(commands)
        for start in range(0, len(every), _BATCH):
            batch = map(self.node.store.commit, every[start : start + _BATCH])
            for outcome in await asyncio.gather(*batch):
                assert isinstance(outcome, Committed), outcome

    async def create_bucket(self, name: str = "bucket") -> BucketInfo:
        """Creates a bucket unless it exists, and returns its current record."""
        with self.gateway.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, name)
        if bucket is not None:
            return bucket
        await self.commit_all([CreateBucket(self.new_id(), name, OWNER_ID)])
        return await self.create_bucket(name)

    def write_blobs(self, count: int, device: int | None = None) -> list[BlobId]:
        """Writes small blobs that no row references."""
        return [
            blob_id
            for start in range(0, count, _BATCH)
            for blob_id in self.own.store_all(
                "STANDARD", [BODY] * min(_BATCH, count - start), device
            )
        ]

    async def put_objects(
        self,
        blob_ids: Sequence[BlobId] | None = None,
        encryption: Callable[[], bytes] | None = None,
    ) -> Sequence[BlobId]:
        """Creates an object for each blob. By default, writes `count` blobs first."""
        bucket = await self.create_bucket()
        blob_ids = self.write_blobs(self.count) if blob_ids is None else blob_ids

        def put(number: int, blob_id: BlobId) -> PutObject:
            metadata = ObjectMetadata(b"", 0, len(BODY), BODY_ETAG, OWNER_ID)
            if encryption is not None:
                metadata = msgspec.structs.replace(metadata, encryption=encryption())
            content = Content(extents=(Extent(blob_id, len(BODY)),))
            key = key_of(number)
            return PutObject(
                self.new_id(),
                bucket.bucket_id,
                key,
                metadata,
                content,
                bucket_name=bucket.name,
                versioning=bucket.versioning,
            )

        await self.commit_all(put(*each) for each in enumerate(blob_ids))
        return blob_ids

    async def delete_objects(self, numbers: Iterable[int]) -> None:
        """Deletes objects, which turns their blobs into garbage."""
        bucket_id = (await self.create_bucket()).bucket_id
        await self.commit_all(DeleteObject(self.new_id(), bucket_id, key_of(n)) for n in numbers)

    def stored_ids(self, page_size: int = 1000) -> list[BlobId]:
        """Lists all local blobs."""
        found: list[BlobId] = []
        while page := self.own.list_ids(found[-1] if found else None, page_size):
            found += (blob_id for blob_id, _ in page)
        return found


BODY_ETAG = "ede3d3b685b4e137ba4cb2521329a75e"
"""The MD5 digest of `BODY`."""


def key_of(number: int) -> str:
    """Returns the key of an object."""
    return f"folder/{number:012d}"


async def _cancel(task: asyncio.Future[Any]) -> None:
    task.cancel()
    await asyncio.gather(task, return_exceptions=True)


@asynccontextmanager
async def running_server(
    root: Path,
    count: int,
    measured: Callable[[], AbstractContextManager[None]],
    create: Callable[..., Server] = Server,
    **storage: object,
) -> AsyncIterator[Server]:
    """Runs a server on a directory."""
    server = create(root, count, measured)
    with replaced(os, "fsync", lambda _: None), replaced(os, "fdatasync", lambda _: None):
        async with server.stack:
            await server.start(**storage)
            yield server
