"""Bucket notifications to real NATS, Redis and MQTT servers, which are killed during delivery."""

import asyncio
import json
from contextlib import closing, contextmanager

import boto3
import nats
import pytest
import redis
from paho.mqtt.client import Client
from paho.mqtt.enums import CallbackAPIVersion

from rucket.config.tables.notifications import NotificationSettings
from rucket.daemon.wiring.notification_sinks import create_sink
from rucket.model.errors import DeliveryFailedError, MessageRejectedError
from rucket.ports.notifications import Message
from tests.brokers.deliveries import (
    await_acknowledgements,
    await_log,
    kill_during_delivery,
    running,
    server_with,
)
from tests.brokers.programs import PASSWORD, TIMEOUT_S, USER, Mosquitto, Nats, Redis
from tests.minio.differential.servers import running_rucket
from tests.minio.programs import running_minio
from tests.support.clients import client_of
from tests.support.notification_receiver import Writer, notify
from tests.support.polling import wait_until

pytestmark = pytest.mark.timeout(900)

_BROKERS = {"nats": Nats, "redis": Redis, "mqtt": Mosquitto}
_MESSAGE = Message("bucket/key", b'{"Records":[{"eventName":"ObjectCreated:Put"}]}')


def _target(kind, broker, *, tls=False, **changes):
    address = f"127.0.0.1:{broker.tls_port if tls else broker.port}"
    values = {
        "nats": {"address": address, "subject": "events", "tls": tls},
        "redis": {"address": address, "key": "events", "tls": tls},
        "mqtt": {"broker": f"{'mqtts' if tls else 'mqtt'}://{address}", "topic": "events/s3"},
    }[kind]
    trust = {"ca_file": str(broker.certificate)} if tls else {}
    return {"name": "a", "username": USER, "password": PASSWORD} | values | trust | changes


def _sink(kind, broker, **changes):
    (target,) = NotificationSettings(**{kind: [_target(kind, broker, **changes)]}).targets
    return closing(create_sink(target))


async def _close_like_a_stopping_server(sink):
    sink.close()


@contextmanager
def _nats_client(broker):
    """Yields a client, and a function that runs its coroutines."""
    with asyncio.Runner() as runner:
        url = f"nats://{USER}:{PASSWORD}@127.0.0.1:{broker.port}"
        client = runner.run(nats.connect(url, allow_reconnect=False))
        try:
            yield client, runner.run
        finally:
            runner.run(client.close())


def _redis_client(broker):
    return redis.Redis("127.0.0.1", broker.port, username=USER, password=PASSWORD)


@contextmanager
def _subscriber(kind, broker):
    """Yields a function that returns all messages so far. An MQTT session outlives the context."""
    messages = []
    if kind == "redis":
        with _redis_client(broker) as client:
            yield lambda: [*map(json.loads, client.lrange("events", 0, -1))]
    elif kind == "nats":
        with _nats_client(broker) as (client, run):

            async def receive(message):
                messages.append(json.loads(message.data))

            run(client.subscribe("events", cb=receive))
            run(client.flush())
            run(client.flush())  # The first ping overtakes the subscription.
            yield lambda: run(asyncio.sleep(0.01, messages))
    else:
        client, ready = Client(CallbackAPIVersion.VERSION2, "reader", clean_session=False), []
        client.username_pw_set(USER, PASSWORD)
        client.on_message = lambda _, __, message: messages.append(json.loads(message.payload))
        client.on_subscribe = lambda *_: ready.append(True)
        client.connect("127.0.0.1", broker.port)
        client.subscribe("events/s3", qos=1)
        client.loop_start()
        try:
            wait_until(lambda: ready, "the subscription exists", TIMEOUT_S)
            yield lambda: list(messages)
        finally:
            client.disconnect()
            client.loop_stop()


def _records(messages):
    return [record for message in messages for record in message["Records"]]


@pytest.mark.parametrize("kind", _BROKERS)
def test_every_event_arrives_in_order_although_the_broker_is_killed(kind, tmp_path):
    writer, password, more = Writer(), tmp_path / "password", {}
    password.write_text("wrong-password")
    with running(_BROKERS[kind](tmp_path / "broker")) as broker:
        if kind == "nats":
            more = {"jetstream": True}
            with _nats_client(broker) as (client, run):
                run(client.jetstream().add_stream(name="events", subjects=["events"]))
        elif kind == "mqtt":
            with _subscriber(kind, broker):
                pass
        target = _target(kind, broker, tls=True, password="", password_file=str(password), **more)
        untrusted = target | {"name": "untrusted"}
        del untrusted["ca_file"]
        with server_with(tmp_path, kind, target, untrusted) as server:
            notify(client_of(server), f"a:{kind}", f"untrusted:{kind}")
            writer.write(client_of(server), 30)
            await_log(server, "CERTIFICATE_VERIFY_FAILED")
            refusals = {"nats": "Authorization Violation", "redis": "invalid username-password"}
            await_log(server, refusals.get(kind, "Not authorized"))
            password.write_text(PASSWORD)
            await_acknowledgements(server, f"a:{kind}", 30)

            kill_during_delivery(server, broker, f"a:{kind}", writer)

            await_acknowledgements(server, f"a:{kind}", 120)
        if kind == "nats":
            with _nats_client(broker) as (client, run):
                stream = client.jetstream()
                numbers = range(1, run(stream.stream_info("events")).state.messages + 1)
                messages = [json.loads(run(stream.get_msg("events", n)).data) for n in numbers]
            assert writer.is_reported_by(_records(messages))
        else:
            with _subscriber(kind, broker) as received:
                wait_until(lambda: writer.is_reported_by(_records(received())), "all events")

    assert "wrong-password" not in server.log_path.read_text()
    assert PASSWORD not in server.log_path.read_text()


def test_events_wait_for_the_subscriber_of_a_restarted_nats_server(tmp_path):
    writer = Writer()
    with (
        running(Nats(tmp_path / "broker")) as broker,
        server_with(tmp_path, "nats", _target("nats", broker)) as server,
    ):
        notify(client_of(server), "a:nats")
        with _subscriber("nats", broker) as received:
            writer.write(client_of(server), 30)
            wait_until(lambda: writer.is_reported_by(_records(received())), "the first events")
            earlier = _records(received())

        kill_during_delivery(server, broker, "a:nats", writer)

        with _subscriber("nats", broker) as received:
            wait_until(lambda: writer.is_reported_by(earlier + _records(received())), "all events")


@pytest.mark.parametrize("kind", ["nats", "mqtt"])
def test_a_message_that_the_broker_discards_is_not_acknowledged(kind, tmp_path):
    forbidden = {"username": "writer", "subject": "x"} if kind == "nats" else {"topic": "x"}
    with running(_BROKERS[kind](tmp_path / "broker")) as broker:
        for changes, reason in (
            ({}, "has no subscriber"),
            (forbidden | {"mandatory": False}, "permissions violation|Not authorized"),
        ):
            with _sink(kind, broker, **changes) as sink:
                for _ in range(3):
                    with pytest.raises(DeliveryFailedError, match=reason):
                        sink.send([_MESSAGE])
        with _sink(kind, broker, mandatory=False) as sink:
            sink.send([_MESSAGE] * 200)


def test_nats_reports_limits_and_serves_a_user_who_may_only_publish(tmp_path):
    with running(Nats(tmp_path / "broker")) as broker, _subscriber("nats", broker) as received:
        with _sink("nats", broker, username="writer") as sink:
            sink.send([_MESSAGE])
            wait_until(received, "the message")
            with pytest.raises(MessageRejectedError, match="maximum payload"):
                sink.send([Message("bucket/key", bytes(70_000))])
        with (
            _sink("nats", broker, jetstream=True, subject="x") as sink,
            pytest.raises(DeliveryFailedError, match="Create the stream"),
        ):
            sink.send([_MESSAGE])


@pytest.mark.parametrize("kind", _BROKERS)
def test_a_sink_times_out_on_a_frozen_broker_and_replaces_a_closed_connection(kind, tmp_path):
    more = {} if kind == "redis" else {"mandatory": False}
    with running(_BROKERS[kind](tmp_path / "broker")) as broker:
        with _sink(kind, broker, **more) as sink:
            sink.send([_MESSAGE])
            broker.kill()
            broker.start()
            sink.send([_MESSAGE])
            asyncio.run(_close_like_a_stopping_server(sink))
        with _sink(kind, broker, timeout_s=3, **more) as sink:
            sink.send([_MESSAGE])
            broker.freeze()
            for _ in ("connected", "connecting"):
                with pytest.raises(DeliveryFailedError, match=r"did not respond|Timeout"):
                    sink.send([_MESSAGE])


def _shape(value):
    """Returns the structure of a message, with the values that are the same on every server."""
    if isinstance(value, list):
        return [*map(_shape, value)]
    if "eventName" in value:
        return value["eventName"], value["s3"]["object"]["key"]
    return {
        name: name == "EventTime" or (each if isinstance(each, str) else _shape(each))
        for name, each in value.items()
    }


def _shapes_from(running_store, kind, directory):
    directory.mkdir()
    with running(_BROKERS[kind](directory / "broker")) as broker:
        address = f"127.0.0.1:{broker.port}"
        values = {"ENABLE": "on", "PASSWORD": PASSWORD} | {
            "nats": {"ADDRESS": address, "SUBJECT": "events", "USERNAME": USER},
            "redis": {"ADDRESS": address, "KEY": "events", "FORMAT": "access", "USER": USER},
            "mqtt": {"BROKER": f"tcp://{address}", "TOPIC": "events/s3", "USERNAME": USER},
        }[kind]
        targets = {"a": values}
        if kind == "redis":
            targets["b"] = values | {"KEY": "objects", "FORMAT": "namespace"}
        variables = {
            f"MINIO_NOTIFY_{kind.upper()}_{word}_{name}": text
            for name, each in targets.items()
            for word, text in each.items()
        }
        with running_store(directory, **variables) as store, _subscriber(kind, broker) as received:
            s3 = boto3.Session(*store[1:], region_name="us-east-1").client(
                "s3", endpoint_url=store.endpoint
            )
            s3.create_bucket(Bucket="bucket")
            events = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
            rules = [{"QueueArn": f"arn:minio:sqs::{n}:{kind}", "Events": events} for n in targets]
            s3.put_bucket_notification_configuration(
                Bucket="bucket", NotificationConfiguration={"QueueConfigurations": rules}
            )
            steps = ((s3.put_object, "a"), (s3.delete_object, "a"), (s3.put_object, "b/ü c"))
            for count, (step, key) in enumerate(steps, start=1):
                step(Bucket="bucket", Key=key)
                wait_until(lambda count=count: len(received()) == count, "the event")
            found = _shape(received())
            if kind == "redis":
                with _redis_client(broker) as client:
                    field = "bucket/b/ü c".encode()
                    wait_until(lambda: client.hkeys("objects") == [field], "only the last object")
                    found.append(_shape(json.loads(client.hget("objects", field))))
            return found


@pytest.mark.parametrize("kind", _BROKERS)
def test_minios_variables_produce_the_same_messages_as_on_minio(kind, tmp_path):
    expected = _shapes_from(running_minio, kind, tmp_path / "minio")

    assert _shapes_from(running_rucket, kind, tmp_path / "rucket") == expected
