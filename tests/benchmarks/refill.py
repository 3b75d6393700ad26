"""Measures the CPU time that three real nodes need to refill a node that has lost its disk."""

from __future__ import annotations

import os
import re
import shutil
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from typing import TYPE_CHECKING

from loadtests.bench.hardware.processes import ProcessTree
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from tests.support.cluster import Cluster
from tests.support.forked_rucket import run_rucket
from tests.support.server import ROOT, RucketProcess

if TYPE_CHECKING:
    import argparse
    from pathlib import Path

_CLIENT_COUNT = 8
_IDLE_S = 5.0
_POLL_S = 0.5
_TIMEOUT_S = 3600.0


def _switch_repair(server: RucketProcess, action: str) -> None:
    keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
    ran = run_rucket("admin", "job", action, "repair", "-e", server.endpoint, environment=keys)
    assert ran.returncode == 0, ran.stderr


def _fetched_count(server: RucketProcess) -> float:
    found = re.search(
        r"^rucket_repair_fetched_blobs_total\S* (\S+)", server.metrics(), re.MULTILINE
    )
    return float(found[1]) if found else 0.0


def _benchmark(options: argparse.Namespace, directory: Path) -> Result:
    """Repair is paused until the empty node has received the metadata."""
    cluster, count, size_bytes = Cluster(directory), options.objects, options.bytes
    with ExitStack() as stack:
        cluster.start(stack)
        client, lost = cluster.client("one"), cluster.servers["three"]
        client.create_bucket(Bucket="refill")

        def put(number: int) -> None:
            client.put_object(Bucket="refill", Key=str(number), Body=os.urandom(size_bytes))

        with ThreadPoolExecutor(_CLIENT_COUNT) as threads:
            list(threads.map(put, range(count)))
        _switch_repair(cluster.servers["one"], "pause")
        lost.kill()
        shutil.rmtree(lost.data_dir)
        lost.start()
        cluster.client("three").head_object(Bucket="refill", Key=str(count - 1))
        time.sleep(2 * _IDLE_S)  # The other jobs of the new node run once.
        early_count = _fetched_count(lost)  # Repair ran until the node learned of the pause.
        nodes = ProcessTree(*(server.pid for server in cluster.servers.values()))
        before_s, idle_began_s = nodes.cpu_s(), time.perf_counter()
        for _ in range(round(_IDLE_S / _POLL_S)):  # The idle cost includes serving the metrics.
            _fetched_count(lost)
            time.sleep(_POLL_S)
        began_cpu_s, began_s = nodes.cpu_s(), time.perf_counter()
        _switch_repair(cluster.servers["one"], "resume")
        while _fetched_count(lost) < count:
            assert time.perf_counter() - began_s < _TIMEOUT_S, "the node was not refilled"
            time.sleep(_POLL_S)
        cpu_s, duration_s = nodes.cpu_s() - began_cpu_s, time.perf_counter() - began_s
    net_s = cpu_s - (began_cpu_s - before_s) / (began_s - idle_began_s) * duration_s
    fetched = count - early_count
    assert fetched, "the node was refilled before it learned that repair is paused"
    row = {
        "Blobs": int(fetched),
        "Seconds": duration_s,
        "CPU ms of all nodes per blob": cpu_s / fetched * 1e3,
        "Without the idle cost": net_s / fetched * 1e3,
    }
    return Result("Refilling a node", [table_of(f"Blobs of {size_bytes:,} bytes", [row])])


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.refill", __doc__)
    parser.add_count("--objects", 10_000, "number of objects")
    parser.add_count("--bytes", 16 * 1024, "object size, which must exceed the inline limit")
    sys.exit(parser.run(_benchmark))
