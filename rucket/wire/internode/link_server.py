"""Serves the blob link (`rucket.model.messages.link_messages`) and bulk connections.

`rucket.net.cluster.link_client` is the client.

Requests on the same connection run concurrently, each in the thread pool for the device it uses.
Only the chunks of a single upload are written in order. The service never calls another node.
"""

from __future__ import annotations

import logging
from collections import deque
from functools import partial
from typing import TYPE_CHECKING, Final, override

from rucket.model.algorithms.health import HEARTBEAT_S
from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import OperatingError
from rucket.model.handled_errors import release_frames
from rucket.model.messages.bulk_handshake import BULK_PATH, decode_offer
from rucket.model.messages.link_frames import FrameReader, FrameWriter, Lane
from rucket.model.messages.link_messages import (
    CALL_COST_BYTES,
    FROM_CLIENT,
    LINK_PATH,
    PROTOCOL,
    WINDOW_BYTES,
    CancelUpload,
    Closing,
    KeepAlive,
    Ping,
    Read,
    Reply,
    Status,
    StoreBatch,
    StorePiece,
    decode_message,
    encode_header,
    lane_of_read,
)
from rucket.model.messages.replica_messages import MalformedMessageError, decode_batch
from rucket.model.names import BlobId
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT
from rucket.ports.duplex import UPGRADE, UPGRADE_TO_BULK, BulkHandler, ServingHandler
from rucket.ports.spans import NO_SPAN
from rucket.service.data.blocking_work import BlockingWork, clean_up
from rucket.wire.internode.replica_server import BLOB_SIZE_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Sequence

    from rucket.model.messages.link_messages import ClientMessage, ServerMessage
    from rucket.ports.asgi import Application, Message, Receive, Scope, Send
    from rucket.ports.blob_streams import FragmentSource, StoredBytes
    from rucket.ports.blobs import BlobReader, BlobWriter
    from rucket.ports.disk import Buffer
    from rucket.ports.duplex import Duplex
    from rucket.ports.replicas import ReplicaStore
    from rucket.ports.spans import Span
    from rucket.ports.tasks import Tasks

MEMORY_BYTES_MAX: Final = 128 * 1024 * 1024
"""The combined memory limit for all links. While it is exceeded, the server stops reading from
links that have requests in progress.
"""

LINK_BYTES_MAX: Final = 10 * WINDOW_BYTES
"""The memory limit for a single link. A client that observes flow control never reaches it."""

UPLOAD_COUNT_MAX: Final = 4096
READ_S_MAX: Final = 2.0
"""The timeout for a read. A slower read fails, so that the client can try another replica."""

KEEP_ALIVE_S: Final = 0.4
IDLE_S_MAX: Final = 120.0
"""The idle timeout of a link. A working client closes an unused link or sends a `KeepAlive` long
before this timeout expires.
"""

_PATH: Final = LINK_PATH.encode()
_BULK_PATH: Final = BULK_PATH.encode()
_UPGRADE_HEADER: Final = (b"upgrade", PROTOCOL.encode())
_REASON_SIZE_BYTES_MAX: Final = 500

_logger = logging.getLogger(__name__)


class LinkService:
    """The state shared by all links in a process.

    Args:
        tasks: a dedicated thread pool. See `ReplicaApp` for the reason.
        begin_span: starts a trace span for a request, as a child of the given remote span.
        fragments: serves streamed reads. If None, they are served as ordinary reads.
        measure_space: returns the free space to report in heartbeats. This call blocks.
        memory_bytes_max: replaces `MEMORY_BYTES_MAX`.
        trusted_network: see `BulkOffer`.
        is_tls_only: whether to decline bulk connections. Peers then open an ordinary link.

    Attributes:
        reserved_bytes: the memory that is reserved for the pending requests and the unsent
            replies of all links.
    """

    def __init__(
        self,
        store: ReplicaStore,
        tasks: Tasks,
        begin_span: Callable[[str], Span] = lambda _: NO_SPAN,
        fragments: FragmentSource | None = None,
        measure_space: Callable[[], int] | None = None,
        memory_bytes_max: int | None = None,
        trusted_network: bytes = b"",
        *,
        is_tls_only: bool = False,
    ) -> None:
        self._is_tls_only = is_tls_only
        self._trusted_network = trusted_network
        self.memory_bytes_max = memory_bytes_max or MEMORY_BYTES_MAX
        self._measure_space = measure_space
        self._is_measuring = False
        self._reported_space = 0
        self.fragments = fragments
        self.store = store
        self.tasks = tasks
        self.begin_span = begin_span
        self.reserved_bytes = 0

    def reported_space(self) -> int:
        """Returns the value for the reply to a `Ping`, and measures the space for the next reply.

        A heartbeat must not wait for a disk.
        """
        if self._measure_space is not None and not self._is_measuring:
            self._is_measuring = True
            self.tasks.spawn(self._update_space(self._measure_space), "measure space")
        return self._reported_space

    async def _update_space(self, measure: Callable[[], int]) -> None:
        try:
            self._reported_space = await self.tasks.run_blocking(measure) + 1
        except OperatingError:
            self._reported_space = 0
        else:  # Without writes, the heartbeats of all peers can share a measurement.
            await self.tasks.wait_while_quiet(HEARTBEAT_S)
        finally:
            self._is_measuring = False

    def wrap(self, application: Application) -> Application:
        """Wraps `application` to handle link upgrade requests. Other requests pass through."""

        async def route(scope: Scope, receive: Receive, send: Send) -> None:
            is_link = scope["raw_path"] == _PATH and _UPGRADE_HEADER in scope["headers"]
            if is_link and not scope[IS_OVER_CONNECTION_LIMIT]:
                await send({"type": UPGRADE, "protocol": PROTOCOL, "handler": ServedLink(self)})
            elif (upgrade := self._upgrade_to_bulk(scope)) is not None:
                await send(upgrade)
            else:
                await application(scope, receive, send)

        return route

    def _upgrade_to_bulk(self, scope: Scope) -> Message | None:
        """Returns the message that accepts a request for a bulk connection, or None to decline."""
        if scope["raw_path"] != _BULK_PATH or self._is_tls_only or scope[IS_OVER_CONNECTION_LIMIT]:
            return None
        try:
            offer = decode_offer(scope["headers"])
        except MalformedMessageError:
            return None
        return {
            "type": UPGRADE_TO_BULK,
            "offer": offer,
            "trusted_network": self._trusted_network,
            "handler": ServedLink(self),
        }


class ServedLink(ServingHandler, BulkHandler):
    """The server's side of a link."""

    def __init__(self, service: LinkService) -> None:
        self._service = service
        self._store = service.store
        self._tasks = service.tasks
        self._stream: Duplex
        self._reader = FrameReader()
        self._writer = FrameWriter()
        self._uploads: dict[int, _Upload] = {}
        self._streamed_reads = {Lane.SMALL: deque[Read](), Lane.BULK: deque[Read]()}
        self._streamed_count = 0  # The number of streamed reads that have not started.
        self._is_updating = self._is_bulk = False
        self._needs_crc = True
        self._reserved_bytes = self._unsent_bytes = 0
        self._task_count = 0
        self._is_stopping = self._is_closed = False
        self._has_received = self._needs_keep_alive = False
        self._has_sent = True
        self._received_s: float | None = None
        self._sent_s = 0.0

    # --- connection events

    @override
    def opened(self, stream: Duplex) -> None:
        self._stream = stream

    @override
    def opened_bulk(self, stream: Duplex, *, is_encrypted: bool) -> None:
        self._stream, self._is_bulk, self._needs_crc = stream, True, not is_encrypted

    @override
    def received(self, data: memoryview) -> None:
        self._receive(lambda: self._reader.feed(data))

    @override
    def received_messages(self, messages: Sequence[memoryview]) -> None:
        self._receive(lambda: messages)

    def _receive(self, read_messages: Callable[[], Sequence[Buffer]]) -> None:
        if self._is_closed:
            return
        self._has_received = self._needs_keep_alive = True
        try:
            for message in read_messages():
                self._handle(*decode_message(FROM_CLIENT, message))
        except MalformedMessageError as error:
            _logger.warning("closing a blob transfer connection after a protocol error: %s", error)
            self._abort()
        self._update()

    @override
    def writable(self) -> None:
        self._update()

    @override
    def closed(self) -> None:
        self._is_closed = True
        self._reader, self._writer = FrameReader(), FrameWriter()
        self._service.reserved_bytes -= self._unsent_bytes
        self._unsent_bytes = 0
        while self._streamed_count:
            self._next_streamed_read()
        for number in list(self._uploads):
            self._cancel(number)

    @override
    def check(self, now_s: float) -> None:
        if self._has_received or self._task_count or self._received_s is None:
            self._has_received, self._received_s = False, now_s
        elif now_s - self._received_s > IDLE_S_MAX:
            self._abort()
        is_busy = self._reserved_bytes or self._needs_keep_alive
        if self._has_sent or not is_busy or self._writer.queued_bytes:
            self._has_sent, self._sent_s = False, now_s
        elif now_s - self._sent_s >= KEEP_ALIVE_S:
            self._send(KeepAlive())
            self._update()

    @override
    def stop(self) -> None:
        self._is_stopping = True
        self._send(Closing())
        self._update()

    def _abort(self) -> None:
        self.closed()
        self._stream.abort()

    def _update(self) -> None:
        """Sends the queued frames, applies backpressure and completes a graceful stop."""
        if self._is_closed or self._is_updating:
            return
        stream = self._stream
        while (self._writer.queued_bytes or self._streamed_count) and stream.is_writable:
            if self._writer.queued_bytes:
                stream.write(self._writer.take_message() if self._is_bulk else self._writer.take())
            elif not self._start_streamed_read():
                break
        self._service.reserved_bytes += self._writer.queued_bytes - self._unsent_bytes
        self._unsent_bytes = self._writer.queued_bytes
        # A link without running work must be read, because only its next message can free memory.
        is_full = self._service.reserved_bytes > self._service.memory_bytes_max
        stream.set_reading(enabled=not (is_full and self._task_count))
        is_busy = self._task_count or self._uploads or self._writer.queued_bytes
        if self._is_stopping and not (is_busy or self._streamed_count):
            self._is_closed = True
            stream.close()

    # --- requests and replies

    def _handle(self, header: ClientMessage, body: memoryview) -> None:
        if self._reserved_bytes + self._writer.queued_bytes > LINK_BYTES_MAX:
            raise MalformedMessageError("the client has exceeded its flow control window")
        match header:
            case StoreBatch():
                self._reserve(len(body))
                self._spawn(self._store_batch(header, body))
            case StorePiece():
                self._reserve(len(body))
                self._add_chunk(header, body)
            case Read(is_streamed=True) if self._service.fragments is not None:
                self._reserve(0)
                self._streamed_count += 1
                self._streamed_reads[lane_of_read(header.size_bytes)].append(header)
            case Read():
                self._reserve(header.size_bytes)
                self._read(header)
            case CancelUpload():
                self._cancel(header.upload)
            case Ping():
                self._send(Reply(header.call, size_bytes=self._service.reported_space()))
            case KeepAlive():
                self._needs_keep_alive = False

    def _reserve(self, size_bytes: int) -> None:
        self._reserved_bytes += size_bytes + CALL_COST_BYTES
        self._service.reserved_bytes += size_bytes + CALL_COST_BYTES

    def _release(self, size_bytes: int) -> None:
        self._reserved_bytes -= size_bytes + CALL_COST_BYTES
        self._service.reserved_bytes -= size_bytes + CALL_COST_BYTES

    def _spawn(self, work: Coroutine[None, None, None]) -> None:
        async def run() -> None:
            try:
                await work
            finally:
                self._task_count -= 1
            self._update()

        self._task_count += 1
        self._tasks.spawn(run(), "serve link request")

    def _send(self, header: ServerMessage, body: Buffer = b"", lane: Lane = Lane.CONTROL) -> None:
        if not self._is_closed:
            self._has_sent, self._needs_keep_alive = True, False
            self._writer.add(lane, (encode_header(header), body))

    def _reply(self, call: int, size_bytes: int, error: Exception | None) -> None:
        """Sends a reply that contains no data, and releases the memory that was reserved for the
        request.
        """
        self._release(size_bytes)
        if error is None:
            self._send(Reply(call))
            return
        status = Status.FAILED
        if isinstance(error, FileNotFoundError):
            status = Status.MISSING
        elif isinstance(error, TimeoutError):
            status = Status.TIMED_OUT
        elif not isinstance(error, (OperatingError, MalformedMessageError)):
            _logger.error(
                "a request on a blob transfer connection failed unexpectedly", exc_info=error
            )
        self._send(
            Reply(call, status), str(error).encode(errors="replace")[:_REASON_SIZE_BYTES_MAX]
        )

    def _begin_span(self, trace: str) -> Span:
        return self._service.begin_span(trace) if trace else NO_SPAN

    # --- reads

    def _next_streamed_read(self) -> Read:
        """Dequeues a read. Small and large reads take turns."""
        reads = self._streamed_reads
        lane = next(lane for lane in reads if reads[lane])
        reads[lane] = reads.pop(lane)
        self._streamed_count -= 1
        self._release(0)
        return reads[lane].popleft()

    def _start_streamed_read(self) -> bool:
        """Starts a read if memory allows. Reads wait until their replies can be sent."""
        service = self._service
        if service.reserved_bytes > service.memory_bytes_max and self._task_count:
            return False
        assert service.fragments is not None, "streamed reads are supported"
        read = self._next_streamed_read()
        self._reserve(read.size_bytes)
        self._task_count += 1
        on_done = partial(self._end_streamed_read, read, self._begin_span(read.trace))
        self._is_updating = True  # A cached read ends immediately.
        try:
            service.fragments.read_fragment(
                BlobId(read.blob_id), read.offset, read.size_bytes, on_done
            )
        finally:
            self._is_updating = False
        return True

    def _end_streamed_read(self, read: Read, span: Span, outcome: StoredBytes | Exception) -> None:
        self._task_count -= 1
        if isinstance(outcome, Exception):
            span.end(type(outcome).__name__)
            self._reply(read.call, read.size_bytes, outcome)
        else:
            span.end()
            self._send_data(read, *outcome)
        self._update()

    def _read(self, request: Read) -> None:
        span = self._begin_span(request.trace)
        found = self._read_cached(request)
        if found is None:
            self._spawn(self._read_from_device(request, span))
        else:
            span.end()
            self._send_data(request, *found)

    def _read_cached(self, request: Read) -> tuple[int, Buffer] | None:
        """Tries to serve a read without waiting for the device.

        Returns None if the data is not cached or an error occurs. The caller then reads from the
        device, and reports an error only if that read fails.
        """
        try:
            reader = self._store.open_cached(BlobId(request.blob_id))
            if reader is None:
                return None
            try:
                size_bytes = _available_bytes(reader, request)
                data = reader.read_cached(request.offset, size_bytes) if size_bytes else b""
                return None if data is None else (reader.size_bytes, data)
            finally:
                reader.close()
        except OperatingError, OSError:
            return None

    async def _read_from_device(self, request: Read, span: Span) -> None:
        def read() -> tuple[int, bytes]:
            reader = self._store.open(BlobId(request.blob_id))
            try:
                size_bytes = _available_bytes(reader, request)
                data = reader.read(request.offset, size_bytes) if size_bytes else b""
                return reader.size_bytes, data
            finally:
                reader.close()

        try:
            with span:
                device = self._store.device_of(BlobId(request.blob_id))
                pending_read = self._tasks.run_cacheable_on_device(device, read)
                found = await self._tasks.within(READ_S_MAX, pending_read)
        except Exception as error:  # noqa: BLE001 - the client receives the error
            self._reply(request.call, request.size_bytes, error)
        else:
            self._send_data(request, *found)

    def _send_data(
        self,
        request: Read,
        blob_size_bytes: int,
        data: Buffer,
        piece: tuple[int, int] | None = None,
    ) -> None:
        self._release(request.size_bytes)
        crc = crc32c(data) if self._needs_crc else None
        reply = Reply(request.call, Status.OK, blob_size_bytes, crc, piece)
        self._send(reply, data, lane_of_read(request.size_bytes))

    # --- writes

    async def _store_batch(self, request: StoreBatch, body: memoryview) -> None:
        try:
            with self._begin_span(request.trace):
                if replicas := decode_batch(body):
                    device = self._store.device_for_replica(replicas[0][0])
                    pending_store = self._tasks.run_on_device(
                        device, self._store.store_replicas, replicas
                    )
                    await self._tasks.await_device(device, pending_store)
        except Exception as error:  # noqa: BLE001 - the client receives the error
            self._reply(request.call, len(body), error)
        else:
            self._reply(request.call, len(body), None)

    def _add_chunk(self, chunk: StorePiece, body: memoryview) -> None:
        upload = self._uploads.get(chunk.upload)
        if upload is None and chunk.call == chunk.upload and len(self._uploads) < UPLOAD_COUNT_MAX:
            upload = _Upload(self._store, chunk, self._begin_span(chunk.trace))
            self._uploads[chunk.upload] = upload
        if upload is None or upload.has_last_chunk or upload.error is not None:
            reason = "the upload has already ended, or too many uploads are in progress"
            self._reply(chunk.call, len(body), OperatingError(reason))
            return
        upload.queued.append((chunk, body))
        upload.has_last_chunk = chunk.crc is not None
        if upload.has_last_chunk or not chunk.is_deferred:
            self._run(upload)

    def _cancel(self, number: int) -> None:
        upload = self._uploads.get(number)
        if upload is not None and not upload.has_last_chunk:
            upload.error = upload.error or OperatingError("the upload was cancelled")
            self._run(upload)

    def _run(self, upload: _Upload) -> None:
        if not upload.is_running:
            upload.is_running = True
            self._spawn(self._write_queued(upload))

    async def _write_queued(self, upload: _Upload) -> None:
        work: BlockingWork[None] | None = None
        while upload.queued:
            chunks, upload.queued = upload.queued, []
            if upload.error is None:
                work = BlockingWork(self._tasks, "write copy", upload.device, upload.write, chunks)
                try:
                    await work.result()
                except Exception as error:  # noqa: BLE001 - the client receives the error
                    upload.error = error
            for chunk, body in chunks:
                self._reply(chunk.call, len(body), upload.error)
            self._update()
        upload.is_running = False
        if upload.error is not None:
            release_frames(upload.error)
            self._tasks.spawn(self._discard(upload, work), "abort copy")
        if upload.error is not None or upload.has_last_chunk:
            del self._uploads[upload.number]
            upload.span.end("" if upload.error is None else type(upload.error).__name__)

    async def _discard(self, upload: _Upload, work: BlockingWork[None] | None) -> None:
        if work is not None:
            await work.wait()  # A write that has timed out may still be running.
        await clean_up(self._tasks, upload.device, upload.abort)


def _available_bytes(reader: BlobReader, request: Read) -> int:
    return max(0, min(request.size_bytes, reader.size_bytes - request.offset))


class _Upload:
    """A blob that is being received. Its methods are blocking and are called one at a time."""

    def __init__(self, store: ReplicaStore, first: StorePiece, span: Span) -> None:
        self.number = first.upload
        self.span = span
        self.queued: list[tuple[StorePiece, memoryview]] = []
        self.is_running = self.has_last_chunk = False
        self.error: Exception | None = None
        self._store = store
        self._blob_id = BlobId(first.blob_id)
        self.device = store.device_for_replica(self._blob_id)
        self._size_bytes = first.size_bytes
        self._writer: BlobWriter | None = None
        self._written_bytes = self._crc = 0

    def write(self, chunks: Sequence[tuple[StorePiece, memoryview]]) -> None:
        """Writes the chunks. After the last chunk, verifies the blob and makes it durable."""
        size_bytes = self._size_bytes
        self._written_bytes += sum(len(body) for _, body in chunks)
        limit_bytes = BLOB_SIZE_BYTES_MAX if size_bytes is None else size_bytes
        if not self._written_bytes <= limit_bytes <= BLOB_SIZE_BYTES_MAX:
            raise MalformedMessageError("the blob exceeds its announced size or the size limit")
        bodies, crc = [body for _, body in chunks if body], chunks[-1][0].crc
        for body in bodies:
            self._crc = crc32c(body, self._crc)
        if crc is not None and (crc != self._crc or size_bytes not in (None, self._written_bytes)):
            raise MalformedMessageError("CRC32C or size mismatch in the received blob")
        if self._writer is None:
            if crc is not None and len(bodies) == 1:
                self._store.store_replicas([(self._blob_id, bodies[0])])
                return
            self._writer = self._store.create_replica(self._blob_id, size_bytes)
        for body in bodies:
            self._writer.write(body)
        if crc is not None:
            self._writer.finish()

    def abort(self) -> None:
        """Discards the partial blob."""
        if self._writer is not None:
            self._writer.abort()
