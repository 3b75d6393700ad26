"""Implements the `BlobPeer` port. `rucket.wire.internode` has the servers.

::

    writes, reads       use the blob link (`rucket.net.link_client`) from cluster version 5 on.
                        Before that, they are HTTPS requests on up to `THREAD_COUNT` threads each.
    queries             run in the caller's thread on a pooled HTTPS connection, within
                        `RESPONSE_TIMEOUT_S`
    deletions           run on a temporary thread, with a bounded queue
    watchdog            probes the peer if a request has waited for `WAIT_S_MAX`
                          └── no response ──> the peer is down: requests in progress are aborted,
                                              and new requests fail until it responds again
    heartbeat           every second, feeds the failure detector (`rucket.model.health`). Only one
                        process per node sends heartbeats (`rucket.net.peer_watch`).

A dead or hung peer therefore costs the first callers a short wait and later callers nothing. A peer
that is slow on a single request but responds to the probe is not marked as down.
"""

from __future__ import annotations

import logging
import ssl
import threading
from collections import deque
from concurrent.futures import Future
from contextlib import closing, suppress
from functools import partial
from http import HTTPStatus
from typing import TYPE_CHECKING, Any, Final, TypeVar

import msgspec
from typing_extensions import override

from rucket.model.crc32c import crc32c
from rucket.model.errors import DeviceError, DeviceUnavailableError
from rucket.model.group_messages import decode_confirmations, decode_run, encode_digests
from rucket.model.health import HEARTBEAT_S, Health, Heartbeats
from rucket.model.records import UNDECODABLE
from rucket.model.replica_messages import (
    CRC,
    CRC_HEADER,
    HEAD_SIZE_BYTES,
    IDS_PER_REQUEST_MAX,
    NUMBER,
    PATH,
    READ_SIZE_BYTES_MAX,
    ROOM,
    WORK,
    MalformedMessageError,
    decode_sizes,
)
from rucket.net.elastic_threads import ElasticThreads
from rucket.net.http_client import FAILURES, IDLE_S_MAX
from rucket.net.link_client import PeerLink
from rucket.net.link_dialer import TlsDialer
from rucket.net.peer_watch import PeerWatch
from rucket.net.refused_connections import explain_certificate
from rucket.ports.cluster import NodeReport, NodeWork
from rucket.ports.jobs import JobStatus
from rucket.ports.log import LogEntry
from rucket.ports.replicas import BlobHead, BlobPeer, DiskUsage, PendingRead, ReplicaUpload, never
from rucket.ports.spans import NO_SPAN, begin_span

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from struct import Struct

    from rucket.model.group_messages import GroupDigest, Run
    from rucket.model.names import BlobId
    from rucket.net.http_client import Connection, HttpClient, HttpResponse
    from rucket.ports.clock import Clock
    from rucket.ports.spans import Span

T = TypeVar("T")

THREAD_COUNT: Final = 8
CONNECT_S: Final = 2.0
"""The connection timeout. It is long enough for an overloaded machine to complete a handshake."""

RESPONSE_TIMEOUT_S: Final = 2.0
DURABLE_S: Final = 30.0
"""The time that a peer has to sync a blob to disk. Large blobs get additional time. The watchdog
detects unresponsive peers separately.
"""

SYNCED_BYTES_PER_S_MIN: Final = 10_000_000

WAIT_S_MAX: Final = 1.0
UPLOAD_WAITING_BYTES_MAX: Final = 4 * 1024 * 1024
WAITING_BYTES_MAX: Final = 32 * 1024 * 1024
PENDING_DELETES_MAX: Final = 100_000

_FAILURES: Final = (*FAILURES, ValueError)
"""The exceptions that indicate a failed request. They include ValueError, which is raised when
another thread has shut down the connection.
"""

_logger = logging.getLogger(__name__)


class ReplicaClient(BlobPeer):
    """A process's client for the replicas on a peer node.

    Args:
        client: connects to the peer's replica server with this node's certificate.
        clock: measures response times.
        watch: shared by all clients of the process. By default, the client has its own.
    """

    def __init__(
        self, name: str, client: HttpClient, clock: Clock, watch: PeerWatch | None = None
    ) -> None:
        self.name = name
        self.changed = threading.Condition()
        self.waiting_bytes = 0
        self._client = client
        self._clock = clock
        self._is_unreachable = False
        self._busy: dict[Connection, float] = {}
        self._doomed: deque[BlobId] = deque()
        self._is_deleting = False
        self._threads = ElasticThreads(THREAD_COUNT, f"copies-{name}")
        # Reads have their own pool, because they are latency-sensitive and uploads can wait on slow
        # devices.
        self._readers = ElasticThreads(THREAD_COUNT, f"fragments-{name}")
        self._heartbeats = Heartbeats(clock.monotonic_s())
        self._beaten_s = clock.monotonic_s()
        self._is_closed = threading.Event()
        self._prober = ElasticThreads(1, f"probe-{name}")
        self._probing: Future[None] | None = None
        self._reported: Health | None = None
        self._was_needed = False
        self._owns_watch = watch is None
        self._watch = watch or PeerWatch()
        self._link = PeerLink(self, TlsDialer(self._watch.loop, client), clock)
        self._watch.add(self)

    def close(self) -> None:
        """Waits a bounded time for requests in progress, then closes all connections."""
        self._link.close(DURABLE_S)
        self._threads.close()
        self._readers.close()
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
        return self._link.backlog_s

    @property
    @override
    def is_unwell(self) -> bool:
        return self.health is not Health.HEALTHY

    @property
    def health(self) -> Health:
        """The peer's current health."""
        if self._is_unreachable:
            return Health.FAILED
        return self._reported or self._heartbeats.health(self._clock.monotonic_s())

    def check(self, reported: Health | None) -> Health:
        """See `WatchedPeer.check`."""
        now_s = self._clock.monotonic_s()
        self._reported = reported
        self._link.check()
        self._client.close(IDLE_S_MAX)
        with suppress(RuntimeError):  # this client is being closed
            if self._needs_probe(now_s):
                if self._probing is None or self._probing.done():
                    self._was_needed = False
                    self._probing = self._prober.submit(self._poll)
            elif reported is None and now_s - self._beaten_s >= HEARTBEAT_S:
                self._beaten_s = now_s
                if self._watch.uses_links:
                    self._link.ping(partial(self._heard, now_s))
                else:
                    self._readers.submit(self._beat)
        return self.health

    def _needs_probe(self, now_s: float) -> bool:
        is_reported_down = self._reported is Health.FAILED
        if self._is_unreachable:
            return self._was_needed or not is_reported_down
        with self.changed:
            since_s = min(self._busy.values(), default=now_s)
        return is_reported_down or max(now_s - since_s, self._link.silence_s) > WAIT_S_MAX

    def _beat(self) -> None:
        """Sends a heartbeat request over HTTP."""
        began_s = self._clock.monotonic_s()
        with suppress(DeviceError):
            self._send_request("GET", "")
            self._heard(began_s)

    def _heard(self, began_s: float) -> None:
        now_s = self._clock.monotonic_s()
        self._heartbeats.heard(now_s, now_s - began_s)

    def _poll(self) -> None:
        """Probes the peer on a new connection."""
        try:
            with closing(self._client.connect()) as connection:
                connection.send_request("GET", PATH, {}, b"", READ_SIZE_BYTES_MAX)
        except _FAILURES as error:
            self.is_gone(error)
            return
        if self._is_unreachable:
            now_s = self._clock.monotonic_s()
            self._heartbeats.heard(now_s, 0.0)
            self._is_unreachable = False
            _logger.warning("node %s is responding again", self.name)

    def is_gone(self, error: Exception) -> None:
        """Marks the peer as down. Requests fail immediately until it responds again."""
        with self.changed:
            was_unreachable, self._is_unreachable = self._is_unreachable, True
            busy = list(self._busy)
            self.changed.notify_all()
        for connection in busy:
            connection.cut_off()
        self._link.reset()
        self._client.close()
        self._heartbeats.failed()
        if not was_unreachable:
            if isinstance(error, ssl.SSLCertVerificationError):
                reason = explain_certificate(error)
            else:
                reason = f"{type(error).__name__} {error}"
            where = f"{self._client.host}, port {self._client.port}"
            _logger.warning("node %s at %s is not responding: %s", self.name, where, reason)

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
            except _FAILURES as error:
                self.is_gone(error)
        raise self._unavailable()

    def release(self, connection: Connection, *, is_free: bool = True) -> None:
        """See `HttpClient.release`."""
        self._client.release(connection, is_free=is_free)
        if self._is_unreachable or self._is_closed.is_set():
            self._client.close()  # the rest of the pool is already closed

    def begin(self, connection: Connection) -> None:
        """Registers a request in progress with the watchdog."""
        with self.changed:
            self._busy[connection] = self._clock.monotonic_s()

    def end(self, connection: Connection) -> None:
        """Unregisters a request from the watchdog."""
        with self.changed:
            self._busy.pop(connection, None)

    def _send_request(
        self,
        method: str,
        path: str,
        body: bytes = b"",
        headers: dict[str, str] | None = None,
        timeout_s: float = RESPONSE_TIMEOUT_S,
    ) -> HttpResponse:
        """Sends a request and returns the peer's response.

        Raises:
            DeviceUnavailableError: the peer did not respond.
        """
        connection = self.connect(timeout_s)
        self.begin(connection)
        try:
            response = connection.send_request(
                method, PATH + path, headers or {}, body, READ_SIZE_BYTES_MAX + 1
            )
        except _FAILURES as error:
            connection.close()
            raise self._unavailable() from error
        finally:
            self.end(connection)
        # A node that does not support a request closes the connection if the body is unread.
        is_refused = response.status == HTTPStatus.METHOD_NOT_ALLOWED
        self.release(connection, is_free=response.is_whole and not is_refused)
        return response

    def _refusal(self, response: HttpResponse) -> DeviceError:
        reason = response.body[:200].decode(errors="replace")
        return DeviceError(f"node {self.name} responded with status {response.status}: {reason}")

    # --- queries

    @override
    def read(self, blob_id: BlobId, offset: int, size_bytes: int) -> bytes:
        span = self._begin_span("read replica")
        if not self._watch.uses_links:
            return self._read(span, blob_id, offset, size_bytes)
        with span:
            found = self._link.read(blob_id, offset, size_bytes, _trace_of(span)).result()
            return _whole_range(self.name, size_bytes, found)

    @override
    def read_first(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobHead | None:
        if self._watch.uses_links:
            try:
                with self._begin_span("read replica") as span, suppress(FileNotFoundError):
                    return self._link.read(blob_id, offset, size_bytes, _trace_of(span)).result()
            except DeviceUnavailableError:
                raise
            except DeviceError:
                pass  # The size request distinguishes a damaged range from an unusable replica.
            else:
                return None
        (found,) = self.sizes([blob_id])
        return None if found is None else BlobHead(found, b"")

    def _begin_span(self, name: str) -> Span:
        return begin_span(name, **{"rucket.node": self.name})

    def _read(self, span: Span, blob_id: BlobId, offset: int, size_bytes: int) -> bytes:
        with span:
            headers = {**span.headers, "range": f"bytes={offset}-{offset + size_bytes - 1}"}
            response = self._send_request("GET", f"/{blob_id.hex()}", headers=headers)
            if response.status == HTTPStatus.NOT_FOUND:
                raise FileNotFoundError(f"node {self.name} has no blob {blob_id.hex()}")
            if response.status != HTTPStatus.PARTIAL_CONTENT:
                raise self._refusal(response)
            data = response.body
            if len(data) != size_bytes or response.headers[CRC_HEADER] != str(crc32c(data)):
                raise DeviceError(f"a blob from node {self.name} was corrupted in transit")
            return data

    @override
    def read_soon(self, blob_id: BlobId, offset: int, size_bytes: int) -> PendingRead:
        span = self._begin_span("read replica")
        if self._watch.uses_links:
            found = self._link.read(blob_id, offset, size_bytes, _trace_of(span))
            found.add_done_callback(lambda it: span.end("failed" if it.exception() else ""))
            return _PendingRead(lambda s: _whole_range(self.name, size_bytes, found.result(s)))
        try:
            reading = self._readers.submit(partial(self._read, span, blob_id, offset, size_bytes))
        except RuntimeError:  # this client is being closed
            span.end("closed")
            reading = Future()
            reading.set_exception(self._unavailable())
        return _PendingRead(reading.result)

    @override
    def sizes(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        found: list[int | None] = []
        with self._begin_span("find replica") as span:
            for start in range(0, len(blob_ids), IDS_PER_REQUEST_MAX):
                some = blob_ids[start : start + IDS_PER_REQUEST_MAX]
                response = self._send_request("POST", "/sizes", b"".join(some), {**span.headers})
                if response.status != HTTPStatus.OK:
                    raise self._refusal(response)
                try:
                    found += decode_sizes(response.body, len(some))
                except MalformedMessageError as error:
                    raise DeviceError(
                        f"node {self.name} sent an invalid response: {error}"
                    ) from error
        return found

    @override
    def heads(self, blob_ids: Sequence[BlobId]) -> list[BlobHead | None]:
        found: list[BlobHead | None] = []
        for start in range(0, len(blob_ids), IDS_PER_REQUEST_MAX):
            some = blob_ids[start : start + IDS_PER_REQUEST_MAX]
            response = self._send_request("POST", "/heads", b"".join(some), timeout_s=DURABLE_S)
            if response.status == HTTPStatus.METHOD_NOT_ALLOWED:  # an earlier release
                found += map(self._read_head, some, self.sizes(some))
                continue
            if response.status != HTTPStatus.OK:
                raise self._refusal(response)
            try:
                heads = msgspec.msgpack.decode(response.body, type=list[BlobHead | None])
            except UNDECODABLE as error:
                raise DeviceError(f"node {self.name} sent invalid blob headers: {error}") from error
            if len(heads) != len(some):
                raise DeviceError(
                    f"node {self.name} sent {len(heads)} blob headers instead of {len(some)}"
                )
            found += heads
        return found

    @override
    def read_run(self, blob_ids: Sequence[BlobId]) -> Run:
        return self._request_bulk(
            "/run", b"".join(blob_ids), lambda body: decode_run(body, blob_ids)
        )

    @override
    def confirm_groups(self, digests: Sequence[GroupDigest]) -> list[int | None]:
        request = encode_digests(digests)
        return self._request_bulk(
            "/groups", request, lambda body: decode_confirmations(body, digests)
        )

    def _request_bulk(self, path: str, request: bytes, decode: Callable[[bytes], T]) -> T:
        """Sends a request for which the peer may have to read many blobs."""
        response = self._send_request("POST", path, request, timeout_s=DURABLE_S)
        if response.status != HTTPStatus.OK:
            raise self._refusal(response)
        try:
            return decode(response.body)
        except MalformedMessageError as error:
            raise DeviceError(f"node {self.name} sent an invalid response: {error}") from error

    def _read_head(self, blob_id: BlobId, size_bytes: int | None) -> BlobHead | None:
        if size_bytes is None:
            return None
        head_size_bytes = min(size_bytes, HEAD_SIZE_BYTES)
        try:
            return BlobHead(
                size_bytes, self.read(blob_id, 0, head_size_bytes) if size_bytes else b""
            )
        except DeviceUnavailableError:
            raise
        except (DeviceError, FileNotFoundError):
            return None

    @override
    def report(self) -> NodeReport | None:
        response = self._send_request("GET", "/report")
        if response.status == HTTPStatus.NOT_FOUND:  # an earlier release
            return None
        if response.status != HTTPStatus.OK:
            raise self._refusal(response)
        try:
            return msgspec.json.decode(response.body, type=NodeReport)
        except UNDECODABLE as error:
            raise DeviceError(f"node {self.name} sent an invalid report: {error}") from error

    @override
    def watermark_hlc(self) -> int:
        return int(self._numbers("/floor", NUMBER)[0])

    @override
    def work(self) -> NodeWork:
        return NodeWork(*self._numbers("/work", WORK))

    @override
    def room(self) -> DiskUsage:
        return DiskUsage(*self._numbers("/room", ROOM))

    def _numbers(self, path: str, numbers: Struct) -> tuple[Any, ...]:
        response = self._send_request("GET", path)
        if response.status != HTTPStatus.OK or len(response.body) != numbers.size:
            raise self._refusal(response)
        return numbers.unpack(response.body)

    @override
    def log(self, after: int) -> Sequence[LogEntry]:
        response = self._send_request("GET", f"/log/{after}", timeout_s=DURABLE_S)
        if response.status != HTTPStatus.OK:
            raise self._refusal(response)
        try:
            entries = msgspec.msgpack.decode(response.body, type=list[LogEntry])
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
                return msgspec.json.decode(response.body, type=tuple[JobStatus, ...])
        except UNDECODABLE as error:
            raise DeviceError(f"node {self.name} sent an invalid job status") from error
        raise self._refusal(response)

    @override
    def monitoring(self, query: str) -> bytes | None:
        response = self._send_request("GET", f"/monitoring/{query}")
        if response.status == HTTPStatus.NOT_FOUND:  # an earlier release
            return None
        if response.status != HTTPStatus.OK:
            raise self._refusal(response)
        return bytes(response.body)

    # --- background operations

    def submit(self, work: Callable[[], None]) -> bool:
        """Runs `work`, which must not raise, on a thread.

        Returns False if the client is closing.
        """
        try:
            self._threads.submit(work)
        except RuntimeError:
            return False
        return True

    @override
    def delete_soon(self, blob_ids: Sequence[BlobId]) -> None:
        """Queues blobs for deletion on the peer.

        If the peer is unreachable, the request is dropped, and the peer later removes the blobs as
        orphans.
        """
        with self.changed:
            if self._is_unreachable or len(self._doomed) > PENDING_DELETES_MAX:
                return
            self._doomed.extend(blob_ids)
            starts, self._is_deleting = not self._is_deleting, True
        if starts:
            self.submit(self._delete)

    def _delete(self) -> None:
        while True:
            with self.changed:
                count = min(len(self._doomed), IDS_PER_REQUEST_MAX)
                some = [self._doomed.popleft() for _ in range(count)]
                if not some:
                    self._is_deleting = False
                    return
            try:
                response = self._send_request(
                    "POST", "/delete", b"".join(some), timeout_s=DURABLE_S
                )
                if response.status != HTTPStatus.OK:
                    raise self._refusal(response)
            except DeviceError as error:
                _logger.info(
                    "failed to delete %d blobs, which will be removed later as orphans: %s",
                    count,
                    error,
                )

    @override
    def send_batch(
        self, batch: bytes, ended: Callable[[bool], None], may_skip: Callable[[], bool] = never
    ) -> None:
        span = self._begin_span("send replicas")
        ended = _ending(span, ended)
        if self._watch.uses_links:
            self._link.send_batch(batch, ended, may_skip, _trace_of(span))
            return
        if not self.wait_for_space(lambda: False):
            ended(False)  # noqa: FBT003 - a port calls it
            return
        self.count(len(batch))

        def send() -> None:
            is_taken = False
            try:
                response = self._send_request(
                    "POST", "/batch", batch, {**span.headers}, timeout_s=DURABLE_S
                )
                is_taken = response.status == HTTPStatus.OK
                if not is_taken:
                    _logger.warning("failed to send replicas: %s", self._refusal(response))
            except DeviceUnavailableError as error:
                _logger.debug("failed to send replicas: %s", error)
            finally:
                self.count(-len(batch))
                ended(is_taken)

        if not self.submit(send):
            self.count(-len(batch))
            ended(False)  # noqa: FBT003 - a port calls it

    @override
    def send(
        self,
        blob_id: BlobId,
        size_bytes: int | None,
        ended: Callable[[bool], None],
        may_skip: Callable[[], bool] = never,
    ) -> ReplicaUpload:
        span = self._begin_span("send replica")
        if self._watch.uses_links:
            ended = _ending(span, ended)
            return self._link.send(blob_id, size_bytes, ended, may_skip, _trace_of(span))
        return _Upload(self, blob_id, size_bytes, _ending(span, ended), span.headers)

    def wait_for_space(self, is_enough: Callable[[], bool]) -> bool:
        """Waits until the send queue has space or the `is_enough` callback returns True.

        Returns whether the peer is reachable.

        The wait is bounded, because every queued item is sent or abandoned within a timeout.
        """
        with self.changed:
            while (
                not self._is_unreachable
                and not is_enough()
                and self.waiting_bytes >= WAITING_BYTES_MAX
            ):
                self.changed.wait()
            return not self._is_unreachable

    def count(self, size_bytes: int) -> None:
        """Adjusts the number of bytes that are queued for sending."""
        with self.changed:
            self.waiting_bytes += size_bytes
            if size_bytes < 0:
                self.changed.notify_all()


def _trace_of(span: Span) -> str:
    return span.headers.get("traceparent", "")


def _whole_range(name: str, size_bytes: int, found: BlobHead) -> bytes:
    if len(found.data) != size_bytes:
        raise DeviceError(f"the blob on node {name} has only {found.size_bytes} bytes")
    return found.data


def _ending(span: Span, ended: Callable[[bool], None]) -> Callable[[bool], None]:
    """Wraps a completion callback so that it also ends the tracing span."""
    if span is NO_SPAN:
        return ended

    def end(has_it: bool) -> None:  # noqa: FBT001 - a port calls it
        span.end("" if has_it else "refused")
        ended(has_it)

    return end


class _PendingRead(PendingRead):
    """A read in progress. `result` raises TimeoutError if it has not ended in the given time."""

    def __init__(self, result: Callable[[float], bytes]) -> None:
        self._result = result

    @override
    def wait(self, seconds: float) -> bytes | None:
        try:
            return self._result(seconds)
        except TimeoutError:
            return None


class _Upload(ReplicaUpload):
    """A blob upload in progress.

    The upload owns its connection until it ends. It occupies a thread only while it has data to
    send, so slow S3 clients do not tie up threads.
    """

    def __init__(
        self,
        client: ReplicaClient,
        blob_id: BlobId,
        size_bytes: int | None,
        ended: Callable[[bool], None],
        trace: Mapping[str, str],
    ) -> None:
        self._client = client
        self._blob_id = blob_id
        self._size_bytes = size_bytes
        self._ended = ended
        self._trace = trace
        self._pieces: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._is_running = False
        self._has_all = False
        self._is_over = False
        self._connection: Connection | None = None
        self._crc = 0
        self._sent_bytes = 0

    @override
    def write(self, piece: bytes) -> None:
        client = self._client
        client.wait_for_space(lambda: self._is_over)
        with client.changed:
            while not self._is_over and self._waiting_bytes >= UPLOAD_WAITING_BYTES_MAX:
                client.changed.wait()
            if self._is_over:
                return
            self._pieces.append(piece)
            self._waiting_bytes += len(piece)
            client.waiting_bytes += len(piece)
        self._go_on()

    @override
    def finish(self) -> None:
        with self._client.changed:
            self._has_all = True
        self._go_on()

    @override
    def abort(self) -> None:
        if not self._has_all:
            self._end(has_it=False)

    def _go_on(self) -> None:
        with self._client.changed:
            if self._is_running or self._is_over:
                return
            self._is_running = True
        if not self._client.submit(self._send):
            self._end(has_it=False)

    def _end(self, *, has_it: bool) -> None:
        """Ends the upload exactly once. May be called from any thread."""
        client = self._client
        with client.changed:
            if self._is_over:
                return
            self._is_over = True
            client.waiting_bytes -= self._waiting_bytes
            self._waiting_bytes = 0
            self._pieces.clear()
            client.changed.notify_all()
            connection = None if self._is_running else self._connection
        if connection is not None:
            connection.close()
        self._ended(has_it)

    def _send(self) -> None:
        """Sends the queued chunks."""
        try:
            while self._send_next():
                pass
        except (*_FAILURES, DeviceError) as error:
            _logger.debug("failed to send a replica to node %s: %s", self._client.name, error)
            self._end(has_it=False)
        finally:
            if self._is_over and self._connection is not None:
                self._connection.close()

    def _send_next(self) -> bool:
        """Sends the next chunk or the end of the blob.

        Returns False if there is nothing to send.
        """
        client = self._client
        with client.changed:
            piece = self._pieces.popleft() if self._pieces else b""
            if self._is_over or not (piece or self._has_all):
                self._is_running = False
                return False
        connection = self._connection
        if connection is None:
            connection = self._connection = client.connect(DURABLE_S)
            self._send_head(connection)
        elif client.is_unreachable:  # the peer may have gone down while the upload was idle
            raise DeviceError("the node is not responding")
        client.begin(connection)
        try:
            if piece:
                self._crc = crc32c(piece, self._crc)
                self._sent_bytes += len(piece)
                self._send_bytes(connection, piece)
            else:
                self._send_end(connection)
        finally:
            client.end(connection)
        if not piece:
            self._connection = None
            client.release(connection)
            self._end(has_it=True)
        with client.changed:
            if not self._is_over:
                self._waiting_bytes -= len(piece)
                client.waiting_bytes -= len(piece)
                client.changed.notify_all()
        return True

    def _send_head(self, connection: Connection) -> None:
        connection.putrequest("PUT", f"{PATH}/{self._blob_id.hex()}", skip_accept_encoding=True)
        if self._size_bytes is None:
            connection.putheader("transfer-encoding", "chunked")
        else:
            connection.putheader("content-length", str(self._size_bytes + CRC.size))
        for name, value in self._trace.items():
            connection.putheader(name, value)
        connection.endheaders()

    def _send_bytes(self, connection: Connection, data: bytes) -> None:
        with connection.corked(len(data)):
            if self._size_bytes is None:
                connection.send(b"%x\r\n" % len(data))
                connection.send(data)
                connection.send(b"\r\n")
            else:
                connection.send(data)

    def _send_end(self, connection: Connection) -> None:
        self._send_bytes(connection, CRC.pack(self._crc))
        if self._size_bytes is None:
            connection.send(b"0\r\n\r\n")
        connection.sock.settimeout(DURABLE_S + self._sent_bytes / SYNCED_BYTES_PER_S_MIN)
        response = connection.getresponse()
        data = response.read(READ_SIZE_BYTES_MAX)
        if response.status != HTTPStatus.OK:
            reason = data[:200].decode(errors="replace")
            raise DeviceError(f"the node responded with status {response.status}: {reason}")
