"""Measures how quickly a cluster detects a permanently lost node and restores redundancy."""

import math
import time
from collections.abc import Sequence
from typing import NamedTuple

from loadtests.bench.cluster_figures import Loss, Remedy, p99_ms, waits_by_second
from loadtests.bench.cluster_members import FOLLOWER, Members, RepairTotals
from loadtests.bench.cluster_users import READ, WRITE, ClusterUsers
from loadtests.bench.http_load import LoadError
from loadtests.bench.store import Store
from rucket_platform.wait import wait_until

KIB = 1024
MIB = 1024 * KIB
SMALL_BYTES = 256 * KIB
LARGE_BYTES = MIB
PUT_AT_ONCE = 512
COPY_COUNT = 3
DATA_FRAGMENT_COUNTS = {3: 1, 4: 2, 5: 3}
"""The number of data fragments by cluster size. A three-node cluster replicates all objects."""

CALM_S = 1.0
WATCH_PAUSE_S = 0.5
SETTLED_S = 5.0
GOT_SHARE_MIN = 0.5
REPORT_TIMEOUT_S = 60.0
WHOLE_TIMEOUT_S = 1_800.0


class Stored(NamedTuple):
    """The numbers of small and large objects to upload.

    Both kinds use the same amount of space on each node.
    """

    small_count: int
    large_count: int


def plan_objects(member_count: int, node_bytes: int) -> Stored:
    """Return the number of objects to upload so that each node stores about `node_bytes`."""
    half = node_bytes / 2
    return Stored(
        small_count=math.ceil(half * member_count / COPY_COUNT / SMALL_BYTES),
        large_count=math.ceil(half * DATA_FRAGMENT_COUNTS[member_count] / LARGE_BYTES),
    )


def fill(members: Members, store: Store, node_bytes: int) -> None:
    """Upload objects until each node stores about `node_bytes`.

    Raises:
        LoadError: An upload failed or took too long.
    """
    stored = plan_objects(len(members.targets), node_bytes)
    for count, size_bytes in (
        (stored.small_count, SMALL_BYTES),
        (stored.large_count, LARGE_BYTES),
    ):
        for first in range(0, count, PUT_AT_ONCE):
            store.seed(store.new_prefix("kept"), min(PUT_AT_ONCE, count - first), size_bytes)
    members.await_caught_up()


def measure_loss(
    members: Members,
    store: Store,
    remedy: Remedy,
    node_bytes: int,
    user_count: int,
    seconds: float,
) -> Loss:
    """Destroy a follower, apply a remedy and wait until redundancy is restored.

    Args:
        members: The nodes of a cluster that has been filled with data.
        store: The store that the clients use.
        remedy: Whether to replace or remove the lost node.
        node_bytes: The amount of object data on each node.
        user_count: The number of clients that write and read throughout.
        seconds: The duration of the baseline measurement before the loss.

    Raises:
        LoadError: A client received an incorrect response, or the repair did not finish.
    """
    members.await_caught_up()
    with ClusterUsers(store, user_count) as users:
        users.await_each(READ, time.monotonic() + CALM_S)
        started_s = time.monotonic()
        time.sleep(seconds)
        before = users.between(started_s, time.monotonic())
        number = members.find(FOLLOWER)
        others = members.others(number)
        unresponsive_s = time.monotonic()
        members.silence(number)
        try:
            members.await_failed(number)
            failed_s = time.monotonic()
        finally:
            members.kill(number)
        members.lose_data(number)
        users.await_each(WRITE, time.monotonic())
        repaired_s = time.monotonic()
        if remedy is Remedy.REPLACED:
            repairing: Sequence[int] = (number,)
            expected_bytes, got_before = node_bytes, 0
            members.start(number)
            users.spread(range(len(members.targets)))
        else:
            # No spare node can take the lost fragments, so their objects are re-encoded.
            repairing, expected_bytes = others, node_bytes // 2
            got_before = _fetched_bytes(members, others)
            members.remove(number)
            users.spread(others)
        course = _await_whole(members, repairing, repaired_s, got_before, expected_bytes)
        whole_s, size_bytes = course[-1]
    during = users.between(repaired_s, repaired_s + whole_s)
    return Loss(
        remedy=remedy,
        member_count=len(members.targets),
        failed_after_s=failed_s - unresponsive_s,
        whole_after_s=whole_s,
        size_bytes=size_bytes,
        before_p99_ms=p99_ms(before),
        during_p99_ms=p99_ms(during),
        course=course,
        waits=waits_by_second([*before, *during], repaired_s),
    )


def _fetched_bytes(members: Members, numbers: Sequence[int]) -> int:
    found: list[RepairTotals] = []

    def is_said() -> bool:
        missing = members.lacking(numbers)
        if missing is not None:
            found.append(missing)
        return missing is not None

    wait_until(is_said, timeout_s=REPORT_TIMEOUT_S, what="the nodes to report their missing data")
    return found[0].fetched_bytes


def _await_whole(
    members: Members,
    numbers: Sequence[int],
    since_s: float,
    got_before: int,
    expected_bytes: int,
) -> tuple[tuple[float, int], ...]:
    """Poll the nodes until no blob has been missing for `SETTLED_S`, and return the progress.

    The returned progress excludes the settling period. A node that has just started reports no
    missing blobs, so a minimum amount of data must also have been fetched.
    """
    course = [(0.0, 0)]
    while True:
        time.sleep(WATCH_PAUSE_S)
        missing = members.lacking(numbers)
        now_s = time.monotonic() - since_s
        if missing is not None:
            got_bytes = missing.fetched_bytes - got_before
            is_done = not missing.missing_count and got_bytes >= expected_bytes * GOT_SHARE_MIN
            if not is_done or got_bytes > course[-1][1]:
                course.append((now_s, got_bytes))
            elif now_s - course[-1][0] > SETTLED_S:
                return tuple(course)
        if now_s > WHOLE_TIMEOUT_S:
            raise LoadError(
                f"{WHOLE_TIMEOUT_S:.0f} s after a node was lost, the remaining nodes are still "
                f"missing data: {missing}"
            )
