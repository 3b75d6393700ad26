"""Compares the space, memory and rates of Rucket and MinIO on machines with several disks."""

import argparse
import shutil
import time
from collections.abc import Sequence
from pathlib import Path
from statistics import median

from loadtests.bench.kit.runs import CLIENT, WORKLOADS, measure_row, prepared_runs
from loadtests.bench.program import BASELINE, Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.rounds import TIMES, Row, rate_ratio, rounds_result
from loadtests.bench.servers.contenders import contenders_on_disks
from loadtests.bench.servers.on_disks import OnDisks, parse_layouts
from loadtests.bench.units import MIB
from rucket_platform.reports.content import Cell

_CLIENT_COUNT = 4
_OBJECT_MIB = 16


def add_disk_options(parser: Benchmark) -> None:
    """Add the flags that only the deployment `disks` uses."""
    text = "for disks: NODESxDISKS,… (default: %(default)s)"
    parser.add_argument("--layouts", type=parse_layouts, default="1x4,3x4", help=text)
    parser.add_count("--settle", 8, "for disks: seconds before each measurement of the space")


def disks_result(options: argparse.Namespace, folder: Path) -> Result:
    """Measure each layout, and return a table for each."""
    rows: dict[str, Row] = {}
    tables = []
    for layout in options.layouts:
        log(title := f"Layout {layout}")
        with contenders_on_disks(options, folder / str(layout), layout) as stores:
            lines, rates = _measure_layout(stores, options)
        shutil.rmtree(folder / str(layout))
        rows |= {f"{layout}, {name}": row for name, row in rates.items()}
        tables.append(table_of(title, ({title: name, **cells} for name, cells in lines.items())))
    return rounds_result("Several disks", rows, tables, CLIENT, options)


def _measure_layout(
    stores: Sequence[OnDisks], options: argparse.Namespace
) -> tuple[dict[str, dict[str, Cell]], dict[str, Row]]:
    def settled_bytes() -> list[int]:
        time.sleep(options.settle)
        return [store.used_bytes() for store in stores]

    for store in stores:  # The first object makes a store create its own files and directories.
        store.store.s3().put_object(Bucket=store.store.bucket, Key="first", Body=bytes(2 * MIB))
    before = settled_bytes()
    with prepared_runs(stores, "get-16MiB", _CLIENT_COUNT) as runs:
        stored_bytes = runs[0].test.workload.objects * _OBJECT_MIB * MIB
        space = {
            store.endpoint.name: (new - old) / stored_bytes
            for store, old, new in zip(stores, before, settled_bytes(), strict=True)
        }
        memory = {store.endpoint.name: store.processes.pss_bytes() / MIB for store in stores}
        gets = measure_row(stores, runs, options)
    with prepared_runs(stores, "put-16MiB", _CLIENT_COUNT) as runs:
        rates = {WORKLOADS["put-16MiB"]: measure_row(stores, runs, options)}
    rates[WORKLOADS["get-16MiB"]] = gets
    lines = {
        f"Space per byte, {_OBJECT_MIB} MiB objects": _cells(space),
        "Memory after the uploads, MiB": _cells(memory),
    }
    for name, row in rates.items():
        cells = _cells({n: _OBJECT_MIB * median(e.rate for e in its) for n, its in row.items()})
        if "MinIO" in row:
            cells[f"{TIMES} MinIO"] = rate_ratio(row["Rucket"], row["MinIO"])
        lines[f"{_CLIENT_COUNT} clients {name}, MiB/s"] = cells
    return lines, rates


def _cells(values: dict[str, float]) -> dict[str, Cell]:
    cells: dict[str, Cell] = {name: value for name, value in values.items() if name != BASELINE}
    if values.get("MinIO"):
        cells[f"{TIMES} MinIO"] = values["Rucket"] / values["MinIO"]
    return cells
