"""Builds the client for a notification target from its settings.

The client libraries are optional, so they are imported only if a target needs them.
"""

from __future__ import annotations

from importlib.util import find_spec
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote, urlsplit

from rucket.config.tables.notifications import (
    MQTT_PORTS,
    AmqpTargetSettings,
    KafkaTargetSettings,
    MqttTargetSettings,
    NatsTargetSettings,
    RedisTargetSettings,
    WebhookTargetSettings,
)
from rucket.model.errors import ConfigurationError
from rucket.net.notifications.webhook import Webhook, WebhookTarget
from rucket.net.notifications.webhook_sink import WebhookSink
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from rucket.config.tables.notifications import AnyTargetSettings, NotificationSettings
    from rucket.ports.notifications import MessageSink

_AMQP_PORTS: Final = {"amqp": 5672, "amqps": 5671}


def check_targets(settings: NotificationSettings) -> None:
    """Checks that the library, secrets and certificates of every target can be loaded.

    Raises:
        ConfigurationError: a target's library, secret or certificate cannot be loaded.
    """
    for target in settings.targets:
        if target.LIBRARY and find_spec(target.LIBRARY) is None:
            raise ConfigurationError(f"{target.error_prefix}: {target.missing_library}")
        create_sink(target).close()


def create_sink(settings: AnyTargetSettings) -> MessageSink:
    """Reads a target's secrets and certificates, and returns a sink that is not yet connected.

    Raises:
        ConfigurationError: a file cannot be loaded.
    """
    match settings:
        case WebhookTargetSettings():
            return _webhook(settings)
        case KafkaTargetSettings():
            return _kafka(settings)
        case AmqpTargetSettings():
            return _amqp(settings)
        case NatsTargetSettings():
            return _nats(settings)
        case RedisTargetSettings():
            return _redis(settings)
        case MqttTargetSettings():
            return _mqtt(settings)


def _webhook(settings: WebhookTargetSettings) -> MessageSink:
    url, token = settings.read_secret("url"), settings.read_secret("auth_token")
    target = WebhookTarget(
        url=url,
        secret=settings.read_secret("secret"),
        timeout_s=settings.timeout_s,
        region="",
        node_id="",
        authorization=f"Bearer {token}" if token and " " not in token else token,
        tls=settings.tls_context(uses_tls=urlsplit(url).scheme == "https"),
    )
    return WebhookSink(Webhook(target))


def _kafka(settings: KafkaTargetSettings) -> MessageSink:
    from rucket.net.notifications.kafka_sink import KafkaSink, KafkaTarget

    target = KafkaTarget(
        brokers=settings.brokers,
        topic=settings.topic,
        timeout_s=settings.timeout_s,
        tls=settings.tls_context(uses_tls=settings.tls),
        sasl_mechanism=settings.sasl_mechanism,
        username=settings.username,
        password=settings.read_secret("password"),
    )
    return KafkaSink(target)


def _amqp(settings: AmqpTargetSettings) -> MessageSink:
    from rucket.net.notifications.amqp_sink import AmqpSink, AmqpTarget

    url = urlsplit(settings.read_secret("url"))
    target = AmqpTarget(
        host=url.hostname or "",
        port=url.port or _AMQP_PORTS[url.scheme],
        virtual_host=unquote(url.path[1:]) or "/",
        username=settings.username or unquote(url.username or "guest"),
        password=settings.read_secret("password") or unquote(url.password or "guest"),
        tls=settings.tls_context(uses_tls=url.scheme == "amqps"),
        exchange=settings.exchange,
        exchange_type=settings.exchange_type,
        is_durable=settings.exchange_durable,
        routing_key=settings.routing_key,
        is_mandatory=settings.mandatory,
        timeout_s=settings.timeout_s,
    )
    return AmqpSink(target)


def _nats(settings: NatsTargetSettings) -> MessageSink:
    from rucket.net.notifications.nats_sink import NatsSink, NatsTarget

    address = urlsplit(f"//{settings.address}")
    target = NatsTarget(
        host=address.hostname or "",
        port=address.port or 0,
        username=settings.username,
        password=settings.read_secret("password"),
        token=settings.read_secret("token"),
        tls=settings.tls_context(uses_tls=settings.tls),
        subject=settings.subject,
        uses_jetstream=settings.jetstream,
        is_mandatory=settings.mandatory,
        timeout_s=settings.timeout_s,
    )
    return NatsSink(target)


def _redis(settings: RedisTargetSettings) -> MessageSink:
    from rucket.net.notifications.redis_sink import RedisSink, RedisTarget

    address = urlsplit(f"//{settings.address}")
    target = RedisTarget(
        host=address.hostname or "",
        port=address.port or 0,
        database=settings.database,
        username=settings.username,
        password=settings.read_secret("password"),
        tls=settings.tls_context(uses_tls=settings.tls),
        key=settings.key,
        is_hash=settings.structure == "hash",
        is_minio=settings.format == "minio",
        timeout_s=settings.timeout_s,
    )
    return RedisSink(target)


def _mqtt(settings: MqttTargetSettings) -> MessageSink:
    from rucket.net.notifications.mqtt_sink import MqttSink, MqttTarget

    url = urlsplit(settings.broker)
    target = MqttTarget(
        host=url.hostname or "",
        port=url.port or MQTT_PORTS[url.scheme],
        websocket_path=(url.path or "/") if url.scheme in {"ws", "wss"} else "",
        username=settings.username,
        password=settings.read_secret("password"),
        tls=settings.tls_context(uses_tls=url.scheme in {"mqtts", "wss"}),
        topic=settings.topic,
        is_mandatory=settings.mandatory,
        timeout_s=settings.timeout_s,
    )
    return MqttSink(target, SystemClock())
