"""A `MessageSink` that publishes to an MQTT topic. Importing it needs the ``mqtt`` extra.

Messages have QoS 1. The sink prefers MQTT 5, because an older broker also acknowledges the messages
that it discards.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, override

from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode, MQTTProtocolVersion

from rucket.model.errors import DeliveryFailedError
from rucket.net.notifications.broker_addresses import connect_broker

if TYPE_CHECKING:
    import socket
    import ssl
    from collections.abc import Callable, Sequence

    from paho.mqtt.reasoncodes import ReasonCode

    from rucket.ports.clock import Clock
    from rucket.ports.notifications import Message

_KEEP_ALIVE_S: Final = 60
_NO_SUBSCRIBERS: Final = 0x10
_UNSUPPORTED_PROTOCOL: Final = 0x84
_UNACKNOWLEDGED_MAX: Final = 20
"""The limit if the broker announces none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MqttTarget:
    """A topic and its connection settings. `websocket_path` is empty for plain MQTT."""

    host: str
    port: int
    websocket_path: str
    username: str
    password: str = field(repr=False)
    tls: ssl.SSLContext | None
    topic: str
    is_mandatory: bool
    timeout_s: float


class MqttSink:
    """An MQTT publisher that connects on first use and reconnects if an idle connection is lost."""

    def __init__(self, target: MqttTarget, clock: Clock) -> None:
        self._target = target
        self._clock = clock
        self._session: _Session | None = None

    def send(self, messages: Sequence[Message]) -> None:
        """See `MessageSink.send`."""
        target = self._target
        try:
            self.keep_alive()
            (self._session or self._connect()).publish(messages)
        except Exception as error:  # A library error must not stop other background jobs.
            self.close()
            reason = str(error) if isinstance(error, OSError) else repr(error)
            raise DeliveryFailedError(
                f"cannot deliver to the MQTT topic {target.topic} at {target.host}:{target.port}: "
                f"{reason}"
            ) from error

    def keep_alive(self) -> None:
        """Exchanges pings, and discards the connection if it has been closed."""
        if self._session is not None and not self._session.poll():
            self.close()

    def close(self) -> None:
        """See `MessageSink.close`."""
        session, self._session = self._session, None
        if session is not None:
            session.close()

    def _connect(self) -> _Session:
        self._session = _Session(self._target, self._clock, MQTTProtocolVersion.MQTTv5)
        try:
            self._session.open()
        except _UnsupportedVersionError:
            self.close()
            self._session = _Session(self._target, self._clock, MQTTProtocolVersion.MQTTv311)
            self._session.open()
        return self._session


class _UnsupportedVersionError(OSError):
    pass


class _GuardedClient(Client):
    """Connects only to checked addresses, and never through a proxy."""

    @override
    def _create_socket_connection(self) -> socket.socket:
        return connect_broker(self.host, self.port, self.connect_timeout)


class _Session:
    """A connection without stored state. Failures are raised as `OSError`."""

    def __init__(self, target: MqttTarget, clock: Clock, version: MQTTProtocolVersion) -> None:
        self._clock = clock
        self._target = target
        self._failure: OSError | None = None
        self._unacknowledged_count = 0
        self._unacknowledged_max = _UNACKNOWLEDGED_MAX
        self._client = client = _GuardedClient(
            CallbackAPIVersion.VERSION2,
            protocol=version,
            transport="websockets" if target.websocket_path else "tcp",
            reconnect_on_failure=False,
        )
        client.connect_timeout = target.timeout_s
        client.ws_set_options(target.websocket_path)
        if target.username:
            client.username_pw_set(target.username, target.password or None)
        if target.tls is not None:
            client.tls_set_context(target.tls)
        client.on_connect = self._on_connect
        client.on_publish = self._on_publish
        client.on_disconnect = self._on_disconnect

    def open(self) -> None:
        """Connects, and waits until the broker accepts the client."""
        self._client.connect(self._target.host, self._target.port, _KEEP_ALIVE_S)
        self._await(self._client.is_connected)

    def publish(self, messages: Sequence[Message]) -> None:
        """Publishes messages and waits for the broker to acknowledge them."""
        for message in messages:
            self._await(lambda: self._unacknowledged_count < self._unacknowledged_max)
            self._unacknowledged_count += 1
            self._client.publish(self._target.topic, message.body, qos=1)
        self._await(lambda: not self._unacknowledged_count)

    def poll(self) -> bool:
        """Handles pending I/O without waiting. Returns whether the session is still usable."""
        with suppress(OSError):
            self._run(0)
            return self._failure is None
        return False

    def close(self) -> None:
        """Closes the connection without waiting for the broker."""
        with suppress(OSError):
            self._client.disconnect()
        if (connection := self._client.socket()) is not None:
            connection.close()
        # The library closes its other sockets when it is freed, which these cycles would delay.
        self._client.on_connect = self._client.on_publish = self._client.on_disconnect = None

    def _await(self, is_done: Callable[[], bool]) -> None:
        timeout_s = self._target.timeout_s
        deadline_s = self._clock.monotonic_s() + timeout_s
        while self._failure is None and not is_done():
            if (remaining_s := deadline_s - self._clock.monotonic_s()) <= 0:
                raise TimeoutError(f"the broker did not respond within {timeout_s:g} s")
            self._run(remaining_s)
        if self._failure is not None:
            raise self._failure

    def _run(self, timeout_s: float) -> None:
        if self._client.loop(timeout_s) != MQTTErrorCode.MQTT_ERR_SUCCESS:
            self._fail(OSError("the broker closed the connection"))

    def _on_connect(
        self, _client: Client, _data: object, _flags: object, code: ReasonCode, properties: object
    ) -> None:
        limit = getattr(properties, "ReceiveMaximum", _UNACKNOWLEDGED_MAX)
        self._unacknowledged_max = min(limit, _UNACKNOWLEDGED_MAX)
        if code.is_failure:
            error = _UnsupportedVersionError if code.value == _UNSUPPORTED_PROTOCOL else OSError
            self._fail(error(f"the broker refused the connection: {code}"))

    def _on_publish(
        self, _client: Client, _data: object, _id: int, code: ReasonCode, _properties: object
    ) -> None:
        self._unacknowledged_count -= 1
        if code.is_failure:
            self._fail(OSError(f"the broker refused a message: {code}"))
        elif code.value == _NO_SUBSCRIBERS and self._target.is_mandatory:
            self._fail(
                OSError(
                    "the topic has no subscriber. Start a subscriber, or set `mandatory = false` "
                    "to discard such messages"
                )
            )

    def _on_disconnect(
        self, _client: Client, _data: object, _flags: object, code: ReasonCode, _properties: object
    ) -> None:
        self._fail(OSError(f"the broker closed the connection: {code}"))

    def _fail(self, error: OSError) -> None:
        self._failure = self._failure or error
