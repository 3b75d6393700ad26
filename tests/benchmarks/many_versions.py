"""What it costs that a key has many versions: `python -m tests.benchmarks.many_versions`.

Service layer, store, log and index in one process over real files. What grows with the work alone
costs the same for each version, however many there are: so each count is ten times the one before.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING

from rucket.jobs.lifecycle import LifecyclePass
from rucket.model.configurations import (
    LIFECYCLE,
    LifecycleConfiguration,
    LifecycleRule,
    NoncurrentVersionExpiration,
    encode_configuration,
)
from rucket.model.records import Content, ObjectMetadata, VersionName
from rucket.service.s3.objects import Deletion, delete_objects
from rucket.service.s3.version_listing import ListedVersion, VersionQuery, list_versions
from rucket.state.commands import CreateBucket, PutObject
from rucket.state.object_versions import VERSIONING_ENABLED, name_of
from rucket.state.outcomes import Committed
from rucket.state.rows import find_bucket
from tests.model.node import Node

if TYPE_CHECKING:
    from collections.abc import Awaitable

    from rucket.model.records import BucketInfo

_KEY = "key"
_IN_FLIGHT = 64
_DELETED_SHARE = 10
_KEPT_COUNT = 100
_FEW_ARE_KEPT = LifecycleRule(
    status="Enabled",
    noncurrent_version_expiration=NoncurrentVersionExpiration(
        noncurrent_days=1, newer_noncurrent_versions=_KEPT_COUNT
    ),
)


class _Unobserved:
    def acted(self, action: str) -> None:
        """See `LifecycleMetrics.acted`."""


class _Versions:
    """One key and its versions."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._gateway = node.gateway

    def _new_id(self) -> bytes:
        return self._gateway.random.token_bytes(16)

    async def make_bucket(self) -> BucketInfo:
        """A bucket with versions, of which few are kept once a day is over."""
        configurations = {LIFECYCLE: encode_configuration(LifecycleConfiguration((_FEW_ARE_KEPT,)))}
        command = CreateBucket(
            self._new_id(),
            "bucket",
            "owner",
            versioning=VERSIONING_ENABLED,
            configurations=configurations,
        )
        assert isinstance(await self._gateway.commits.commit(command), Committed)
        bucket = self._gateway.index.read(lambda snapshot: find_bucket(snapshot, "bucket"))
        assert bucket is not None
        return bucket

    async def put(self, bucket: BucketInfo, count: int) -> None:
        """Adds versions."""
        numbers = iter(range(count))

        async def writer() -> None:
            for number in numbers:
                metadata = ObjectMetadata(b"", 0, 1, f"{number:032x}", "owner")
                command = PutObject(
                    self._new_id(),
                    bucket.bucket_id,
                    _KEY,
                    metadata,
                    Content(b"x"),
                    versioning=VERSIONING_ENABLED,
                )
                assert isinstance(await self._gateway.commits.commit(command), Committed)

        await asyncio.gather(*[writer() for _ in range(_IN_FLIGHT)])
        await self._node.store.flush()

    async def names(self, bucket: BucketInfo) -> list[VersionName]:
        """Lists all versions, page by page."""
        found: list[VersionName] = []
        query = VersionQuery(bucket.bucket_id)
        while True:
            page = await list_versions(self._gateway, query)
            entries = [entry for entry in page.entries if isinstance(entry, ListedVersion)]
            found += [name_of(entry.metadata) for entry in entries]
            if not page.is_truncated:
                return found
            query = VersionQuery(bucket.bucket_id, key_marker=_KEY, version_marker=found[-1])

    async def delete(self, bucket: BucketInfo, names: list[VersionName]) -> None:
        """Deletes versions by their ids."""
        for start in range(0, len(names), 1000):
            deletions = [Deletion(_KEY, version=name) for name in names[start : start + 1000]]
            await delete_objects(self._gateway, bucket, deletions)
        await self._node.store.flush()

    async def expire(self) -> int:
        """One look of the lifecycle, much later; returns how many versions went."""
        return await LifecyclePass(self._gateway, _Unobserved(), day_ms=1).run()


async def measure(node: Node, count: int) -> dict[str, float]:
    """Microseconds of each step for each version it is about."""
    versions = _Versions(node)
    bucket = await versions.make_bucket()
    costs: dict[str, float] = {}

    async def timed(name: str, work: Awaitable[object], about: int) -> None:
        started_s = time.process_time()
        await work
        costs[name] = (time.process_time() - started_s) / about * 1e6

    await timed("write", versions.put(bucket, count), count)
    await timed("list", versions.names(bucket), count)
    names = await versions.names(bucket)
    assert len(names) == count
    chosen = [names[0], *random.Random(1).sample(names[1:], count // _DELETED_SHARE - 1)]
    await timed("delete by id", versions.delete(bucket, chosen), len(chosen))
    left = count - len(chosen)
    await timed("lifecycle", versions.expire(), left)
    assert len(await versions.names(bucket)) == min(left, _KEPT_COUNT + 1)
    return costs


def main() -> None:
    """Runs and prints."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("directory", nargs="?", type=Path)
    parser.add_argument("--counts", type=int, nargs="+", default=[10_000, 100_000])
    arguments = parser.parse_args()
    for count in arguments.counts:
        with tempfile.TemporaryDirectory(dir=arguments.directory) as directory:
            node = Node(Path(directory))
            costs = node.run(measure(node, count))
            node.close()
        steps = ", ".join(f"{name} {cost_us:,.0f}" for name, cost_us in costs.items())
        print(f"{count:>9,} versions, us of CPU for each: {steps}", flush=True)


if __name__ == "__main__":
    main()
