"""The settings of notification targets, and what is checked before a connection is opened."""

from __future__ import annotations

import asyncio
import ipaddress
import select
import socket
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from types import SimpleNamespace

import pytest
from kafka.errors import KafkaConnectionError
from kafka.net.manager import KafkaConnectionManager
from pydantic import ValidationError

from rucket.config.tables.notifications import NotificationSettings
from rucket.daemon.wiring.notification_sinks import check_targets, create_sink
from rucket.model.errors import ConfigurationError, DeliveryFailedError
from rucket.net.clients import metadata_addresses
from rucket.net.notifications import amqp_sink
from rucket.net.notifications.kafka_sink import GuardedConnections
from rucket.net.notifications.reopening_sink import ReopeningSink
from rucket.ports.notifications import Message

METADATA = "169.254.169.254"
VALID = {
    "webhook": {"name": "a", "url": "http://127.0.0.1:1/"},
    "kafka": {"name": "a", "brokers": ["127.0.0.1:1"], "topic": "t"},
    "amqp": {"name": "a", "url": "amqp://127.0.0.1:1", "routing_key": "q"},
    "nats": {"name": "a", "address": "127.0.0.1:1", "subject": "s"},
    "redis": {"name": "a", "address": "127.0.0.1:1", "key": "k"},
    "mqtt": {"name": "a", "broker": "mqtt://127.0.0.1:1", "topic": "t"},
}


def settings_with(kind, **changes):
    return NotificationSettings(**{kind: [VALID[kind] | changes]})


@pytest.mark.parametrize(
    ("kind", "changes", "message"),
    [
        ("webhook", {"url": f"http://{METADATA}/"}, "metadata service"),
        ("kafka", {"brokers": [f"{METADATA}:9092"]}, "metadata service"),
        ("amqp", {"url": "amqp://[fd00:ec2::254]"}, "metadata service"),
        ("webhook", {"url": ""}, "has no URL"),
        ("webhook", {"url": "http://a:hunter2@example.com"}, "set auth_token instead"),
        ("webhook", {"secret": "hunter2", "secret_file": "/s"}, "not both"),
        ("webhook", {"auth_token": "hunter2\r\nx: y"}, "printable"),
        ("webhook", {"name": "a:b"}, "1 to 64 letters"),
        ("webhook", {"client_cert": "/c"}, "both client_cert and client_key"),
        ("kafka", {"brokers": ["kafka"]}, "a host and a port"),
        ("kafka", {"password": "hunter2"}, "needs `username`"),
        ("amqp", {"url": "amqp://a:hunter2/x@example.com"}, "Percent-encode"),
        ("amqp", {"routing_key": ""}, "Set `exchange`"),
        ("nats", {"subject": "a b\r\nPUB"}, "pattern"),
        ("nats", {"password": "hunter2"}, "`username` together"),
        ("redis", {"address": "a:hunter2@example.com:1"}, "a host and a port"),
        ("mqtt", {"broker": "mqtt://a:hunter2@example.com"}, "without a user name"),
        ("mqtt", {"topic": "a/#"}, "pattern"),
    ],
)
def test_invalid_settings_are_refused_without_showing_secrets(kind, changes, message):
    with pytest.raises(ValidationError, match=message) as refused:
        settings_with(kind, **changes)

    assert "hunter2" not in str(refused.value)


def test_names_must_be_unique_only_within_a_type():
    assert len(NotificationSettings(**{kind: [VALID[kind]] for kind in VALID}).targets) == 6
    with pytest.raises(ValidationError, match="same name"):
        NotificationSettings(webhook=[VALID["webhook"]] * 2)


@pytest.mark.parametrize(
    ("kind", "module"),
    [("kafka", "kafka"), ("amqp", "pika"), ("nats", "nats"), ("redis", "redis"), ("mqtt", "paho")],
)
def test_a_missing_library_stops_the_start_and_names_the_extra(kind, module, monkeypatch):
    check_targets(settings_with(kind))
    monkeypatch.setitem(sys.modules, module, None)

    with pytest.raises(ConfigurationError, match=rf"again with rucket\[{kind}\]"):
        check_targets(settings_with(kind))


def test_unusable_files_stop_the_start(tmp_path):
    file = tmp_path / "file"
    with pytest.raises(ConfigurationError, match="password_file"):
        check_targets(settings_with("amqp", password_file=file))
    file.write_text(f"amqp://{METADATA}\n")
    with pytest.raises(ConfigurationError, match="metadata service"):
        check_targets(settings_with("amqp", url="", url_file=file))
    with pytest.raises(ConfigurationError, match="cannot load ca_file"):
        check_targets(settings_with("kafka", tls=True, ca_file=file))
    with pytest.raises(ConfigurationError, match="does not use TLS"):
        check_targets(settings_with("kafka", ca_file=file))


def test_a_secret_file_that_disappears_later_only_delays_delivery(tmp_path):
    (target,) = settings_with("webhook", auth_token_file=tmp_path / "missing").targets

    with pytest.raises(DeliveryFailedError, match="auth_token_file"):
        ReopeningSink(partial(create_sink, target)).send([Message("k", b"{}")])


@pytest.fixture
def misleading_dns(monkeypatch):
    """Resolves every name to a metadata address, and removes both libraries' means to connect."""

    def connect(*_, **__):
        pytest.fail("the guard let a connection through")

    found = [(socket.AF_INET, socket.SOCK_STREAM, 0, "", (METADATA, 1))]
    monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
    monkeypatch.setattr(amqp_sink, "_Session", connect)
    monkeypatch.setattr(KafkaConnectionManager, "_build_transport", connect)


@pytest.mark.usefixtures("misleading_dns")
def test_an_amqp_host_that_resolves_to_a_metadata_service_is_not_contacted():
    (target,) = settings_with("amqp", url="amqp://broker.invalid").targets

    with pytest.raises(DeliveryFailedError, match="cloud metadata service"):
        create_sink(target).send([Message("k", b"{}")])


@pytest.mark.usefixtures("misleading_dns")
def test_a_kafka_broker_that_resolves_to_a_metadata_service_is_not_contacted():
    connections = GuardedConnections.__new__(GuardedConnections)
    broker = SimpleNamespace(host="broker.invalid", port=9092)

    with pytest.raises(KafkaConnectionError, match="cloud metadata service"):
        asyncio.run(connections._build_transport(broker))


@pytest.mark.parametrize(
    ("kind", "setting", "scheme"),
    [
        ("nats", "address", ""),
        ("redis", "address", ""),
        ("mqtt", "broker", "mqtt://"),
        ("mqtt", "broker", "ws://"),
    ],
)
def test_a_guarded_address_is_refused_directly_and_behind_a_name(
    kind, setting, scheme, monkeypatch
):
    """The test's own listener takes the place of a metadata service."""
    monkeypatch.setattr(metadata_addresses, "_ADDRESSES", {ipaddress.ip_address("127.0.0.1")})
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port = listener.getsockname()[1]
        with pytest.raises(ValidationError, match="metadata service"):
            settings_with(kind, **{setting: f"{scheme}127.0.0.1:{port}"})
        (target,) = settings_with(kind, **{setting: f"{scheme}127.1:{port}"}).targets

        with pytest.raises(DeliveryFailedError, match="cloud metadata service"):
            create_sink(target).send([Message("k", b'{"Records":[]}')])

        assert select.select([listener], [], [], 0)[0] == []


def test_mqtt_falls_back_to_the_older_protocol_if_the_broker_asks_for_it():
    versions = []

    def serve(listener):
        for code in (1, 0):  # A broker for MQTT 3.1.1 refuses any other version with the code 1.
            with listener.accept()[0] as connection:
                versions.append(connection.recv(1024)[8])
                connection.sendall(bytes([0x20, 2, 0, code]))
                if packet := connection.recv(1024) if code == 0 else b"":
                    connection.sendall(b"\x40\x02" + packet[5:7])
                    connection.recv(1024)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as pool:
        listener.settimeout(60)
        pool.submit(serve, listener)
        url = f"mqtt://127.0.0.1:{listener.getsockname()[1]}"
        with closing(create_sink(*settings_with("mqtt", broker=url).targets)) as sink:
            sink.send([Message("k", b"{}")])

    assert versions == [5, 4]
