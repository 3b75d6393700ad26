"""Entry point of `python -m loadtests.bench`. Writes a report only if all runs succeed."""

import argparse
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from functools import partial
from itertools import product
from pathlib import Path
from statistics import median
from typing import NamedTuple

from loadtests.bench.arguments import check_names, create_parser, rounds_of, workloads_of
from loadtests.bench.clients.endpoints import require_loopback
from loadtests.bench.clients.store import Store
from loadtests.bench.gates import cpu_gate
from loadtests.bench.gates.calibration import measure_calibration_s
from loadtests.bench.hardware.cpu_groups import prefix_for
from loadtests.bench.hardware.memory_groups import memory_group
from loadtests.bench.hardware.processes import ProcessTree
from loadtests.bench.limits.client_limits import find_client_limits, profile_client
from loadtests.bench.limits.machine_limits import limits_table, measure_limits
from loadtests.bench.program import GATE_FAILED
from loadtests.bench.reporting.figures import summarize_samples
from loadtests.bench.reporting.results import Result
from loadtests.bench.reporting.throughput import BASELINE, throughput_result
from loadtests.bench.runner import run_rounds
from loadtests.bench.servers.garage import Garage
from loadtests.bench.servers.minio import Minio
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.units import MIB
from loadtests.bench.workloads.random_reads import RandomReads
from rucket_platform.command_line import ExitCode
from rucket_platform.reports.content import Text, Verdict


class _OpenStore(NamedTuple):
    store: Store
    processes: ProcessTree | None
    rucket_home: Path | None = None
    home: Path | None = None


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = create_parser()
    check_names(parser, parser.parse_args(arguments))
    return parser.run(_measure, arguments, error_code=ExitCode.FAILED)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    workloads, rounds = {each.name: each for each in workloads_of(options)}, rounds_of(options)
    baseline = cpu_gate.read_baseline(options.cpu_gate) if options.cpu_gate else None
    with ExitStack() as stack:
        stores, servers = _open_stores(options, folder, stack)
        target = stores[0].store
        random_reads = [each for each in workloads.values() if isinstance(each, RandomReads)]
        for reads, each in product(random_reads, stores):
            if each.rucket_home is not None:
                reads.watch_index(each.store.name, each.rucket_home)
            if each.home is not None and options.resident:
                reads.keep_resident(each.store.name, each.home)
        calibration_s = measure_calibration_s()
        samples = run_rounds(stores, list(workloads.values()), rounds)
        costs = cpu_gate.costs(
            samples, target.name, median((calibration_s, measure_calibration_s()))
        )
        summaries, ratios = summarize_samples(samples)
        client_limits = [
            replace(row, functions=profile_client(workloads[row.workload], target, rounds.seconds))
            for row in find_client_limits(summaries, target.name)
        ]
        limits = measure_limits(target, folder, rounds) if options.limits else []
    if options.write_cpu_baseline is not None:
        cpu_gate.write_baseline(options.write_cpu_baseline, costs)
    result = throughput_result("Benchmark", summaries, ratios)
    verdicts = []
    if baseline is not None:
        verdicts = cpu_gate.compare_with_baseline(costs, baseline, options.tolerance)
        exceeded = sum(each.is_exceeded for each in verdicts)
        sentence = f"{exceeded} of {len(verdicts)} workloads exceed the CPU time in the baseline."
        exit_code = GATE_FAILED if exceeded else 0
        result = replace(result, verdict=Verdict(not exceeded, sentence), exit_code=exit_code)
    notes = [*(each.describe() for each in client_limits), *cpu_gate.to_lines(verdicts)]
    notes += [sentence for each in random_reads for sentence in each.describe_residency()]
    if options.quick:
        notes.append("This was a quick run, so do not publish its figures.")
    data = {"quick": options.quick, "servers": servers, "costs": costs, "verdicts": verdicts}
    return replace(
        result,
        blocks=[*result.blocks, *([limits_table(limits)] if limits else []), *map(Text, notes)],
        data={**result.data, **data, "client_limits": client_limits, "limits": limits},
    )


def _only_reads_at_random(options: argparse.Namespace) -> bool:
    """Return whether no write is measured. Syncs would then only prolong Garage's upload."""
    return all(isinstance(each, RandomReads) for each in workloads_of(options))


def _open_stores(
    options: argparse.Namespace, folder: Path, stack: ExitStack
) -> tuple[list[_OpenStore], dict[str, str]]:
    """Return all stores, starting with the target, and their `Server` headers."""
    external = [*filter(None, [options.target]), *options.peer]
    for endpoint in () if options.allow_remote else external:
        require_loopback(endpoint)
    processes = {name: ProcessTree(pid) for name, pid in options.pid}
    own = [] if options.target else [Rucket(folder, name="rucket")]
    peers = [
        kind(folder, program=program, name=name)
        for kind, name, program in (
            (Rucket, BASELINE, options.baseline),
            (Minio, "MinIO", options.minio),
            (partial(Garage, syncs=not _only_reads_at_random(options)), "Garage", options.garage),
        )
        if program is not None
    ]
    for each in (*own, *peers):
        if options.memory_mib:
            group = stack.enter_context(memory_group(options.memory_mib * MIB, each.endpoint.name))
            for server in each.servers:
                server.command = [*prefix_for(group), *server.command]
        processes[each.endpoint.name] = stack.enter_context(each).processes
    homes = {it.endpoint.name: it.servers[0].home for it in (*own, *peers)}
    ruckets = {it.endpoint.name for it in (*own, *peers) if isinstance(it, Rucket)}
    stores: list[_OpenStore] = []
    servers = {}
    for endpoint in (*(each.endpoint for each in own), *external, *(p.endpoint for p in peers)):
        store = Store(endpoint, options.kept_bucket)
        servers[store.name] = store.open()
        if endpoint in external:
            stack.callback(store.close)
        home = homes.get(store.name)
        rucket_home = home if store.name in ruckets else None
        stores.append(_OpenStore(store, processes.get(store.name), rucket_home, home))
    return stores, servers


if __name__ == "__main__":
    sys.exit(main())
