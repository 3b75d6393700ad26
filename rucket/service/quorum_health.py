"""Determines whether a cluster node can serve requests, by testing that it can reach a quorum.

A node may receive the leader's messages while its own are dropped, or may be cut off from the
leader even though its data is intact. Such a node would appear ready while its clients time out.
Each readiness probe therefore starts a read barrier. The probe does not wait for the barrier,
because a leader election also takes time and is no reason to send clients elsewhere.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from rucket.ports.clock import Clock
    from rucket.ports.cluster import Cluster
    from rucket.ports.tasks import Tasks

WAIT_S_MAX: Final = 5.0
"""How long to wait for a quorum. This allows enough time for a leader election."""


class QuorumHealth:
    """Runs read barriers in the background for readiness probes."""

    def __init__(self, cluster: Cluster, tasks: Tasks, clock: Clock) -> None:
        self._cluster = cluster
        self._tasks = tasks
        self._clock = clock
        self._requested_s: float | None = None
        self._has_failed = False

    def has_quorum(self) -> bool:
        """Returns whether a quorum has responded recently, and starts a new barrier if none is
        running.
        """
        now_s = self._clock.monotonic_s()
        if self._requested_s is None:
            self._requested_s = now_s
            self._tasks.spawn(self._run_barrier(), "region-pulse")
        return not self._has_failed and now_s - self._requested_s < WAIT_S_MAX

    async def _run_barrier(self) -> None:
        try:
            await self._cluster.read_barrier()
        except OperatingError:
            self._has_failed = True
        else:
            self._has_failed = False
        finally:
            self._requested_s = None
