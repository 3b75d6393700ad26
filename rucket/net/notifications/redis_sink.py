"""A `MessageSink` that writes to a Redis list or hash. Importing it needs the ``redis`` extra.

Source of the values in MinIO's format: MinIO, ``internal/event/target/redis.go``.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, override

import msgspec
import redis

from rucket.model.errors import DeliveryFailedError
from rucket.net.notifications.broker_addresses import connect_broker

if TYPE_CHECKING:
    import socket
    import ssl
    from collections.abc import Sequence

    from rucket.ports.notifications import Message

_REMOVALS: Final = ("ObjectRemoved:Delete", "LifecycleExpiration:Delete")


@dataclass(frozen=True, slots=True, kw_only=True)
class RedisTarget:
    """A key and its connection settings.

    Attributes:
        is_hash: Whether the key is a hash with each object's last event, instead of a list.
    """

    host: str
    port: int
    database: int
    username: str
    password: str = field(repr=False)
    tls: ssl.SSLContext | None
    key: str
    is_hash: bool
    is_minio: bool
    timeout_s: float


class _GuardedConnection(redis.Connection):
    """Connects only to checked addresses, and with Rucket's TLS settings."""

    def __init__(self, target: RedisTarget) -> None:
        super().__init__(  # type: ignore[no-untyped-call]
            host=target.host,
            port=target.port,
            db=target.database,
            username=target.username or None,
            password=target.password or None,
            socket_timeout=target.timeout_s,
            protocol=2,  # With version 3, the server can redirect the client.
        )
        self._target = target

    @override
    def _connect(self) -> socket.socket:
        target = self._target
        connection = connect_broker(target.host, target.port, target.timeout_s)
        if target.tls is None:
            return connection
        return target.tls.wrap_socket(connection, server_hostname=target.host)


class RedisSink:
    """A Redis client that connects on first use and reconnects if an idle connection is lost."""

    def __init__(self, target: RedisTarget) -> None:
        self._target = target
        self._connection: _GuardedConnection | None = None

    def send(self, messages: Sequence[Message]) -> None:
        """See `MessageSink.send`."""
        target = self._target
        try:
            self.keep_alive()
            if self._connection is None:
                self._connection = _GuardedConnection(target)
            connection = self._connection
            commands = connection.pack_commands(map(self._command, messages))  # type: ignore[no-untyped-call]
            connection.send_packed_command(commands)  # type: ignore[no-untyped-call]
            for _ in messages:
                connection.read_response()
        except Exception as error:  # A library error must not stop other background jobs.
            self.close()  # Unread responses must not acknowledge later messages.
            reason = str(error) if isinstance(error, OSError | redis.RedisError) else repr(error)
            raise DeliveryFailedError(
                f"cannot write to the Redis key {target.key} at {target.host}:{target.port}: "
                f"{reason}"
            ) from error

    def keep_alive(self) -> None:
        """Discards the connection if the server has closed it."""
        try:
            if self._connection is not None and self._connection.can_read():
                self.close()
        except OSError, redis.RedisError:
            self.close()

    def close(self) -> None:
        """See `MessageSink.close`."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.disconnect()  # type: ignore[no-untyped-call]

    def _command(self, message: Message) -> tuple[str | bytes, ...]:
        target, records = self._target, msgspec.json.decode(message.body)["Records"]
        if target.is_hash:
            if records[0]["eventName"].endswith(_REMOVALS):
                return "HDEL", target.key, message.key
            return "HSET", target.key, message.key, msgspec.json.encode({"Records": records})
        if target.is_minio:
            entry = {"Event": records, "EventTime": records[0]["eventTime"]}
            return "RPUSH", target.key, msgspec.json.encode([entry])
        return "RPUSH", target.key, message.body
