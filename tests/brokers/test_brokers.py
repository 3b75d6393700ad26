"""Bucket notifications from a real server to real brokers, which are killed during delivery."""

from __future__ import annotations

import json
from contextlib import closing, contextmanager

import pika
import pytest
from kafka import KafkaConsumer, TopicPartition

from tests.brokers.deliveries import (
    await_acknowledgements,
    await_log,
    kill_during_delivery,
    running,
    server_with,
)
from tests.brokers.programs import PASSWORD, TIMEOUT_S, USER, Kafka, RabbitMq
from tests.support.clients import client_of
from tests.support.notification_receiver import Writer, metric, notify
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(900)


@contextmanager
def _channel(broker):
    credentials = pika.PlainCredentials(USER, PASSWORD)
    parameters = pika.ConnectionParameters(
        "127.0.0.1", broker.port, credentials=credentials, connection_attempts=30, retry_delay=1
    )
    with pika.BlockingConnection(parameters) as connection:
        yield connection.channel()


@pytest.mark.filterwarnings("ignore:BlockingConnection is deprecated")
def test_rabbitmq_gets_every_event_in_order_although_it_is_killed(tmp_path):
    writer, password = Writer(), tmp_path / "password"
    password.write_text("wrong-password")
    with running(RabbitMq(tmp_path / "broker")) as broker:
        target = {
            "name": "jobs",
            "url": f"amqps://{USER}@127.0.0.1:{broker.tls_port}",
            "password_file": str(password),
            "ca_file": str(broker.certificate),
            "exchange": "events",
            "exchange_type": "direct",
            "routing_key": "s3",
            "format": "minio",
        }
        untrusted = {"name": "untrusted", "url": target["url"], "routing_key": "queue"}
        with server_with(tmp_path, "amqp", target, untrusted) as server:
            notify(client_of(server), "jobs:amqp", "untrusted:amqp")
            writer.write(client_of(server), 30)
            await_log(server, "CERTIFICATE_VERIFY_FAILED")
            await_log(server, "ACCESS_REFUSED")
            password.write_text(PASSWORD)
            await_log(server, "no queue is bound")
            with _channel(broker) as channel:
                channel.queue_declare("queue", durable=True)
                channel.queue_bind("queue", "events", "s3")
            await_acknowledgements(server, "jobs:amqp", 30)

            kill_during_delivery(server, broker, "jobs:amqp", writer)

            await_acknowledgements(server, "jobs:amqp", 120)
        records = []
        with _channel(broker) as channel:
            while (message := channel.basic_get("queue", auto_ack=True))[2]:
                _, properties, body = message
                assert properties.headers == {
                    "minio-bucket": "bucket",
                    "minio-event": "s3:ObjectCreated:Put",
                }
                records += json.loads(body)["Records"]

    assert writer.is_reported_by(records)
    assert "-password" not in server.log_path.read_text()


def _consume(broker, topic, writer):
    records = []
    address = f"127.0.0.1:{broker.port}"
    with closing(
        KafkaConsumer(bootstrap_servers=address, auto_offset_reset="earliest")
    ) as consumer:
        consumer.assign([TopicPartition(topic, number) for number in range(3)])

        def is_complete():
            for messages in consumer.poll(200).values():
                for message in messages:
                    (record,) = json.loads(message.value)["Records"]
                    assert message.key.decode() == f"bucket/{record['s3']['object']['key']}"
                    records.append(record)
            return writer.is_reported_by(records)

        wait_until(is_complete, f"every event is in the topic {topic}", TIMEOUT_S)


def test_kafka_gets_every_event_in_order_although_it_is_killed(tmp_path):
    writer = Writer()
    with running(Kafka(tmp_path / "broker")) as broker:
        plain = {"brokers": [f"127.0.0.1:{broker.port}"], "timeout_s": 5}
        untrusted = {**plain, "brokers": [f"127.0.0.1:{broker.tls_port}"], "tls": True}
        sasl = {
            **untrusted,
            "ca_file": str(broker.certificate),
            "username": USER,
            "password": PASSWORD,
        }
        working = {
            "plain": plain,
            "sasl": sasl,
            "scram": {**sasl, "sasl_mechanism": "SCRAM-SHA-512"},
        }
        broken = {"untrusted": untrusted, "refused": {**sasl, "password": "wrong-password"}}
        targets = [
            {"name": name, "topic": name, **values} for name, values in (working | broken).items()
        ]
        with server_with(tmp_path, "kafka", *targets) as server:
            notify(client_of(server), *(f"{name}:kafka" for name in working | broken))
            writer.write(client_of(server), 30)
            for name in working:
                await_acknowledgements(server, f"{name}:kafka", 30)
            await_log(server, "CERTIFICATE_VERIFY_FAILED")
            wait_until(
                lambda: metric(server, "failures_total", "refused:kafka"), "a refusal", TIMEOUT_S
            )
            assert metric(server, "delivered_total", "refused:kafka") == 0

            kill_during_delivery(server, broker, "scram:kafka", writer)

            for name in working:
                await_acknowledgements(server, f"{name}:kafka", 120)
                _consume(broker, name, writer)

    assert "-password" not in server.log_path.read_text()
