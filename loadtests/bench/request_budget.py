"""Count the system calls, messages and syncs per request in a three-node cluster.

Requests are sent sequentially to a follower while strace traces all nodes. The lower quartile is
reported for each request type, because background work inflates the counts, especially on a busy
machine.
"""

import argparse
import shutil
import sys
import time
from bisect import bisect
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.http_load import Request, Script, run_scripts
from loadtests.bench.clients.store import Store, body_of
from loadtests.bench.gates.request_limits import Limits, find_violations, read_limits, write_limits
from loadtests.bench.gates.system_calls import (
    SENDING,
    SYNCING,
    WAITING,
    Destination,
    SystemCall,
    read_calls,
)
from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.servers.rucket import FOLLOWER, LEADER, Rucket, Settings
from rucket_platform.command_line import ExitCode
from rucket_platform.faults.processes import Role
from rucket_platform.faults.processes import processes_with_role as processes_of
from rucket_platform.reports.content import Verdict

KIB = 1024
SIZES_BYTES = {"1 KiB": KIB, "64 KiB": 64 * KIB, "1 MiB": KIB * KIB}
METHODS = ("PUT", "GET")
NODE_COUNT = 3
SETTINGS: Settings = {"server": {"workers": 1}}
WARM_UP_COUNT = 5
SETTLING_S = 1.0  # Time until nodes can serve reads without contacting the leader.
SECONDS_MAX = 600.0
CALLS = "system calls"
SYNCS, WRITTEN = "syncs", "bytes sent and written"
COLUMNS = (CALLS, Destination.PROCESS, Destination.NODE, SYNCS, WRITTEN)
GATED = (CALLS, Destination.PROCESS, Destination.NODE, SYNCS)
ALL = "all"

Budget = dict[str, dict[str, dict[str, int]]]
"""Counts indexed by request type, then process, then column."""


@dataclass(frozen=True, slots=True)
class RequestStart:
    """The start time of a request. An empty `kind` marks the end of a series."""

    kind: str
    at_s: float


def main(arguments: Sequence[str] | None = None) -> int:
    """Print the counts. With `--limits`, check whether any request has become more expensive."""
    parser = Benchmark("loadtests.bench.request_budget", __doc__)
    add = parser.add_argument
    parser.add_count("--requests", 20, "number of requests for each operation and object size")
    add("--limits", "--most", type=Path, metavar="FILE", help="fail if this budget is exceeded")
    add("--tolerance", type=float, default=0.25, help="allowed excess, as a fraction (%(default)s)")
    parser.add_path("--write", "FILE", "save the measurements as a new budget")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    if shutil.which("strace") is None:
        raise EndpointError("strace isn't installed. Install it to count system calls.")
    budget = _measure_rucket(options.requests, folder)
    tables = [
        table_of(kind, ({"process": name, **costs} for name, costs in processes.items()))
        for kind, processes in budget.items()
    ]
    result = Result("Cost per request", tables, data=budget)
    if options.write is not None:
        write_limits(options.write, totals(budget))
    if options.limits is None:
        return result
    violations = find_violations(totals(budget), read_limits(options.limits), options.tolerance)
    verdict = Verdict(not violations, "\n".join(violations) or "No request exceeds its budget.")
    return replace(result, verdict=verdict, exit_code=ExitCode.FAILED if violations else 0)


def _measure_rucket(request_count: int, folder: Path) -> Budget:
    outputs = [folder / f"calls-{number + 1}" for number in range(NODE_COUNT)]
    prefixes = [_strace_prefix(output) for output in outputs]
    with Rucket(folder, NODE_COUNT, settings=SETTINGS, prefixes=prefixes) as cluster:
        queried, leader = cluster.find(FOLLOWER), cluster.find(LEADER)
        endpoint = cluster.endpoint.node(queried)
        starts = _send_requests(endpoint, request_count)
        threads: dict[int, str] = {}
        third = next(iter(set(range(NODE_COUNT)) - {queried, leader}))
        for node, number in (("asked", queried), ("leader", leader), ("third", third)):
            for role in (Role.GATEWAY, Role.NODE):
                for process in processes_of(cluster.servers[number].pid, role):
                    threads |= dict.fromkeys(_threads(process.pid), f"{node}: {role}")
    return count(_calls_in(outputs), starts, threads, endpoint.port)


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
    signer = store.endpoint.signer()
    for name, size_bytes in SIZES_BYTES.items():
        for method in METHODS:
            for number in range(request_count):
                path, body = store.path(f"{size_bytes}/{number}"), body_of(number, size_bytes)
                starts.append(RequestStart(f"{method} {name}", time.time()))
                if method == "PUT":
                    head = signer.head(method, path, body_sha256=body.sha256, body_size=size_bytes)
                    yield Request(name, head, body.data)
                else:
                    yield Request(name, signer.head(method, path), expected_body=body.data)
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


if __name__ == "__main__":
    sys.exit(main())
