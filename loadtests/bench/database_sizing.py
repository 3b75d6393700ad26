"""Count what clusters of several sizes demand from PostgreSQL, and calculate larger clusters.

The counts hardly depend on the machine's speed. A single client sends one request at a time, so no
two requests share a statement, and the counts per request are upper bounds for a busy cluster.
"""

import argparse
import hashlib
import statistics
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from loadtests.bench.clients.http_load import Request
from loadtests.bench.clients.store import Store, body_of
from loadtests.bench.program import Benchmark, log
from loadtests.bench.reporting.results import Result, table_of
from loadtests.bench.servers.postgres import RucketOnPostgres, find_postgres
from loadtests.bench.servers.rucket import FOLLOWER, Settings
from loadtests.bench.units import number_between
from loadtests.generator.signing import UNSIGNED_PAYLOAD
from rucket_platform.reports.content import Cell, Table

IDLE = "Idle, per second"
CALCULATED_NODE_COUNTS = (10, 50)
CALCULATED_OBJECT_COUNTS = (10**7, 10**8, 10**9)

_KINDS = {"inline": 1024, "on devices": 16 * 1024}
_SETTINGS: Settings = {
    "server": {"workers": 1},
    "database": {"timeout_s": 60},  # Allows for many nodes on a busy machine.
    "logging": {"log_requests": False},
}
_KEY_LENGTH = 50
_SETTLE_S = 7.0
"""Within this time, every node's jobs have read a new log record."""

_SIZE_QUERY = """
SELECT pg_total_relation_size('rucket_rows'), pg_total_relation_size('rucket_log'),
    pg_current_wal_lsn() - '0/0'
"""


class Cost(NamedTuple):
    """The statements that PostgreSQL completes, and the bytes that it sends and receives."""

    statements: float
    traffic_bytes: float


class Footprint(NamedTuple):
    """The bytes that one object adds to the rows, to Rucket's log and to PostgreSQL's WAL."""

    rows_bytes: float
    log_bytes: float
    wal_bytes: float


@dataclass(frozen=True, slots=True)
class Counts:
    """The measurements of one cluster. `costs` has an entry for `IDLE` and for each request."""

    costs: Mapping[str, Cost]
    idle_connections: int


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the benchmark and return the exit code."""
    parser = Benchmark("loadtests.bench.database_sizing", __doc__, ["postgres"])
    parser.add_argument(
        "--nodes",
        type=number_between(int, 3, 32),
        nargs="+",
        default=(3, 9, 13),
        metavar="N",
        help="sizes of the clusters (default: 3 9 13)",
    )
    parser.add_count("--requests", 200, "number of requests of each kind")
    parser.add_count("--objects", 5000, "number of objects of each kind for the database's size")
    parser.add_count("--idle-seconds", 20, "duration of the measurement without requests")
    return parser.run(_measure, arguments)


def _measure(options: argparse.Namespace, folder: Path) -> Result:
    postgres, counts = options.postgres or find_postgres(), {}

    def new_cluster(node_count: int) -> RucketOnPostgres:
        log(f"starting {node_count} nodes")
        return RucketOnPostgres(folder, node_count, postgres, settings=_SETTINGS, relay_delay_s=0.0)

    for node_count in sorted(set(options.nodes)):
        with new_cluster(node_count) as cluster:
            counts[node_count] = _count(cluster, options.requests, options.idle_seconds)
    # In a used database, new rows would fill the space of deleted rows and seem smaller.
    with new_cluster(min(options.nodes)) as cluster:
        footprints = {it: _footprint(cluster, it, options.objects) for it in _KINDS}
    return sizing_result(counts, footprints)


def _requests(store: Store, method: str, kind: str, numbers: range) -> list[Request]:
    signer, requests = store.endpoint.signer(), []
    for number in numbers:
        path = store.path(hashlib.sha256(f"{kind} {number}".encode()).hexdigest()[:_KEY_LENGTH])
        if method == "PUT":
            body = body_of(number, _KINDS[kind]).data
            head = signer.head(method, path, body_sha256=UNSIGNED_PAYLOAD, body_size=len(body))
            requests.append(Request(method, head, body))
        else:
            status = 204 if method == "DELETE" else 200
            requests.append(Request(method, signer.head(method, path), expected_status=status))
    return requests


def _count(cluster: RucketOnPostgres, request_count: int, idle_s: float) -> Counts:
    relay = cluster.relay
    assert relay is not None, "the cluster was created with a relay"
    # In a large cluster, almost all requests arrive at nodes other than the writer.
    store = Store(cluster.endpoint.node(cluster.find(FOLLOWER)), bucket=cluster.store.bucket)

    def observe(action: Callable[[], object], wait_s: float, idle: Cost) -> Cost:
        before, began_s = relay.traffic(), time.monotonic()
        action()
        time.sleep(wait_s)
        used, elapsed_s = relay.traffic() - before, time.monotonic() - began_s
        return Cost(
            used.statements - idle.statements * elapsed_s,
            used.sent_bytes + used.received_bytes - idle.traffic_bytes * elapsed_s,
        )

    time.sleep(_SETTLE_S)
    idle = Cost(*(each / idle_s for each in observe(lambda: None, idle_s, Cost(0, 0))))
    costs, idle_connections = {IDLE: idle}, relay.open_connections()
    for method in ("PUT", "GET", "DELETE"):
        for kind in _KINDS:
            log(f"counting {method} {kind}")
            send = partial(store.send_all, _requests(store, method, kind, range(request_count)), 1)
            total = observe(send, 0.0 if method == "GET" else _SETTLE_S, idle)
            costs[f"{method}, {kind}"] = Cost(*(max(0.0, it) / request_count for it in total))
    return Counts(costs, idle_connections)


def _footprint(cluster: RucketOnPostgres, kind: str, object_count: int) -> Footprint:
    log(f"uploading {object_count:,} objects ({kind})")
    before = cluster.query(_SIZE_QUERY)
    cluster.store.send_all(_requests(cluster.store, "PUT", kind, range(object_count)))
    after = cluster.query(_SIZE_QUERY)
    return Footprint(*((b - a) / object_count for a, b in zip(before, after, strict=True)))


def extrapolate(measured: Mapping[int, float], node_count: int) -> float:
    """Follow a straight line through the measurements. More nodes never lower the result."""
    if len(measured) > 1:
        slope, intercept = statistics.linear_regression(list(measured), list(measured.values()))
        if slope > 0:
            return intercept + slope * node_count
    return statistics.fmean(measured.values())


def _by_nodes(title: str, rows: Mapping[str, Mapping[int, float]]) -> Table:
    def cells(measured: Mapping[int, float]) -> dict[str, float]:
        return {f"{count} nodes": value for count, value in measured.items()} | {
            f"{count} nodes (calculated)": extrapolate(measured, count)
            for count in (CALCULATED_NODE_COUNTS if len(measured) > 1 else ())
        }

    return table_of(title, ({title: name, **cells(values)} for name, values in rows.items()))


def sizing_result(counts: Mapping[int, Counts], footprints: Mapping[str, Footprint]) -> Result:
    """Build the tables. Each calculated column says so in its heading."""
    names = next(iter(counts.values())).costs
    statements = {it: {n: c.costs[it].statements for n, c in counts.items()} for it in names}
    traffic = {it: {n: c.costs[it].traffic_bytes / 1000 for n, c in counts.items()} for it in names}
    connections = {"Idle": {n: c.idle_connections for n, c in counts.items()}}
    sizes: list[dict[str, Cell]] = [
        {
            "Object": kind,
            "Rows, KB": each.rows_bytes / 1000,
            "Log, KB": each.log_bytes / 1000,
            "WAL, KB": each.wal_bytes / 1000,
            **{
                f"{count:,} objects, GB (calculated)": each.rows_bytes * count / 10**9
                for count in CALCULATED_OBJECT_COUNTS
            },
        }
        for kind, each in footprints.items()
    ]
    tables = [
        table_of("Size", sizes),
        _by_nodes("Connections", connections),
        _by_nodes("Statements", statements),
        _by_nodes("Traffic, KB", traffic),
    ]
    return Result("Sizing of the metadata database", tables)


if __name__ == "__main__":
    sys.exit(main())
