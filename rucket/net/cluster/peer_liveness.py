"""Decides whether a peer is alive, and aborts the requests to a peer that is not.

::

    watchdog            probes the peer if a request has waited for `WAIT_S_MAX`
                          └── it is dead (`rucket.model.algorithms.liveness`) ──> requests in
                              progress are aborted, and new requests fail until it responds again
    heartbeat           every second, feeds the failure detector
                        (`rucket.model.algorithms.health`). Only one process per node sends
                        heartbeats (`rucket.net.cluster.peer_watch`).

If a peer dies or hangs, the first callers therefore wait briefly, and later callers do not wait at
all. A peer that sends anything on any connection is slow, and is not marked as down.
"""

from __future__ import annotations

import logging
import math
import ssl
import threading
from contextlib import closing, suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.model.algorithms.health import HEARTBEAT_S, FailureDetector, Health
from rucket.model.algorithms.liveness import SILENT_S, STARVED_S_MAX, is_dead, proves_death
from rucket.model.encoding.bind_address import NOWHERE
from rucket.model.errors import DeviceUnavailableError
from rucket.model.messages.replica_messages import (
    PATH,
    READ_SIZE_BYTES_MAX,
)
from rucket.net.clients.http_client import IDLE_S_MAX, REQUEST_ERRORS
from rucket.net.cluster.refused_connections import explain_certificate_error
from rucket.net.elastic_threads import ElasticThreads

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from concurrent.futures import Future

    from rucket.net.clients.http_client import Connection, HttpClient, HttpResponse
    from rucket.net.cluster.link_client import PeerLink
    from rucket.ports.clock import Clock

PROBE_S_MAX: Final = 10.0
WAIT_S_MAX: Final = 1.0
PEER_ERRORS: Final = (*REQUEST_ERRORS, ValueError)
"""The exceptions that indicate a failed request. They include ValueError, which is raised when
another thread has shut down the connection.
"""


_logger = logging.getLogger(__name__)


class PeerLiveness:
    """The watchdog and the failure detector for one peer. `ReplicaClient` describes the arguments.

    Args:
        record_space: receives the free space that the peer reports in a heartbeat.

    Attributes:
        links: the blob links to the peer. The first link carries the heartbeats.
        is_down: whether requests fail immediately.
        was_needed: whether a caller has wanted the peer since the last probe.
        is_late: whether a request had been waiting for some time at the last check.
    """

    def __init__(
        self,
        name: str,
        client: HttpClient,
        clock: Clock,
        patience: Callable[[], float],
        is_waiting_for_cpu: Callable[[], bool],
        record_space: Callable[[int], None],
    ) -> None:
        self.name = name
        self.links: Sequence[PeerLink] = ()
        self.is_down = self.was_needed = self.is_late = False
        self._client = client
        self._clock = clock
        self._patience = patience
        self._is_waiting_for_cpu = is_waiting_for_cpu
        self._record_space = record_space
        self._starved_s = -math.inf
        self._heard_s, self._probed_s, self._is_suspected = -math.inf, 0.0, False
        self._earlier_probes_s = 0.0
        self._lock = threading.Lock()
        self._busy: dict[Connection, float] = {}
        self._detector = FailureDetector(clock.monotonic_s())
        self._last_heartbeat_s = clock.monotonic_s()
        self._is_closed = False
        self._prober = ElasticThreads(1, f"probe-{name}")
        self._probing: Future[None] | None = None
        self._reported: Health | None = None

    def close(self) -> None:
        """Waits for a probe in progress, and closes the pooled connections."""
        self._is_closed = True
        self._prober.close()
        self._client.close()

    @property
    def is_unreachable(self) -> bool:
        """See `PeerState.is_unreachable`."""
        self.was_needed = True
        return self.is_down

    @property
    def health(self) -> Health:
        """The peer's current health."""
        if self.is_down:
            return Health.FAILED
        return self._reported or self._detector.health(self._clock.monotonic_s())

    @property
    def is_slow(self) -> bool:
        """Whether the peer responds slowly to this process's heartbeats."""
        return self._detector.is_slow

    def check(self, reported: Health | None) -> Health:
        """See `WatchedPeer.check`."""
        now_s = self._clock.monotonic_s()
        self._reported = reported
        self._detector.resume(now_s)
        for link in self.links:
            link.check()
        self._client.close(IDLE_S_MAX)
        is_probing = self._probing is not None and not self._probing.done()
        stalled_s = self._judge(now_s, is_probing=is_probing)
        with suppress(RuntimeError):  # this client is being closed
            if self._needs_probe(now_s, stalled_s):
                if not is_probing:
                    self.was_needed = self._is_suspected = False
                    # A probe times out in real time, of which a starved process gets only a part.
                    is_still_silent = self._heard_s < self._probed_s
                    self._probed_s = now_s - (self._earlier_probes_s if is_still_silent else 0.0)
                    self._probing = self._prober.submit(self.probe)
            elif reported is None and now_s - self._last_heartbeat_s >= HEARTBEAT_S:
                self._last_heartbeat_s = now_s
                self.links[0].ping(partial(self._record_heartbeat, now_s))
        return self.health

    def suspend_heartbeats(self) -> None:
        """See `WatchedPeer.suspend_heartbeats`."""
        self._detector.suspend()

    def _judge(self, now_s: float, *, is_probing: bool) -> float:
        """Marks a dead peer as down. Returns for how long a request has been stalled."""
        links = self.links
        with self._lock:
            since_s = min(self._busy.values(), default=now_s)
        stalled_s = max(now_s - since_s, *(link.stalled_s for link in links))
        unanswered_s = max(
            is_probing * (now_s - self._probed_s), *(it.connecting_s for it in links)
        )
        self._heard_s = max(self._heard_s, *(link.heard_s for link in links))
        silent_s = now_s - self._heard_s
        is_overdue = SILENT_S / 4 <= min(unanswered_s, silent_s) < STARVED_S_MAX
        if is_overdue and not self.is_down and self._is_waiting_for_cpu():
            self._starved_s = now_s
        silent_s = min(silent_s, now_s - self._starved_s)
        if not self.is_down and is_dead(unanswered_s, silent_s, self._patience()):
            self._declare_dead(f"it has sent nothing for {unanswered_s:.0f} s")
        is_waiting = is_probing or max(stalled_s, unanswered_s) > WAIT_S_MAX / 4
        self.is_late = is_waiting and not self.is_down
        return stalled_s

    def _needs_probe(self, now_s: float, stalled_s: float) -> bool:
        is_reported_down = self._reported is Health.FAILED
        if self.is_down:
            return self.was_needed or not is_reported_down
        if now_s - self._heard_s <= WAIT_S_MAX:  # A probe costs both nodes a handshake.
            return False
        return is_reported_down or self._is_suspected or stalled_s > WAIT_S_MAX

    def _record_heartbeat(self, started_s: float, space_bytes: int | None) -> None:
        now_s = self._clock.monotonic_s()
        self._detector.record_heartbeat(now_s, now_s - started_s)
        if space_bytes is not None:
            self._record_space(space_bytes)

    def probe(self) -> None:
        """Probes the peer on a new connection."""
        try:
            with closing(self._client.connect_patiently(PROBE_S_MAX)) as connection:
                connection.send_request("GET", PATH, {}, b"", READ_SIZE_BYTES_MAX)
        except PEER_ERRORS as error:
            self._earlier_probes_s = self._clock.monotonic_s() - self._probed_s
            self.mark_down(error)
            return
        self._heard_s = now_s = self._clock.monotonic_s()
        if self.is_down:
            self._detector.record_heartbeat(now_s, 0.0)
            self.is_down = False
            _logger.warning("node %s is responding again", self.name)

    def mark_down(self, error: Exception) -> None:
        """Marks the peer as down after a failed connection attempt, unless that only timed out."""
        if not proves_death(error):
            self._is_suspected = True
        elif isinstance(error, ssl.SSLCertVerificationError):
            self._declare_dead(explain_certificate_error(error))
        else:
            self._declare_dead(f"{type(error).__name__} {error}")

    def _declare_dead(self, reason: str) -> None:
        """Makes requests fail immediately until the peer responds again."""
        with self._lock:
            was_unreachable, self.is_down = self.is_down, True
            busy = list(self._busy)
        for connection in busy:
            connection.interrupt()
        for link in self.links:
            link.reset()
        self._client.close()
        self._detector.mark_failed()
        if was_unreachable:
            return
        # The blob port follows the node's port.
        if self._client.host == NOWHERE.host and self._client.port == NOWHERE.port + 1:
            _logger.warning("node %s is not responding: its address is unknown", self.name)
        else:
            address = f"{self._client.host}, port {self._client.port}"
            _logger.warning("node %s at %s is not responding: %s", self.name, address, reason)

    def _unavailable(self) -> DeviceUnavailableError:
        return DeviceUnavailableError(f"node {self.name} is not responding")

    # --- connections

    def connect(self, timeout_s: float) -> Connection:
        """Returns a pooled or new connection.

        Raises:
            DeviceUnavailableError: the peer is down.
        """
        if not self.is_unreachable:
            try:
                return self._client.acquire(timeout_s)
            except PEER_ERRORS as error:
                self.mark_down(error)
        raise self._unavailable()

    def release(self, connection: Connection, *, is_reusable: bool = True) -> None:
        """See `HttpClient.release`."""
        self._client.release(connection, is_reusable=is_reusable)
        if self.is_down or self._is_closed:
            self._client.close()  # the rest of the pool is already closed

    def track_request(self, connection: Connection) -> None:
        """Registers an in-flight request with the watchdog."""
        with self._lock:
            self._busy[connection] = self._clock.monotonic_s()

    def untrack_request(self, connection: Connection) -> None:
        """Unregisters a request from the watchdog."""
        with self._lock:
            self._busy.pop(connection, None)

    def send_request(
        self,
        method: str,
        path: str,
        headers: dict[str, str],
        body: bytes,
        timeout_s: float,
        size_bytes_max: int,
    ) -> HttpResponse:
        """Sends an HTTPS request under the watchdog, and returns the peer's response.

        Raises:
            DeviceUnavailableError: the peer did not respond.
        """
        connection = self.connect(timeout_s)
        self.track_request(connection)
        try:
            response = connection.send_request(method, path, headers, body, size_bytes_max)
        except PEER_ERRORS as error:
            connection.close()
            raise self._unavailable() from error
        finally:
            self.untrack_request(connection)
        self._heard_s = self._clock.monotonic_s()
        self.release(connection, is_reusable=response.is_complete)
        return response
