"""The ``[notifications]`` configuration table, which lists the targets of bucket notifications."""

from __future__ import annotations

import re
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, ClassVar, Final, Literal, Self
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, SecretStr, model_validator

from rucket.config.tables.endpoints import read_secret_file, read_server_url, read_url
from rucket.config.tables.section import Section
from rucket.model.buckets.notifications import NotificationTarget
from rucket.model.errors import ConfigurationError
from rucket.net.clients.client_tls import create_client_context
from rucket.net.clients.metadata_addresses import is_metadata_address

if TYPE_CHECKING:
    import ssl

MQTT_PORTS: Final = {"mqtt": 1883, "mqtts": 8883, "ws": 80, "wss": 443}

_NAME: Final = re.compile(r"[A-Za-z0-9_-]{1,64}")
_TARGETS_MAX: Final = 32
_UNSET: Final = SecretStr("")


def _name(name: str) -> str:
    if _NAME.fullmatch(name) is None:
        raise ValueError(
            "a target name must consist of 1 to 64 letters, digits, underscores and hyphens"
        )
    return name


def _check_host(host: str) -> None:
    if is_metadata_address(host):
        raise ValueError("a cloud metadata service cannot be used as a notification target")


def _webhook_url(secret: SecretStr) -> SecretStr:
    if url := secret.get_secret_value():
        parts = read_url(url, "the URL must begin with http:// or https:// and include a host name")
        if parts.username is not None:
            raise ValueError(
                "the URL must not contain a user name or password: set auth_token instead"
            )
        _check_host(parts.hostname or "")
    return secret


def _amqp_url(secret: SecretStr) -> SecretStr:
    if url := secret.get_secret_value():
        advice = (
            "expected a URL such as amqps://broker.example.com:5671/vhost, without a query. "
            "Percent-encode special characters in the password and the virtual host"
        )
        try:
            parts = urlsplit(url)
            is_valid = parts.scheme in {"amqp", "amqps"} and parts.hostname and parts.port != 0
        except ValueError:
            raise ValueError(advice) from None
        if not is_valid or parts.query or parts.fragment or "@" in parts.path:
            raise ValueError(advice)
        _check_host(parts.hostname or "")
    return secret


def _broker(text: str) -> str:
    advice = "expected a host and a port, such as broker.example.com:9092"
    parts = read_server_url(f"http://{text}", advice)
    if parts.port is None or parts.path:
        raise ValueError(advice)
    _check_host(parts.hostname or "")
    return text


def _mqtt_url(text: str) -> str:
    advice = (
        "expected a URL such as mqtts://broker.example.com:8883, without a user name or a query. "
        f"The schemes are {', '.join(MQTT_PORTS)}"
    )
    scheme, _, rest = text.partition("://")
    parts = read_server_url(f"http://{rest}", advice)
    if scheme not in MQTT_PORTS or (parts.path.strip("/") and not scheme.startswith("ws")):
        raise ValueError(advice)
    _check_host(parts.hostname or "")
    return text


def _header_value(secret: SecretStr) -> SecretStr:
    token = secret.get_secret_value()
    if not token.isascii() or not token.isprintable():
        raise ValueError("the token must consist of printable ASCII characters")
    return secret


class TargetSettings(Section):
    """Settings common to all notification target types.

    Attributes:
        name: name of the target in its ARN, ``arn:minio:sqs::NAME:TYPE``. Use 1 to 64 characters
            from ``A-Z a-z 0-9 _ -``
        users: accounts whose buckets may send to this target, or ``*`` for all accounts. The root
            account is always allowed.
        format: ``aws`` for the message structure of Amazon S3, or ``minio`` for consumers that were
            written for MinIO.
        timeout_s: timeout for connecting and for each acknowledgement.
        ca_file: CA certificates (PEM) that verify the target, instead of the system's CAs.
        client_cert: client certificate (PEM), for a target that requires mutual TLS.
        client_key: private key (PEM) of the client certificate.
    """

    TYPE: ClassVar[str]
    LIBRARY: ClassVar[str] = ""  # The module that the pip extra with the name `TYPE` installs.

    name: Annotated[str, AfterValidator(_name)]
    users: tuple[str, ...] = ()
    format: Literal["aws", "minio"] = "aws"
    timeout_s: float = Field(default=10.0, gt=0, le=300)
    ca_file: Path | None = None
    client_cert: Path | None = None
    client_key: Path | None = None

    @model_validator(mode="after")
    def _check_pairs(self) -> Self:
        if (self.client_cert is None) != (self.client_key is None):
            raise ValueError("mutual TLS needs both client_cert and client_key")
        values = dict(self)
        for name, value in values.items():
            if value and values.get(f"{name}_file") is not None:
                raise ValueError(f"set either {name} or {name}_file, not both")
        if "url" in values and not values["url"] and values["url_file"] is None:
            raise ValueError("the target has no URL. Set `url` or `url_file`")
        return self

    @property
    def target(self) -> NotificationTarget:
        """The target properties needed to validate notification rules."""
        return NotificationTarget(self.name, self.TYPE, frozenset(self.users))

    @property
    def error_prefix(self) -> str:
        """Identifies this target's table in error messages."""
        return f"notifications.{self.TYPE}: {self.name}"

    @property
    def missing_library(self) -> str:
        """The message for a target whose library is not installed."""
        return (
            f"the Python module {self.LIBRARY} is not installed. Run your `pip install` command "
            f"again with rucket[{self.TYPE}] in place of rucket, or use the container image, which "
            "includes the module"
        )

    def tls_context(self, *, uses_tls: bool) -> ssl.SSLContext | None:
        """Returns the TLS context for the target, or None if the connection is not encrypted.

        Raises:
            ConfigurationError: a certificate or key file cannot be loaded, or is configured for a
                connection that does not use TLS.
        """
        if not uses_tls:
            if self.ca_file or self.client_cert:
                raise ConfigurationError(
                    f"{self.error_prefix}: ca_file or client_cert is set, but the connection "
                    "does not use TLS. Use a URL with a scheme such as https or amqps, or set "
                    "`tls = true`"
                )
            return None
        setting = f"ca_file {self.ca_file}"
        try:
            context = create_client_context(self.ca_file)
            if self.client_cert is not None:
                setting = f"client_cert {self.client_cert} with client_key {self.client_key}"
                # Without a password, OpenSSL would prompt for one if the key is encrypted.
                context.load_cert_chain(self.client_cert, self.client_key, password="")
        except OSError as error:
            raise ConfigurationError(
                f"{self.error_prefix}: cannot load {setting}: {error}"
            ) from error
        return context

    def read_secret(self, setting: str) -> str:
        """Returns the value of a secret setting, reading it from a file if one is configured.

        Raises:
            ConfigurationError: the file is unreadable or invalid.
        """
        values = dict(self)
        file: Path | None = values[f"{setting}_file"]
        if file is None:
            secret: SecretStr = values[setting]
            return secret.get_secret_value()
        prefix = f"{self.error_prefix}: {setting}_file"
        text = read_secret_file(file, prefix, setting)
        if setting == "url":
            try:
                (_amqp_url if self.TYPE == "amqp" else _webhook_url)(SecretStr(text))
            except ValueError as error:
                raise ConfigurationError(f"{prefix}: {error}") from None
        return text


class WebhookTargetSettings(TargetSettings):
    """``[[notifications.webhook]]``. Used by the maintenance process.

    Attributes:
        url: URL that receives a POST request for each event. It is treated as a secret because it
            may contain a token.
        url_file: file that contains the URL.
        auth_token: value of the ``Authorization`` header. A value without a space is sent as a
            bearer token.
        auth_token_file: file that contains the token.
        secret: key used to sign messages.
        secret_file: file that contains the signing key.
    """

    TYPE = "webhook"

    url: Annotated[SecretStr, AfterValidator(_webhook_url)] = _UNSET
    url_file: Path | None = None
    auth_token: Annotated[SecretStr, AfterValidator(_header_value)] = _UNSET
    auth_token_file: Path | None = None
    secret: SecretStr = _UNSET
    secret_file: Path | None = None


class KafkaTargetSettings(TargetSettings):
    """``[[notifications.kafka]]``. Used by the maintenance process. Needs the ``kafka`` extra.

    Attributes:
        brokers: host and port of each bootstrap broker.
        topic: topic that receives the messages.
        tls: encrypt the connections with TLS.
        sasl_mechanism: SASL mechanism, which is used if `username` is set.
        username: SASL user name.
        password: SASL password.
        password_file: file that contains the password.
    """

    TYPE = "kafka"
    LIBRARY = "kafka"

    brokers: tuple[Annotated[str, AfterValidator(_broker)], ...] = Field(min_length=1)
    topic: str = Field(pattern=r"^[A-Za-z0-9._-]{1,249}$")
    tls: bool = False
    sasl_mechanism: Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] = "PLAIN"
    username: str = ""
    password: SecretStr = _UNSET
    password_file: Path | None = None

    @model_validator(mode="after")
    def _check_credentials(self) -> Self:
        if bool(self.username) != bool(self.password or self.password_file):
            raise ValueError(
                "SASL authentication needs `username` and either `password` or `password_file`"
            )
        return self


class AmqpTargetSettings(TargetSettings):
    """``[[notifications.amqp]]``. Used by the maintenance process. Needs the ``amqp`` extra.

    Attributes:
        url: URL of an AMQP 0-9-1 broker, such as ``amqps://broker.example.com/vhost``. It is
            treated as a secret because it may contain a user name and a password.
        url_file: file that contains the URL.
        username: user name. Default: the user name in the URL, or else ``guest``.
        password: password. Default: the password in the URL, or else ``guest``.
        password_file: file that contains the password.
        exchange: exchange that receives the messages. Leave empty to use the default exchange,
            which routes to the queue named by `routing_key`.
        exchange_type: type with which Rucket declares the exchange, such as ``direct``, ``fanout``
            or ``topic``. Leave empty if the exchange already exists.
        exchange_durable: declare the exchange as durable.
        routing_key: routing key of the messages.
        mandatory: retry a message that the exchange cannot route to any queue. If false, the broker
            discards such a message.
    """

    TYPE = "amqp"
    LIBRARY = "pika"

    url: Annotated[SecretStr, AfterValidator(_amqp_url)] = _UNSET
    url_file: Path | None = None
    username: str = ""
    password: SecretStr = _UNSET
    password_file: Path | None = None
    exchange: str = Field(default="", pattern=r"^[ -~]{0,255}$")
    exchange_type: str = Field(default="", pattern=r"^[a-z-]{0,64}$")
    exchange_durable: bool = True
    routing_key: str = Field(default="", pattern=r"^[ -~]{0,255}$")
    mandatory: bool = True

    @model_validator(mode="after")
    def _check_route(self) -> Self:
        if not self.exchange and not self.routing_key:
            raise ValueError(
                "the AMQP target has no destination. Set `exchange`, or set `routing_key` to the "
                "name of a queue"
            )
        if self.exchange_type and not self.exchange:
            raise ValueError("`exchange_type` can be used only if `exchange` is set")
        return self


class NatsTargetSettings(TargetSettings):
    """``[[notifications.nats]]``. Used by the maintenance process. Needs the ``nats`` extra.

    Attributes:
        address: host and port of the NATS server.
        subject: subject that receives the messages.
        jetstream: wait until a JetStream stream has stored each message.
        mandatory: without JetStream, retry a message while the subject has no subscriber. If false,
            the server discards such a message.
        tls: encrypt the connection with TLS.
        username: user name.
        password: password.
        password_file: file that contains the password.
        token: token, as an alternative to a user name and a password.
        token_file: file that contains the token.
    """

    TYPE = "nats"
    LIBRARY = "nats"

    address: Annotated[str, AfterValidator(_broker)]
    subject: str = Field(pattern=r"^[^\s.*>]+(\.[^\s.*>]+)*$", max_length=255)
    jetstream: bool = False
    mandatory: bool = True
    tls: bool = False
    username: str = ""
    password: SecretStr = _UNSET
    password_file: Path | None = None
    token: SecretStr = _UNSET
    token_file: Path | None = None

    @model_validator(mode="after")
    def _check_credentials(self) -> Self:
        if bool(self.username) != bool(self.password or self.password_file):
            raise ValueError("set `username` together with either `password` or `password_file`")
        return self


class RedisTargetSettings(TargetSettings):
    """``[[notifications.redis]]``. Used by the maintenance process. Needs the ``redis`` extra.

    Attributes:
        address: host and port of the Redis or Valkey server.
        key: key that receives the messages.
        structure: ``list`` to append each event, or ``hash`` to keep the last event of each object.
        database: number of the database.
        tls: encrypt the connection with TLS.
        username: user name. Leave empty for the default user.
        password: password.
        password_file: file that contains the password.
    """

    TYPE = "redis"
    LIBRARY = "redis"

    address: Annotated[str, AfterValidator(_broker)]
    key: str = Field(min_length=1, max_length=1024)
    structure: Literal["list", "hash"] = "list"
    database: int = Field(default=0, ge=0, le=65_535)
    tls: bool = False
    username: str = ""
    password: SecretStr = _UNSET
    password_file: Path | None = None


class MqttTargetSettings(TargetSettings):
    """``[[notifications.mqtt]]``. Used by the maintenance process. Needs the ``mqtt`` extra.

    Attributes:
        broker: URL of the broker, with the scheme ``mqtt``, ``mqtts``, ``ws`` or ``wss``.
        topic: topic that receives the messages.
        mandatory: retry a message if the broker reports that the topic has no subscriber. If false,
            the broker discards such a message.
        username: user name.
        password: password.
        password_file: file that contains the password.
    """

    TYPE = "mqtt"
    LIBRARY = "paho"

    broker: Annotated[str, AfterValidator(_mqtt_url)]
    topic: str = Field(pattern=r"^[^\x00-\x1f+#]+$", max_length=1024)
    mandatory: bool = True
    username: str = ""
    password: SecretStr = _UNSET
    password_file: Path | None = None

    @model_validator(mode="after")
    def _check_credentials(self) -> Self:
        if not self.username and (self.password or self.password_file):
            raise ValueError("a password needs a `username`")
        return self


type AnyTargetSettings = (
    WebhookTargetSettings
    | KafkaTargetSettings
    | AmqpTargetSettings
    | NatsTargetSettings
    | RedisTargetSettings
    | MqttTargetSettings
)


class NotificationSettings(Section):
    """``[notifications]``. The maintenance process delivers the events, and the gateway processes
    validate rules and serve listeners. The node process uses `backlog_bytes_max`.

    Attributes:
        webhook: HTTP endpoints that buckets may send events to.
        kafka: Kafka topics that buckets may send events to.
        amqp: AMQP exchanges that buckets may send events to.
        nats: NATS subjects that buckets may send events to.
        redis: Redis keys that buckets may send events to.
        mqtt: MQTT topics that buckets may send events to.
        backlog_bytes_max: maximum amount of log that is retained while a target is unreachable. A
            target that falls further behind loses its oldest events.
        poll_interval_ms: interval between checks for new events.
        set_aside_bytes_max: maximum size of the events that are set aside for each target. At the
            limit, or with 0, an event that the target does not accept blocks the target.
        listeners_max: maximum number of clients per worker process that listen for events, as
            ``mc watch`` does. Each user gets a fair share. 0 disables listening.
        record_requesters: record who made each change even if there are no targets, so that
            listeners can see it. The MinIO profile enables this setting.
    """

    webhook: tuple[WebhookTargetSettings, ...] = ()
    kafka: tuple[KafkaTargetSettings, ...] = ()
    amqp: tuple[AmqpTargetSettings, ...] = ()
    nats: tuple[NatsTargetSettings, ...] = ()
    redis: tuple[RedisTargetSettings, ...] = ()
    mqtt: tuple[MqttTargetSettings, ...] = ()
    backlog_bytes_max: int = Field(default=1024**3, ge=1024**2, le=1 << 50)
    poll_interval_ms: int = Field(default=200, ge=10, le=60_000)
    set_aside_bytes_max: int = Field(default=64 * 1024**2, ge=0, le=1024**3)
    listeners_max: int = Field(default=128, ge=0, le=10_000)
    record_requesters: bool = False

    @model_validator(mode="after")
    def _check_names(self) -> Self:
        targets = self.targets
        if len(targets) > _TARGETS_MAX:
            raise ValueError(
                f"{len(targets)} notification targets are configured, but the limit is "
                f"{_TARGETS_MAX}"
            )
        ids = [each.target.id for each in targets]
        for each in targets:
            if ids.count(each.target.id) > 1:
                raise ValueError(f"two {each.TYPE} targets have the same name, {each.name!r}")
        return self

    @property
    def targets(self) -> tuple[AnyTargetSettings, ...]:
        """All configured notification targets, regardless of type."""
        return (*self.webhook, *self.kafka, *self.amqp, *self.nats, *self.redis, *self.mqtt)
