"""Watches all peers of a process from a single thread.

Only one process per node sends heartbeats, and it publishes the health and the free space of each
peer. The other processes read that report. They probe a peer themselves only if a request is stuck
or if the report contradicts their own view, so an idle process sends nothing and an outdated report
does no harm.
"""

from __future__ import annotations

import itertools
import logging
import math
import threading
from functools import partial
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.algorithms.health import Health
from rucket.model.messages.node_space import AMPLE_BYTES
from rucket.net.cluster import link_session
from rucket.net.cluster.link_loops import LinkLoop
from rucket.net.elastic_threads import ElasticThreads

if TYPE_CHECKING:
    from collections.abc import Callable
    from concurrent.futures import Future

CHECK_S: Final = 0.5
DOWN_CHECK_S: Final = 0.25
"""The check interval while a peer is down.

It is shorter than usual because noticing a recovery takes two checks: one in the process that sends
the heartbeats, and then one in each process that reads its report.
"""

SAMPLE_S: Final = 0.02
"""The interval at which this process notes that it is running, while it or a peer is late.

It is shorter than the period of a CPU quota, so that throttled time counts against no peer.
"""

_REWRITE_AFTER_CHECKS: Final = 20
"""An unchanged report is written again after this many checks, in case the last write failed."""

_logger = logging.getLogger(__name__)


class WatchedPeer(Protocol):
    """A peer whose state is checked periodically."""

    name: str
    space_bytes: int

    @property
    def is_late(self) -> bool:
        """Whether a request had been waiting for some time at the last check."""
        ...

    def check(self, reported: Health | None) -> Health:
        """Enforces timeouts, starts any probe that is due, and returns the peer's health.

        Does not block.

        Args:
            reported: the health that another process has published, or None if this process must
                send the heartbeats itself.
        """
        ...

    def suspend_heartbeats(self) -> None:
        """Stops expecting heartbeats until the next check."""
        ...


class NodeActivity(Protocol):
    """See `rucket.runtime.activity.Activity`."""

    def note(self) -> None:
        """Keeps the node active."""
        ...

    def is_dormant(self) -> bool:
        """Returns whether the node belongs to a dormant machine."""
        ...

    def block_while_idle(self, wakeup: threading.Event, timeout_s: float) -> None:
        """Waits for activity, the next slow poll, `wakeup` or the timeout, if the node is idle."""
        ...


class PeerMonitor:
    """Owns the threads that monitor and communicate with a process's peers.

    The number of threads does not depend on the number of peers.

    Args:
        read_report: returns the health report published by the process that sends the heartbeats.
            Pass None if this process sends them itself.
        write_report: publishes this process's health report.
        read_space, write_space: the same for the free space of the peers.
        activity: a failed peer keeps the node active. A reader of the report checks rarely
            while the node is idle. Heartbeats slow down only on a dormant machine, whose supervisor
            watches the nodes instead.
        tick: see `RunningTime.tick`.
        bulk_thread_count: the number of threads that share the peers' bulk connections. With 0,
            `loop` serves those connections too.

    Attributes:
        loop: serves the blob links.
    """

    def __init__(
        self,
        read_report: Callable[[], dict[str, Health]] | None = None,
        write_report: Callable[[dict[str, Health]], None] | None = None,
        read_space: Callable[[], dict[str, int]] = dict,
        write_space: Callable[[dict[str, int]], None] = lambda _: None,
        activity: NodeActivity | None = None,
        tick: Callable[[float], float] = lambda _: 0.0,
        bulk_thread_count: int = 0,
    ) -> None:
        self._tick = tick
        self._was_delayed = False
        self._activity = activity
        self._read_space = read_space
        self._write_space = write_space
        self.loop = LinkLoop()
        self._bulk_loops = [LinkLoop() for _ in range(bulk_thread_count)]
        self._bulk_turns = itertools.cycle(self._bulk_loops or [self.loop])
        self._read_report = read_report
        self._write_report = write_report
        self._lock = threading.Lock()
        self._peers: list[WatchedPeer] = []
        self._report: tuple[dict[str, Health], dict[str, int]] | None = None
        self._check_count = 0
        self._is_closed = threading.Event()
        self._wakeup = threading.Event()
        self._writer = ElasticThreads(1, "peer-report")
        self._writing: Future[None] | None = None
        self._thread = threading.Thread(target=self._run, name="peer-watch", daemon=True)
        self._thread.start()

    def next_bulk_loop(self) -> LinkLoop:
        """Returns the loop for a new peer's bulk connection.

        Receiving and decrypting release the GIL, so several loops can use several cores.
        """
        return next(self._bulk_turns)

    def add(self, peer: WatchedPeer) -> None:
        """Starts watching a peer."""
        with self._lock:
            self._peers.append(peer)

    def remove(self, peer: WatchedPeer) -> None:
        """Stops watching a peer."""
        with self._lock:
            self._peers = [each for each in self._peers if each is not peer]

    def close(self) -> None:
        """Stops the threads. The peers must be closed first."""
        self._is_closed.set()
        self._wakeup.set()
        self._thread.join()
        for loop in (self.loop, *self._bulk_loops):
            loop.close()

    def _run(self) -> None:
        interval_s = CHECK_S
        while self._pause(interval_s):
            self._wait_for_activity()
            try:
                found = set(self.check().values())
            except Exception:  # All timeouts depend on this thread.
                _logger.exception("failed to check the health of the other nodes")
            else:
                interval_s = DOWN_CHECK_S if Health.FAILED in found else CHECK_S
                if Health.FAILED in found and self._activity is not None:
                    self._activity.note()

    def _wait_for_activity(self) -> None:
        activity = self._activity
        if activity is None:
            return
        if activity.is_dormant():
            for peer in list(self._peers):
                peer.suspend_heartbeats()
        elif self._read_report is None:
            return
        # A slow upload outlasts the activity of its request, and only a check keeps its links open.
        activity.block_while_idle(self._wakeup, link_session.KEEP_ALIVE_S)

    def _pause(self, interval_s: float) -> bool:
        """Waits for the next check, and returns whether the monitor is still open."""
        count = 1
        if self._was_delayed or any(each.is_late for each in list(self._peers)):
            interval_s, count = SAMPLE_S, int(DOWN_CHECK_S / SAMPLE_S)
        self._was_delayed = False
        self._tick(interval_s)
        for _ in range(count):
            if self._is_closed.wait(interval_s):
                break
            self._was_delayed |= self._tick(interval_s) > interval_s + SAMPLE_S
        self._tick(math.inf)  # The checks may be suspended next.
        return not self._is_closed.is_set()

    def check(self) -> dict[str, Health]:
        """Checks all peers once, and returns their health."""
        with self._lock:
            peers = list(self._peers)
        if self._read_report is not None:
            report, space = self._read_report(), self._read_space()
            for each in peers:
                each.space_bytes = space.get(each.name, AMPLE_BYTES)
            return {each.name: each.check(report.get(each.name, Health.HEALTHY)) for each in peers}
        found = {each.name: each.check(None) for each in peers}
        self._check_count += 1
        space = {each.name: each.space_bytes for each in peers}
        is_due = (found, space) != self._report or self._check_count % _REWRITE_AFTER_CHECKS == 0
        # The write has its own thread, because it blocks if the data directory's disk hangs.
        is_writing = self._writing is not None and not self._writing.done()
        if self._write_report is not None and is_due and not is_writing:
            self._writing = self._writer.submit(partial(self._publish, found, space))
            self._report = found, space
        return found

    def _publish(self, health: dict[str, Health], space: dict[str, int]) -> None:
        assert self._write_report is not None, "only the process that sends heartbeats publishes"
        self._write_report(health)
        self._write_space(space)
