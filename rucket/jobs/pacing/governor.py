"""Adapts the speed of repair, re-encoding and draining to the latency of clients' requests.

The *intensity* is the average number of transfers that a job may have in progress. An intensity of
0.5 means one transfer for half of the time. Because the limit is a share of time and not a
byte rate, it suits any disk and network::

    no client requests on any node ───────> the highest intensity
    latency close to its baseline ────────> the intensity grows by a quarter
    latency well above its baseline ──────> the intensity is halved, down to `INTENSITY_MIN`

The baseline is measured while the jobs pause. All nodes pause at the start of the same minute, so
one node's repair does not inflate another node's baseline. Nothing is measured while no job works.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn, Protocol

from rucket.model.algorithms.latency_histogram import (
    BUCKET_COUNT,
    BUCKETS_PER_DOUBLING,
    KINDS,
    quantile_bucket,
)
from rucket.model.errors import DeviceError
from rucket.ports.tasks import for_each_concurrently

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.clock import Clock
    from rucket.ports.tasks import Promise, Tasks

INTENSITY_MIN: Final = 1 / 3
"""The share that is reserved for each job, so that the job finishes under any client load."""

CAUTIOUS_INTENSITY: Final = 1.0
"""The highest intensity while the effect on clients is unknown."""

POLL_INTERVAL_S: Final = 0.5
POLL_CONCURRENCY: Final = 4
BASELINE_INTERVAL_S: Final = 60.0
BASELINE_S: Final = 2.0
SETTLING_S: Final = 0.25
"""The time for running steps to end, and for the gateways to count their finished requests."""

PAUSE_S_MAX: Final = 2.0
"""A step that would need a longer pause has probably been waiting for a timeout."""

_QUIET_S: Final = 3.0
_UNUSED_S: Final = 5.0
_TOLERATED_BUCKETS: Final = {0.9: BUCKETS_PER_DOUBLING - 1, 0.99: BUCKETS_PER_DOUBLING // 2}
"""The p99 may grow about 1.5-fold. The margin to twofold covers the time that it takes to react.

The p90 may double. That limit matters if a stall has inflated the baseline's p99.
"""

_TOLERATED_OUTLIERS: Final = 2
_WINDOW_REQUESTS: Final = 80
"""Windows are short, so that the intensity recovers between stalls that no job has caused."""

_WINDOW_S_MAX: Final = 3.0
_GROWTH_FACTOR: Final = 1.25


class ClientLatencies(Protocol):
    """The latencies of the client requests on all nodes."""

    def nodes(self) -> Sequence[str]:
        """Returns the names of all nodes, including this node. Does not block."""
        ...

    def latencies(self, node: str) -> Sequence[int]:
        """Returns a node's histogram since its start. Blocks.

        Raises:
            DeviceError: The node does not respond.
        """
        ...


class Governor:
    """Decides the intensity of a node's jobs. Use it only on the event loop.

    Args:
        intensity_max: The number of concurrent transfers that keeps this node's devices busy.
    """

    def __init__(
        self, tasks: Tasks, clock: Clock, clients: ClientLatencies, intensity_max: int
    ) -> None:
        self.intensity_max = intensity_max
        self._tasks = tasks
        self._clock = clock
        self._clients = clients
        self._intensity = CAUTIOUS_INTENSITY
        self._wakeup: Promise[None] | None = None
        self._used_s = self._requested_s = self._paused_until_s = float("-inf")
        self._totals: dict[str, Sequence[int]] = {}
        self._baseline = [0.0] * BUCKET_COUNT
        self._baseline_period: int | None = None
        self._window = [0] * BUCKET_COUNT
        self._window_started_s = 0.0

    @property
    def concurrency(self) -> int:
        """The number of transfers that a job may run at the same time."""
        is_paused = self._clock.monotonic_s() < self._paused_until_s
        return 1 if is_paused else max(1, int(self._intensity))

    def pause_s(self, worked_s: float) -> float:
        """Returns how long a job must pause after a step that took `worked_s`."""
        self._used_s = self._clock.monotonic_s()
        if self._wakeup is not None:
            self._wakeup.set_result(None)
        pause_s = min(worked_s * (1 / self._intensity - 1), PAUSE_S_MAX)
        return max(0.0, pause_s, self._paused_until_s - self._used_s)

    async def run(self) -> NoReturn:
        """Runs forever, and follows the clients' latency whenever a job is working."""
        while True:
            self._wakeup = self._tasks.promise()
            await self._wakeup
            self._wakeup = None
            await self._poll()
            await self._tasks.sleep(SETTLING_S)
            while self._clock.monotonic_s() - self._used_s < _UNUSED_S:
                await self._adapt(await self._poll())
                next_period_s = -self._clock.wall_ms() / 1000 % BASELINE_INTERVAL_S
                await self._tasks.sleep(min(POLL_INTERVAL_S, next_period_s + 0.01))
            self._set_intensity(CAUTIOUS_INTENSITY)

    async def _adapt(self, counts: Sequence[int]) -> None:
        now_s = self._clock.monotonic_s()
        if any(counts):
            if now_s - self._requested_s >= BASELINE_INTERVAL_S or not any(self._baseline):
                self._set_intensity(min(self._intensity, CAUTIOUS_INTENSITY))
            self._requested_s = now_s
        elif now_s - self._requested_s >= _QUIET_S:
            self._set_intensity(self.intensity_max)
            return
        period = int(self._clock.wall_ms() / 1000 // BASELINE_INTERVAL_S)
        if period != self._baseline_period:
            await self._measure_baseline(period)
            return
        self._window = [sum(pair) for pair in zip(self._window, counts, strict=True)]
        is_window_over = now_s - self._window_started_s >= _WINDOW_S_MAX
        if any(self._is_exceeded(kind, each) for kind in KINDS for each in _TOLERATED_BUCKETS):
            self._set_intensity(self._intensity / 2)
        elif is_window_over or sum(self._window) >= _WINDOW_REQUESTS:
            self._set_intensity(self._intensity * _GROWTH_FACTOR)

    def _is_exceeded(self, kind: slice, quantile: float) -> bool:
        baseline, window = self._baseline[kind], self._window[kind]
        last_tolerated = quantile_bucket(baseline, quantile) + _TOLERATED_BUCKETS[quantile]
        slow_count = sum(window[last_tolerated + 1 :])
        return any(baseline) and slow_count > max((1 - quantile) * sum(window), _TOLERATED_OUTLIERS)

    def _set_intensity(self, intensity: float) -> None:
        self._intensity = max(INTENSITY_MIN, min(intensity, self.intensity_max))
        self._window, self._window_started_s = [0] * BUCKET_COUNT, self._clock.monotonic_s()

    async def _measure_baseline(self, period: int) -> None:
        """Pauses the jobs and measures the latency. Earlier measurements lose weight with age."""
        self._paused_until_s = self._clock.monotonic_s() + SETTLING_S + BASELINE_S
        await self._tasks.sleep(SETTLING_S)
        await self._poll()
        await self._tasks.sleep(max(0.0, self._paused_until_s - self._clock.monotonic_s()))
        counts = await self._poll()
        if any(counts):
            self._requested_s = self._clock.monotonic_s()
        weight = 0.5 ** abs(period - (self._baseline_period or 0))
        self._baseline = [
            weight * old + new for old, new in zip(self._baseline, counts, strict=True)
        ]
        self._baseline_period = period

    async def _poll(self) -> list[int]:
        """Returns the histogram of the requests that all nodes finished since the previous poll."""
        previous, self._totals = self._totals, {}
        counts = [0] * BUCKET_COUNT

        async def poll_node(node: str) -> None:
            with suppress(DeviceError):
                totals = await self._tasks.run_blocking(self._clients.latencies, node)
                if len(totals) != BUCKET_COUNT:
                    return
                self._totals[node] = totals
                for bucket, before in enumerate(previous.get(node, ())):
                    counts[bucket] += max(0, totals[bucket] - before)  # A restart resets totals.

        await for_each_concurrently(self._tasks, self._clients.nodes(), poll_node, POLL_CONCURRENCY)
        return counts
