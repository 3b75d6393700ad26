"""Takes three real nodes with many small blobs through a restart, a lost node and a new node.

A million objects need up to 55 GB of disk space. They are loaded through the service layer of a
running node, because HTTP would take most of the time. Each phase ends with reads over S3.
"""

from __future__ import annotations

import asyncio
import hashlib
import random
import shutil
import sys
import time
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

from loadtests.bench.hardware.processes import ProcessTree
from loadtests.bench.program import Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from rucket.config.sources import load_settings
from rucket.daemon.wiring.store_access import access_store
from rucket.model.errors import OperatingError
from rucket.model.records import Content, Extent, ObjectMetadata
from rucket.service.commits import committed, new_commit_id
from rucket.service.s3.ingest import commit_new_blobs, store_small_blob
from rucket.state.commands import PutObject
from rucket.state.rows import find_bucket
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.server import free_port_pair

if TYPE_CHECKING:
    import argparse
    from collections.abc import Iterator
    from pathlib import Path

    from tests.support.server import RucketProcess

_BUCKET = "large"
_SIZE_BYTES = 9 * 1024
_WRITER_COUNT = 512
_ATTEMPTS_MAX = 30
_SAMPLE_COUNT = 300
_WAIT_S = 7200.0


def _body(number: int) -> bytes:
    return hashlib.sha256(b"%d" % number).digest() * (_SIZE_BYTES // 32)


def _key(number: int) -> str:
    return f"{number:09}"


async def _load(server: RucketProcess, count: int) -> None:
    async with access_store(load_settings(server.config_path, {})) as (_, gateway):
        await gateway.cluster.read_barrier()
        bucket = gateway.index.read(lambda snapshot: find_bucket(snapshot, _BUCKET))
        numbers = iter(range(count))

        async def put(number: int) -> None:
            body = _body(number)
            blob_id = await store_small_blob(gateway, "STANDARD", body)
            content = Content(extents=(Extent(blob_id, len(body)),))
            etag = hashlib.md5(body, usedforsecurity=False).hexdigest()
            metadata = ObjectMetadata(b"", 0, len(body), etag, bucket.owner_id)
            command = PutObject(
                new_commit_id(gateway), bucket.bucket_id, _key(number), metadata, content
            )
            committed(await commit_new_blobs(gateway, command, content))

        async def write() -> None:
            for number in numbers:
                for attempt in range(1, _ATTEMPTS_MAX + 1):
                    try:
                        await put(number)
                        break
                    except OperatingError:
                        if attempt == _ATTEMPTS_MAX:
                            raise
                        await asyncio.sleep(1)

        await asyncio.gather(*(write() for _ in range(_WRITER_COUNT)))


def _metric(server: RucketProcess, name: str) -> float:
    lines = (line for line in server.metrics().splitlines() if line.startswith(name))
    return sum(float(line.split()[-1]) for line in lines)


def _await_redundancy(cluster: Cluster) -> None:
    """Waits until no node lacks a blob, has a surplus blob, or is still counting."""
    gauges = ("missing_blobs", "surplus_blobs", "counting", "backlog_records")

    def is_settled() -> bool:
        servers = cluster.servers.values()
        return not any(_metric(one, f"rucket_repair_{name}") for one in servers for name in gauges)

    wait_until(is_settled, "the cluster has full redundancy", _WAIT_S, 5.0)


def _read_sample(cluster: Cluster, name: str, count: int) -> None:
    client = cluster.client(name)
    for number in random.sample(range(count), min(count, _SAMPLE_COUNT)):
        found = client.get_object(Bucket=_BUCKET, Key=_key(number))["Body"].read()
        assert found == _body(number), f"object {number} has the wrong content on node {name}"


@contextmanager
def _phase(
    rows: list[dict[str, object]], title: str, cluster: Cluster, restarted: str = ""
) -> Iterator[dict[str, object]]:
    """Adds a row with the duration, the CPU time and the final memory of all nodes."""

    def nodes(without: str = "") -> ProcessTree:
        return ProcessTree(*(one.pid for name, one in cluster.servers.items() if name != without))

    began_s, began_cpu_s = time.perf_counter(), nodes(without=restarted).cpu_s()
    row: dict[str, object] = {"Phase": title}
    yield row
    row["Seconds"] = time.perf_counter() - began_s
    row["CPU seconds"] = nodes().cpu_s() - began_cpu_s
    row["Memory, MiB"] = nodes().pss_bytes() / 2**20
    rows.append(row)
    log(f"{title}: {row['Seconds']:.0f} s")


def _start(server: RucketProcess, row: dict[str, object]) -> None:
    began_s = time.perf_counter()
    server.start(ready_timeout_s=_WAIT_S)
    row["Ready after, s"] = time.perf_counter() - began_s


def _benchmark(options: argparse.Namespace, directory: Path) -> Result:
    count, rows = options.objects, []
    cluster, fetched = Cluster(directory), "rucket_repair_fetched_blobs_total"
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket=_BUCKET)
        wait_until(lambda: not _metric(cluster.servers["one"], "rucket_upgrade_unf"), "upgraded")
        with _phase(rows, f"load {count} objects", cluster):
            asyncio.run(_load(cluster.servers["one"], count))
            _await_redundancy(cluster)
        _read_sample(cluster, "two", count)

        with _phase(rows, "restart after kill -9", cluster, restarted="two") as row:
            cluster.servers["two"].kill()
            _start(cluster.servers["two"], row)
            _await_redundancy(cluster)
        _read_sample(cluster, "two", count)

        lost = cluster.servers["three"]
        with _phase(rows, "refill a node that lost its disk", cluster, restarted="three") as row:
            lost.kill()
            shutil.rmtree(lost.data_dir)
            _start(lost, row)
            wait_until(lambda: _metric(lost, fetched) >= count, "refilled", _WAIT_S, 5.0)
            _await_redundancy(cluster)
        _read_sample(cluster, "three", count)

        with _phase(rows, "add a fourth node", cluster) as row:
            peer = f"four=127.0.0.1:{free_port_pair()}"
            cluster.request("one", "add-node", peer)
            added = cluster.servers["four"] = cluster.server("four", peer)
            stack.callback(added.kill)
            _start(added, row)
            wait_until(lambda: _metric(added, fetched) > 0, "the backfill began", _WAIT_S, 5.0)
            _await_redundancy(cluster)
            row["Fetched blobs"] = int(_metric(added, fetched))

        cluster.servers["one"].kill()  # This node wrote all blobs.
        _read_sample(cluster, "four", count)
    return Result("Large cluster", [table_of(f"{count:,} objects", rows)])


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.large_cluster", __doc__)
    parser.add_count("--objects", 1_000_000, "number of objects")
    sys.exit(parser.run(_benchmark))
