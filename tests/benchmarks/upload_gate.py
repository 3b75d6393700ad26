"""Fails if boto3's uploads over TLS call many more functions per MiB: `make uploads-gate`.

A real server receives parts of 8 MiB, one at a time. The calls of Python and C functions are
counted in all threads of its gateways. The cheapest part counts, because a busy machine and
background work only add calls. While that part exceeds the limit, further parts are uploaded, so
that a period of high load does not fail the gate.
"""

from __future__ import annotations

import json
import math
import os
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING

from loadtests.bench.program import Benchmark
from loadtests.bench.sdk import LAYOUTS
from loadtests.bench.servers.on_disks import Layout, RucketOnDisks
from loadtests.bench.units import MIB
from rucket_platform.faults.processes import Role, processes_with_role
from tests.benchmarks.request_gate import compare

if TYPE_CHECKING:
    import argparse

    from loadtests.bench.reporting.results import Result

BASELINE = Path(__file__).with_name("upload_baseline.json")
PART_MIB, PART_COUNT_MIN, PART_COUNT_MAX = 8, 16, 200
UPLOAD_S_MAX = 90.0
_SETTINGS = {
    "RUCKET__SERVER__WORKERS": "1",
    "RUCKET__SERVER__BODY_MEMORY_BYTES_MAX": str(256 * MIB),
}


def calls_per_mib(disk_count: int, folder: Path, limit: float) -> float:
    """Starts a server with that many disks, and uploads parts until one is within `limit`."""
    counts, disks = folder / "counts", Layout(1, disk_count).directories(folder)
    for directory in (counts, *disks[0]):
        directory.mkdir(parents=True)
    prefix = [sys.executable, "-P", str(Path(__file__).with_name("counted_server.py")), str(counts)]
    with RucketOnDisks(folder, disks, prefix, _SETTINGS, uses_tls=True) as server:
        s3, bucket, body = server.store.s3(), server.store.bucket, os.urandom(PART_MIB * MIB)
        upload = s3.create_multipart_upload(Bucket=bucket, Key="key", ChecksumAlgorithm="CRC32")
        gateways = processes_with_role(server.servers[0].pid, Role.GATEWAY)

        def call_count() -> int:
            files = (counts / str(gateway.pid) for gateway in gateways)
            return sum(int.from_bytes(file.read_bytes(), sys.byteorder) for file in files)

        cheapest, deadline_s = math.inf, time.perf_counter() + UPLOAD_S_MAX
        for number in range(1, PART_COUNT_MAX + 1):
            before = call_count()
            s3.upload_part(
                Bucket=bucket, Key="key", UploadId=upload["UploadId"], PartNumber=number, Body=body
            )
            cheapest = min(cheapest, round((call_count() - before) / PART_MIB, 0))
            if (number >= PART_COUNT_MIN and cheapest < limit) or time.perf_counter() > deadline_s:
                break
    assert cheapest > 0, "the gateways must count their calls"
    return cheapest


def _benchmark(options: argparse.Namespace, folder: Path) -> Result:
    baseline, now = json.loads(BASELINE.read_text()), {}
    for disk_count, layout in LAYOUTS.items():
        name = f"1 MiB of a part, {layout}"
        limit = math.inf if options.record else baseline.get(name, 0) * (1 + options.tolerance)
        now[name] = calls_per_mib(disk_count, folder / str(disk_count), limit)
    if options.record:
        BASELINE.write_text(json.dumps(now, indent=2) + "\n")
    return compare(now if options.record else baseline, now, options.tolerance)


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.upload_gate", __doc__)
    parser.add_argument("--record", action="store_true", help="save the counts as the baseline")
    parser.add_argument(
        "--tolerance", type=float, default=0.2, help="allowed increase (default: 0.2, or 20%%)"
    )
    sys.exit(parser.run(_benchmark))
