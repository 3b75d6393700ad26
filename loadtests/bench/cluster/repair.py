"""Measures how quickly a cluster detects a permanently lost node and restores redundancy."""

import math
import time
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.cluster.clients import READ, WRITE, ClusterUsers
from loadtests.bench.cluster.figures import NodeLossResult, RecoveryAction, p99_by_second, p99_ms
from loadtests.bench.servers.rucket import FOLLOWER, Rucket, metric_total
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.faults.processes import Role, processes_with_role

KIB = 1024
MIB = 1024 * KIB
SMALL_BYTES = 256 * KIB
LARGE_BYTES = MIB
UPLOAD_BATCH_SIZE = 512
REPLICA_COUNT = 3
DATA_FRAGMENT_COUNTS = {3: 1, 4: 2, 5: 3}
"""The number of data fragments by cluster size. A three-node cluster replicates all objects."""

FETCHED = "rucket_repair_fetched_bytes_total"
WARM_UP_S = 1.0
POLL_INTERVAL_S = 0.5
SETTLED_S = 5.0
FETCHED_SHARE_MIN = 0.5
REPAIR_TIMEOUT_S = 1_800.0


class RepairTotals(NamedTuple):
    """The bytes that nodes have fetched so far, and the number of blobs that they still lack."""

    fetched_bytes: int
    missing_count: int


class ObjectCounts(NamedTuple):
    """The numbers of small and large objects to upload.

    Both kinds use the same amount of space on each node.
    """

    small_count: int
    large_count: int


def plan_objects(member_count: int, node_bytes: int) -> ObjectCounts:
    """Return the number of objects to upload so that each node stores about `node_bytes`."""
    half = node_bytes / 2
    return ObjectCounts(
        small_count=math.ceil(half * member_count / REPLICA_COUNT / SMALL_BYTES),
        large_count=math.ceil(half * DATA_FRAGMENT_COUNTS[member_count] / LARGE_BYTES),
    )


def fill(cluster: Rucket, node_bytes: int) -> None:
    """Upload objects until each node stores about `node_bytes`.

    Raises:
        LoadError: An upload failed or took too long.
    """
    store = cluster.store
    counts = plan_objects(len(cluster.servers), node_bytes)
    for count, size_bytes in (
        (counts.small_count, SMALL_BYTES),
        (counts.large_count, LARGE_BYTES),
    ):
        for first in range(0, count, UPLOAD_BATCH_SIZE):
            store.seed(store.new_prefix("kept"), min(UPLOAD_BATCH_SIZE, count - first), size_bytes)
    cluster.await_caught_up()


def measure_loss(
    cluster: Rucket,
    remedy: RecoveryAction,
    node_bytes: int,
    user_count: int,
    seconds: float,
) -> NodeLossResult:
    """Destroy a follower, apply a remedy and wait until redundancy is restored.

    Args:
        cluster: A cluster that has been filled with data.
        remedy: Whether to replace or remove the lost node.
        node_bytes: The amount of object data on each node.
        user_count: The number of clients that write and read throughout.
        seconds: The duration of the baseline measurement before the loss.

    Raises:
        LoadError: A client received an incorrect response, or the repair did not finish.
    """
    cluster.await_caught_up()
    with ClusterUsers(cluster.store, user_count) as users:
        users.await_each(READ, time.monotonic() + WARM_UP_S)
        started_s = time.monotonic()
        time.sleep(seconds)
        before = users.between(started_s, time.monotonic())
        number = cluster.find(FOLLOWER)
        peers = [other for other in range(len(cluster.servers)) if other != number]
        unresponsive_s = time.monotonic()
        for process in processes_with_role(cluster.servers[number].pid, Role.GROUP):
            process.suspend()
        cluster.wait_until(lambda: _has_failed(cluster, number, peers[0]), "detect the failure")
        failed_s = time.monotonic()
        cluster.servers[number].kill()
        cluster.servers[number].lose_data()
        users.await_each(WRITE, time.monotonic())
        repair_start_s = time.monotonic()
        if remedy is RecoveryAction.REPLACED:
            repairing: Sequence[int] = (number,)
            expected_bytes, initial_bytes = node_bytes, 0
            cluster.start(number)
            users.spread(range(len(cluster.servers)))
        else:
            # No spare node can take the lost fragments, so their objects are re-encoded.
            repairing, expected_bytes = peers, node_bytes // 2
            metrics = "\n".join(map(cluster.metrics, peers))
            initial_bytes = int(metric_total(metrics, FETCHED) or 0)
            cluster.admin(peers[0]).remove_node(cluster.names[number], is_lost=True)
            users.spread(peers)
        progress = _await_repair(cluster, repairing, repair_start_s, initial_bytes, expected_bytes)
        repair_s, size_bytes = progress[-1]
    during = users.between(repair_start_s, repair_start_s + repair_s)
    return NodeLossResult(
        remedy=remedy,
        member_count=len(cluster.servers),
        failed_after_s=failed_s - unresponsive_s,
        whole_after_s=repair_s,
        size_bytes=size_bytes,
        before_p99_ms=p99_ms(before),
        during_p99_ms=p99_ms(during),
        course=progress,
        waits=p99_by_second([*before, *during], repair_start_s),
    )


def _has_failed(cluster: Rucket, number: int, observer: int) -> bool:
    with suppress(AdminApiError, ServerUnreachable):
        return cluster.admin(observer).node_health().get(cluster.names[number]) == "failed"
    return False


def repair_totals(metrics: Iterable[str]) -> RepairTotals | None:
    """Sum the nodes' repair metrics. Returns None until every node has scanned its blobs."""
    fetched_bytes = missing_count = 0
    for text in metrics:
        fetched = metric_total(text, FETCHED)
        missing = metric_total(text, "rucket_repair_missing_blobs")
        if fetched is None or missing is None:
            return None
        fetched_bytes, missing_count = fetched_bytes + int(fetched), missing_count + int(missing)
    return RepairTotals(fetched_bytes, missing_count)


def _await_repair(
    cluster: Rucket,
    numbers: Sequence[int],
    since_s: float,
    initial_bytes: int,
    expected_bytes: int,
) -> tuple[tuple[float, int], ...]:
    """Poll the nodes until no blob has been missing for `SETTLED_S`, and return the progress.

    The returned progress excludes the settling period. A node that has just started does not report
    its missing blobs yet, so this function also waits until a minimum amount of data has been
    fetched.
    """
    progress = [(0.0, 0)]
    while True:
        time.sleep(POLL_INTERVAL_S)
        totals = repair_totals(map(cluster.metrics, numbers))
        now_s = time.monotonic() - since_s
        if totals is not None:
            fetched_bytes = totals.fetched_bytes - initial_bytes
            is_done = (
                not totals.missing_count and fetched_bytes >= expected_bytes * FETCHED_SHARE_MIN
            )
            if not is_done or fetched_bytes > progress[-1][1]:
                progress.append((now_s, fetched_bytes))
            elif now_s - progress[-1][0] > SETTLED_S:
                return tuple(progress)
        if now_s > REPAIR_TIMEOUT_S:
            raise LoadError(
                f"the repair did not finish within {REPAIR_TIMEOUT_S:.0f} s of the node failure. "
                f"The remaining nodes are still missing data: {totals}"
            )
