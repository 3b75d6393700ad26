"""A process's blob link to a peer: writes, reads and heartbeats on one persistent connection.

::

    any thread          waits for space in its lane's window, then posts the request
    the dialer's thread sends requests, handles replies, reconnects and enforces timeouts

The link connects on demand. If the connection breaks, batches and reads are repeated once on a new
connection, and uploads fail. `rucket.wire.internode.link_server` is the server.
"""

from __future__ import annotations

import itertools
import logging
import math
import threading
from collections import deque
from concurrent.futures import Future
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, override

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import DeviceError, DeviceUnavailableError
from rucket.model.messages.link_frames import Lane
from rucket.model.messages.link_messages import (
    CALL_COST_BYTES,
    WINDOW_BYTES,
    CancelUpload,
    Ping,
    Read,
    Status,
    StoreBatch,
    StorePiece,
    encode_header,
    lane_of_read,
)
from rucket.net.cluster.link_session import Call, LinkSession
from rucket.ports.blob_streams import StoredBytes
from rucket.ports.replicas import BlobHead, ReplicaUpload

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.model.messages.link_messages import Reply
    from rucket.model.names import BlobId
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.ports.duplex import Dialer


CHUNK_SIZE_BYTES_MAX: Final = 1536 * 1024
UPLOAD_WINDOW_BYTES: Final = 4 * 1024 * 1024
"""The maximum number of unacknowledged bytes for a single upload. The limit prevents one upload
from monopolizing its lane.
"""

LAG_S: Final = 1.0
"""If the flow control window is full, a writer may skip a peer whose oldest unacknowledged write is
at least this old.
"""

SYNC_TIMEOUT_S: Final = 30.0
"""How long a peer may take to sync a blob to disk. Unresponsive peers are detected separately."""

SPACE_WAIT_S_MAX: Final = 30.0
READ_STALL_S_MAX: Final = 2.0
"""Reads fail if no data arrives for this long, so that another replica can be tried."""

QUEUED_READS_MAX: Final = 4096

_LAG_REPORT_INTERVAL_S: Final = 60.0

_logger = logging.getLogger(__name__)


class PeerState(Protocol):
    """The failure detector for the peer at the other end of a link."""

    name: str

    @property
    def is_unreachable(self) -> bool:
        """Whether the peer is down."""
        ...

    def mark_down(self, error: Exception) -> None:
        """Marks the peer as down, unless the error is only a timeout."""
        ...


class PeerLink:
    """The link to a peer. Thread-safe.

    Args:
        sibling: another link to the same peer, whose flow control for writes this link shares.
    """

    def __init__(
        self, peer: PeerState, dialer: Dialer, clock: Clock, sibling: PeerLink | None = None
    ) -> None:
        self._peer = peer
        self._dialer = dialer
        self._clock = clock
        self._numbers: Iterator[int] = sibling._numbers if sibling else itertools.count(1)  # noqa: SLF001
        self._windows: _WriteWindows = sibling._windows if sibling else _WriteWindows(peer, clock)  # noqa: SLF001
        self._is_closed = False
        # Only the dialer's thread modifies the remaining attributes.
        self._sessions: tuple[LinkSession, ...] = ()
        self._reads: dict[int, Callable[[StoredBytes | Exception], None]] = {}
        self._queued_reads: dict[Lane, deque[tuple[Call, int]]] = {lane: deque() for lane in Lane}
        self._reading_bytes = dict.fromkeys(Lane, 0)

    @property
    def backlog_s(self) -> float:
        """See `BlobPeer.backlog_s`."""
        return self._windows.backlog_s

    @property
    def queued_bytes(self) -> int:
        """The total size of all unacknowledged writes, including the overhead per request."""
        return sum(self._windows.used_bytes.values())

    @property
    def stalled_s(self) -> float:
        """How long requests have been waiting without receiving any data from the peer."""
        return max((session.stalled_s for session in self._sessions), default=0.0)

    @property
    def connecting_s(self) -> float:
        """How long a handshake has been waiting for the peer."""
        return max((session.connecting_s for session in self._sessions), default=0.0)

    @property
    def heard_s(self) -> float:
        """When the peer last sent anything on one of the open connections."""
        return max((session.heard_s for session in self._sessions), default=-math.inf)

    def check(self) -> None:
        """Enforces the timeouts. Call this about twice per second."""
        if self._sessions:
            self._dialer.post(self._check)
            self._windows.wake()

    def reset(self) -> None:
        """Fails all requests in progress and closes the connection. Does not block."""
        if self._sessions:
            self._dialer.post(self._reset)
        self._windows.wake()

    def close(self, timeout_s: float) -> None:
        """Waits up to `timeout_s` for the writes in progress, then fails all other requests."""
        self._windows.wait_until_empty(timeout_s)
        self._is_closed = True
        self._dialer.post(self._reset)

    # --- connections

    def _check(self) -> None:
        if self.stalled_s > READ_STALL_S_MAX:
            # The calls keep their share of the window until they are answered or aborted.
            for number in list(self._reads):
                self._complete_read(number, self._unavailable())
        for session in self._sessions:
            session.check()

    def _reset(self) -> None:
        queued = [each for reads in self._queued_reads.values() for each in reads]
        for reads in self._queued_reads.values():
            reads.clear()
        for call, cost_bytes in queued:
            self._reading_bytes[lane_of_read(cost_bytes - CALL_COST_BYTES)] += cost_bytes
            call.fail()
        for session in self._sessions:
            session.abort(may_retry=False)

    def _session(self) -> LinkSession | None:
        """Returns the session for new requests, or None if the peer is down."""
        if self._is_closed or self._peer.is_unreachable:
            return None
        if self._sessions and self._sessions[-1].accepts_calls:
            return self._sessions[-1]
        session = LinkSession(self._clock, self._on_session_lost)
        self._sessions += (session,)
        self._dialer.dial(session, partial(self._dial_failed, session))
        return session

    def _dial_failed(self, session: LinkSession, error: Exception) -> None:
        if isinstance(error, DeviceError):
            _logger.warning(
                "node %s refused the connection for blob transfers: %s", self._peer.name, error
            )
        elif not session.is_closed:
            self._peer.mark_down(error)
        session.abort(may_retry=False)

    def _on_session_lost(self, session: LinkSession, calls: list[Call]) -> None:
        self._sessions = tuple(each for each in self._sessions if each is not session)
        for call in calls:
            if call.may_retry:
                call.may_retry = False
                self._start(call)
            else:
                call.fail()

    def _start(self, call: Call) -> None:
        session = self._session()
        if session is None:
            call.fail()
        else:
            session.call(call)

    def _unavailable(self) -> DeviceUnavailableError:
        return DeviceUnavailableError(f"node {self._peer.name} is not responding")

    def _peer_error(self, body: memoryview) -> DeviceError:
        reason = str(body, errors="replace")
        return DeviceError(f"node {self._peer.name} responded with an error: {reason}")

    # --- requests

    def ping(self, on_response: Callable[[int | None], None]) -> None:
        """Sends a heartbeat, and calls `on_response` if the peer responds.

        The argument is the peer's free space, or None if the peer has not measured it.
        """

        def on_done(reply: Reply | None, _: memoryview) -> None:
            if reply is not None:
                on_response(reply.size_bytes - 1 if reply.size_bytes else None)

        number = next(self._numbers)
        call = Call(number, Lane.CONTROL, encode_header(Ping(number)), (), on_done, may_retry=True)
        self._dialer.post(partial(self._start, call))

    def read(self, blob_id: BlobId, offset: int, size_bytes: int, trace: str) -> Future[BlobHead]:
        """Requests the size of a blob and a range of its bytes.

        The range is truncated at the end of the blob.

        The future completes within a bounded time, and raises the same errors as `BlobPeer.read`.
        """
        request = Read(next(self._numbers), blob_id, offset, size_bytes, trace)
        result: Future[BlobHead] = Future()

        def on_done(outcome: StoredBytes | Exception) -> None:
            if isinstance(outcome, Exception):
                result.set_exception(outcome)
            else:
                result.set_result(BlobHead(outcome.size_bytes, bytes(outcome.data)))

        self._dialer.post(partial(self._queue_read, request, on_done))
        return result

    def read_view(
        self,
        blob_id: BlobId,
        offset: int,
        size_bytes: int,
        on_done: Callable[[StoredBytes | Exception], None],
        trace: str,
        *,
        is_streamed: bool,
    ) -> None:
        """Like `read`, but does not copy the data. See `Read` for `is_streamed`.

        `on_done` is called once, on the dialer's thread.
        """
        request = Read(next(self._numbers), blob_id, offset, size_bytes, trace, is_streamed)
        self._dialer.post(partial(self._queue_read, request, on_done))

    def read_fragment(
        self,
        blob_id: BlobId,
        offset: int,
        size_bytes: int,
        on_done: Callable[[StoredBytes | Exception], None],
        trace: str = "",
    ) -> None:
        """See `FragmentSource.read_fragment`. Call this only on the dialer's thread."""
        request = Read(next(self._numbers), blob_id, offset, size_bytes, trace, is_streamed=True)
        self._queue_read(request, on_done)

    def _queue_read(
        self, request: Read, on_done: Callable[[StoredBytes | Exception], None]
    ) -> None:
        lane, cost_bytes = lane_of_read(request.size_bytes), request.size_bytes + CALL_COST_BYTES
        if len(self._queued_reads[lane]) >= QUEUED_READS_MAX:
            on_done(self._unavailable())
            return

        def on_reply(reply: Reply | None, body: memoryview) -> None:
            self._complete_read(request.call, self._outcome(request, reply, body))
            self._reading_bytes[lane] -= cost_bytes
            if self._queued_reads[lane]:
                self._dialer.post(partial(self._start_reads, lane))

        self._reads[request.call] = on_done
        header = encode_header(request)
        call = Call(request.call, Lane.CONTROL, header, (), on_reply, may_retry=True)
        self._queued_reads[lane].append((call, cost_bytes))
        self._start_reads(lane)

    def _start_reads(self, lane: Lane) -> None:
        queued = self._queued_reads[lane]
        while queued and self._reading_bytes[lane] < WINDOW_BYTES:
            call, cost_bytes = queued.popleft()
            self._reading_bytes[lane] += cost_bytes
            self._start(call)

    def _outcome(
        self, request: Read, reply: Reply | None, body: memoryview
    ) -> StoredBytes | Exception:
        if reply is None or reply.status is Status.TIMED_OUT:
            return self._unavailable()
        if reply.status is Status.MISSING:
            return FileNotFoundError(f"node {self._peer.name} has no blob {request.blob_id.hex()}")
        if reply.status is not Status.OK:
            return self._peer_error(body)
        expected_bytes = max(0, min(request.size_bytes, reply.size_bytes - request.offset))
        if len(body) != expected_bytes or (reply.crc is not None and reply.crc != crc32c(body)):
            return DeviceError(f"a blob from node {self._peer.name} was corrupted in transit")
        return StoredBytes(reply.size_bytes, body, reply.piece)

    def _complete_read(self, number: int, outcome: StoredBytes | Exception) -> None:
        on_done = self._reads.pop(number, None)
        if on_done is not None:  # Otherwise, the read has already timed out.
            on_done(outcome)

    def send_batch(
        self,
        batch: bytes,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool],
        trace: str,
    ) -> None:
        """See `BlobPeer.send_batch`."""
        number, cost_bytes = next(self._numbers), len(batch) + CALL_COST_BYTES
        windows = self._windows
        with windows.changed:
            has_space = windows.wait_for_space(Lane.SMALL, may_skip)
            if has_space:
                windows.add(Lane.SMALL, number, cost_bytes)
        if not has_space:
            on_done(False)  # noqa: FBT003 - a port calls it
            return

        def on_reply(reply: Reply | None, body: memoryview) -> None:
            windows.remove(Lane.SMALL, number, cost_bytes)
            if reply is not None and reply.status is not Status.OK:
                _logger.warning("failed to send replicas: %s", self._peer_error(body))
            on_done(reply is not None and reply.status is Status.OK)

        header = encode_header(StoreBatch(number, trace))
        call = Call(number, Lane.SMALL, header, (batch,), on_reply, may_retry=True)
        self._dialer.post(partial(self._start, call))

    def send(
        self,
        blob_id: BlobId,
        size_bytes: int | None,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool],
        trace: str,
    ) -> ReplicaUpload:
        """See `BlobPeer.send`."""
        ports = _UploadPorts(self._windows, self._numbers, self._dialer, self._session)
        return _Upload(ports, blob_id, size_bytes, on_done, may_skip, trace)


class _WriteWindows:
    """Limits the total size of the unacknowledged writes in each lane.

    Attributes:
        changed: guards this object and the state of the link's uploads. Its lock is reentrant.
    """

    def __init__(self, peer: PeerState, clock: Clock) -> None:
        self.changed = threading.Condition()
        self.used_bytes = dict.fromkeys(Lane, 0)
        self._peer = peer
        self._clock = clock
        self._started_s: dict[int, float] = {}
        self._oldest_s: float | None = None
        self._next_warning_s = clock.monotonic_s()

    @property
    def backlog_s(self) -> float:
        """The age of the oldest unacknowledged write.

        This property does not take the lock, because other threads read it while they hold the lock
        for a different link.
        """
        oldest_s = self._oldest_s
        return 0.0 if oldest_s is None else self._clock.monotonic_s() - oldest_s

    def wait_for_space(
        self, lane: Lane, may_skip: Callable[[], bool], upload: _Upload | None = None
    ) -> bool:
        """Returns whether a write may be sent. The caller must hold `changed`."""
        deadline_s = self._clock.monotonic_s() + SPACE_WAIT_S_MAX
        while not (self._peer.is_unreachable or (upload is not None and upload.is_done)):
            is_within_upload_window = (
                upload is None or upload.unacknowledged_bytes < UPLOAD_WINDOW_BYTES
            )
            if is_within_upload_window and self.used_bytes[lane] < WINDOW_BYTES:
                return True
            if self._clock.monotonic_s() > deadline_s or (self.backlog_s >= LAG_S and may_skip()):
                self._report_lag()
                break
            self.changed.wait(LAG_S)
        return False

    def _report_lag(self) -> None:
        now_s = self._clock.monotonic_s()
        if now_s >= self._next_warning_s:
            self._next_warning_s = now_s + _LAG_REPORT_INTERVAL_S
            _logger.warning(
                "node %s has not confirmed a write for %.1f s. Check that node's disks and "
                "network. If the node falls too far behind, new writes will skip it until it "
                "catches up. Background repair will add the missing replicas",
                self._peer.name,
                self.backlog_s,
            )

    def add(self, lane: Lane, number: int, cost_bytes: int, *, is_timed: bool = True) -> None:
        """Charges a write to its lane's flow control window. The caller must hold `changed`."""
        self.used_bytes[lane] += cost_bytes
        if is_timed:
            self._started_s[number] = self._clock.monotonic_s()
            self._oldest_s = next(iter(self._started_s.values()))

    def remove(self, lane: Lane, number: int, cost_bytes: int) -> None:
        """Releases a write's space in the flow control window, and wakes waiting writers."""
        with self.changed:
            self.used_bytes[lane] -= cost_bytes
            self._started_s.pop(number, None)
            self._oldest_s = next(iter(self._started_s.values()), None)
            self.changed.notify_all()

    def wake(self) -> None:
        """Wakes all waiting writers so that they recheck whether they can proceed."""
        with self.changed:
            self.changed.notify_all()

    def wait_until_empty(self, timeout_s: float) -> None:
        """Waits up to `timeout_s` for all outstanding writes to complete."""
        with self.changed:
            self.changed.wait_for(lambda: not self._started_s, timeout_s)


class _UploadPorts(NamedTuple):
    """The resources shared by all uploads on a link."""

    windows: _WriteWindows
    numbers: Iterator[int]
    dialer: Dialer
    session: Callable[[], LinkSession | None]


class _Upload(ReplicaUpload):
    """A blob upload in progress. All its chunks use the same connection."""

    def __init__(
        self,
        ports: _UploadPorts,
        blob_id: BlobId,
        size_bytes: int | None,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool],
        trace: str,
    ) -> None:
        self.is_done = False
        self.unacknowledged_bytes = 0
        self._ports = ports
        self._windows = ports.windows
        self._blob_id = blob_id
        self._size_bytes = size_bytes
        self._on_done = on_done
        self._may_skip = may_skip
        self._trace = trace
        is_medium = size_bytes is not None and size_bytes <= CHUNK_SIZE_BYTES_MAX
        self._lane = Lane.MEDIUM if is_medium else Lane.BULK
        self._number = 0
        self._crc = 0
        self._is_finished = False
        self._session: LinkSession | None = None

    @override
    def write(self, chunk: bytes) -> None:
        view = memoryview(chunk)
        for start in range(0, len(view), CHUNK_SIZE_BYTES_MAX):
            self.write_parts((view[start : start + CHUNK_SIZE_BYTES_MAX],))

    @override
    def write_parts(self, parts: Sequence[Buffer]) -> None:
        windows, size_bytes = self._windows, sum(map(len, parts))
        if size_bytes > CHUNK_SIZE_BYTES_MAX:
            self.write(b"".join(parts))
            return
        for part in parts:
            self._crc = crc32c(part, self._crc)
        with windows.changed:
            has_space = windows.wait_for_space(self._lane, self._may_skip, self)
            call = self._new_call(parts, size_bytes, None) if has_space else None
        if call is None:
            self._end(is_stored=False)
        else:
            self._ports.dialer.post(partial(self._start, call))

    @override
    def finish(self) -> None:
        with self._windows.changed:
            if self.is_done or self._is_finished:
                return
            self._is_finished = True
            call = self._new_call((), 0, self._crc)
        self._ports.dialer.post(partial(self._start, call))

    @override
    def abort(self) -> None:
        if not self._is_finished:
            self._end(is_stored=False)

    def _new_call(self, data: Sequence[Buffer], size_bytes: int, crc: int | None) -> Call:
        """Creates the request for a chunk. The caller must hold the flow control lock."""
        windows, lane = self._windows, self._lane
        number, cost_bytes = next(self._ports.numbers), size_bytes + CALL_COST_BYTES
        self._number = self._number or number
        # Deferring a whole blob lets the peer write and sync it in a single step. Deferred chunks
        # wait for their writers, so they must never fill the window that other writers wait for.
        is_whole_blob = crc is None and size_bytes == self._size_bytes
        is_deferred = is_whole_blob and windows.used_bytes[lane] < WINDOW_BYTES // 2
        windows.add(lane, number, cost_bytes, is_timed=not is_deferred)
        self.unacknowledged_bytes += cost_bytes

        def on_reply(reply: Reply | None, body: memoryview) -> None:
            with windows.changed:
                self.unacknowledged_bytes -= cost_bytes
                windows.remove(lane, number, cost_bytes)
            if reply is None or reply.status is not Status.OK:
                _logger.debug("failed to send a replica: %s", str(body, errors="replace"))
                self._end(is_stored=False)
            elif crc is not None:
                self._end(is_stored=True)

        chunk = StorePiece(
            number, self._number, self._blob_id, self._size_bytes, is_deferred, crc, self._trace
        )
        return Call(number, lane, encode_header(chunk), data, on_reply)

    def _start(self, call: Call) -> None:
        if call.number == self._number and not self.is_done:
            self._session = self._ports.session()
            if self._session is not None:
                self._session.uploads[self._number] = partial(self._end, is_stored=False)
        if self.is_done or self._session is None or self._session.is_closed:
            call.fail()
        else:
            self._session.call(call)

    def _end(self, *, is_stored: bool) -> None:
        """Ends the upload exactly once. May be called from any thread."""
        with self._windows.changed:
            if self.is_done:
                return
            self.is_done = True
            self._windows.changed.notify_all()
        if is_stored:  # Only a reply reports success, so this is the dialer's thread.
            self._leave_session(should_cancel=False)
        elif self._number:
            self._ports.dialer.post(partial(self._leave_session, should_cancel=True))
        self._on_done(is_stored)

    def _leave_session(self, *, should_cancel: bool) -> None:
        session = self._session
        if session is None or self._number not in session.uploads:
            return
        del session.uploads[self._number]
        if should_cancel:
            session.notify(self._lane, CancelUpload(self._number))
