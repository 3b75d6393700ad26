"""The gateway's side of the commit protocol, which implements the `Commits` port.

While the node restarts, commits wait and are resent on the next connection. The commit ID prevents
a command from being applied twice. A resent command also carries the log position at which it was
first sent, so the node can check that it still has the outcome
(`rucket.net.commits.commit_protocol`). If the node's disk rejects writes, commits fail immediately,
because the node will not be back up soon.
"""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Any, NoReturn, override

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import (
    CommitUnknownError,
    DeviceError,
    DeviceUnavailableError,
    MajorityLostError,
    OperatingError,
    OverloadedError,
    StorageFullError,
    UnknownFormatError,
)
from rucket.net.commits.commit_protocol import (
    RequestKind,
    ResponseKind,
    check_hello,
    decode,
    encode,
    encode_hello,
    encode_position,
    split_position,
)
from rucket.ports.cluster import Cluster, ClusterView
from rucket.ports.commits import Commits
from rucket.ports.database import DatabaseUnavailableError
from rucket.ports.transport import Connection, ConnectionLostError
from rucket.state.commands import encode_command
from rucket.state.outcomes import MalformedOutcomeError, decode_outcome

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine

    from rucket.model.records import Record
    from rucket.ports.tasks import Promise, Task, Tasks
    from rucket.ports.transport import Transport

_logger = logging.getLogger(__name__)

_RECONNECT_DELAY_S = 0.05
_STATUS_TIMEOUT_S = 2.0
_CHECKS_PER_TIMEOUT = 10


class _PendingRequest(msgspec.Struct, eq=False):
    """A request that is awaiting its response.

    Attributes:
        message: the message for the first attempt.
        first_sent_at: the node's last known log position when the request was first sent, or None
            if the request has not been sent yet.
        look_count: the number of timeout scans that have seen this request.
        is_repeated: whether this is a commit that an earlier connection may have delivered.
    """

    message: bytes
    promise: Promise[Any]
    first_sent_at: int | None
    look_count: int = 0
    is_repeated: bool = False

    def retry_message(self, position: int) -> bytes:
        """Returns the message to send on a new connection, given the node's current position."""
        if self.first_sent_at is None:
            self.first_sent_at = position
            return self.message
        kind, request_id, payload = decode(self.message)
        if kind != RequestKind.COMMIT:
            return self.message
        self.is_repeated = True
        payload = encode_position(self.first_sent_at) + payload
        return encode(RequestKind.REPEATED_COMMIT, request_id, payload)


class RemoteCommits(Commits, Cluster):
    """Commits through the node process that listens at `endpoint`.

    Args:
        timeout_s: the commit timeout, which includes any time spent waiting for the node to
            restart. It may fire up to 10% late.
        check_disk: raises DeviceError if the node's disk is not writable. It blocks, and is called
            while the node is down.
        has_lease: returns whether a read lease guarantees that the index is up to date.
    """

    def __init__(
        self,
        transport: Transport,
        endpoint: str,
        tasks: Tasks,
        timeout_s: float,
        check_disk: Callable[[], None] = lambda: None,
        has_lease: Callable[[], bool] = lambda: False,
    ) -> None:
        self._transport = transport
        self._endpoint = endpoint
        self._tasks = tasks
        self._timeout_s = timeout_s
        self._check_disk = check_disk
        self.has_lease = has_lease
        self._unavailable_reason = ""
        self._connection: Connection | None = None
        self._waiting: dict[int, _PendingRequest] = {}
        self._position = 0
        self._last_request_id = 0
        self._background: list[Task[None]] = []

    def start(self) -> None:
        """Connects in the background, and reconnects whenever the connection is lost."""
        self._background = [
            self._tasks.spawn_essential(self._run(), "commit-connection"),
            self._tasks.spawn_essential(self._expire_requests(), "commit-timeout"),
        ]

    def close(self) -> None:
        """Closes the connection. Commits in flight get no response."""
        for task in self._background:
            task.cancel()
        if self._connection is not None:
            self._connection.close()

    @override
    def commit(self, command: Record) -> Coroutine[Any, Any, Record]:
        return self._send_request(RequestKind.COMMIT, encode_command(command))

    @override
    async def sync(self) -> None:
        await self._send_request(RequestKind.SYNC, b"")

    @override
    async def ready(self) -> bool:
        if self._connection is None:
            return False
        try:
            await self._tasks.within(_STATUS_TIMEOUT_S, self._send_request(RequestKind.STATUS, b""))
        except OperatingError, TimeoutError:
            return False
        return True

    @override
    async def read_barrier(self) -> None:
        if self.has_lease():
            return
        try:
            await self._send_request(RequestKind.BARRIER, b"")
        except StorageFullError as error:  # a full disk also blocks reads on this node
            raise DeviceUnavailableError(str(error)) from error

    @override
    async def view(self) -> ClusterView:
        view: ClusterView = await self._send_request(RequestKind.REGION, b"")
        return view

    async def _send_request(self, kind: RequestKind, payload: bytes) -> Any:
        if self._unavailable_reason:
            raise DeviceUnavailableError(self._unavailable_reason)
        self._last_request_id += 1
        request_id = self._last_request_id
        message, promise = encode(kind, request_id, payload), self._tasks.promise()
        if self._connection is None:
            self._waiting[request_id] = _PendingRequest(message, promise, None)
        else:
            # If the connection is lost, `_run` resends the message.
            self._waiting[request_id] = _PendingRequest(message, promise, self._position)
            self._connection.send(message)
        try:
            return await promise
        except BaseException:
            self._waiting.pop(request_id, None)
            del promise  # The promise refers to the error, which refers to this frame.
            raise

    async def _expire_requests(self) -> NoReturn:
        """Fails the requests that have timed out.

        A periodic scan is much cheaper than a timer for each request.
        """
        while True:
            await self._tasks.sleep(self._timeout_s / _CHECKS_PER_TIMEOUT)
            if not self._waiting:
                await self._tasks.wait_while_idle()
            for request in self._waiting.values():
                request.look_count += 1
                if request.look_count > _CHECKS_PER_TIMEOUT:
                    error = CommitUnknownError("the node process did not respond in time")
                    request.promise.set_exception(error)

    async def _run(self) -> NoReturn:
        while True:
            try:
                connection = await self._transport.connect(self._endpoint)
                try:
                    await self._run_connection(connection)
                finally:
                    self._connection = None
                    connection.close()
            except ConnectionLostError:
                await self._probe_disk()
            except UnknownFormatError as error:
                _logger.error("the node process can't be reached: %s", error)  # noqa: TRY400
            await self._tasks.sleep(_RECONNECT_DELAY_S)

    async def _probe_disk(self) -> None:
        """Checks the node's disk, and fails all pending requests if it is not writable.

        If the disk is writable, the requests continue to wait.
        """
        try:
            await self._tasks.run_blocking(self._check_disk)
        except DeviceError as error:
            if error.is_exhaustion:
                return
            if not self._unavailable_reason:
                _logger.error("writes are failing with 503: %s", error)  # noqa: TRY400
            self._unavailable_reason = f"this node cannot accept writes at the moment: {error}"
        else:
            self._unavailable_reason = ""
        if self._unavailable_reason:
            # A refused command must not be sent if the node returns before its caller runs.
            refused, self._waiting = self._waiting, {}
            for request in refused.values():
                was_sent = request.first_sent_at is not None
                kind = CommitUnknownError if was_sent else DeviceUnavailableError
                request.promise.set_exception(kind(self._unavailable_reason))

    async def _run_connection(self, connection: Connection) -> None:
        connection.send(encode_hello())
        messages = await connection.receive()
        self._position = check_hello(messages[0])
        self._unavailable_reason = ""
        self._connection = connection
        for request in list(self._waiting.values()):
            connection.send(request.retry_message(self._position))
        messages = messages[1:]
        while True:
            for message in messages:
                self._handle_response(message)
            messages = await connection.receive()

    def _handle_response(self, response: bytes) -> None:
        kind, request_id, payload = decode(response)
        request = self._waiting.pop(request_id, None)
        if request is None:
            return
        promise = request.promise
        if kind == ResponseKind.OUTCOME:
            try:
                self._position, encoded = split_position(payload)
                promise.set_result(decode_outcome(encoded))
            except (ConnectionLostError, MalformedOutcomeError) as error:
                promise.set_exception(
                    CommitUnknownError(f"cannot decode the response from the node process: {error}")
                )
        elif request.is_repeated:
            # The refusal covers only this attempt. The first attempt may still be in a Raft log.
            reason = f"a retried commit was refused, but may still succeed: {str(payload, 'utf-8')}"
            promise.set_exception(CommitUnknownError(reason))
        elif kind == ResponseKind.STORAGE_FULL:
            promise.set_exception(StorageFullError(str(payload, "utf-8")))
        elif kind == ResponseKind.OVERLOADED:
            promise.set_exception(OverloadedError(str(payload, "utf-8")))
        elif kind == ResponseKind.MAJORITY_LOST:
            promise.set_exception(MajorityLostError(str(payload, "utf-8")))
        elif kind == ResponseKind.DATABASE_UNAVAILABLE:
            promise.set_exception(DatabaseUnavailableError(str(payload, "utf-8")))
        elif kind == ResponseKind.REGION:
            promise.set_result(msgpack_decoder(ClusterView).decode(payload))
        elif kind in {ResponseKind.READY, ResponseKind.SYNCED}:
            promise.set_result(None)
        else:
            promise.set_exception(CommitUnknownError(str(payload, "utf-8")))
