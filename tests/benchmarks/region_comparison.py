"""The cost of comparing two equal regions: `python -m tests.benchmarks.region_comparison`.

Both regions run in this process, each with a SQLite index. The rows are written directly, and half
of the versions are noncurrent. The byte count covers the encoded requests and responses of both
directions, without HTTP and TLS framing.
"""

from __future__ import annotations

import asyncio
import hashlib
import resource
import sys
import tempfile
import time
import tracemalloc
from contextlib import ExitStack, closing
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from rucket.disk.os_disk import OsDisk
from rucket.model.records import Content, ObjectMetadata
from rucket.ports.index import Table
from rucket.state.commands import CreateBucket
from rucket.state.rows import CONTENT, OBJECT, object_row_key, version_row_key
from rucket.state.versions.object_versions import name_of
from rucket.store.index.sqlite_index import SqliteIndex
from tests.unit.jobs.regions.compared_regions import Deployment

if TYPE_CHECKING:
    import argparse

_OWNER_ID = "a" * 64
_ROWS_PER_TRANSACTION = 10_000


class Figures(NamedTuple):
    """The cost of one comparison. `peak_bytes` is 0 unless memory was traced."""

    request_count: int
    sent_bytes: int
    cpu_s: float
    peak_bytes: int


def _fill(indexes, count):
    content = CONTENT.encode(Content(b"x"))
    for start in range(0, count, _ROWS_PER_TRANSACTION):
        current, noncurrent = [], []
        for number in range(start, min(count, start + _ROWS_PER_TRANSACTION)):
            key = f"photos/2026/customers/{number // 2:012d}.jpg"
            version_id = hashlib.sha256(b"%d" % number).digest()[:16]
            row = ObjectMetadata(
                version_id, number + 1, 1, version_id.hex(), _OWNER_ID, is_null_version=False
            )
            value = OBJECT.encode(row), content
            if number % 2:
                current.append((object_row_key(1, key), *value))
            else:
                noncurrent.append((version_row_key(1, key, name_of(row)), *value))
        for index in indexes:
            with index.transaction() as transaction:
                transaction.put_all(Table.OBJECTS, current)
                transaction.put_all(Table.OBJECT_VERSIONS, noncurrent)


async def equal_regions(directory: Path, count: int, stack) -> Deployment:
    """Creates two regions with the same versions. `stack` closes them."""
    deployment = Deployment(("eu", "us"))
    stack.callback(deployment.node.tasks.close)
    for name, region in deployment.regions.items():
        index = SqliteIndex(str(directory / name), OsDisk())
        await region.start_empty(stack.enter_context(closing(index)))
    await deployment.regions["eu"].commit(CreateBucket, "bucket", _OWNER_ID, versioning="Enabled")
    await deployment.run()
    _fill([region.index for region in deployment.regions.values()], count)
    deployment.sent_bytes = deployment.request_count = 0
    return deployment


async def measure(directory: Path, count: int, *, traces_memory: bool) -> Figures:
    """Compares two regions with `count` versions each. Tracing memory inflates the CPU time."""
    with ExitStack() as stack:
        deployment = await equal_regions(directory, count, stack)
        if traces_memory:
            tracemalloc.start()
            stack.callback(tracemalloc.stop)
        started_s = time.process_time()
        (peer,) = (await deployment.regions["eu"].verify()).regions
        assert (peer.result, peer.compared, peer.repaired) == ("equal", count + 1, 0), peer
        cpu_s, peak_bytes = time.process_time() - started_s, tracemalloc.get_traced_memory()[1]
        return Figures(deployment.request_count, deployment.sent_bytes, cpu_s, peak_bytes)


def _benchmark(options: argparse.Namespace, folder: Path) -> Result:
    rows = []
    for count in options.counts:
        with tempfile.TemporaryDirectory(dir=folder) as directory:
            figures = asyncio.run(measure(Path(directory), count, traces_memory=options.memory))
        row = {
            "Versions": count,
            "Requests": figures.request_count,
            "Messages, kB": figures.sent_bytes / 1000,
            "CPU seconds": figures.cpu_s,
            "Peak memory, MiB": resource.getrusage(resource.RUSAGE_SELF).ru_maxrss // 1024,
        }
        rows.append(row | ({"Peak heap, bytes": figures.peak_bytes} if options.memory else {}))
    return Result("Region comparison", [table_of("Both regions and both directions", rows)])


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.region_comparison", __doc__)
    parser.add_argument("counts", nargs="*", type=int, default=[200_000, 1_000_000])
    parser.add_argument("--memory", action="store_true", help="trace the peak of the Python heap")
    sys.exit(parser.run(_benchmark))
