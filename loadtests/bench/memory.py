"""Measure the memory usage of a Rucket server.

Starts a server, fills it with small objects, waits until it is idle and sums the proportional set
size (PSS) of its processes, which counts shared pages once. Then measures again with many idle
keep-alive connections open.
"""

import argparse
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path

import psutil

from loadtests.bench.endpoints import Endpoint, EndpointError
from loadtests.bench.http_load import LoadError
from loadtests.bench.listing_workloads import upload_listing_objects
from loadtests.bench.machine import commit
from loadtests.bench.processes import ProcessTree, local_rucket
from loadtests.bench.store import Store

MIB = 1024 * 1024
IDLE_CPU_SHARE = 0.05
IDLE_POLL_S = 2.0
IDLE_TIMEOUT_S = 300.0
OPEN_TIMEOUT_S = 30.0
PSS_MIB_MAX = 400.0
FAILED = 1
LIMIT_EXCEEDED = 3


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

    def lines(self) -> list[str]:
        """Format the results as human-readable lines."""
        with_connections = self.with_connections / MIB
        return [
            f"{'empty':<28}{self.empty / MIB:8.1f} MiB",
            f"{f'{self.object_count:,} objects, idle':<28}{self.filled / MIB:8.1f} MiB",
            f"{f'{self.connection_count:,} idle connections':<28}{with_connections:8.1f} MiB",
            f"{'per connection':<28}{self.per_connection / 1024:8.1f} KiB",
            f"{'after closing connections':<28}{self.after_connections / MIB:8.1f} MiB",
        ]


def measure_memory(
    endpoint: Endpoint,
    pid: int,
    object_count: int,
    connection_count: int,
    log: Callable[[str], None],
) -> Memory:
    """Measure memory usage at startup, after uploading objects, and with idle connections open.

    Raises:
        EndpointError, LoadError: The store is unreachable or sends an unexpected response.
    """
    processes = ProcessTree(pid)
    store = Store(endpoint)
    store.open()
    wait_idle(processes)
    empty = processes.pss_bytes()
    log(f"uploading {object_count:,} objects")
    upload_listing_objects(store, object_count)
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


def main(arguments: Sequence[str]) -> int:
    """Print the measurements. Returns 3 if the memory usage exceeds the limit."""
    parser = argparse.ArgumentParser(prog="python -m loadtests.bench.memory", description=__doc__)
    parser.add_argument(
        "--objects", type=int, default=1_000_000, help="number of objects, a multiple of 1000"
    )
    parser.add_argument("--connections", type=int, default=1000)
    parser.add_argument("--data-dir", type=Path, help="data directory of the server")
    parser.add_argument("--max-mib", type=float, default=PSS_MIB_MAX)
    options = parser.parse_args(arguments)
    soft_limit, hard_limit = psutil.Process().rlimit(psutil.RLIMIT_NOFILE)
    if soft_limit < options.connections + 100:
        psutil.Process().rlimit(psutil.RLIMIT_NOFILE, (hard_limit, hard_limit))
    try:
        with local_rucket(options.data_dir) as (endpoint, pid):
            memory = measure_memory(
                endpoint,
                pid,
                options.objects,
                options.connections,
                lambda text: print(text, file=sys.stderr),  # noqa: T201 -- a command's progress
            )
    except (EndpointError, LoadError) as error:
        print(error, file=sys.stderr)  # noqa: T201
        return FAILED
    print("\n".join([f"commit {commit()}", *memory.lines()]))  # noqa: T201
    return LIMIT_EXCEEDED if memory.filled > options.max_mib * MIB else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
