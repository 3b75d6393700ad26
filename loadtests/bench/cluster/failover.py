"""Measures how a node crash and restart affects clients."""

import time

from loadtests.bench.cluster.clients import READ, WRITE, ClusterUsers
from loadtests.bench.cluster.figures import FailoverResults
from loadtests.bench.reporting.throughput import BASELINE
from loadtests.bench.servers.rucket import Rucket

SETTLE_S = 1.0


def measure_failovers(
    cluster: Rucket, role: str, kill_count: int, user_count: int
) -> FailoverResults:
    """Repeatedly kill a node with the given role, restarting it before the next kill."""
    longest_s = []
    failed = lost = 0
    for _ in range(kill_count):
        cluster.await_caught_up()
        with ClusterUsers(cluster.store, user_count) as users:
            users.await_each(READ, time.monotonic() + SETTLE_S)
            number = cluster.find(role)
            killed_s = time.monotonic()
            cluster.servers[number].kill()
            users.await_each(WRITE, time.monotonic() + SETTLE_S)
            ended_s = time.monotonic()
        cluster.start(number)
        requests = users.between(killed_s, ended_s)
        longest_s.append(max(request.duration_s for request in requests if request.method == WRITE))
        failed += sum(request.failure_count for request in requests)
        lost += sum(not request.is_done for request in requests)
    whose = f"{BASELINE} {role}" if cluster.endpoint.name == BASELINE else role
    return FailoverResults(whose, tuple(longest_s), failed, lost)
