"""A `MessageSink` that publishes to an AMQP 0-9-1 exchange. Importing it needs the ``amqp`` extra.

Messages are persistent, and are acknowledged by publisher confirms. The sink drives the library's
event loop itself, because the library's blocking client cannot limit the wait for a confirm.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

import pika
from pika.adapters.select_connection import IOLoop
from pika.exceptions import AMQPError

from rucket.model.errors import DeliveryFailedError
from rucket.net.notifications.broker_addresses import resolve_broker

if TYPE_CHECKING:
    import ssl
    from collections.abc import Callable, Sequence

    from pika.channel import Channel

    from rucket.ports.notifications import Message

_HEARTBEAT_S: Final = 60
_CLOSE_TIMEOUT_S: Final = 1.0
_PERSISTENT: Final = 2

# The library logs a traceback for every failed connection, and its debug messages contain frames.
logging.getLogger("pika").setLevel(logging.CRITICAL + 1)


@dataclass(frozen=True, slots=True, kw_only=True)
class AmqpTarget:
    """An exchange and its connection settings. The exchange is declared if it has a type."""

    host: str
    port: int
    virtual_host: str
    username: str
    password: str = field(repr=False)
    tls: ssl.SSLContext | None
    exchange: str
    exchange_type: str
    is_durable: bool
    routing_key: str
    is_mandatory: bool
    timeout_s: float


class AmqpSink:
    """An AMQP publisher that connects on first use and reconnects if an idle connection is lost."""

    def __init__(self, target: AmqpTarget) -> None:
        self._target = target
        self._session: _Session | None = None

    def send(self, messages: Sequence[Message]) -> None:
        """See `MessageSink.send`."""
        target = self._target
        try:
            self.keep_alive()
            if self._session is None:
                self._session = self._connect()
            self._session.publish(messages)
        except Exception as error:  # A library error must not stop other background jobs.
            reason = str(error) if isinstance(error, OSError) else repr(error)
            raise DeliveryFailedError(
                f"cannot deliver to the AMQP broker at {target.host}:{target.port}: {reason}"
            ) from error

    def keep_alive(self) -> None:
        """Exchanges heartbeats, and discards the connection if it has been closed."""
        if self._session is not None and not self._session.poll():
            self.close()

    def close(self) -> None:
        """See `MessageSink.close`."""
        session, self._session = self._session, None
        if session is not None:
            session.close()

    def _connect(self) -> _Session:
        failure = OSError("the host name did not resolve to any address")
        for address in resolve_broker(self._target.host, self._target.port):
            session = _Session(self._target, address)
            try:
                session.open()
            except OSError as error:
                session.close()
                failure = error
            else:
                return session
        raise failure


class _Session:
    """A connection with a single channel in confirm mode. Failures are raised as `OSError`."""

    def __init__(self, target: AmqpTarget, address: str) -> None:
        self._target = target
        self._failure = ""
        self._replies: list[object] = []
        self._unconfirmed: set[int] = set()
        self._published_count = 0
        self._channel: Channel | None = None
        self._loop = IOLoop()
        parameters = pika.ConnectionParameters(
            host=address,
            port=target.port,
            virtual_host=target.virtual_host,
            credentials=pika.PlainCredentials(target.username, target.password),
            heartbeat=_HEARTBEAT_S,
            socket_timeout=target.timeout_s,
            stack_timeout=target.timeout_s,
            client_properties={"connection_name": "rucket"},
        )
        if target.tls is not None:
            parameters.ssl_options = pika.SSLOptions(target.tls, server_hostname=target.host)
        self._connection = pika.SelectConnection(
            parameters,
            on_open_callback=self._on_reply,
            on_open_error_callback=self._on_closed,
            on_close_callback=self._on_closed,
            custom_ioloop=self._loop,
        )

    def open(self) -> None:
        """Completes the handshake, opens the channel and declares the exchange."""
        target = self._target
        self._await_reply()
        self._channel = channel = self._connection.channel(on_open_callback=self._on_reply)
        channel.add_on_close_callback(self._on_closed)
        channel.add_on_return_callback(self._on_returned)
        self._await_reply()
        channel.confirm_delivery(self._on_confirm, callback=self._on_reply)
        self._await_reply()
        if target.exchange_type:
            channel.exchange_declare(
                target.exchange,
                target.exchange_type,
                durable=target.is_durable,
                callback=self._on_reply,
            )
            self._await_reply()

    def publish(self, messages: Sequence[Message]) -> None:
        """Publishes messages and waits for the broker to confirm them."""
        assert self._channel is not None, "the session must be open"
        target = self._target
        for message in messages:
            properties = pika.BasicProperties(
                "application/json", headers=dict(message.headers) or None, delivery_mode=_PERSISTENT
            )
            self._channel.basic_publish(
                target.exchange, target.routing_key, message.body, properties, target.is_mandatory
            )
            self._published_count += 1
            self._unconfirmed.add(self._published_count)
        self._await(lambda: not self._unconfirmed)

    def poll(self) -> bool:
        """Handles pending I/O without waiting. Returns whether the session is still usable."""
        try:
            self._run(lambda: False, 0)
        except OSError, AMQPError:
            return False
        return not self._failure

    def close(self) -> None:
        """Closes the connection, and waits briefly for the broker to confirm."""
        with suppress(OSError, AMQPError):
            if not self._connection.is_closed and not self._connection.is_closing:
                self._connection.close()
            self._run(lambda: self._connection.is_closed, _CLOSE_TIMEOUT_S)
        self._loop.close()

    def _await_reply(self) -> None:
        self._await(lambda: bool(self._replies))
        self._replies.clear()

    def _await(self, is_done: Callable[[], bool]) -> None:
        timeout_s = self._target.timeout_s
        self._run(lambda: bool(self._failure) or is_done(), timeout_s)
        if self._failure:
            raise OSError(self._failure)
        if not is_done():
            raise TimeoutError(f"the broker did not respond within {timeout_s:g} s")

    def _run(self, is_done: Callable[[], bool], timeout_s: float) -> None:
        """Runs the event loop until `is_done` returns True or the timeout expires.

        Every callback stops the loop, so that `is_done` is checked again after each event.
        """
        expired: list[bool] = []

        def expire() -> None:
            expired.append(True)
            self._loop.stop()

        timer = self._loop.call_later(timeout_s, expire)
        while not expired and not is_done():
            self._loop.start()
        self._loop.remove_timeout(timer)

    def _on_reply(self, reply: object) -> None:
        self._replies.append(reply)
        self._loop.stop()

    def _on_confirm(self, frame: Any) -> None:
        confirm = frame.method
        if isinstance(confirm, pika.spec.Basic.Nack):
            self._fail("the broker rejected a message. Check whether the queue is full")
        elif confirm.multiple:
            self._unconfirmed = {tag for tag in self._unconfirmed if tag > confirm.delivery_tag}
        else:
            self._unconfirmed.discard(confirm.delivery_tag)
        self._loop.stop()

    def _on_returned(self, *_: object) -> None:
        target = self._target
        self._fail(
            f"no queue is bound to the exchange {target.exchange!r} for the routing key "
            f"{target.routing_key!r}. Bind a queue, or set `mandatory = false` to discard such "
            "messages"
        )

    def _on_closed(self, _: object, reason: object) -> None:
        self._fail(repr(reason))

    def _fail(self, reason: str) -> None:
        self._failure = self._failure or reason
        self._loop.stop()
