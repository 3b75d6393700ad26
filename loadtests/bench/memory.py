"""Measure the memory usage of a Rucket server.

Starts a server, fills it with small objects, waits until it is idle and sums the proportional set
size (PSS) of its processes, which counts shared pages once. Then measures again with many idle
keep-alive connections open.
"""

import argparse
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

import psutil

from loadtests.bench.clients.endpoints import Endpoint, EndpointError
from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.hardware.processes import ProcessTree
from loadtests.bench.program import GATE_FAILED, Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.servers.rucket import Rucket
from loadtests.bench.units import MIB
from rucket_platform.command_line import ExitCode
from rucket_platform.reports.content import Table, Verdict

IDLE_CPU_SHARE = 0.05
IDLE_POLL_S = 2.0
IDLE_TIMEOUT_S = 300.0
OPEN_TIMEOUT_S = 30.0
PSS_MIB_MAX = 400.0
OBJECT_BYTES = 1


@dataclass(frozen=True, slots=True)
class Memory:
    """The total PSS of all server processes at each stage, in bytes."""

    object_count: int
    empty: int
    filled: int
    connection_count: int
    with_connections: int
    after_connections: int

    @property
    def per_connection(self) -> float:
        """The memory used by each idle connection, in bytes."""
        return (self.with_connections - self.filled) / self.connection_count

    def table(self) -> Table:
        """Tabulate the stages."""
        stages = {
            "empty, MiB": self.empty / MIB,
            f"{self.object_count:,} objects, idle, MiB": self.filled / MIB,
            f"{self.connection_count:,} idle connections, MiB": self.with_connections / MIB,
            "per connection, KiB": self.per_connection / 1024,
            "after closing connections, MiB": self.after_connections / MIB,
        }
        return table_of("Memory", ({"stage": name, "PSS": size} for name, size in stages.items()))


def measure_memory(server: Rucket, object_count: int, connection_count: int) -> Memory:
    """Measure memory usage at startup, after uploading objects, and with idle connections open."""
    processes, store, endpoint = server.processes, server.store, server.endpoint
    wait_idle(processes)
    empty = processes.pss_bytes()
    log(f"uploading {object_count:,} objects")
    store.seed("small", object_count, OBJECT_BYTES)
    log("waiting until the server is idle")
    wait_idle(processes)
    filled = processes.pss_bytes()
    with ExitStack() as stack:
        log(f"opening {connection_count:,} connections")
        for _ in range(connection_count):
            _open_connection(endpoint, stack)
        with_connections = processes.pss_bytes()
    wait_idle(processes)
    return Memory(
        object_count=object_count,
        empty=empty,
        filled=filled,
        connection_count=connection_count,
        with_connections=with_connections,
        after_connections=processes.pss_bytes(),
    )


def wait_idle(processes: ProcessTree) -> None:
    """Wait until the processes use almost no CPU time.

    Raises:
        EndpointError: The processes did not become idle in time.
    """
    deadline = time.monotonic() + IDLE_TIMEOUT_S
    while time.monotonic() < deadline:
        before = processes.cpu_s()
        time.sleep(IDLE_POLL_S)
        if processes.cpu_s() - before < IDLE_CPU_SHARE * IDLE_POLL_S:
            return
    raise EndpointError(f"the server did not become idle within {IDLE_TIMEOUT_S} s")


def _open_connection(endpoint: Endpoint, stack: ExitStack) -> None:
    """Open a connection, send a request and keep the connection open."""
    connection = HTTPConnection(endpoint.host, endpoint.port, timeout=OPEN_TIMEOUT_S)
    stack.callback(connection.close)
    try:
        connection.request("GET", "/minio/health/live")
        response = connection.getresponse()
        response.read()
    except OSError as error:
        raise LoadError(f"{endpoint.name}: a connection failed: {error}") from error
    if response.status != 200:
        raise LoadError(f"{endpoint.name}: the health check returned status {response.status}")


def main(arguments: Sequence[str] | None = None) -> int:
    """Print the measurements. Returns 3 if the memory usage exceeds the limit."""
    parser = Benchmark("loadtests.bench.memory", __doc__)
    parser.add_count("--objects", 1_000_000, "number of objects")
    parser.add_count("--connections", 1000, "number of idle connections")
    parser.add_argument("--max-mib", type=float, default=PSS_MIB_MAX, help="limit with all objects")
    return parser.run(_measure, arguments, error_code=ExitCode.FAILED)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    soft_limit, hard_limit = psutil.Process().rlimit(psutil.RLIMIT_NOFILE)
    if soft_limit < options.connections + 100:
        psutil.Process().rlimit(psutil.RLIMIT_NOFILE, (hard_limit, hard_limit))
    with Rucket(folder) as server:
        memory = measure_memory(server, options.objects, options.connections)
    passed = memory.filled <= options.max_mib * MIB
    verdict = Verdict(
        passed, f"The limit of {options.max_mib:g} MiB is {'met' if passed else 'exceeded'}."
    )
    return Result("Memory", [memory.table()], verdict, exit_code=0 if passed else GATE_FAILED)


if __name__ == "__main__":
    sys.exit(main())
