"""Count the system calls, messages and syncs per request in a three-node cluster.

Requests are sent sequentially to a follower while strace traces all nodes. The lower quartile is
reported for each request type, because background work inflates the counts, especially on a busy
machine.
"""

import argparse
import json
import shutil
import sys
import tempfile
import time
from bisect import bisect
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from rich.console import Console

from loadtests.bench.cluster.nodes import FOLLOWER, LEADER, BenchCluster
from loadtests.bench.endpoints import Endpoint, EndpointError
from loadtests.bench.http_load import LoadError, Request, Script, run_scripts
from loadtests.bench.regions.minio import minio_server
from loadtests.bench.request_limits import Limits, find_violations, read_limits, write_limits
from loadtests.bench.store import Store, body_of
from loadtests.bench.system_calls import (
    SENDING,
    SYNCING,
    WAITING,
    Destination,
    SystemCall,
    read_calls,
)
from loadtests.bench.tables import print_table
from rucket_platform.command_line import ExitCode, positive_int, run_command
from rucket_platform.faults.processes import Role
from rucket_platform.faults.processes import processes_with_role as processes_of
from rucket_platform.reports.content import Table
from rucket_platform.targets.local_cluster import NodeLocation, local_cluster

KIB = 1024
SIZES_BYTES = {"1 KiB": KIB, "64 KiB": 64 * KIB, "1 MiB": KIB * KIB}
METHODS = ("PUT", "GET")
NODE_COUNT = 3
DRIVE_COUNT = 4
WARM_UP_COUNT = 5
SETTLING_S = 1.0  # Time until nodes can serve reads without contacting the leader.
SECONDS_MAX = 600.0
CALLS = "system calls"
SYNCS, WRITTEN = "syncs", "bytes sent and written"
COLUMNS = (CALLS, Destination.PROCESS, Destination.NODE, SYNCS, WRITTEN)
GATED = (CALLS, Destination.PROCESS, Destination.NODE, SYNCS)
ALL = "all"
PEER = f"MinIO with {DRIVE_COUNT} drives"

Budget = dict[str, dict[str, dict[str, int]]]
"""Counts indexed by request type, then process, then column."""


@dataclass(frozen=True, slots=True)
class RequestStart:
    """The start time of a request. An empty `kind` marks the end of a series."""

    kind: str
    at_s: float


def main(arguments: Sequence[str] | None = None) -> int:
    """Print the counts. With `--limits`, check whether any request has become more expensive."""
    return run_command(_parser(), arguments)


def _run(options: argparse.Namespace) -> int:
    console = Console(width=None if sys.stdout.isatty() else 160)
    try:
        budget = measure(options.requests, options.data_dir)
        if options.minio is not None:
            peer = measure_minio(options.minio, options.requests, options.data_dir)
            budget = {
                kind: {**rucket_costs, PEER: peer[kind][ALL]}
                for kind, rucket_costs in budget.items()
            }
    except (EndpointError, LoadError) as error:
        Console(stderr=True).print(error, markup=False, highlight=False)
        return ExitCode.UNJUDGED
    for kind, processes in budget.items():
        print_table(_table(kind, processes), console)
    if options.report is not None:
        options.report.mkdir(parents=True, exist_ok=True)
        (options.report / "budget.json").write_text(json.dumps(budget, indent=2) + "\n")
    if options.write is not None:
        write_limits(options.write, totals(budget))
    if options.limits is None:
        return ExitCode.PASSED
    violations = find_violations(totals(budget), read_limits(options.limits), options.tolerance)
    for line in violations or ["No request exceeds its budget."]:
        console.print(line, markup=False, highlight=False)
    return ExitCode.FAILED if violations else ExitCode.PASSED


def _table(kind: str, processes: Mapping[str, Mapping[str, int]]) -> Table:
    rows: list[tuple[str | float, ...]] = [
        (name, *(costs[column] for column in COLUMNS)) for name, costs in processes.items()
    ]
    return Table(kind, ("", *map(str, COLUMNS)), tuple(rows))


def measure(request_count: int, data_dir: Path | None) -> Budget:
    """Start a cluster and measure the cost of each request type.

    Raises:
        EndpointError: strace is not installed.
        LoadError: A request failed.
    """
    if shutil.which("strace") is None:
        raise EndpointError("strace isn't installed. Install it to count system calls.")
    with tempfile.TemporaryDirectory(prefix="rucket-budget-", dir=data_dir) as name:
        outputs = [Path(name) / f"calls-{number + 1}" for number in range(NODE_COUNT)]
        locations = [
            NodeLocation(output.with_suffix(".node"), _strace_prefix(output)) for output in outputs
        ]
        with local_cluster(locations, {"server": {"workers": 1}}) as cluster:
            members = BenchCluster(cluster)
            queried, leader = members.find(FOLLOWER), members.find(LEADER)
            ports = [server.plan.settings.port for server in cluster.servers]
            endpoint = replace(members.endpoint(), port=ports[queried], other_ports=())
            starts = _send_requests(endpoint, request_count)
            threads: dict[int, str] = {}
            third = next(iter(set(range(NODE_COUNT)) - {queried, leader}))
            for node, number in (("asked", queried), ("leader", leader), ("third", third)):
                for role in (Role.GATEWAY, Role.NODE):
                    for process in processes_of(members.targets[number].pids[0], role):
                        threads |= dict.fromkeys(_threads(process.pid), f"{node}: {role}")
        return count(_calls_in(outputs), starts, threads, endpoint.port)


def measure_minio(program: Path, request_count: int, data_dir: Path | None) -> Budget:
    """Measure the cost of each request type on a MinIO server that uses directories as drives.

    Raises:
        EndpointError: MinIO could not be started.
        LoadError: A request failed.
    """
    with tempfile.TemporaryDirectory(prefix="rucket-budget-", dir=data_dir) as name:
        output = Path(name) / "calls"
        with minio_server(
            Path(name) / "minio", program, DRIVE_COUNT, _strace_prefix(output)
        ) as server:
            starts = _send_requests(server.endpoint, request_count)
            threads = dict.fromkeys(_threads(server.pid), PEER)
        return count(_calls_in([output]), starts, threads, server.endpoint.port)


def _send_requests(endpoint: Endpoint, request_count: int) -> list[RequestStart]:
    """Warm up, then send all requests and return their start times."""
    store = Store(endpoint)
    store.open()
    run_scripts(endpoint, [_requests(store, WARM_UP_COUNT, [])], SECONDS_MAX)
    starts: list[RequestStart] = []
    run_scripts(endpoint, [_requests(store, request_count, starts)], SECONDS_MAX)
    return starts


def _calls_in(outputs: Sequence[Path]) -> Iterator[SystemCall]:
    for path in outputs:
        with path.open(errors="replace") as lines:
            yield from read_calls(lines)


def totals(budget: Budget) -> Limits:
    """Return the counts checked by the regression gate, summed over all processes."""
    return {
        kind: {str(column): processes[ALL][column] for column in GATED}
        for kind, processes in budget.items()
    }


def _strace_prefix(output: Path) -> tuple[str, ...]:
    """Return a command prefix that traces a server's system calls without changing its PID."""
    ignored = ",".join(sorted(WAITING))
    options = ("-D", "-f", "--seccomp-bpf", "-ttt", "-yy", "-s", "0", "-e", f"trace=!{ignored}")
    return ("strace", *options, "-o", str(output))


def _threads(pid: int) -> list[int]:
    return [int(thread.name) for thread in Path(f"/proc/{pid}/task").iterdir()]


def _requests(store: Store, request_count: int, starts: list[RequestStart]) -> Script:
    """Yield the requests of each type in sequence, appending their start times to `starts`."""
    signer = store.signer()
    for name, size_bytes in SIZES_BYTES.items():
        for method in METHODS:
            for number in range(request_count):
                path, body = store.path(f"{size_bytes}/{number}"), body_of(number, size_bytes)
                starts.append(RequestStart(f"{method} {name}", time.time()))
                if method == "PUT":
                    head = signer.head(method, path, body_sha256=body.sha256, body_size=size_bytes)
                    yield Request(name, head, body.data)
                else:
                    yield Request(name, signer.head(method, path), expected_size=size_bytes)
            starts.append(RequestStart("", time.time()))
            time.sleep(SETTLING_S)


def count(
    calls: Iterable[SystemCall],
    starts: Sequence[RequestStart],
    threads: Mapping[int, str],
    port: int,
) -> Budget:
    """Return the lower-quartile cost of each request type, per process and in total.

    Args:
        calls: The system calls of all threads.
        starts: The request start times in order. Work that continues after the next request
            starts is attributed to that request.
        threads: The process name for each thread ID.
        port: The port that clients connect to.
    """
    processes = [*dict.fromkeys(threads.values()), ALL]
    counts = [{process: Counter[str]() for process in processes} for _ in starts]
    began_s = [start.at_s for start in starts]
    for call in calls:
        number = bisect(began_s, call.at_s) - 1
        if number >= 0 and call.thread in threads:
            costs = _costs(call, port)
            counts[number][threads[call.thread]].update(costs)
            counts[number][ALL].update(costs)
    budget: Budget = {}
    for kind in dict.fromkeys(start.kind for start in starts if start.kind):
        matching = [each for each, start in zip(counts, starts, strict=True) if start.kind == kind]
        budget[kind] = {
            process: {
                column: sorted(each[process][column] for each in matching)[len(matching) // 4]
                for column in COLUMNS
            }
            for process in processes
        }
    return budget


def _costs(call: SystemCall, port: int) -> dict[str, int]:
    """Return the amount that a system call adds to each column."""
    is_written = call.name in SENDING or call.name.startswith("pwrite")
    found = {
        CALLS: 1,
        SYNCS: int(call.name in SYNCING),
        WRITTEN: call.result if is_written else 0,
    }
    destination = call.destination(port)
    return found if destination is None else found | {destination: 1}


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(
        prog="python -m loadtests.bench.request_budget", description=__doc__
    )
    parser.set_defaults(run=_run)
    parser.add_argument(
        "--requests",
        type=positive_int,
        default=20,
        help="number of requests to send for each operation and object size (%(default)s)",
    )
    parser.add_argument(
        "--limits",
        "--most",
        type=Path,
        metavar="FILE",
        help="budget file. The benchmark fails if a measurement exceeds its limit in this file",
    )
    parser.add_argument(
        "--minio",
        type=Path,
        metavar="FILE",
        help="MinIO executable to compare system call counts with",
    )
    parser.add_argument(
        "--report", type=Path, metavar="DIR", help="directory in which to write budget.json"
    )
    parser.add_argument(
        "--write", type=Path, metavar="FILE", help="save the measurements to FILE as a new budget"
    )
    parser.add_argument(
        "--tolerance",
        type=float,
        default=0.25,
        help="allowed increase over the limits in the budget file, as a fraction (%(default)s)",
    )
    parser.add_argument(
        "--data-dir", type=Path, metavar="DIR", help="directory in which the nodes store their data"
    )
    return parser


if __name__ == "__main__":
    sys.exit(main())
