"""Result types and statistics for the replication benchmark."""

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from loadtests.bench.regions.clients import Acknowledgement
from loadtests.bench.regions.pair import Backlog
from loadtests.bench.reporting.figures import percentile

MB = 1_000_000
LAG_S_MAX = 5.0


@dataclass(frozen=True, slots=True)
class Lag:
    """The replication lag between two regions under a steady write load.

    Attributes:
        wanted_per_second, per_second: The requested and the achieved write rate.
        points: The acknowledgement time and the lag of each sampled object, in seconds.
        missing_count: The number of sampled objects that did not arrive in time.
        said_s: The lag that the source region reported every half second. Empty if the server
            has no such metric.
    """

    pair: str
    wanted_per_second: int
    per_second: float
    points: tuple[tuple[float, float], ...]
    missing_count: int
    said_s: tuple[float, ...]

    def percentile_s(self, share: float) -> float | None:
        """Return the lag at the given quantile, or None if too many objects never arrived."""
        lags_s = [lag_s for _, lag_s in self.points]
        found = percentile([*lags_s, *[float("inf")] * self.missing_count], share)
        return None if found == float("inf") else found

    @property
    def meets_goal(self) -> bool:
        """Whether the p99 lag is below `LAG_S_MAX`."""
        p99_s = self.percentile_s(0.99)
        return p99_s is not None and p99_s < LAG_S_MAX


@dataclass(frozen=True, slots=True)
class CatchUp:
    """How quickly a region caught up with the writes that it missed during an outage.

    Attributes:
        written_in_s: The time taken to write the objects.
        points: The progress, as (seconds since the restart, consecutive objects present).
        ready_after_s: Time from the restart until the region served clients.
        whole_after_s: Time from the restart until all objects were present. None after a
            timeout.
        said_after_s: Time until the source region reported an empty backlog, if it has such a
            metric.
    """

    pair: str
    object_count: int
    size_bytes: int
    written_in_s: float
    points: tuple[tuple[float, int], ...]
    ready_after_s: float
    whole_after_s: float | None
    said_after_s: float | None

    @property
    def per_second(self) -> float | None:
        """The objects received per second, measured from when the region was ready."""
        if self.whole_after_s is None:
            return None
        return self.object_count / (self.whole_after_s - self.ready_after_s)

    @property
    def mb_per_second(self) -> float | None:
        """The catch-up rate in MB/s."""
        return None if self.per_second is None else self.per_second * self.size_bytes / MB


@dataclass(frozen=True, slots=True)
class RegionFailover:
    """The data loss and failover time after a region crashed while receiving writes.

    Attributes:
        per_second: The write rate before the crash.
        lost_count: The number of acknowledged writes that had not reached the other region.
        lost_s: Time from the oldest lost write to the crashed region's last acknowledgement.
        said: The last backlog that the crashed region reported.
        waits_s: For each client, the time from the crash until the other region acknowledged a
            write.
        back_after_s: Time from the restart until both regions had every acknowledged object.
        answers: For each tenth of a second relative to the crash, the writes acknowledged by
            the crashed region and by the other region.
    """

    per_second: float
    lost_count: int
    lost_s: float
    said: Backlog | None
    waits_s: tuple[float, ...]
    back_after_s: float
    answers: tuple[tuple[float, int, int], ...]


def lag_points(
    acknowledged: Mapping[int, Acknowledgement], arrived_s: Mapping[int, float], started_s: float
) -> tuple[tuple[float, float], ...]:
    """Return the acknowledgement time and the replication lag of each object that arrived."""
    return tuple(
        (acknowledged[number].at_s - started_s, max(0.0, at_s - acknowledged[number].at_s))
        for number, at_s in sorted(arrived_s.items())
    )


def rate(acknowledged: Mapping[int, Acknowledgement], started_s: float) -> float:
    """Return the acknowledged writes per second. `acknowledged` must not be empty."""
    return len(acknowledged) / (max(each.at_s for each in acknowledged.values()) - started_s)


def lost_writes(
    region: int, acknowledged: Mapping[int, Acknowledgement], replicated: set[int]
) -> tuple[int, float]:
    """Return the number and the time span of the writes that were lost when a region crashed.

    The span runs from the oldest lost write to the region's last acknowledgement.
    """
    responded_s = {
        number: each.at_s for number, each in acknowledged.items() if each.region == region
    }
    lost_s = [at_s for number, at_s in responded_s.items() if number not in replicated]
    return len(lost_s), max(responded_s.values()) - min(lost_s) if lost_s else 0.0


def failover_times(
    region: int, acknowledged: Mapping[int, Acknowledgement], since_s: float
) -> Sequence[float]:
    """Return how long after `since_s` each client got its first acknowledgement from `region`."""
    first: dict[int, float] = {}
    for each in acknowledged.values():
        if each.region == region:
            first[each.client] = min(each.at_s - since_s, first.get(each.client, float("inf")))
    return sorted(first.values())


def acknowledgement_timeline(
    acknowledged: Mapping[int, Acknowledgement], since_s: float
) -> tuple[tuple[float, int, int], ...]:
    """Count each region's acknowledgements per tenth of a second, relative to `since_s`."""
    found = Counter(
        (math.floor((each.at_s - since_s) * 10), each.region) for each in acknowledged.values()
    )
    tenths = [tenth for tenth, _ in found]
    return tuple(
        (tenth / 10, found[tenth, 0], found[tenth, 1])
        for tenth in range(min(tenths), max(tenths) + 1)
    )


def backlog_empty_since(samples: Sequence[tuple[float, Backlog]]) -> float | None:
    """Return the time when the reported backlog last became empty, or None if it is not empty."""
    since_s = None
    for at_s, backlog in reversed(samples):
        if backlog.record_count:
            break
        since_s = at_s
    return since_s
