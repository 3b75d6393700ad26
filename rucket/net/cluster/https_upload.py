"""Uploads a replica in one HTTPS request, which clusters do before version 5."""

from __future__ import annotations

import logging
from collections import deque
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, Protocol

from typing_extensions import override

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import DeviceError
from rucket.model.messages.replica_messages import (
    CRC,
    PATH,
    READ_SIZE_BYTES_MAX,
)
from rucket.net.clients.http_client import REQUEST_ERRORS
from rucket.ports.replicas import (
    ReplicaUpload,
)

if TYPE_CHECKING:
    import threading
    from collections.abc import Callable, Mapping

    from rucket.model.names import BlobId
    from rucket.net.clients.http_client import Connection

SYNC_TIMEOUT_S: Final = 30.0
"""How long a peer may take to sync a blob to disk. Large blobs get additional time. The watchdog
detects unresponsive peers separately.
"""

SYNCED_BYTES_PER_S_MIN: Final = 10_000_000
UPLOAD_WAITING_BYTES_MAX: Final = 4 * 1024 * 1024
PEER_ERRORS: Final = (*REQUEST_ERRORS, ValueError)
"""The exceptions that indicate a failed request. They include ValueError, which is raised when
another thread has shut down the connection.
"""

_logger = logging.getLogger(__name__)


class UploadPeer(Protocol):
    """The connections and the send queue of a peer (`rucket.net.cluster.replica_client`)."""

    name: str
    changed: threading.Condition
    waiting_bytes: int

    @property
    def is_unreachable(self) -> bool:
        """See `ReplicaClient.is_unreachable`."""
        ...

    def connect(self, timeout_s: float) -> Connection:
        """See `ReplicaClient.connect`."""
        ...

    def release(self, connection: Connection) -> None:
        """See `ReplicaClient.release`."""
        ...

    def track_request(self, connection: Connection) -> None:
        """See `ReplicaClient.track_request`."""
        ...

    def untrack_request(self, connection: Connection) -> None:
        """See `ReplicaClient.untrack_request`."""
        ...

    def submit(self, work: Callable[[], None]) -> bool:
        """See `ReplicaClient.submit`."""
        ...

    def wait_for_space(self, should_stop: Callable[[], bool]) -> bool:
        """See `ReplicaClient.wait_for_space`."""
        ...


class HttpsUpload(ReplicaUpload):
    """A blob upload in progress.

    The upload holds one connection from start to finish. It occupies a thread only while it has
    data to send, so slow S3 clients do not tie up threads.
    """

    def __init__(
        self,
        client: UploadPeer,
        blob_id: BlobId,
        size_bytes: int | None,
        on_done: Callable[[bool], None],
        trace: Mapping[str, str],
    ) -> None:
        self._client = client
        self._blob_id = blob_id
        self._size_bytes = size_bytes
        self._on_done = on_done
        self._trace = trace
        self._chunks: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._is_running = False
        self._is_finished = False
        self._is_done = False
        self._connection: Connection | None = None
        self._crc = 0
        self._sent_bytes = 0

    @override
    def write(self, chunk: bytes) -> None:
        client = self._client
        client.wait_for_space(lambda: self._is_done)
        with client.changed:
            while not self._is_done and self._waiting_bytes >= UPLOAD_WAITING_BYTES_MAX:
                client.changed.wait()
            if self._is_done:
                return
            self._chunks.append(chunk)
            self._waiting_bytes += len(chunk)
            client.waiting_bytes += len(chunk)
        self._schedule_send()

    @override
    def finish(self) -> None:
        with self._client.changed:
            self._is_finished = True
        self._schedule_send()

    @override
    def abort(self) -> None:
        if not self._is_finished:
            self._end(is_stored=False)

    def _schedule_send(self) -> None:
        with self._client.changed:
            if self._is_running or self._is_done:
                return
            self._is_running = True
        if not self._client.submit(self._send):
            self._end(is_stored=False)

    def _end(self, *, is_stored: bool) -> None:
        """Ends the upload exactly once. May be called from any thread."""
        client = self._client
        with client.changed:
            if self._is_done:
                return
            self._is_done = True
            client.waiting_bytes -= self._waiting_bytes
            self._waiting_bytes = 0
            self._chunks.clear()
            client.changed.notify_all()
            connection = None if self._is_running else self._connection
        if connection is not None:
            connection.close()
        self._on_done(is_stored)

    def _send(self) -> None:
        """Sends the queued chunks."""
        try:
            while self._send_next():
                pass
        except (*PEER_ERRORS, DeviceError) as error:
            _logger.debug("failed to send a replica to node %s: %s", self._client.name, error)
            self._end(is_stored=False)
        finally:
            if self._is_done and self._connection is not None:
                self._connection.close()

    def _send_next(self) -> bool:
        """Sends the next chunk or the end of the blob.

        Returns False if there is nothing to send.
        """
        client = self._client
        with client.changed:
            chunk = self._chunks.popleft() if self._chunks else b""
            if self._is_done or not (chunk or self._is_finished):
                self._is_running = False
                return False
        connection = self._connection
        if connection is None:
            connection = self._connection = client.connect(SYNC_TIMEOUT_S)
            self._send_headers(connection)
        elif client.is_unreachable:  # the peer may have gone down while the upload was idle
            raise DeviceError("the node is not responding")
        client.track_request(connection)
        try:
            if chunk:
                self._crc = crc32c(chunk, self._crc)
                self._sent_bytes += len(chunk)
                self._send_bytes(connection, chunk)
            else:
                self._send_end(connection)
        finally:
            client.untrack_request(connection)
        if not chunk:
            self._connection = None
            client.release(connection)
            self._end(is_stored=True)
        with client.changed:
            if not self._is_done:
                self._waiting_bytes -= len(chunk)
                client.waiting_bytes -= len(chunk)
                client.changed.notify_all()
        return True

    def _send_headers(self, connection: Connection) -> None:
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
        connection.sock.settimeout(SYNC_TIMEOUT_S + self._sent_bytes / SYNCED_BYTES_PER_S_MIN)
        response = connection.getresponse()
        data = response.read(READ_SIZE_BYTES_MAX)
        if response.status != HTTPStatus.OK:
            reason = data[:200].decode(errors="replace")
            raise DeviceError(f"the node responded with status {response.status}: {reason}")
