"""The HTTP service through which cluster nodes store and read each other's blob replicas.

`rucket.model.messages.replica_messages` and `rucket.model.messages.group_messages` define the
messages, and `rucket.net.cluster.replica_client` is the client.

::

    PUT ── chunk ── written off the loop ── chunk ── … ── CRC32C matches? ── synced ──> 200
             └── interrupted, corrupt or out of space ──> the partial blob is discarded

Every caller has authenticated with a cluster certificate, but requests are still size-limited. The
service never calls another node, so two nodes cannot deadlock.
"""

from __future__ import annotations

import itertools
import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

import msgspec

from rucket import blob_deletion
from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import (
    CorruptionError,
    LogPositionLostError,
    OperatingError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.model.messages.group_messages import (
    BULK_READ_SIZE_BYTES_MAX,
    DIGESTS_SIZE_BYTES_MAX,
    confirmation_of,
    decode_digests,
    encode_bulk_read,
    encode_confirmations,
)
from rucket.model.messages.holding_messages import (
    PACKED_IDS_PER_REQUEST_MAX,
    decode_packed_ids,
    encode_held,
)
from rucket.model.messages.replica_messages import (
    BATCH_SIZE_BYTES_MAX,
    CRC,
    CRC_HEADER,
    DISK_COUNTS,
    DISK_USAGE,
    HEAD_SIZE_BYTES,
    IDS_PER_REQUEST_MAX,
    NUMBER,
    PATH,
    READ_SIZE_BYTES_MAX,
    MalformedMessageError,
    decode_batch,
    decode_ids,
    encode_node_watermark,
    encode_sizes,
)
from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.ports.asgi import IS_OVER_CONNECTION_LIMIT
from rucket.ports.cluster import NodeReport
from rucket.ports.replicas import BlobHead, DiskUsage
from rucket.ports.tasks import for_each_concurrently
from rucket.service.data.blocking_work import BlockingWork, clean_up

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.model.watermark import Watermark
    from rucket.ports.asgi import HeaderPairs, Receive, Scope, Send
    from rucket.ports.blobs import BlobWriter
    from rucket.ports.groups import LocalGroups
    from rucket.ports.jobs import JobStatus
    from rucket.ports.log import LogEntry
    from rucket.ports.replicas import ReplicaStore
    from rucket.ports.tasks import Tasks


BLOB_SIZE_BYTES_MAX: Final = 6 * 1024**3
"""The maximum size of a blob. It exceeds the size of the largest request body after encryption."""

BATCH_MEMORY_BYTES_MAX: Final = 8 * BATCH_SIZE_BYTES_MAX
IDLE_S_MAX: Final = 60 * 60.0
"""The idle timeout for blob uploads.

The timeout is long because a peer relays its client's upload, which may be as slow as
`server.body_idle_timeout_s` allows. If the peer fails, the peer or its kernel closes the
connection.
"""

SMALL_IDLE_S_MAX: Final = 10.0
"""The idle timeout for small messages, which are sent all at once."""

_RANGE = re.compile(rb"bytes=(\d{1,15})-(\d{1,15})")
_LOG = re.compile(r"/log/(\d{1,19})")
_ID = re.compile(rb"[0-9a-f]{%d}" % (2 * ID_SIZE_BYTES))


class _RefusedError(Exception):
    """Rejects a request with an HTTP status and a reason."""

    def __init__(self, status: HTTPStatus, reason: str) -> None:
        super().__init__(reason)
        self.status = status


def _no_log(after: int) -> Sequence[LogEntry]:
    raise LogPositionLostError(after, after + 1)


def _no_monitoring(query: str) -> bytes:
    raise FileNotFoundError(query)


async def _permit_all(blob_ids: Sequence[BlobId]) -> blob_deletion.Permit:
    return blob_deletion.permit_peer_request(None, blob_ids)


class ReplicaApp:
    """The ASGI application for replica requests.

    The `watermark`, `report`, `disk_usage`, `log`, `jobs` and `monitoring` callbacks are
    blocking.

    Args:
        store: the blobs stored on this node.
        tasks: a dedicated thread pool. Sharing the request threads could cause a deadlock, because
            they wait for peers that may in turn be waiting for this service.
        watermark: returns this node's garbage collection watermark.
        report: returns this node's report, which includes its backlog.
        disk_usage: returns the usage of this node's devices.
        log: returns the log records after a sequence number. Raises LogPositionLostError if they
            are unavailable.
        jobs: returns the status of this node's background jobs.
        permit_deletion: decides which of the blobs in a delete request are deleted.
        groups: checks placement groups. If None, no group is confirmed.
        monitoring: returns the JSON response to a query for monitoring data. Raises
            FileNotFoundError if the query is unknown.
    """

    def __init__(
        self,
        store: ReplicaStore,
        tasks: Tasks,
        watermark: Callable[[], Watermark],
        report: Callable[[], NodeReport] = NodeReport,
        disk_usage: Callable[[], DiskUsage] = lambda: DiskUsage(0, 0),
        log: Callable[[int], Sequence[LogEntry]] = _no_log,
        jobs: Callable[[], tuple[JobStatus, ...]] = tuple,
        permit_deletion: Callable[
            [Sequence[BlobId]], Awaitable[blob_deletion.Permit]
        ] = _permit_all,
        groups: LocalGroups | None = None,
        monitoring: Callable[[str], bytes] = _no_monitoring,
    ) -> None:
        self._store = store
        self._tasks = tasks
        self._watermark = watermark
        self._report = report
        self._disk_usage = disk_usage
        self._log = log
        self._jobs = jobs
        self._permit_deletion = permit_deletion
        self._groups = groups
        self._monitoring = monitoring
        self._batch_bytes = 0

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles a request."""
        headers: HeaderPairs = []
        try:
            status, headers, body = await self._response_for(scope, receive)
        except _RefusedError as error:
            status, body = error.status, str(error).encode()
        except MalformedMessageError as error:
            status, body = HTTPStatus.BAD_REQUEST, str(error).encode()
        except FileNotFoundError:
            status, body = HTTPStatus.NOT_FOUND, b"there is no such blob"
        except LogPositionLostError as error:
            status, body = HTTPStatus.NOT_FOUND, str(error).encode()
        except StorageFullError as error:
            status, body = HTTPStatus.INSUFFICIENT_STORAGE, str(error).encode()
        except (CorruptionError, UnknownFormatError) as error:
            status, body = HTTPStatus.INTERNAL_SERVER_ERROR, str(error).encode()
        except OperatingError as error:
            status, body = HTTPStatus.SERVICE_UNAVAILABLE, str(error).encode()
        headers.append((b"content-length", b"%d" % len(body)))
        start = {"type": "http.response.start", "status": status, "headers": headers, "body": body}
        await send(start)

    async def _response_for(self, scope: Scope, receive: Receive) -> tuple[int, HeaderPairs, bytes]:
        if scope[IS_OVER_CONNECTION_LIMIT]:
            raise _RefusedError(HTTPStatus.SERVICE_UNAVAILABLE, "too many connections")
        route = scope["method"], scope["raw_path"].decode("latin-1").removeprefix(PATH)
        match route:
            case "GET", "":
                return HTTPStatus.OK, [], b""
            case "GET", "/watermark":
                watermark = await self._tasks.run_blocking(self._watermark)
                return HTTPStatus.OK, [], encode_node_watermark(watermark)
            case "GET", "/floor":  # The leader runs the previous release, which ignores pins.
                watermark = await self._tasks.run_blocking(self._watermark)
                return HTTPStatus.OK, [], NUMBER.pack(watermark.oldest_hlc)
            case "GET", "/report":
                report = await self._tasks.run_blocking(self._report)
                return HTTPStatus.OK, [], msgspec.json.encode(report)
            case "GET", "/room":
                disk_usage = await self._tasks.run_blocking(self._disk_usage)
                return HTTPStatus.OK, [], DISK_USAGE.pack(*disk_usage)
            case "GET", "/disks":
                disk_counts = await self._tasks.run_blocking(self._store.disk_counts)
                return HTTPStatus.OK, [], DISK_COUNTS.pack(*disk_counts)
            case "GET", path if found := _LOG.fullmatch(path):
                entries = await self._tasks.run_blocking(self._log, int(found[1]))
                return HTTPStatus.OK, [], msgspec.msgpack.encode(entries)
            case "GET", "/jobs":
                jobs = await self._tasks.run_blocking(self._jobs)
                return HTTPStatus.OK, [], msgspec.json.encode(jobs)
            case "GET", path if path.startswith("/monitoring/"):
                query = path.removeprefix("/monitoring/")
                return HTTPStatus.OK, [], await self._tasks.run_blocking(self._monitoring, query)
            case "POST", "/sizes":
                return HTTPStatus.OK, [], encode_sizes(await self._sizes(scope, receive))
            case "POST", "/heads":
                return HTTPStatus.OK, [], msgspec.msgpack.encode(await self._heads(scope, receive))
            case "POST", "/groups":
                return HTTPStatus.OK, [], encode_confirmations(await self._confirm(scope, receive))
            case "POST", "/packed":
                return HTTPStatus.OK, [], await self._held_packed(scope, receive)
            case "POST", "/run":
                return HTTPStatus.OK, [], await self._read_run(scope, receive)
            case "POST", "/delete":
                await self._delete(await _read_ids(self._tasks, scope, receive))
                return HTTPStatus.OK, [], b""
            # The previous release transfers blobs with these three requests while its index is new.
            case "POST", "/batch":
                await self._receive_batch(scope, receive)
                return HTTPStatus.OK, [], b""
            case "GET", name:
                return await self._read(_blob_id(name), scope)
            case "PUT", name:
                await self._receive_replica(_blob_id(name), scope, receive)
                return HTTPStatus.OK, [], b""
            case _:
                raise _RefusedError(
                    HTTPStatus.METHOD_NOT_ALLOWED,
                    "the request method is not supported for this path",
                )

    # --- queries

    async def _map_by_device[T](
        self, blob_ids: Sequence[BlobId], work: Callable[[list[BlobId]], list[T]]
    ) -> list[T]:
        """Runs `work` on each device's threads and returns the result for each blob."""
        by_device: dict[int, list[BlobId]] = {}
        for blob_id in blob_ids:
            by_device.setdefault(self._store.device_of(blob_id), []).append(blob_id)
        found: dict[BlobId, T] = {}
        for device, device_blob_ids in by_device.items():
            pending = self._tasks.run_cacheable_on_device(device, work, device_blob_ids)
            found.update(
                zip(device_blob_ids, await self._tasks.await_device(device, pending), strict=True)
            )
        return [found[blob_id] for blob_id in blob_ids]

    async def _sizes(self, scope: Scope, receive: Receive) -> list[int | None]:
        heads = await self._heads(scope, receive, 0)
        return [None if head is None else head.size_bytes for head in heads]

    async def _heads(
        self, scope: Scope, receive: Receive, size_bytes: int = HEAD_SIZE_BYTES
    ) -> list[BlobHead | None]:
        blob_ids, head_of = await _read_ids(self._tasks, scope, receive), self._store.head_of
        return await self._map_by_device(
            blob_ids,
            lambda device_blob_ids: [head_of(each, size_bytes) for each in device_blob_ids],
        )

    async def _confirm(self, scope: Scope, receive: Receive) -> list[int | None]:
        _declared_size_bytes(scope, DIGESTS_SIZE_BYTES_MAX)
        digests = decode_digests(await _read_body(self._tasks, receive))
        if self._groups is None:
            return [None] * len(digests)
        groups = await self._tasks.run_blocking(self._groups.blobs_of, digests)
        blob_ids = list(itertools.chain.from_iterable(groups))
        numbers = iter(await self._map_by_device(blob_ids, self._groups.fragment_numbers_of))
        return [confirmation_of(itertools.islice(numbers, len(each))) for each in groups]

    async def _held_packed(self, scope: Scope, receive: Receive) -> bytes:
        _declared_size_bytes(scope, PACKED_IDS_PER_REQUEST_MAX * ID_SIZE_BYTES)
        blob_ids = decode_packed_ids(await _read_body(self._tasks, receive))
        held = await self._tasks.run_blocking(self._store.held_packed, blob_ids)
        return encode_held(blob_ids, set(held))

    async def _read_run(self, scope: Scope, receive: Receive) -> bytes:
        """Reads the requested blobs in order, as long as they are on the same device."""
        store, blob_ids = self._store, await _read_ids(self._tasks, scope, receive)
        device = store.device_of(blob_ids[0])
        device_blob_ids = list(
            itertools.takewhile(lambda each: store.device_of(each) == device, blob_ids)
        )
        pending_read = self._tasks.run_cacheable_on_device(
            device,
            lambda: encode_bulk_read(
                device_blob_ids, store.read_bulk(device_blob_ids, BULK_READ_SIZE_BYTES_MAX)
            ),
        )
        return await self._tasks.await_device(device, pending_read)

    async def _delete(self, blob_ids: Sequence[BlobId]) -> None:
        permit = await self._permit_deletion(blob_ids)
        parts = permit.by_device(self._store.device_of)

        async def remove_from(device: int) -> None:
            pending_delete = self._tasks.run_cacheable_on_device(
                device, blob_deletion.remove, self._store, parts[device]
            )
            await self._tasks.await_device(device, pending_delete)

        await for_each_concurrently(self._tasks, parts, remove_from, len(parts))

    async def _read(self, blob_id: BlobId, scope: Scope) -> tuple[int, HeaderPairs, bytes]:
        range_match = _RANGE.fullmatch(_header(scope, b"range"))
        if range_match is None:
            raise _RefusedError(
                HTTPStatus.BAD_REQUEST,
                "the Range header is missing or does not have the form bytes=FIRST-LAST",
            )
        first, last = map(int, range_match.groups())
        if not 0 <= last - first < READ_SIZE_BYTES_MAX:
            reason = (
                f"the requested range is invalid: it must cover 1 to {READ_SIZE_BYTES_MAX} bytes"
            )
            raise _RefusedError(HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE, reason)
        device = self._store.device_of(blob_id)
        pending_read = self._tasks.run_cacheable_on_device(
            device, self._read_range, blob_id, first, last + 1
        )
        data = await self._tasks.await_device(device, pending_read)
        headers = [(CRC_HEADER.encode(), b"%d" % crc32c(data))]
        return HTTPStatus.PARTIAL_CONTENT, headers, data

    def _read_range(self, blob_id: BlobId, start: int, stop: int) -> bytes:
        reader = self._store.open(blob_id)
        try:
            if stop > reader.size_bytes:
                reason = f"the requested range exceeds the blob's size of {reader.size_bytes} bytes"
                raise _RefusedError(HTTPStatus.REQUESTED_RANGE_NOT_SATISFIABLE, reason)
            return reader.read(start, stop - start)
        finally:
            reader.close()

    # --- incoming replicas

    async def _receive_batch(self, scope: Scope, receive: Receive) -> None:
        size_bytes = _declared_size_bytes(scope, BATCH_SIZE_BYTES_MAX)
        if self._batch_bytes + size_bytes > BATCH_MEMORY_BYTES_MAX:
            raise _RefusedError(
                HTTPStatus.SERVICE_UNAVAILABLE,
                "the receiving node has reached its memory limit for incoming data",
            )
        self._batch_bytes += size_bytes
        try:
            replicas = decode_batch(await _read_body(self._tasks, receive))
            if not replicas:
                return
            device = self._store.device_of(replicas[0][0])
            pending_store = self._tasks.run_on_device(device, self._store.store_replicas, replicas)
            await self._tasks.await_device(device, pending_store)
        finally:
            self._batch_bytes -= size_bytes

    async def _receive_replica(self, blob_id: BlobId, scope: Scope, receive: Receive) -> None:
        size_bytes: int | None = None
        if _header(scope, b"content-length"):
            size_bytes = _declared_size_bytes(scope, BLOB_SIZE_BYTES_MAX + CRC.size) - CRC.size
            if size_bytes < 0:
                raise _RefusedError(HTTPStatus.BAD_REQUEST, "the CRC32C of the blob is missing")
        device = self._store.device_of(blob_id)
        replica = _IncomingReplica(self._store, blob_id, size_bytes)
        work: BlockingWork[None] | None = None
        try:
            is_last = False
            while not is_last:
                chunk, is_last = await _next_chunk(self._tasks, receive, IDLE_S_MAX)
                if work is not None:
                    await work.result()
                work = BlockingWork(self._tasks, "write copy", device, replica.feed, chunk, is_last)
            assert work is not None, "the request body must have at least one chunk"
            await work.result()
        except BaseException:
            self._tasks.spawn(_abort_replica(self._tasks, device, replica, work), "abort copy")
            raise


async def _abort_replica(
    tasks: Tasks, device: int, replica: _IncomingReplica, work: BlockingWork[None] | None
) -> None:
    if work is not None:
        await work.wait()
    await clean_up(tasks, device, replica.abort)


class _IncomingReplica:
    """Receives a blob followed by its CRC32C.

    The methods are blocking and are called one at a time.
    """

    def __init__(self, store: ReplicaStore, blob_id: BlobId, size_bytes: int | None) -> None:
        self._store = store
        self._blob_id = blob_id
        self._size_bytes = size_bytes
        self._writer: BlobWriter | None = None
        self._tail = b""  # the last bytes received, which may be the checksum
        self._written_bytes = 0
        self._crc = 0

    def feed(self, chunk: bytes | bytearray, is_last: bool) -> None:  # noqa: FBT001 - a port calls it
        """Writes a chunk of the body, but holds back the last bytes because they may be the
        checksum. After the last chunk, verifies the checksum and finishes the blob.
        """
        if self._writer is None:
            self._writer = self._store.create_replica(self._blob_id, self._size_bytes)
        if len(chunk) < CRC.size:
            chunk, self._tail = self._tail + chunk, b""
        view = memoryview(chunk)
        self._write(self._writer, memoryview(self._tail))
        self._write(self._writer, view[: -CRC.size])
        self._tail = bytes(view[-CRC.size :])
        if is_last:
            if self._tail != CRC.pack(self._crc):
                raise MalformedMessageError("CRC32C mismatch in the received blob")
            self._writer.finish()

    def _write(self, writer: BlobWriter, data: memoryview) -> None:
        if not data:
            return
        self._written_bytes += len(data)
        if self._written_bytes > BLOB_SIZE_BYTES_MAX:
            reason = f"the blob exceeds the size limit of {BLOB_SIZE_BYTES_MAX} bytes"
            raise _RefusedError(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, reason)
        self._crc = crc32c(data, self._crc)
        writer.write(data)

    def abort(self) -> None:
        """Discards the partial blob."""
        if self._writer is not None:
            self._writer.abort()


def _blob_id(name: str) -> BlobId:
    digits = name.removeprefix("/").encode("latin-1")
    if not name.startswith("/") or _ID.fullmatch(digits) is None:
        raise _RefusedError(
            HTTPStatus.NOT_FOUND, f"{name!r} is neither a blob ID nor a known request path"
        )
    return BlobId(bytes.fromhex(digits.decode()))


def _header(scope: Scope, name: bytes) -> bytes:
    return next(
        (bytes(value) for header_name, value in scope["headers"] if header_name == name), b""
    )


def _declared_size_bytes(scope: Scope, size_bytes_max: int) -> int:
    text = _header(scope, b"content-length")
    if not text:
        raise _RefusedError(HTTPStatus.LENGTH_REQUIRED, "the request needs a Content-Length header")
    size_bytes = int(text)
    if size_bytes > size_bytes_max:
        reason = f"the request body exceeds the size limit of {size_bytes_max} bytes"
        raise _RefusedError(HTTPStatus.REQUEST_ENTITY_TOO_LARGE, reason)
    return size_bytes


async def _read_ids(tasks: Tasks, scope: Scope, receive: Receive) -> list[BlobId]:
    _declared_size_bytes(scope, IDS_PER_REQUEST_MAX * ID_SIZE_BYTES)
    return decode_ids(await _read_body(tasks, receive))


async def _read_body(tasks: Tasks, receive: Receive) -> bytearray:
    """Reads a whole body whose size has already been checked."""
    body = bytearray()
    is_last = False
    while not is_last:
        chunk, is_last = await _next_chunk(tasks, receive, SMALL_IDLE_S_MAX)
        body += chunk
    return body


async def _next_chunk(
    tasks: Tasks, receive: Receive, idle_s_max: float
) -> tuple[bytes | bytearray, bool]:
    """Returns the next chunk of a body and whether it is the last chunk."""
    try:
        message = await tasks.within(idle_s_max, receive())
    except TimeoutError as error:
        raise _RefusedError(
            HTTPStatus.REQUEST_TIMEOUT, "timed out waiting for the request body"
        ) from error
    if message["type"] != "http.request":
        raise _RefusedError(HTTPStatus.BAD_REQUEST, "the request body is incomplete")
    return message["body"], not message["more_body"]
