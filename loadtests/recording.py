"""Records latencies by operation and second, in histograms that can be merged across workers.

The buckets start at 1 µs and are each 2% wide, so every percentile is accurate to within 2%.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

WRONG_BYTES = "WrongBytes"
"""The error code of a response that contradicts an acknowledged write."""
UNFINISHED = "Unfinished"
"""The error code of a request that was still running long after the end of the run."""
NOT_SENT, QUEUED = "NotSent", "(queued)"
"""The error code and the name of operations that were due, but could not be started."""
PRELOAD, CHECK, LISTING_CHECK = "(preload)", "GetObject (check)", "ListObjectsV2 (check)"
AUXILIARY = (PRELOAD, CHECK, LISTING_CHECK)
"""The names of the unmeasured requests that prepare a run, or verify its writes and deletes."""

_MISMATCHES_MAX = 100
_BUCKETS_PER_E_FOLD = 50
_US_PER_MS = 1000


def bucket_of(duration_ms: float) -> int:
    """Return the histogram bucket for a duration."""
    return int(math.log(max(duration_ms * _US_PER_MS, 1.0)) * _BUCKETS_PER_E_FOLD)


def start_ms_of(bucket: int) -> float:
    """Return the lower bound of a bucket in milliseconds."""
    return math.exp(bucket / _BUCKETS_PER_E_FOLD) / _US_PER_MS


def duration_ms_of(bucket: int) -> float:
    """Return the midpoint of a bucket in milliseconds."""
    return math.exp((bucket + 0.5) / _BUCKETS_PER_E_FOLD) / _US_PER_MS


@dataclass(slots=True)
class Histogram:
    """A latency histogram with logarithmic buckets."""

    counts: Counter[int] = field(default_factory=Counter)

    @property
    def count(self) -> int:
        """The number of recorded durations."""
        return self.counts.total()

    def percentile_ms(self, share: float) -> float | None:
        """Return the duration at quantile `share`, or None if the histogram is empty."""
        rank = share * self.count
        cumulative = 0
        for bucket in sorted(self.counts):
            cumulative += self.counts[bucket]
            if cumulative >= rank:
                return duration_ms_of(bucket)
        return None

    def columns(self, count_max: int) -> list[tuple[float, int]]:
        """Merge the buckets into at most `count_max` equally wide columns on a logarithmic axis.

        Returns (start in ms, count) pairs, including empty columns. An extra empty column marks the
        end.
        """
        if not self.counts:
            return []
        first, last = min(self.counts), max(self.counts)
        width = -(-(last - first + 1) // count_max)
        heights = Counter[int]()
        for bucket, count in self.counts.items():
            heights[(bucket - first) // width] += count
        count_of_columns = (last - first) // width + 1
        return [
            (start_ms_of(first + number * width), heights[number])
            for number in range(count_of_columns + 1)
        ]


@dataclass(slots=True)
class Operation:
    """The latencies, errors and transferred bytes of a request type.

    Attributes:
        latency: The requests that succeeded during the measurement. They determine the throughput.
        overdue: The waiting times of the requests that timed out or outlasted the measurement.
        unmeasured: The number of requests that succeeded before or after the measurement.
    """

    latency: Histogram = field(default_factory=Histogram)
    errors: Counter[str] = field(default_factory=Counter)
    bytes_moved: int = 0
    overdue: Histogram = field(default_factory=Histogram)
    unmeasured: int = 0

    @property
    def count(self) -> int:
        """The number of requests, including failed requests."""
        return self.latency.count + self.unmeasured + self.errors.total()

    @property
    def waits(self) -> Histogram:
        """The durations from which percentiles are computed, including the overdue requests."""
        return Histogram(self.latency.counts + self.overdue.counts)

    def add(self, other: Operation) -> None:
        """Merge in the results from another worker or another one-second interval."""
        self.latency.counts.update(other.latency.counts)
        self.errors.update(other.errors)
        self.bytes_moved += other.bytes_moved
        self.overdue.counts.update(other.overdue.counts)
        self.unmeasured += other.unmeasured

    def to_plain(self) -> list[Any]:
        """Convert the operation to plain lists, numbers and strings."""
        return [
            sorted(self.latency.counts.items()),
            sorted(self.errors.items()),
            self.bytes_moved,
            sorted(self.overdue.counts.items()),
            self.unmeasured,
        ]

    @classmethod
    def from_plain(
        cls, latency: Any, errors: Any, bytes_moved: int, overdue: Any = (), unmeasured: int = 0
    ) -> Operation:
        """Rebuild an operation from the items of `to_plain`. Earlier releases wrote three items."""
        return cls(
            _histogram(latency),
            Counter({str(code): int(count) for code, count in errors}),
            int(bytes_moved),
            _histogram(overdue),
            int(unmeasured),
        )


def merged(operations: Iterable[Operation]) -> Operation:
    """Return the sum of several operations."""
    total = Operation()
    for operation in operations:
        total.add(operation)
    return total


class Stall(NamedTuple):
    """A period in which a worker waited for an endpoint, and no request made progress."""

    duration_s: float
    start_s: float


class WorkerLoad(NamedTuple):
    """The time that a worker spent running and waiting for a core during the measurement."""

    elapsed_s: float
    cpu_s: float
    waiting_s: float


@dataclass(slots=True)
class Recording:
    """Request statistics, indexed by second of the run and by operation name.

    Attributes:
        wrong_bytes: Descriptions of the first responses with wrong data.
        first_byte: The time to the first byte of the body by operation name, after the warm-up.
        stalls: The longest stall of each endpoint.
        verified_reads: The number of bodies that matched a write.
        delayed_starts: The number of operations that were due while all users were busy.
        unread_count: The number of objects that the final read-back has left out.
        retries: The number of repeated requests by status and code, such as `503 SlowDown`.
        throttled_count: The number of checks of the read-back that stayed throttled.
        unused_addresses: Describes each address of an endpoint that accepted no connection.
    """

    by_second: dict[int, dict[str, Operation]] = field(default_factory=dict)
    wrong_bytes: list[str] = field(default_factory=list)
    by_endpoint: dict[str, Operation] = field(default_factory=lambda: defaultdict(Operation))
    first_byte: dict[str, Histogram] = field(default_factory=lambda: defaultdict(Histogram))
    stalls: dict[str, Stall] = field(default_factory=dict)
    workers: list[WorkerLoad] = field(default_factory=list)
    verified_reads: int = 0
    delayed_starts: int = 0
    unread_count: int = 0
    retries: Counter[str] = field(default_factory=Counter)
    throttled_count: int = 0
    unused_addresses: list[str] = field(default_factory=list)

    def record(
        self, second: int, name: str, duration_ms: float, size_bytes: int, error: str
    ) -> None:
        """Record a request. `error` is empty if the request succeeded."""
        operation = self.operation(second, name)
        if error:
            operation.errors[error] += 1
        else:
            operation.latency.counts[bucket_of(duration_ms)] += 1
            operation.bytes_moved += size_bytes

    def add(self, other: Recording) -> None:
        """Merge the recording of another worker."""
        for second, operations in other.by_second.items():
            for name, operation in operations.items():
                self.operation(second, name).add(operation)
        self.add_mismatches(other.wrong_bytes)
        for endpoint, operation in other.by_endpoint.items():
            self.by_endpoint[endpoint].add(operation)
        for name, histogram in other.first_byte.items():
            self.first_byte[name].counts.update(histogram.counts)
        for endpoint, stall in other.stalls.items():
            self.stalls[endpoint] = max(stall, self.stalls.get(endpoint, stall))
        self.workers += other.workers
        self.verified_reads += other.verified_reads
        self.delayed_starts += other.delayed_starts
        self.unread_count += other.unread_count
        self.retries.update(other.retries)
        self.throttled_count += other.throttled_count
        self.unused_addresses = sorted({*self.unused_addresses, *other.unused_addresses})

    def add_mismatches(self, descriptions: list[str]) -> None:
        """Keep descriptions of wrong data, up to a limit."""
        self.wrong_bytes += descriptions[: max(0, _MISMATCHES_MAX - len(self.wrong_bytes))]

    def totals(self, first_s: float = 0, last_s: float = math.inf) -> dict[str, Operation]:
        """Return the totals for each operation over the seconds in [first_s, last_s)."""
        found: dict[str, Operation] = defaultdict(Operation)
        for second, operations in self.by_second.items():
            if first_s <= second < last_s:
                for name, operation in operations.items():
                    found[name].add(operation)
        return dict(sorted(found.items()))

    def throughput(self, first_s: int, last_s: int) -> float:
        """Return the successful requests per second over the seconds in [first_s, last_s)."""
        seconds = [self.by_second.get(second, {}) for second in range(first_s, last_s)]
        count = sum(found.latency.count for second in seconds for found in second.values())
        return count / len(seconds)

    def operation(self, second: int, name: str) -> Operation:
        """Return the entry of an operation in a second, creating the entry if necessary."""
        try:
            return self.by_second[second][name]
        except KeyError:
            return self.by_second.setdefault(second, {}).setdefault(name, Operation())

    def to_plain(self) -> dict[str, Any]:
        """Convert the recording to plain lists, numbers and strings for serialization."""
        return {
            "by_second": [
                [second, name, *operation.to_plain()]
                for second, operations in sorted(self.by_second.items())
                for name, operation in sorted(operations.items())
            ],
            "wrong_bytes": self.wrong_bytes,
            "by_endpoint": [[url, *found.to_plain()] for url, found in self.by_endpoint.items()],
            "first_byte": [
                [name, sorted(found.counts.items())] for name, found in self.first_byte.items()
            ],
            "stalls": [[url, *stall] for url, stall in self.stalls.items()],
            "workers": [list(load) for load in self.workers],
            "verified_reads": self.verified_reads,
            "delayed_starts": self.delayed_starts,
            "unread_count": self.unread_count,
            "retries": dict(self.retries),
            "throttled_count": self.throttled_count,
            "unused_addresses": self.unused_addresses,
        }

    @classmethod
    def from_plain(cls, plain: Mapping[str, Any]) -> Recording:
        """Rebuild a recording from the output of `to_plain`."""
        recording = cls(
            wrong_bytes=list(plain["wrong_bytes"]),
            stalls={url: Stall(*stall) for url, *stall in plain.get("stalls", ())},
            workers=[WorkerLoad(*load) for load in plain.get("workers", ())],
            verified_reads=plain.get("verified_reads", 0),
            delayed_starts=plain.get("delayed_starts", 0),
            unread_count=plain.get("unread_count", 0),
            retries=Counter(plain.get("retries", {})),
            throttled_count=plain.get("throttled_count", 0),
            unused_addresses=list(plain.get("unused_addresses", ())),
        )
        for second, name, *items in plain["by_second"]:
            recording.by_second.setdefault(second, {})[name] = Operation.from_plain(*items)
        for url, *items in plain.get("by_endpoint", ()):
            recording.by_endpoint[url] = Operation.from_plain(*items)
        for name, counts in plain.get("first_byte", ()):
            recording.first_byte[name] = _histogram(counts)
        return recording


def _histogram(plain: Iterable[Any]) -> Histogram:
    return Histogram(Counter({int(bucket): int(count) for bucket, count in plain}))
