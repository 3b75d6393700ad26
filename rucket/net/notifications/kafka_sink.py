"""A `MessageSink` that produces to a Kafka topic. Importing it requires the ``kafka`` extra.

The record key is the message key, so all events for an object go to the same partition. A message
is acknowledged once all in-sync replicas have it.
"""

from __future__ import annotations

import logging
import re
from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from kafka import KafkaProducer
from kafka.errors import KafkaConnectionError, KafkaError, MessageSizeTooLargeError
from kafka.net.compat import KafkaNetClient
from kafka.net.manager import KafkaConnectionManager
from kafka.net.selector import NetworkSelector

from rucket.model.errors import DeliveryFailedError, MessageRejectedError
from rucket.net.notifications.broker_addresses import resolve_broker

if TYPE_CHECKING:
    import ssl
    from collections.abc import Sequence

    from rucket.ports.notifications import Message

_MS_PER_S: Final = 1000
_DURATION: Final = re.compile(r" after [0-9.]+ (ms|secs)")
"""Matches the duration in an error message.

The duration is stripped because the log suppresses repeated errors only if they are identical.
"""

# The library logs every retry, and its debug messages can contain credentials.
logging.getLogger("kafka").setLevel(logging.CRITICAL + 1)


@dataclass(frozen=True, slots=True)
class KafkaTarget:
    """A topic and its connection settings. SASL is used if `username` is not empty."""

    brokers: tuple[str, ...]
    topic: str
    timeout_s: float
    tls: ssl.SSLContext | None = None
    sasl_mechanism: str = "PLAIN"
    username: str = ""
    password: str = field(default="", repr=False)


class GuardedConnections(KafkaConnectionManager):  # type: ignore[misc]
    """Blocks connections to cloud metadata addresses, even if the Kafka cluster advertises them.

    Attributes:
        last_error: Why the most recent connection failed. The producer reports only a timeout.
    """

    last_error = ""

    async def _build_transport(self, node: Any, timeout_at: float | None = None) -> Any:
        try:
            resolve_broker(node.host, node.port)
        except OSError as error:
            raise KafkaConnectionError(str(error)) from error
        return await super()._build_transport(node, timeout_at=timeout_at)

    async def _connect(self, node: Any, conn: Any, *arguments: Any, **options: Any) -> None:
        await super()._connect(node, conn, *arguments, **options)
        error = conn.init_future.exception
        self.last_error = f"{node.host}:{node.port}: {error}" if error else ""
        if "socket disconnected" in self.last_error:  # This is how a broker rejects a client.
            self.last_error += ". Check tls, sasl_mechanism, username and password"


class KafkaSink:
    """A Kafka producer that connects on the first send. Close the sink after a failure."""

    def __init__(self, target: KafkaTarget) -> None:
        self._target = target
        self._producer: KafkaProducer | None = None
        self._client: KafkaNetClient | None = None
        self._connections: GuardedConnections | None = None

    def send(self, messages: Sequence[Message]) -> None:
        """See `MessageSink.send`."""
        target = self._target
        try:
            if self._producer is None:
                self._producer = self._connect()
            sent = [
                self._producer.send(target.topic, key=message.key.encode(), value=message.body)
                for message in messages
            ]
            for future in sent:
                future.get(timeout=target.timeout_s)
        except Exception as error:  # A library error must not stop other background jobs.
            reason = str(error) if isinstance(error, KafkaError | OSError) else repr(error)
            if self._connections is not None and self._connections.last_error:
                reason += f" (last connection attempt: {self._connections.last_error})"
            is_rejected = isinstance(error, MessageSizeTooLargeError)
            raise (MessageRejectedError if is_rejected else DeliveryFailedError)(
                f"cannot deliver to the Kafka topic {target.topic} at "
                f"{', '.join(target.brokers)}: {_DURATION.sub('', reason)}"
            ) from error

    def keep_alive(self) -> None:
        """Does nothing, because the producer has its own thread."""

    def close(self) -> None:
        """Closes the connections, and abandons any unacknowledged messages."""
        producer, client = self._producer, self._client
        self._producer = self._client = None
        with suppress(KafkaError, OSError):
            if producer is not None:
                producer.close(timeout=0)  # The producer's thread closes the client.
            elif client is not None:
                client.close()

    def _connect(self) -> KafkaProducer:
        target = self._target
        timeout_ms = max(1, round(target.timeout_s * _MS_PER_S))
        protocol = "PLAINTEXT" if target.tls is None else "SSL"
        sasl = {}
        if target.username:
            protocol = f"SASL_{protocol}"
            sasl = {
                "sasl_mechanism": target.sasl_mechanism,
                "sasl_plain_username": target.username,
                "sasl_plain_password": target.password,
            }
        return KafkaProducer(
            bootstrap_servers=list(target.brokers),
            client_id="rucket",
            kafka_client=self._create_client,
            acks="all",
            enable_idempotence=False,  # It cannot prevent duplicates across restarts.
            max_in_flight_requests_per_connection=1,
            bootstrap_timeout_ms=timeout_ms,
            max_block_ms=timeout_ms,
            request_timeout_ms=timeout_ms,
            delivery_timeout_ms=2 * timeout_ms,
            metrics_enabled=False,
            security_protocol=protocol,
            ssl_context=target.tls,
            **sasl,
        )

    def _create_client(self, **configs: Any) -> KafkaNetClient:
        net = NetworkSelector(**configs)
        self._connections = GuardedConnections(net, **configs)
        self._client = KafkaNetClient(net=net, manager=self._connections, **configs)
        return self._client
