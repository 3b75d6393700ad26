"""Benchmark large objects on six nodes with 4+2 erasure coding.

The stores run three times. First, clients use plain HTTP, and only Rucket encrypts the traffic
between its nodes. Then all traffic uses TLS. Finally, neither store encrypts the object data.
"""

import argparse
import sys
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from statistics import median
from typing import TYPE_CHECKING

from loadtests.bench.program import Benchmark, log, require_free_space
from loadtests.bench.reporting.figures import Sample, summarize_samples
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.reporting.throughput import BASELINE, TIMES, format_ratio, throughput_result
from loadtests.bench.runner import ROUNDS_MIN_PUBLISHED, Rounds, run_rounds, select
from loadtests.bench.servers.deployment import Deployment
from loadtests.bench.servers.minio import Minio
from loadtests.bench.servers.rucket import UNENCRYPTED_BULK_DATA, Rucket
from loadtests.bench.units import MIB, parse_pattern
from loadtests.bench.workloads.basic_workloads import GetObjects, PutObjects, Workload
from loadtests.bench.workloads.large_workloads import GetRanges, Stream, TransferStream

if TYPE_CHECKING:
    from rucket_platform.reports.content import Cell

NODE_COUNT = 6
ROUNDS = Rounds(ROUNDS_MIN_PUBLISHED, 2.5, 1)
STORED_FACTOR = 1.5
SETTLING_FACTOR = 3
"""A new cluster becomes idle within a minute, which is three times the default measurement."""

PUT_BYTES_PER_ROUND = 1024 * MIB
LARGE_GETS = GetObjects(16 * MIB, connection_count=4, large_pool_bytes=224 * MIB)
LARGE_PUTS = PutObjects(16 * MIB, connection_count=4)

_TLS, _UNENCRYPTED = "TLS", "unencrypted"


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.coded", __doc__, ["minio", "baseline"])
    ROUNDS.add_arguments(parser)
    parser.add_argument("--workloads", type=parse_pattern, metavar="REGEX", help="such as 'range'")
    parser.add_argument("--no-tls", action="store_true", help="skip the runs with TLS everywhere")
    parser.add_count("--stream-mib", 1024, "size of the single stream, which is held in memory")
    parser.add_count(
        "--idle-seconds", 20, "how long to measure idle nodes, after they have settled"
    )
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    rounds, stream = ROUNDS.overridden(options), Stream(options.stream_mib * MIB)
    streams = [TransferStream(method, stream) for method in ("PUT", "GET")]
    workloads: list[Workload] = [GetRanges(), GetObjects(MIB), LARGE_GETS, LARGE_PUTS, *streams]
    chosen = select(workloads, options.workloads, "--workloads")
    run_count = rounds.count * (1 + bool(options.minio) + bool(options.baseline))
    run_bytes = STORED_FACTOR * (stream.size_bytes + PUT_BYTES_PER_ROUND)
    require_free_space(folder, run_count * run_bytes, "--rounds")
    with ExitStack() as stack:
        stores = [stack.enter_context(each) for each in _stores(options, folder)]
        idle = _idle_cores(stores, options.idle_seconds)
        samples = _run(stores, chosen, rounds)
    # SDKs do not sign bodies that they send over TLS.
    over_tls: list[Workload] = [LARGE_GETS, replace(LARGE_PUTS, signs_bodies=False)]
    variants: dict[str, list[Workload]] = {
        _TLS: [] if options.no_tls else over_tls,
        _UNENCRYPTED: [LARGE_GETS, TransferStream("GET", Stream(stream.size_bytes))],
    }
    for variant, candidates in variants.items():
        if wanted := [each for each in candidates if any(each.name == it.name for it in chosen)]:
            with ExitStack() as stack:
                stores = [stack.enter_context(each) for each in _stores(options, folder, variant)]
                found = _run(stores, wanted, rounds)
            samples += [replace(each, workload=f"{each.workload}, {variant}") for each in found]
    return coded_result(samples, idle)


def _run(
    stores: Sequence[Deployment], workloads: Sequence[Workload], rounds: Rounds
) -> list[Sample]:
    samples = []
    for workload in workloads:
        warm_up_s = 0 if isinstance(workload, TransferStream) else rounds.warm_up_s
        samples += run_rounds(stores, [workload], replace(rounds, warm_up_s=warm_up_s))
    return samples


def _stores(options: argparse.Namespace, folder: Path, variant: str = "") -> Iterator[Deployment]:
    log(f"starting {NODE_COUNT} nodes of each store" + (f" ({variant})" if variant else ""))
    tls, settings = variant == _TLS, UNENCRYPTED_BULK_DATA if variant == _UNENCRYPTED else None
    yield Rucket(folder, NODE_COUNT, tls=tls, settings=settings)
    if options.baseline:
        yield Rucket(
            folder, NODE_COUNT, tls=tls, settings=settings, name=BASELINE, program=options.baseline
        )
    if options.minio:
        yield Minio(folder, NODE_COUNT, tls=tls, program=options.minio)


def _idle_cores(stores: Sequence[Deployment], seconds: float) -> dict[str, float]:
    """Return the cores that each store uses per node, once its startup work has finished."""
    processes = {each.store.name: each.processes for each in stores}
    time.sleep(SETTLING_FACTOR * seconds)
    before = {name: each.cpu_s() for name, each in processes.items()}
    time.sleep(seconds)
    return {
        name: (processes[name].cpu_s() - s) / seconds / NODE_COUNT for name, s in before.items()
    }


def coded_result(samples: Sequence[Sample], idle_cores: Mapping[str, float]) -> Result:
    """Tabulate the transfer rates, the costs of a small range, and the idle cores per node."""
    summaries, ratios = summarize_samples(samples)
    rates: dict[str, dict[str, Cell]] = {}
    network: dict[str, Cell] = {"Cost": "4 KiB range: network bytes ÷ bytes requested"}
    cpu: dict[str, Cell] = {"Cost": "4 KiB range: CPU µs"}
    for row in summaries:
        if row.workload == GetRanges().name:
            runs = [s for s in samples if (s.workload, s.store) == (row.workload, row.store)]
            network[row.store] = median(run.loopback_bytes / run.bytes_moved for run in runs)
            cpu[row.store] = row.server_cpu_us_per_unit
        else:
            cells = rates.setdefault(row.workload, {"Workload": row.workload})
            cells[f"{row.store} MiB/s"] = row.mib_per_second
    for ratio in ratios:
        if ratio.workload in rates:
            rates[ratio.workload][f"{TIMES} {ratio.peer}"] = format_ratio(
                ratio.median, ratio.low, ratio.high
            )
    idle: dict[str, Cell] = {"Cost": "Idle CPU per node, % of a core"}
    idle.update({name: 100 * cores for name, cores in idle_cores.items()})
    tables = [table_of("Transfer rates", rates.values())] if rates else []
    tables.append(table_of("Costs", (row for row in (network, cpu, idle) if len(row) > 1)))
    result = throughput_result("Erasure-coded cluster", summaries, ratios)
    return replace(result, blocks=[*tables, *result.blocks], published=tables)


if __name__ == "__main__":
    sys.exit(main())
