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
from functools import cache, partial
from statistics import median
from typing import TYPE_CHECKING

from boto3.exceptions import Boto3Error
from botocore.exceptions import BotoCoreError, ClientError

from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.clients.store import Store
from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.rounds import (
    TIMES,
    Round,
    Row,
    add_round_options,
    cost_ratio,
    peers_of,
    rate_ratio,
    rounds_result,
    turns,
)
from loadtests.bench.servers.contenders import contenders_on_disks
from loadtests.bench.servers.on_disks import Layout, OnDisks
from loadtests.bench.units import KIB, MIB

if TYPE_CHECKING:
    import argparse
    from collections.abc import Callable, Sequence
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
    add_round_options(parser, seconds=None)
    parser.add_count("--mib", 128, "size of each client's file, in MiB")
    parser.add_argument(
        "--disks", type=int, nargs="+", choices=LAYOUTS, default=list(LAYOUTS), help="default: both"
    )
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    store_count = 1 + bool(options.minio) + bool(options.baseline)
    copy_count = 2 * store_count * CLIENT_COUNT * (options.rounds + 2)
    require_free_space(folder, copy_count * options.mib * MIB, "--mib")
    source = folder / "file"
    source.write_bytes(os.urandom(options.mib * MIB))
    rows: dict[str, dict[str, list[Round]]] = {}
    for disk_count in options.disks:
        log(layout := LAYOUTS[disk_count])
        home = folder / str(disk_count)
        with (
            contenders_on_disks(options, home, Layout(1, disk_count), uses_tls=True) as stores,
            ProcessPoolExecutor(CLIENT_COUNT, multiprocessing.get_context("spawn")) as clients,
        ):
            for transfer in TRANSFERS:
                rows[f"{transfer}, {layout}"] = {store.endpoint.name: [] for store in stores}
            for number, (store, counts) in enumerate(turns(stores, options.rounds)):
                for transfer, measured in _take_turn(store, clients, source, number).items():
                    rows[f"{transfer}, {layout}"][store.endpoint.name] += [measured] * counts
        shutil.rmtree(home)
    title = "boto3 over TLS"
    table = table_of(title, (_line(name, row) for name, row in rows.items()))
    return rounds_result(title, rows, [table], "The client is boto3.", options)


def _line(name: str, row: Row) -> dict[str, Cell]:
    own = row["Rucket"]
    rates: dict[str, Cell] = {"MiB/s": median(each.rate for each in own)}
    costs: dict[str, Cell] = {"CPU s/GiB": KIB * median(each.cost_s for each in own)}
    for peer, its in peers_of(row).items():
        rates[f"{peer} MiB/s"] = median(each.rate for each in its)
        rates[f"{TIMES} {peer}"] = rate_ratio(own, its)
        costs[f"{peer} CPU s/GiB"] = KIB * median(each.cost_s for each in its)
        costs[f"CPU {TIMES} {peer}"] = cost_ratio(own, its)
    return {"Transfer": name, **rates, **costs}


def _take_turn(store: OnDisks, clients: Executor, source: Path, number: int) -> dict[str, Round]:
    """Upload the file with each client, download it again, and compare the copies."""
    name, bucket, found = store.endpoint.name, store.store.bucket, {}
    copies = [source.with_name(f"copy-{number}-{client}") for client in range(CLIENT_COUNT)]
    for transfer in TRANSFERS:
        work: Callable[[Path], None] = partial(_transfer, transfer, store.endpoint, bucket, source)
        before_s, started_s = store.processes.cpu_s(), time.monotonic()
        list(clients.map(work, copies))
        elapsed_s, cpu_s = time.monotonic() - started_s, store.processes.cpu_s() - before_s
        found[transfer] = Round(CLIENT_COUNT * source.stat().st_size / MIB, elapsed_s, cpu_s)
    for copy in copies:
        if not filecmp.cmp(source, copy, shallow=False):
            raise LoadError(f"{name}: the download of {copy.name} differs from the uploaded file")
        copy.unlink()
    return found


def _transfer(transfer: str, endpoint: Endpoint, bucket: str, source: Path, copy: Path) -> None:
    """Run in a client process."""
    s3 = _client(endpoint)
    try:
        if transfer == TRANSFERS[0]:
            s3.upload_file(str(source), bucket, copy.name)
        else:
            s3.download_file(bucket, copy.name, str(copy))
    except (Boto3Error, BotoCoreError, ClientError) as error:
        raise LoadError(f"{endpoint.name}: {transfer.lower()} failed: {error}") from error


@cache
def _client(endpoint: Endpoint) -> S3Client:
    return Store(endpoint).s3()


if __name__ == "__main__":
    sys.exit(main())
