"""Compares Rucket with MinIO on boto3's default transfers over TLS.

Two client processes each move a file with `upload_file` and `download_file`, which use ten threads
and parts of 8 MiB. An upload is unsigned and chunked, and has a CRC32 trailer. CPU time covers all
processes of a store. The first round warms up and is not counted.
"""

from __future__ import annotations

import filecmp
import multiprocessing
import os
import shutil
import sys
import time
from concurrent.futures import Executor, ProcessPoolExecutor
from contextlib import ExitStack
from functools import cache, partial
from statistics import median
from typing import TYPE_CHECKING

from boto3.exceptions import Boto3Error
from botocore.exceptions import BotoCoreError, ClientError

from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.clients.store import Store
from loadtests.bench.disks import Layout
from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.figures import Sample, compare, summarize
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.reporting.throughput import BASELINE, TIMES, format_ratio
from loadtests.bench.runner import ROUNDS_MIN_PUBLISHED, rotated
from loadtests.bench.servers.on_disks import MinioOnDisks, OnDisks, RucketOnDisks
from loadtests.bench.units import KIB, MIB

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Iterator, Sequence
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

    from loadtests.bench.clients.endpoints import Endpoint
    from rucket_platform.reports.content import Cell

CLIENT_COUNT = 2
TRANSFERS = ("Upload", "Download")
LAYOUTS = {1: "one disk", 4: "four disks"}


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.sdk", __doc__, ["minio", "baseline"])
    parser.add_count("--rounds", ROUNDS_MIN_PUBLISHED, "number of rounds")
    parser.add_count("--mib", 128, "size of each client's file, in MiB")
    parser.add_argument(
        "--disks", type=int, nargs="+", choices=LAYOUTS, default=list(LAYOUTS), help="default: both"
    )
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    names = ["Rucket", *(name for name in ("MinIO", BASELINE) if getattr(options, name.lower()))]
    copy_count = 2 * len(names) * CLIENT_COUNT * (options.rounds + 2)
    require_free_space(folder, copy_count * options.mib * MIB, "--mib")
    source = folder / "file"
    source.write_bytes(os.urandom(options.mib * MIB))
    rows: list[dict[str, Cell]] = []
    for disk_count in options.disks:
        log(LAYOUTS[disk_count])
        home = folder / str(disk_count)
        with ExitStack() as stack:
            stores = [stack.enter_context(_store(n, disk_count, options, home)) for n in names]
            spawning = multiprocessing.get_context("spawn")
            clients = stack.enter_context(ProcessPoolExecutor(CLIENT_COUNT, spawning))
            samples = [
                sample
                for round_index in range(options.rounds + 1)
                for store in rotated(stores, round_index)
                for sample in _round(store, clients, source, round_index)
                if round_index
            ]
        shutil.rmtree(home)
        for transfer in TRANSFERS:
            by_store = [
                [s for s in samples if (s.workload, s.store) == (transfer, n)] for n in names
            ]
            rows.append(row_of(f"{transfer}, {LAYOUTS[disk_count]}", *by_store))
    published = [{name: cell for name, cell in row.items() if BASELINE not in name} for row in rows]
    title = "boto3 over TLS"
    return Result(title, [table_of(title, rows)], published=[table_of(title, published)])


def row_of(name: str, own: Sequence[Sample], *peers: Sequence[Sample]) -> dict[str, Cell]:
    """Return the rate and CPU time of each store, and the medians of the rounds' ratios."""
    rates: dict[str, Cell] = {"MiB/s": summarize(own).mib_per_second}
    costs: dict[str, Cell] = {"CPU s/GiB": _cpu_s_per_gib(own)}
    for samples in peers:
        ratio = compare(own, samples)
        rates[f"{ratio.peer} MiB/s"] = summarize(samples).mib_per_second
        rates[f"{TIMES} {ratio.peer}"] = format_ratio(ratio.median, ratio.low, ratio.high)
        costs[f"{ratio.peer} CPU s/GiB"] = _cpu_s_per_gib(samples)
        costs[f"CPU {TIMES} {ratio.peer}"] = ratio.cpu_median
    return {"Transfer": name, **rates, **costs}


def _cpu_s_per_gib(samples: Sequence[Sample]) -> float:
    return median((each.server_cpu_s or 0) * KIB * MIB / each.bytes_moved for each in samples)


def _store(name: str, disk_count: int, options: argparse.Namespace, folder: Path) -> OnDisks:
    disks = Layout(1, disk_count).directories(folder / name)
    for disk in disks[0]:
        disk.mkdir(parents=True)
    if name == "MinIO":
        return MinioOnDisks(folder, disks, program=options.minio, uses_tls=True)
    program = options.baseline if name == BASELINE else None
    return RucketOnDisks(folder, disks, name=name, program=program, uses_tls=True)


def _round(store: OnDisks, clients: Executor, source: Path, round_index: int) -> Iterator[Sample]:
    """Upload the file with each client, download it again, and compare the copies."""
    name, bucket = store.endpoint.name, store.store.bucket
    copies = [source.with_name(f"copy-{round_index}-{number}") for number in range(CLIENT_COUNT)]
    for transfer in TRANSFERS:
        work: Callable[[Path], float] = partial(_transfer, transfer, store.endpoint, bucket, source)
        before_s, started_s = store.processes.cpu_s(), time.monotonic()
        latencies_s = tuple(clients.map(work, copies))
        elapsed_s, cpu_s = time.monotonic() - started_s, store.processes.cpu_s() - before_s
        size_bytes = CLIENT_COUNT * source.stat().st_size
        yield Sample(
            name, transfer, round_index, latencies_s, size_bytes, elapsed_s, 0, cpu_s, None
        )
    for copy in copies:
        if not filecmp.cmp(source, copy, shallow=False):
            raise LoadError(f"{name}: the download of {copy.name} differs from the uploaded file")
        copy.unlink()


def _transfer(transfer: str, endpoint: Endpoint, bucket: str, source: Path, copy: Path) -> float:
    """Run in a client process, and return the elapsed seconds."""
    s3, started_s = _client(endpoint), time.monotonic()
    try:
        if transfer == TRANSFERS[0]:
            s3.upload_file(str(source), bucket, copy.name)
        else:
            s3.download_file(bucket, copy.name, str(copy))
    except (Boto3Error, BotoCoreError, ClientError) as error:
        raise LoadError(f"{endpoint.name}: {transfer.lower()} failed: {error}") from error
    return time.monotonic() - started_s


@cache
def _client(endpoint: Endpoint) -> S3Client:
    return Store(endpoint).s3()


if __name__ == "__main__":
    sys.exit(main())
