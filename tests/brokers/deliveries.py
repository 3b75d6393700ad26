"""The steps that the tests of all brokers share."""

from __future__ import annotations

from contextlib import contextmanager

from tests.brokers.programs import TIMEOUT_S
from tests.support.clients import client_of
from tests.support.notification_receiver import metric
from tests.support.polling import wait_until
from tests.support.server import RucketProcess


@contextmanager
def running(broker):
    try:
        broker.start()
        assert broker.listening_addresses() <= {"127.0.0.1", "::1"}
        yield broker
    finally:
        broker.kill()


def server_with(tmp_path, kind, *targets):
    config = {"notifications": {kind: list(targets)}, "logging": {"level": "debug"}}
    return RucketProcess(tmp_path / "server", config)


def await_log(server, text):
    wait_until(lambda: text in server.log_path.read_text(), f"{text!r} is logged", TIMEOUT_S)


def kill_during_delivery(server, broker, target_id, writer):
    """Freezes the broker, kills it while messages are unacknowledged, and restarts it."""
    client = client_of(server)
    broker.freeze()
    writer.write(client, 30)
    wait_until(
        lambda: metric(server, "oldest_event_age_seconds", target_id), "a pending send", TIMEOUT_S
    )
    failures = metric(server, "failures_total", target_id)
    broker.kill()
    writer.write(client, 30)
    wait_until(
        lambda: metric(server, "failures_total", target_id) > failures, "a failure", TIMEOUT_S
    )
    broker.start()
    writer.write(client, 30)


def await_acknowledgements(server, target_id, count):
    wait_until(
        lambda: metric(server, "delivered_total", target_id) >= count,
        f"{count} acknowledgements from {target_id}",
        TIMEOUT_S,
    )
