"""The node's side of the commit protocol."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Protocol

import msgspec

from rucket.model.errors import MajorityLostError, OperatingError, OverloadedError, StorageFullError
from rucket.net.commits.commit_protocol import (
    RequestKind,
    ResponseKind,
    check_hello,
    decode,
    encode,
    encode_hello,
    encode_outcome_response,
    split_position,
)
from rucket.ports.database import DatabaseUnavailableError
from rucket.state.outcomes import Outcome, encode_outcome

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.cluster import ClusterView
    from rucket.ports.transport import Connection, Listener, Transport


class CommitSink(Protocol):
    """The receiver of commands, which is `rucket.store.store.Store` in production."""

    @property
    def applied_sequence_number(self) -> int:
        """The sequence number of the last applied record."""
        ...

    def submit(
        self,
        payload: bytes,
        done: Callable[[Outcome | OperatingError], None],
        first_sent_at: int | None = None,
    ) -> None:
        """Submits an encoded command, and calls `done` once with the outcome or the error.

        For a retry, `first_sent_at` is the log position that had been applied when the command was
        first sent. A retried command is never applied twice.
        """
        ...

    def request_sync(self, done: Callable[[OperatingError | None], None]) -> None:
        """Requests that the current contents of the index be made durable.

        The `done` callback is called once, when the sync has succeeded or failed.
        """
        ...

    def request_barrier(self, done: Callable[[OperatingError | None], None]) -> None:
        """Requests a read barrier.

        The `done` callback is called once, either when the index has applied all previously
        acknowledged writes or when the barrier has failed.
        """
        ...

    def is_ready(self) -> bool:
        """Whether commands are being accepted."""
        ...


class CommitServer:
    """Serves the commit protocol to this node's gateways.

    Args:
        sink: receives the commands.
        cluster: returns the node's cluster view. None on a standalone server.
    """

    def __init__(
        self,
        sink: CommitSink,
        transport: Transport,
        cluster: Callable[[], ClusterView] | None = None,
    ) -> None:
        self._sink = sink
        self._transport = transport
        self._cluster = cluster

    async def listen(self, endpoint: str) -> Listener:
        """Starts accepting connections."""
        return await self._transport.listen(endpoint, self._serve)

    async def _serve(self, connection: Connection) -> None:
        messages = await connection.receive()
        connection.send(encode_hello(self._sink.applied_sequence_number))
        check_hello(messages[0])
        messages = messages[1:]
        while True:
            for message in messages:
                self._handle_request(message, connection)
            messages = await connection.receive()

    def _handle_request(self, message: bytes, connection: Connection) -> None:
        kind, request_id, payload = decode(message)
        if kind == RequestKind.COMMIT:
            self._sink.submit(payload, partial(self._reply, connection, request_id))
        elif kind == RequestKind.REPEATED_COMMIT:
            position, command = split_position(payload)
            self._sink.submit(command, partial(self._reply, connection, request_id), position)
        elif kind == RequestKind.SYNC:
            self._sink.request_sync(partial(_reply_to_sync, connection, request_id))
        elif kind == RequestKind.BARRIER:
            self._sink.request_barrier(partial(_reply_to_sync, connection, request_id))
        elif kind == RequestKind.REGION and self._cluster is not None:
            view = msgspec.structs.replace(self._cluster(), is_ready=self._is_ready())
            connection.send(encode(ResponseKind.REGION, request_id, msgspec.msgpack.encode(view)))
        elif kind == RequestKind.STATUS and self._is_ready():
            connection.send(encode(ResponseKind.READY, request_id))
        else:
            connection.send(encode(ResponseKind.REFUSED, request_id, b"not ready"))

    def _is_ready(self) -> bool:
        return self._sink.is_ready() and (self._cluster is None or self._cluster().is_ready)

    def _reply(
        self, connection: Connection, request_id: int, outcome: Outcome | OperatingError
    ) -> None:
        if isinstance(outcome, OperatingError):
            response = encode(_refusal_kind(outcome), request_id, str(outcome).encode())
        else:
            position = self._sink.applied_sequence_number
            response = encode_outcome_response(request_id, position, encode_outcome(outcome))
        # If the connection is lost, the gateway retries on a new connection with the same commit
        # ID.
        connection.send(response)


def _reply_to_sync(connection: Connection, request_id: int, failure: OperatingError | None) -> None:
    if failure is None:
        connection.send(encode(ResponseKind.SYNCED, request_id))
    else:
        connection.send(encode(_refusal_kind(failure), request_id, str(failure).encode()))


def _refusal_kind(error: OperatingError) -> ResponseKind:
    if isinstance(error, StorageFullError):
        return ResponseKind.STORAGE_FULL
    if isinstance(error, OverloadedError):
        return ResponseKind.OVERLOADED
    if isinstance(error, MajorityLostError):
        return ResponseKind.MAJORITY_LOST
    if isinstance(error, DatabaseUnavailableError):
        return ResponseKind.DATABASE_UNAVAILABLE
    return ResponseKind.REFUSED
