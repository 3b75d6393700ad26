"""The crashes and the gauges that a soak test adds if PostgreSQL stores the metadata."""

import threading
import time
from collections.abc import Mapping, Sequence

from chaos.soak.clients import MIB
from chaos.soak.limits import GARBAGE, Gauge
from chaos.soak.verdict import Record
from loadtests.bench.clients.endpoints import EndpointError
from loadtests.bench.program import log
from loadtests.bench.servers.postgres import RucketOnPostgres
from rucket_platform.reports.content import Band

CONNECTIONS = Gauge("Database connections per node", 12)
"""Each of a node's three processes may open four connections."""

ROWS = Gauge("Size of the database without its log (MiB)", 128)
LOG = Gauge("Size of the log in the database (MiB)", 256)
"""PostgreSQL reuses the space of trimmed records only after a vacuum."""

TRANSACTION_AGE = Gauge("Age of the oldest database transaction (s)", 60)
DATABASE_GAUGES = (CONNECTIONS, ROWS, LOG, TRANSACTION_AGE)

_RESTARTS_PER_CRASH = 3
_GAUGES_QUERY = """
SELECT count(*), pg_database_size(current_database()), pg_total_relation_size('rucket_log'),
    coalesce(extract(epoch FROM now() - min(xact_start)), 0)
FROM pg_stat_activity WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()
"""


def read_gauges(cluster: RucketOnPostgres) -> Mapping[Gauge, float]:
    """Return the current values, or no values while the database is down."""
    try:
        connections, total_bytes, log_bytes, age_s = cluster.query(_GAUGES_QUERY)
    except EndpointError:
        return {}
    return {
        CONNECTIONS: connections / len(cluster.servers),
        ROWS: (total_bytes - log_bytes) / MIB,
        LOG: log_bytes / MIB,
        TRANSACTION_AGE: age_s,
    }


def share_garbage(readings: Sequence[Mapping[Gauge, float]]) -> list[dict[Gauge, float]]:
    """Add the garbage count to every node's values, because only one node scans the database."""
    counts = [values[GARBAGE] for values in readings if GARBAGE in values]
    return [{**values, **({GARBAGE: max(counts)} if counts else {})} for values in readings]


def crash_times_s(duration_s: float, restart_count: int) -> list[float]:
    """Return a time halfway between two restarts of nodes, for every third restart."""
    turns = range(1, restart_count + 1, _RESTARTS_PER_CRASH)
    return [duration_s * (turn + 0.5) / (restart_count + 1) for turn in turns]


def crash(
    cluster: RucketOnPostgres,
    record: Record,
    began_s: float,
    times_s: Sequence[float],
    stopped: threading.Event,
) -> None:
    """Crash and restart the database at each time after `began_s`, until `stopped` is set."""
    for at_s in times_s:
        if stopped.wait(began_s + at_s - time.monotonic()):
            return
        cluster.crash_database()
        cluster.start_database()
        record.restarts.append(Band("kill PostgreSQL", at_s, time.monotonic() - began_s))
        log("PostgreSQL has recovered from a crash.")
