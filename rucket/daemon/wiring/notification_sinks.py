"""Builds the client for a notification target from its settings.

The client libraries are optional, so they are imported only if a target needs them.
"""

from __future__ import annotations

from importlib.util import find_spec
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote, urlsplit

from rucket.config.tables.notifications import (
    AmqpTargetSettings,
    KafkaTargetSettings,
    WebhookTargetSettings,
)
from rucket.model.errors import ConfigurationError
from rucket.net.notifications.webhook import Webhook, WebhookTarget
from rucket.net.notifications.webhook_sink import WebhookSink

if TYPE_CHECKING:
    from rucket.config.tables.notifications import NotificationSettings
    from rucket.ports.notifications import MessageSink

LIBRARIES: Final = {"kafka": "kafka", "amqp": "pika"}
"""The Python module required by each target type. The pip extra is named after the type."""

_AMQP_PORTS: Final = {"amqp": 5672, "amqps": 5671}


def check_targets(settings: NotificationSettings) -> None:
    """Checks that the library, secrets and certificates of every target can be loaded.

    Raises:
        ConfigurationError: a target's library, secret or certificate cannot be loaded.
    """
    for target in settings.targets:
        library = LIBRARIES.get(target.TYPE)
        if library is not None and find_spec(library) is None:
            raise ConfigurationError(
                f"{target.error_prefix}: the Python module {library} is not installed. Run your "
                f"`pip install` command again with rucket[{target.TYPE}] in place of rucket, or "
                "use the container image, which includes the module"
            )
        create_sink(target).close()


def create_sink(
    settings: WebhookTargetSettings | KafkaTargetSettings | AmqpTargetSettings,
) -> MessageSink:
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
