"""Measures replication between two regions that run Rucket or another object store."""

import threading
import time
from itertools import count
from typing import NamedTuple, Self

from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.clients.store import Store
from loadtests.bench.regions.clients import (
    WRITER_COUNT,
    ArrivalTracker,
    Readers,
    Writers,
    list_numbers,
)
from loadtests.bench.regions.figures import (
    CatchUp,
    Lag,
    RegionFailover,
    acknowledgement_timeline,
    backlog_empty_since,
    failover_times,
    lag_points,
    lost_writes,
    rate,
)
from loadtests.bench.regions.pair import Backlog, RegionPair

SMALL_BYTES = 1024
POLLED_PER_SECOND = 20
WATCH_PAUSE_S = 0.5
LISTING_PAUSE_S = 0.2
LISTING_PAUSE_S_MAX = 2.0
LISTING_SHARE = 0.2
WRITE_BATCH_SIZE = 1_000
FAILOVER_TIMEOUT_S = 20.0
SETTLED_S = 1.0


class WriteLimit(NamedTuple):
    """The limits on how much to write. Writing stops at whichever is reached first."""

    object_count: int
    size_bytes: int
    seconds: float


class BacklogMonitor:
    """Polls the first region for its replication backlog until the context exits.

    Attributes:
        samples: The reported backlogs with their timestamps. Empty if the server reports none.
    """

    def __init__(self, pair: RegionPair) -> None:
        self._pair = pair
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)
        self.samples: list[tuple[float, Backlog]] = []

    def __enter__(self) -> Self:
        """Start polling."""
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Stop polling after the in-flight request finishes."""
        self._stopping.set()
        self._thread.join()

    def _run(self) -> None:
        while not self._stopping.wait(WATCH_PAUSE_S):
            backlog = self._pair.backlog()
            if backlog is not None:
                self.samples.append((time.monotonic(), backlog))


def measure_lag(pair: RegionPair, per_second: int, seconds: int, wait_timeout_s: float) -> Lag:
    """Write steadily to the first region, and poll for a sample of the objects in the second.

    Raises:
        LoadError: A request failed.
    """
    source, target = pair.stores
    prefix = source.new_prefix("lag")
    step = max(1, per_second // POLLED_PER_SECOND)
    readers = Readers(target, prefix, SMALL_BYTES, pair.read_headers)

    def on_acknowledged(number: int, at_s: float) -> None:
        if number % step == 0:
            readers.poll_for(number, at_s)

    writers = Writers(
        [source], prefix, per_second * seconds, SMALL_BYTES, per_second, on_acknowledged
    )
    with readers, BacklogMonitor(pair) as monitor:
        with writers:
            writers.run_for(seconds)
        readers.await_all(wait_timeout_s)
    target.read_back(prefix, sorted(readers.arrived_s), SMALL_BYTES)
    return Lag(
        pair=pair.name,
        wanted_per_second=per_second,
        per_second=rate(writers.acknowledged, writers.started_s),
        points=lag_points(writers.acknowledged, readers.arrived_s, writers.started_s),
        missing_count=len(readers.expected) - len(readers.arrived_s),
        said_s=tuple(backlog.lag_s for _, backlog in monitor.samples),
    )


def measure_catch_up(
    pair: RegionPair, size_bytes: int, write_limit: WriteLimit, wait_timeout_s: float
) -> CatchUp:
    """Write objects while the second region is down, then restart it and time its catch-up.

    Raises:
        LoadError: A request failed, or a replicated object has the wrong content.
    """
    source, target = pair.stores
    prefix = source.new_prefix("away")
    pair.kill(1)
    object_count, written_in_s = _write(source, prefix, size_bytes, write_limit)
    started_s = time.monotonic()
    pair.regions[1].start(0)
    ready_after_s = time.monotonic() - started_s
    listing = ArrivalTracker(target, prefix)
    points: list[tuple[float, int]] = []
    with BacklogMonitor(pair) as monitor:
        while (
            listing.contiguous_count < object_count
            and time.monotonic() - started_s < wait_timeout_s
        ):
            polled_s = time.monotonic()
            listing.check(object_count)
            now_s = time.monotonic()
            points.append((now_s - started_s, listing.contiguous_count))
            pause_s = min((now_s - polled_s) / LISTING_SHARE, LISTING_PAUSE_S_MAX)
            time.sleep(max(LISTING_PAUSE_S, pause_s))
        while monitor.samples and backlog_empty_since(monitor.samples) is None:
            if time.monotonic() - started_s > wait_timeout_s:
                break
            time.sleep(LISTING_PAUSE_S)
    target.read_back(prefix, range(listing.contiguous_count), size_bytes)
    is_complete = listing.contiguous_count == object_count
    backlog_empty_s = backlog_empty_since(monitor.samples)
    return CatchUp(
        pair=pair.name,
        object_count=object_count,
        size_bytes=size_bytes,
        written_in_s=written_in_s,
        points=tuple(points),
        ready_after_s=ready_after_s,
        whole_after_s=points[-1][0] if is_complete else None,
        said_after_s=None if backlog_empty_s is None else backlog_empty_s - started_s,
    )


def _write(store: Store, prefix: str, size_bytes: int, limit: WriteLimit) -> tuple[int, float]:
    """Upload objects as fast as possible, and return their count and the elapsed seconds."""
    object_count = min(limit.object_count, limit.size_bytes // size_bytes)
    written, elapsed_s = 0, 0.0
    while written < object_count and elapsed_s < limit.seconds:
        numbers = range(written, min(written + WRITE_BATCH_SIZE, object_count))
        elapsed_s += store.send_all(store.put_requests(prefix, numbers, size_bytes))
        written = numbers.stop
    return written, elapsed_s


def measure_region_failover(
    pair: RegionPair, per_second: int, seconds: int, wait_timeout_s: float
) -> RegionFailover:
    """Kill the first region under write load, so that the clients fail over to the second.

    Raises:
        LoadError: A request to the second region also failed, or an acknowledged object is
            missing after the first region restarts.
    """
    prefix = pair.stores[0].new_prefix("death")
    object_count = per_second * (seconds + int(FAILOVER_TIMEOUT_S))
    writers = Writers(pair.stores, prefix, object_count, SMALL_BYTES, per_second)
    with writers, BacklogMonitor(pair) as monitor:
        writers.run_for(seconds)
        write_rate = rate(dict(writers.acknowledged), writers.started_s)
        killed_s = time.monotonic()
        pair.kill(0)
        _await_failover(writers, killed_s)
    present = _await_stable_listing(pair.stores[1], prefix)
    lost_count, lost_s = lost_writes(0, writers.acknowledged, present)
    started_s = time.monotonic()
    pair.regions[0].start(0)
    _await_all(pair, prefix, set(writers.acknowledged), wait_timeout_s)
    return RegionFailover(
        per_second=write_rate,
        lost_count=lost_count,
        lost_s=lost_s,
        said=monitor.samples[-1][1] if monitor.samples else None,
        waits_s=tuple(failover_times(1, writers.acknowledged, killed_s)),
        back_after_s=time.monotonic() - started_s,
        answers=acknowledgement_timeline(writers.acknowledged, killed_s),
    )


def _await_failover(writers: Writers, killed_s: float) -> None:
    """Wait until every client has written to the second region."""
    while time.monotonic() - killed_s < FAILOVER_TIMEOUT_S:
        writers.check()
        if len(failover_times(1, dict(writers.acknowledged), killed_s)) == WRITER_COUNT:
            return
        time.sleep(0.05)
    raise LoadError(
        f"failover did not finish within {FAILOVER_TIMEOUT_S} s after the region was killed: some "
        "clients are still unable to write"
    )


def _await_stable_listing(store: Store, prefix: str) -> set[int]:
    """Wait until no more objects arrive, and return the numbers of the objects present."""
    present: set[int] = set()
    for _ in count():
        found = list_numbers(store, prefix)
        if found == present:
            break
        present = found
        time.sleep(SETTLED_S)
    return present


def _await_all(pair: RegionPair, prefix: str, numbers: set[int], wait_timeout_s: float) -> None:
    deadline_s = time.monotonic() + wait_timeout_s
    while True:
        missing = [len(numbers - list_numbers(store, prefix)) for store in pair.stores]
        if not any(missing):
            return
        if time.monotonic() > deadline_s:
            raise LoadError(
                f"the regions did not converge within {wait_timeout_s:.0f} s of the restart: "
                f"{missing[0]} acknowledged objects are missing from the restarted region, and "
                f"{missing[1]} are missing from the other region"
            )
        time.sleep(LISTING_PAUSE_S)
