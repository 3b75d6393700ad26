"""Implements the `BlobPeer` port. The servers are in `rucket.wire.internode`.

::

    writes, reads       use the blob link (`link_client`). Uploads, streamed reads and all large
                        transfers use bulk connections (`bulk_dialer`).
    queries             are HTTPS requests (`peer_queries`)
    deletions           wait in a bounded queue (`deletion_queue`)
    failures            are detected by a watchdog and by heartbeats (`peer_liveness`)
"""

from __future__ import annotations

import threading
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, override

from rucket.model.algorithms.health import Health
from rucket.model.errors import DeviceError, DeviceUnavailableError
from rucket.model.messages.link_messages import SMALL_TRANSFER_BYTES_MAX
from rucket.model.messages.node_space import AMPLE_BYTES
from rucket.net.cluster.bulk_dialer import BulkDialer
from rucket.net.cluster.deletion_queue import DeletionQueue
from rucket.net.cluster.direct_uploads import STALL_S, DirectUploads, Fragment
from rucket.net.cluster.link_client import SYNC_TIMEOUT_S, PeerLink
from rucket.net.cluster.link_dialer import TlsDialer
from rucket.net.cluster.link_loops import MainLoop
from rucket.net.cluster.peer_liveness import PeerLiveness
from rucket.net.cluster.peer_queries import PeerQueries
from rucket.net.cluster.peer_watch import PeerMonitor
from rucket.ports.replicas import (
    BlobHead,
    PendingRead,
    ReplicaUpload,
    never_skip,
)
from rucket.ports.spans import NO_SPAN

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.net.clients.http_client import HttpClient
    from rucket.ports.blob_streams import StoredBytes
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.ports.spans import Span


class ReplicaClient(PeerQueries):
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
        liveness = PeerLiveness(
            name, client, clock, patience, is_waiting_for_cpu, self._record_space
        )
        super().__init__(liveness)
        self.space_bytes = AMPLE_BYTES
        self._direct = direct
        self._is_fragment_run = is_fragment_run
        self._deletions = DeletionQueue(name, self._delete)
        self._owns_watch = watch is None
        self._watch = watch or PeerMonitor()
        self._link = PeerLink(liveness, TlsDialer(self._watch.loop, client), clock)
        dialer = TlsDialer if is_tls_only else partial(BulkDialer, trusted_network=trusted_network)
        self._bulk_link = PeerLink(
            liveness, dialer(self._watch.next_bulk_loop(), client), clock, sibling=self._link
        )
        self._stream_link = PeerLink(liveness, dialer(MainLoop(), client), clock)
        liveness.links = self._link, self._bulk_link, self._stream_link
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
        self._deletions.close()
        self._watch.remove(self)
        self.liveness.close()
        if self._owns_watch:
            self._watch.close()

    # --- state of the peer

    @property
    @override
    def is_unreachable(self) -> bool:
        self.liveness.was_needed = True  # Calling its property would slow down every request.
        return self.liveness.is_down

    @property
    @override
    def backlog_s(self) -> float:
        if self._direct is not None:
            return max(self._link.backlog_s, self._direct.backlog_s)
        return self._link.backlog_s

    @property
    @override
    def is_unhealthy(self) -> bool:
        return self.liveness.health is not Health.HEALTHY

    @property
    def is_late(self) -> bool:
        """See `WatchedPeer.is_late`."""
        return self.liveness.is_late

    def check(self, reported: Health | None) -> Health:
        """See `WatchedPeer.check`."""
        if self._direct is not None:
            self._direct.check(is_reachable=not self.liveness.is_down)
        return self.liveness.check(reported)

    def suspend_heartbeats(self) -> None:
        """See `WatchedPeer.suspend_heartbeats`."""
        self.liveness.suspend_heartbeats()

    def _record_space(self, space_bytes: int) -> None:
        self.space_bytes = space_bytes

    # --- reads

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

    # --- writes

    @override
    def queue_delete(self, blob_ids: Sequence[BlobId]) -> None:
        if not self.liveness.is_down:
            self._deletions.add(blob_ids)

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
