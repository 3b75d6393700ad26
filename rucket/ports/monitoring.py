"""The port for built-in monitoring: the status, problems and history that each node records."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

import msgspec

from rucket.ports.cluster import RepairGaps, RepairProgress  # noqa: TC001 -- for msgspec
from rucket.ports.devices import DeviceView, DiskView  # noqa: TC001 -- for msgspec

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.stack_names import StackNames

_HOUR_S: Final = 60 * 60
_DAY_S: Final = 24 * _HOUR_S


class TimeRange(NamedTuple):
    """A time range that ends at the present, and the interval between its data points."""

    span_s: int
    step_s: int


RANGES: Final = {
    "1h": TimeRange(_HOUR_S, 10),
    "24h": TimeRange(_DAY_S, 300),
    "7d": TimeRange(7 * _DAY_S, _HOUR_S),
    "30d": TimeRange(30 * _DAY_S, 3 * _HOUR_S),
}

LATENCY_BOUNDS_S: Final = (
    *(0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5),
    *(1.0, 2.5, 5.0, 10.0, 30.0, 60.0, 300.0),
)
"""The upper bounds of the latency histogram. They are part of the history's file format."""


class Traffic(msgspec.Struct, frozen=True, array_like=True):
    """Request counters.

    Attributes:
        latencies: the number of requests in each bucket of `LATENCY_BOUNDS_S`, followed by the
            number that exceeded the highest bound.
    """

    requests: int = 0
    client_errors: int = 0
    server_errors: int = 0
    received_bytes: int = 0
    sent_bytes: int = 0
    latencies: tuple[int, ...] = (0,) * (len(LATENCY_BOUNDS_S) + 1)

    def numbers(self) -> tuple[int, ...]:
        """Returns all counters in a flat tuple."""
        *counters, latencies = msgspec.structs.astuple(self)
        return (*counters, *latencies)

    @classmethod
    def of(cls, numbers: Sequence[int]) -> Traffic:
        """Builds the counters from the flat tuple that `numbers` returns."""
        requests, client_errors, server_errors, received_bytes, sent_bytes, *latencies = numbers
        return cls(
            requests, client_errors, server_errors, received_bytes, sent_bytes, tuple(latencies)
        )

    def plus(self, other: Traffic) -> Traffic:
        """Returns the sum of both sets of counters."""
        return self.of([a + b for a, b in zip(self.numbers(), other.numbers(), strict=True)])

    def since(self, earlier: Traffic) -> Traffic:
        """Returns the increase of each counter, which is never negative."""
        pairs = zip(self.numbers(), earlier.numbers(), strict=True)
        return self.of([max(0, now - before) for now, before in pairs])


class Usage(msgspec.Struct, frozen=True, array_like=True):
    """Space usage at one moment.

    Attributes:
        used_bytes, capacity_bytes: the totals across one node's devices.
        stored_bytes, object_count: the totals for all objects in the cluster.
    """

    used_bytes: int = 0
    capacity_bytes: int = 0
    stored_bytes: int = 0
    object_count: int = 0


class Sample(msgspec.Struct, frozen=True, array_like=True):
    """The measurements for one time step in a node's monitoring history.

    Attributes:
        start_s: the start of the step, in Unix seconds.
        covered_ms: the time during which `traffic` was counted.
        usage: the last usage that was measured during the step.
    """

    start_s: int
    covered_ms: int
    traffic: Traffic
    usage: Usage


class BucketSize(msgspec.Struct, frozen=True, array_like=True):
    """A bucket's recorded size, valid from `time_s` until the next measurement."""

    time_s: int
    size_bytes: int = 0
    noncurrent_size_bytes: int = 0
    object_count: int = 0


@enum.unique
class Severity(enum.StrEnum):
    """The severity of a problem.

    Critical means that data or availability is already being lost. Warning means that it is at
    risk. A notice needs no action. Release 0.7.0 cannot decode that value, so
    `NodeStatus.problems` never has it.
    """

    CRITICAL = "critical"
    WARNING = "warning"
    NOTICE = "notice"


class Runbook(msgspec.Struct, frozen=True):
    """What to do about a problem.

    Attributes:
        steps: the actions in order. Backticks enclose commands and the names of settings.
        manual: the section of the manual that has the details.
        commands: the commands of the steps that complete the repair, in order. They follow the
            physical repair, such as mounting a disk.
    """

    steps: tuple[str, ...]
    manual: str
    commands: tuple[str, ...] = ()


class Problem(msgspec.Struct, frozen=True):
    """A condition that needs an operator.

    Attributes:
        name: the name of the corresponding Prometheus alert, if there is one.
        is_confirmed: whether the condition has lasted long enough for that alert to fire.
        summary: identifies the problem. It stays the same for as long as the problem lasts.
        node: the node that the problem concerns, or empty if it concerns the whole region.
        since_ms: when the condition was first seen, or None if that is unknown.
        region: the other region that the problem concerns, if any.
        job, hold: the background job that the problem concerns, and the reason of its hold.
        cause: the summary of the problem that explains this one. Empty unless it is a symptom.
    """

    name: str
    severity: Severity
    is_confirmed: bool
    summary: str
    description: str
    node: str
    since_ms: int | None
    runbook: Runbook
    region: str = ""
    cause: str = ""
    job: str = ""
    hold: str = ""


REACHED_LIMITS_MAX: Final = 100
REACHED_LIMITS_SPAN_S: Final = 15 * 60
"""A rate limit is reported for this long after it was last reached."""


class ReachedLimit(msgspec.Struct, frozen=True):
    """A rate limit that has recently refused a request or delayed a transfer.

    Attributes:
        scope: ``bucket``, ``user`` or ``account``.
        name: the name of the bucket, the user or the account's root user.
        limit: the name of the field in `rucket.model.buckets.rate_limits.RateLimits`.
        refused_requests, delay_s: the totals since the server started.
    """

    scope: str
    name: str
    limit: str
    last_reached_ms: int = 0
    refused_requests: int = 0
    delay_s: float = 0.0


class NodeStatus(msgspec.Struct, frozen=True):
    """A node's self-reported status.

    Attributes:
        sampled_ms: when the status was measured, or 0 if the node has not measured it yet.
        age_ms: the age of the status by the node's own clock, or None if it has not been measured.
        target_lag_s: the bucket replication lag of each target.
        awaits_first_count: whether the node has yet to find out if it lacks any blobs.
        root_key_checksum: identifies the node's root key. Empty for an earlier release.
        disks: the disks of the devices that respond. Empty for an earlier release.
        gaps: see `rucket.ports.cluster.NodeReport`.
        encrypts_bulk_data: the node's setting ``cluster.encrypt_bulk_data``.
        secret_ids: the cluster secrets that the node accepts, starting with the one that it uses.
        needs_other_secrets: whether the node would refuse to start with only its first secret.
    """

    version: str = ""
    started_ms: int = 0
    sampled_ms: int = 0
    age_ms: int | None = None
    devices: tuple[DeviceView, ...] = ()
    problems: tuple[Problem, ...] = ()
    requests_per_s: float = 0.0
    bucket_count: int = 0
    object_count: int = 0
    stored_bytes: int = 0
    missing_blobs: int = 0
    repair: RepairProgress | None = None
    target_lag_s: dict[str, float] = {}
    awaits_first_count: bool = False
    root_key_checksum: bytes = b""
    disks: tuple[DiskView, ...] = ()
    gaps: RepairGaps | None = None
    encrypts_bulk_data: bool = True
    secret_ids: tuple[str, ...] = ()
    needs_other_secrets: bool = False
    reached_limits: tuple[ReachedLimit, ...] = ()
    notices: tuple[Problem, ...] = ()


class Monitoring(Protocol):
    """The monitoring data of all nodes.

    Methods that query a specific node are blocking calls with a timeout. They raise DeviceError if
    the node does not respond.
    """

    @property
    def names(self) -> StackNames:
        """The names that a stack has given to this server and to the regions."""
        ...

    def nodes(self) -> Sequence[str]:
        """Returns the names of all nodes, starting with this node. Does not block."""
        ...

    def status(self, node: str) -> NodeStatus:
        """Returns a node's most recent status."""
        ...

    def samples(self, node: str, range_name: str) -> Sequence[Sample]:
        """Returns a node's samples for a time range named in `RANGES`.

        The result may include samples from before the range.
        """
        ...

    def bucket_sizes(self, node: str, bucket_id: int) -> Sequence[BucketSize]:
        """Returns a bucket's size history, as recorded by the given node."""
        ...
