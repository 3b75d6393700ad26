"""Implements the `BlobPeer` port. The servers are in `rucket.wire.internode`.

::

    writes, reads       use the blob link (`link_client`). Uploads, streamed reads and all large
                        transfers use bulk connections (`bulk_dialer`).
    queries             run in the caller's thread on a pooled HTTPS connection, within
                        `RESPONSE_TIMEOUT_S`
    deletions           run on a temporary thread, with a bounded queue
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
from collections import deque
from contextlib import closing, suppress
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec
from typing_extensions import override

from rucket.model.algorithms.health import HEARTBEAT_S, FailureDetector, Health
from rucket.model.algorithms.liveness import SILENT_S, STARVED_S_MAX, is_dead, proves_death
from rucket.model.encoding.bind_address import NOWHERE
from rucket.model.encoding.decoders import json_decoder, msgpack_decoder
from rucket.model.errors import DeviceError, DeviceUnavailableError
from rucket.model.messages.group_messages import (
    decode_bulk_read,
    decode_confirmations,
    encode_digests,
)
from rucket.model.messages.holding_messages import decode_held
from rucket.model.messages.link_messages import SMALL_TRANSFER_BYTES_MAX
from rucket.model.messages.node_space import AMPLE_BYTES
from rucket.model.messages.replica_messages import (
    DISK_COUNTS,
    DISK_USAGE,
    IDS_PER_REQUEST_MAX,
    NUMBER,
    PATH,
    READ_SIZE_BYTES_MAX,
    WATERMARK_SIZE_BYTES_MAX,
    MalformedMessageError,
    decode_node_watermark,
    decode_sizes,
)
from rucket.model.records import UNDECODABLE
from rucket.model.watermark import Watermark
from rucket.net.clients.http_client import IDLE_S_MAX, REQUEST_ERRORS
from rucket.net.cluster.bulk_dialer import BulkDialer
from rucket.net.cluster.direct_uploads import STALL_S, DirectUploads, Fragment
from rucket.net.cluster.link_client import SYNC_TIMEOUT_S, PeerLink
from rucket.net.cluster.link_dialer import TlsDialer
from rucket.net.cluster.link_loops import MainLoop
from rucket.net.cluster.peer_watch import PeerMonitor
from rucket.net.cluster.refused_connections import explain_certificate_error
from rucket.net.elastic_threads import ElasticThreads
from rucket.ports.cluster import NodeReport
from rucket.ports.jobs import JobStatus
from rucket.ports.log import LogEntry
from rucket.ports.replicas import (
    BlobHead,
    BlobPeer,
    DiskCounts,
    DiskUsage,
    PendingRead,
    ReplicaUpload,
    never_skip,
)
from rucket.ports.spans import NO_SPAN, begin_span

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from concurrent.futures import Future
    from struct import Struct

    from rucket.model.messages.group_messages import BulkRead, GroupDigest
    from rucket.model.names import BlobId
    from rucket.net.clients.http_client import Connection, HttpClient, HttpResponse
    from rucket.ports.blob_streams import StoredBytes
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.ports.spans import Span

T = TypeVar("T")

PROBE_S_MAX: Final = 10.0
RESPONSE_TIMEOUT_S: Final = 2.0
WAIT_S_MAX: Final = 1.0
PENDING_DELETES_MAX: Final = 100_000
PEER_ERRORS: Final = (*REQUEST_ERRORS, ValueError)
"""The exceptions that indicate a failed request. They include ValueError, which is raised when
another thread has shut down the connection.
"""


_logger = logging.getLogger(__name__)


class ReplicaClient(BlobPeer):
    """A process's client for the replicas on a peer node.

    Args:
        client: connects to the peer's replica server with this node's certificate.
        clock: measures response times. A server passes a `RunningClock`.
        watch: shared by all clients of the process. By default, the client has its own.
        is_fragment_run: receives the blob ID and the size of each `start_read`, and returns whether
            the peer should keep the fragment open for further reads.
        trusted_network: see `BulkOffer`.
        is_tls_only: whether large transfers use ordinary links instead of bulk connections.
        patience: see `RunningTime.patience`.
        is_waiting_for_cpu: see `Machine.is_waiting_for_cpu`.
        direct: writes fragments to the disks of a peer on the same machine.

    Attributes:
        is_late: whether a request had been waiting for some time at the last check.
    """

    def __init__(
        self,
        name: str,
        client: HttpClient,
        clock: Clock,
        watch: PeerMonitor | None = None,
        is_fragment_run: Callable[[BlobId, int], bool] = lambda *_: False,
        trusted_network: bytes = b"",
        *,
        is_tls_only: bool = False,
        patience: Callable[[], float] = lambda: 1.0,
        is_waiting_for_cpu: Callable[[], bool] = lambda: False,
        direct: DirectUploads | None = None,
    ) -> None:
        self._direct = direct
        self._is_waiting_for_cpu = is_waiting_for_cpu
        self._starved_s = -math.inf
        self._patience = patience
        self.name = name
        self.is_late = False
        self._heard_s, self._probed_s, self._is_suspected = -math.inf, 0.0, False
        self._earlier_probes_s = 0.0
        self.space_bytes = AMPLE_BYTES
        self._is_fragment_run = is_fragment_run
        self._lock = threading.Lock()
        self._client = client
        self._clock = clock
        self._is_unreachable = False
        self._busy: dict[Connection, float] = {}
        self._pending_deletes: deque[BlobId] = deque()
        self._is_deleting = False
        self._deleter = ElasticThreads(1, f"copies-{name}")
        self._detector = FailureDetector(clock.monotonic_s())
        self._last_heartbeat_s = clock.monotonic_s()
        self._is_closed = threading.Event()
        self._prober = ElasticThreads(1, f"probe-{name}")
        self._probing: Future[None] | None = None
        self._reported: Health | None = None
        self._was_needed = False
        self._owns_watch = watch is None
        self._watch = watch or PeerMonitor()
        self._link = PeerLink(self, TlsDialer(self._watch.loop, client), clock)
        dialer = TlsDialer if is_tls_only else partial(BulkDialer, trusted_network=trusted_network)
        self._bulk_link = PeerLink(
            self, dialer(self._watch.next_bulk_loop(), client), clock, sibling=self._link
        )
        self._stream_link = PeerLink(self, dialer(MainLoop(), client), clock)
        self._links = self._link, self._bulk_link, self._stream_link
        self._watch.add(self)

    def close(self) -> None:
        """Waits a bounded time for requests in progress, then closes all connections."""
        timeout_s = SYNC_TIMEOUT_S
        if self._direct is not None:
            self._direct.close()
            if self._direct.is_stalled:  # The owner cannot write to that disk either.
                timeout_s = STALL_S
        self._link.close(timeout_s)  # This waits for the writes of the bulk link as well.
        self._bulk_link.close(0.0)
        self._stream_link.close(0.0)
        self._deleter.close()
        self._is_closed.set()
        self._watch.remove(self)
        self._prober.close()
        if self._owns_watch:
            self._watch.close()
        self._client.close()

    # --- failure detection

    @property
    @override
    def is_unreachable(self) -> bool:
        self._was_needed = True
        return self._is_unreachable

    @property
    @override
    def backlog_s(self) -> float:
        if self._direct is not None:
            return max(self._link.backlog_s, self._direct.backlog_s)
        return self._link.backlog_s

    @property
    @override
    def is_unhealthy(self) -> bool:
        return self.health is not Health.HEALTHY

    @property
    def health(self) -> Health:
        """The peer's current health."""
        if self._is_unreachable:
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
        for link in self._links:
            link.check()
        if self._direct is not None:
            self._direct.check(is_reachable=not self._is_unreachable)
        self._client.close(IDLE_S_MAX)
        is_probing = self._probing is not None and not self._probing.done()
        stalled_s = self._judge(now_s, is_probing=is_probing)
        with suppress(RuntimeError):  # this client is being closed
            if self._needs_probe(now_s, stalled_s):
                if not is_probing:
                    self._was_needed = self._is_suspected = False
                    # A probe times out in real time, of which a starved process gets only a part.
                    is_still_silent = self._heard_s < self._probed_s
                    self._probed_s = now_s - (self._earlier_probes_s if is_still_silent else 0.0)
                    self._probing = self._prober.submit(self._probe)
            elif reported is None and now_s - self._last_heartbeat_s >= HEARTBEAT_S:
                self._last_heartbeat_s = now_s
                self._link.ping(partial(self._record_heartbeat, now_s))
        return self.health

    def suspend_heartbeats(self) -> None:
        """See `WatchedPeer.suspend_heartbeats`."""
        self._detector.suspend()

    def _judge(self, now_s: float, *, is_probing: bool) -> float:
        """Marks a dead peer as down. Returns for how long a request has been stalled."""
        links = self._links
        with self._lock:
            since_s = min(self._busy.values(), default=now_s)
        stalled_s = max(now_s - since_s, *(link.stalled_s for link in links))
        unanswered_s = max(
            is_probing * (now_s - self._probed_s), *(it.connecting_s for it in links)
        )
        self._heard_s = max(self._heard_s, *(link.heard_s for link in links))
        silent_s = now_s - self._heard_s
        is_overdue = SILENT_S / 4 <= min(unanswered_s, silent_s) < STARVED_S_MAX
        if is_overdue and not self._is_unreachable and self._is_waiting_for_cpu():
            self._starved_s = now_s
        silent_s = min(silent_s, now_s - self._starved_s)
        if not self._is_unreachable and is_dead(unanswered_s, silent_s, self._patience()):
            self._declare_dead(f"it has sent nothing for {unanswered_s:.0f} s")
        is_waiting = is_probing or max(stalled_s, unanswered_s) > WAIT_S_MAX / 4
        self.is_late = is_waiting and not self._is_unreachable
        return stalled_s

    def _needs_probe(self, now_s: float, stalled_s: float) -> bool:
        is_reported_down = self._reported is Health.FAILED
        if self._is_unreachable:
            return self._was_needed or not is_reported_down
        if now_s - self._heard_s <= WAIT_S_MAX:  # A probe costs both nodes a handshake.
            return False
        return is_reported_down or self._is_suspected or stalled_s > WAIT_S_MAX

    def _record_heartbeat(self, started_s: float, space_bytes: int | None) -> None:
        now_s = self._clock.monotonic_s()
        self._detector.record_heartbeat(now_s, now_s - started_s)
        if space_bytes is not None:
            self.space_bytes = space_bytes

    def _probe(self) -> None:
        """Probes the peer on a new connection."""
        try:
            with closing(self._client.connect_patiently(PROBE_S_MAX)) as connection:
                connection.send_request("GET", PATH, {}, b"", READ_SIZE_BYTES_MAX)
        except PEER_ERRORS as error:
            self._earlier_probes_s = self._clock.monotonic_s() - self._probed_s
            self.mark_down(error)
            return
        self._heard_s = now_s = self._clock.monotonic_s()
        if self._is_unreachable:
            self._detector.record_heartbeat(now_s, 0.0)
            self._is_unreachable = False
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
            was_unreachable, self._is_unreachable = self._is_unreachable, True
            busy = list(self._busy)
        for connection in busy:
            connection.interrupt()
        for link in self._links:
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
        if self._is_unreachable or self._is_closed.is_set():
            self._client.close()  # the rest of the pool is already closed

    def track_request(self, connection: Connection) -> None:
        """Registers an in-flight request with the watchdog."""
        with self._lock:
            self._busy[connection] = self._clock.monotonic_s()

    def untrack_request(self, connection: Connection) -> None:
        """Unregisters a request from the watchdog."""
        with self._lock:
            self._busy.pop(connection, None)

    def _send_request(
        self,
        method: str,
        path: str,
        body: bytes = b"",
        headers: dict[str, str] | None = None,
        timeout_s: float = RESPONSE_TIMEOUT_S,
        size_bytes_max: int = READ_SIZE_BYTES_MAX,
    ) -> HttpResponse:
        """Sends a request and returns the peer's response.

        Raises:
            DeviceUnavailableError: the peer did not respond.
        """
        connection = self.connect(timeout_s)
        self.track_request(connection)
        try:
            response = connection.send_request(
                method, PATH + path, headers or {}, body, size_bytes_max + 1
            )
        except PEER_ERRORS as error:
            connection.close()
            raise self._unavailable() from error
        finally:
            self.untrack_request(connection)
        self._heard_s = self._clock.monotonic_s()
        self.release(connection, is_reusable=response.is_complete)
        return response

    def _peer_error(self, response: HttpResponse) -> DeviceError:
        reason = response.body[:200].decode(errors="replace")
        return DeviceError(f"node {self.name} responded with status {response.status}: {reason}")

    # --- queries

    @override
    def read(self, blob_id: BlobId, offset: int, size_bytes: int) -> bytes:
        with self._begin_span("read replica") as span:
            link = self._link_for(size_bytes)
            found = link.read(blob_id, offset, size_bytes, _trace_of(span)).result()
            return bytes(_require_full_range(self.name, size_bytes, found))

    @override
    def read_first(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobHead | None:
        try:
            with self._begin_span("read replica") as span, suppress(FileNotFoundError):
                link = self._link_for(size_bytes)
                return link.read(blob_id, offset, size_bytes, _trace_of(span)).result()
        except DeviceUnavailableError:
            raise
        except DeviceError:
            pass  # The size request distinguishes a damaged range from an unusable replica.
        else:
            return None
        (found,) = self.sizes([blob_id])
        return None if found is None else BlobHead(found, b"")

    def _link_for(self, size_bytes: int) -> PeerLink:
        return self._bulk_link if size_bytes > SMALL_TRANSFER_BYTES_MAX else self._link

    def _begin_span(self, name: str) -> Span:
        return begin_span(name, **{"rucket.node": self.name})

    @override
    def start_read(self, blob_id: BlobId, offset: int, size_bytes: int) -> PendingRead:
        span = self._begin_span("read replica")
        trace, is_run = _trace_of(span), self._is_fragment_run(blob_id, size_bytes)
        link = self._link_for(size_bytes)
        read = _LinkRead(self.name, size_bytes, span)
        link.read_view(blob_id, offset, size_bytes, read.complete, trace, is_streamed=is_run)
        return read

    @override
    def read_fragment(
        self,
        blob_id: BlobId,
        offset: int,
        size_bytes: int,
        on_done: Callable[[StoredBytes | Exception], None],
    ) -> None:
        span = self._begin_span("read replica")

        def end(outcome: StoredBytes | Exception) -> None:
            span.end("failed" if isinstance(outcome, Exception) else "")
            on_done(outcome)

        self._stream_link.read_fragment(blob_id, offset, size_bytes, end, _trace_of(span))

    @override
    def sizes(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        found: list[int | None] = []
        with self._begin_span("find replica") as span:
            for start in range(0, len(blob_ids), IDS_PER_REQUEST_MAX):
                batch = blob_ids[start : start + IDS_PER_REQUEST_MAX]
                response = self._send_request("POST", "/sizes", b"".join(batch), {**span.headers})
                if response.status != HTTPStatus.OK:
                    raise self._peer_error(response)
                try:
                    found += decode_sizes(response.body, len(batch))
                except MalformedMessageError as error:
                    raise DeviceError(
                        f"node {self.name} sent an invalid response: {error}"
                    ) from error
        return found

    @override
    def heads(self, blob_ids: Sequence[BlobId]) -> list[BlobHead | None]:
        found: list[BlobHead | None] = []
        for start in range(0, len(blob_ids), IDS_PER_REQUEST_MAX):
            batch = blob_ids[start : start + IDS_PER_REQUEST_MAX]
            response = self._send_request(
                "POST", "/heads", b"".join(batch), timeout_s=SYNC_TIMEOUT_S
            )
            if response.status != HTTPStatus.OK:
                raise self._peer_error(response)
            try:
                heads = msgpack_decoder(list[BlobHead | None]).decode(response.body)
            except UNDECODABLE as error:
                raise DeviceError(f"node {self.name} sent invalid blob headers: {error}") from error
            if len(heads) != len(batch):
                raise DeviceError(
                    f"node {self.name} sent {len(heads)} blob headers instead of {len(batch)}"
                )
            found += heads
        return found

    @override
    def read_bulk(self, blob_ids: Sequence[BlobId]) -> BulkRead:
        return self._request_bulk(
            "/run", b"".join(blob_ids), lambda body: decode_bulk_read(body, blob_ids)
        )

    @override
    def confirm_groups(self, digests: Sequence[GroupDigest]) -> list[int | None]:
        request = encode_digests(digests)
        return self._request_bulk(
            "/groups", request, lambda body: decode_confirmations(body, digests)
        )

    @override
    def held_packed(self, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        return self._request_bulk(
            "/packed", b"".join(blob_ids), lambda body: decode_held(body, blob_ids)
        )

    def _request_bulk(self, path: str, request: bytes, decode: Callable[[bytes], T]) -> T:
        """Sends a bulk request, allowing the peer extra time to read many blobs."""
        response = self._send_request("POST", path, request, timeout_s=SYNC_TIMEOUT_S)
        if response.status != HTTPStatus.OK:
            raise self._peer_error(response)
        try:
            return decode(response.body)
        except MalformedMessageError as error:
            raise DeviceError(f"node {self.name} sent an invalid response: {error}") from error

    @override
    def report(self) -> NodeReport:
        response = self._send_request("GET", "/report")
        if response.status != HTTPStatus.OK:
            raise self._peer_error(response)
        try:
            return json_decoder(NodeReport).decode(response.body)
        except UNDECODABLE as error:
            raise DeviceError(f"node {self.name} sent an invalid report: {error}") from error

    @override
    def watermark(self) -> Watermark:
        response = self._send_request("GET", "/watermark", size_bytes_max=WATERMARK_SIZE_BYTES_MAX)
        if response.status == HTTPStatus.NOT_FOUND:  # the previous release
            return Watermark.at(self._get_struct("/floor", NUMBER)[0])
        if response.status != HTTPStatus.OK or not response.is_complete:
            raise self._peer_error(response)
        try:
            return decode_node_watermark(bytes(response.body))
        except MalformedMessageError as error:
            raise DeviceError(f"node {self.name} sent an invalid response: {error}") from error

    @override
    def disk_usage(self) -> DiskUsage:
        return DiskUsage(*self._get_struct("/room", DISK_USAGE))

    @override
    def disk_counts(self) -> DiskCounts:
        return DiskCounts(*self._get_struct("/disks", DISK_COUNTS))

    def _get_struct(self, path: str, layout: Struct) -> tuple[Any, ...]:
        response = self._send_request("GET", path)
        if response.status != HTTPStatus.OK or len(response.body) != layout.size:
            raise self._peer_error(response)
        return layout.unpack(response.body)

    @override
    def read_log(self, after: int) -> Sequence[LogEntry]:
        response = self._send_request("GET", f"/log/{after}", timeout_s=SYNC_TIMEOUT_S)
        if response.status != HTTPStatus.OK:
            raise self._peer_error(response)
        try:
            entries = msgpack_decoder(list[LogEntry]).decode(response.body)
        except msgspec.DecodeError as error:
            raise DeviceError(f"node {self.name} sent invalid log records: {error}") from error
        if not entries or entries[0].sequence_number != after + 1:
            raise DeviceError(f"node {self.name} did not send the requested log records")
        return entries

    @override
    def jobs(self) -> tuple[JobStatus, ...]:
        response = self._send_request("GET", "/jobs")
        try:
            if response.status == HTTPStatus.OK:
                return json_decoder(tuple[JobStatus, ...]).decode(response.body)
        except UNDECODABLE as error:
            raise DeviceError(f"node {self.name} sent an invalid job status") from error
        raise self._peer_error(response)

    @override
    def monitoring(self, query: str) -> bytes | None:
        response = self._send_request("GET", f"/monitoring/{query}")
        if response.status == HTTPStatus.NOT_FOUND:  # the previous release
            return None
        if response.status != HTTPStatus.OK:
            raise self._peer_error(response)
        return bytes(response.body)

    # --- background operations

    @override
    def queue_delete(self, blob_ids: Sequence[BlobId]) -> None:
        """Queues blobs for deletion on the peer.

        If the peer is unreachable, the request is dropped, and the peer later removes the blobs as
        orphans.
        """
        with self._lock:
            if self._is_unreachable or len(self._pending_deletes) > PENDING_DELETES_MAX:
                return
            self._pending_deletes.extend(blob_ids)
            should_start, self._is_deleting = not self._is_deleting, True
        if should_start:
            with suppress(RuntimeError):  # this client is being closed
                self._deleter.submit(self._delete)

    def _delete(self) -> None:
        while True:
            with self._lock:
                count = min(len(self._pending_deletes), IDS_PER_REQUEST_MAX)
                batch = [self._pending_deletes.popleft() for _ in range(count)]
                if not batch:
                    self._is_deleting = False
                    return
            try:
                response = self._send_request(
                    "POST", "/delete", b"".join(batch), timeout_s=SYNC_TIMEOUT_S
                )
                if response.status != HTTPStatus.OK:
                    raise self._peer_error(response)
            except DeviceError as error:
                _logger.info(
                    "failed to delete %d blobs, which will be removed later as orphans: %s",
                    count,
                    error,
                )

    @override
    def send_batch(
        self,
        batch: bytes,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool] = never_skip,
    ) -> None:
        span = self._begin_span("send replicas")
        on_done = _with_span_end(span, on_done)
        self._link_for(len(batch)).send_batch(batch, on_done, may_skip, _trace_of(span))

    @override
    def send(
        self,
        blob_id: BlobId,
        size_bytes: int | None,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool] = never_skip,
    ) -> ReplicaUpload:
        span = self._begin_span("send replica")
        on_done = _with_span_end(span, on_done)
        link, direct, trace = self._bulk_link, self._direct, _trace_of(span)
        if direct is None or not (size_bytes and direct.is_fragment(blob_id)):
            return link.send(blob_id, size_bytes, on_done, may_skip, trace)
        send = partial(link.send, blob_id, size_bytes, may_skip=may_skip, trace=trace)
        fragment = Fragment(blob_id, size_bytes, on_done, may_skip, send)
        return direct.send(fragment, is_reachable=not self.is_unreachable)


def _trace_of(span: Span) -> str:
    return span.headers.get("traceparent", "")


def _require_full_range(name: str, size_bytes: int, found: BlobHead | StoredBytes) -> Buffer:
    if len(found.data) != size_bytes:
        raise DeviceError(
            f"cannot read the requested range: the blob on node {name} has only "
            f"{found.size_bytes} bytes"
        )
    return found.data


def _with_span_end(span: Span, on_done: Callable[[bool], None]) -> Callable[[bool], None]:
    """Wraps a completion callback so that it also ends the tracing span."""
    if span is NO_SPAN:
        return on_done

    def end(is_stored: bool) -> None:  # noqa: FBT001 - a port calls it
        span.end("" if is_stored else "refused")
        on_done(is_stored)

    return end


class _LinkRead(PendingRead):
    """A read on a blob link, for which one thread waits. A `Future` would hold the GIL longer."""

    def __init__(self, name: str, size_bytes: int, span: Span) -> None:
        self._name = name
        self._size_bytes = size_bytes
        self._span = span
        self._outcome: StoredBytes | Exception | None = None
        self._unfinished = threading.Lock()
        self._unfinished.acquire()

    def complete(self, outcome: StoredBytes | Exception) -> None:
        """Stores the outcome, and wakes the waiting thread."""
        self._span.end("failed" if isinstance(outcome, Exception) else "")
        self._outcome = outcome
        self._unfinished.release()

    @override
    def wait(self, seconds: float) -> Buffer | None:
        if self._outcome is None and seconds > 0:
            self._unfinished.acquire(timeout=seconds)
        if (outcome := self._outcome) is None:
            return None
        if isinstance(outcome, Exception):
            raise outcome
        return _require_full_range(self._name, self._size_bytes, outcome)
