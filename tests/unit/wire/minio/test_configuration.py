"""The advice that replaces `mc admin config`."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket.wire.minio.configuration import EQUIVALENTS, advice_for


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("notify_webhook:app endpoint=http://hook", "MINIO_NOTIFY_WEBHOOK_ENDPOINT_app"),
        ("notify_kafka brokers=a:1", "[[notifications.kafka]]"),
        ("notify_redis:1 address=a", "[[notifications.redis]]"),
        ("notify_nsq:1 nsqd_address=a", "webhook, Kafka, AMQP, NATS, Redis or MQTT"),
        ('api cors_allow_origin="*"', "server.cors_origins"),
        ("compression enable=on", "no equivalent"),
    ],
)
def test_the_advice_names_the_equivalent_setting(command, expected):
    assert expected in advice_for(command)


@given(st.sampled_from(["", "notify_webhook:", *EQUIVALENTS]), st.text())
def test_the_advice_never_repeats_a_value(subsystem, text):
    assert "hunter2" not in advice_for(f"{subsystem}{text} token=hunter2")
