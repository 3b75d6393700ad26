"""The closing of an idle connection is harmless, but a store that drops requests is reported."""

import ssl
from contextlib import closing, nullcontext

import pytest
from botocore.exceptions import ConnectionClosedError, SSLError

from rucket_platform.clients import retries, watched_connections
from rucket_platform.clients.connection import Connection
from rucket_platform.clients.retries import Retries, UncertainOutcome
from rucket_platform.clients.s3 import retrying_client
from rucket_platform.clients.watchdog import Watchdog
from rucket_platform.clients.watched_connections import WatchedConnections
from tests.support.certificates import write_certificate
from tests.support.memory_store import memory_store

DROP = 0


@pytest.fixture(scope="module")
def store():
    with memory_store() as store:
        yield store


@pytest.fixture
def counted():
    return Retries()


@pytest.fixture
def watchdog():
    return Watchdog()


@pytest.fixture
def write(store, counted, watchdog, monkeypatch):
    """Writes an object. The arguments are the statuses of the store's next responses."""
    monkeypatch.setattr(watched_connections, "IDLE_S_MAX", 3600)
    monkeypatch.setattr(watched_connections, "_PAUSE_S", 0)
    connection = Connection(store.url, "eu", "key", "secret")

    def write(*statuses):
        def respond(request):
            status = pending.pop(0)
            return request.respond(status) if status else request.send_and_close(b"")

        pending, store.intercept = list(statuses), respond
        try:
            client.put_object(Bucket="bucket", Key="key", Body=b"body", IfNoneMatch="*")
        finally:
            assert not pending

    with (
        closing(retrying_client(connection, counted)) as client,
        closing(WatchedConnections(connection, counted, watchdog)) as connections,
    ):
        connections.attach(client)
        yield write


@pytest.mark.parametrize(("keep_alive_s", "counts"), [(0, {}), (3600, {"LostResponse": 1})])
def test_a_closed_connection_is_reported_only_if_it_was_not_idle(
    write, counted, monkeypatch, keep_alive_s, counts
):
    monkeypatch.setattr(retries, "_KEEP_ALIVE_S_MIN", keep_alive_s)
    write(200)

    write(DROP, 200)

    assert counted.counts == counts


def test_a_request_that_is_dropped_on_a_new_connection_fails(write):
    with pytest.raises(ConnectionClosedError):
        write(DROP)


@pytest.mark.parametrize("is_trusted", [True, False])
def test_tls_needs_a_trusted_certificate(tmp_path, counted, watchdog, is_trusted):
    write_certificate(tmp_path, "127.0.0.1")
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "cert.pem", tmp_path / "key.pem")
    authority = (tmp_path / "cert.pem").read_text() if is_trusted else None
    with memory_store(tls=context) as store:
        connection = Connection(store.url, "eu", "key", "secret", authority=authority)
        with (
            closing(retrying_client(connection, counted)) as client,
            closing(WatchedConnections(connection, counted, watchdog)) as connections,
            nullcontext() if is_trusted else pytest.raises(SSLError),
        ):
            connections.attach(client)
            client.put_object(Bucket="bucket", Key="key", Body=b"body")

    assert watchdog.response_count == is_trusted


def test_a_request_that_is_dropped_twice_fails(write):
    write(200)

    with pytest.raises(ConnectionClosedError):
        write(DROP, DROP)


def test_a_repeated_conditional_write_may_have_lost_to_itself(write):
    write(200)

    with pytest.raises(UncertainOutcome):
        write(DROP, 412)


def test_a_request_that_is_lost_during_a_pause_is_repeated_without_blame(
    write, counted, watchdog, monkeypatch
):
    monkeypatch.setattr(watchdog, "longest_pause_s", lambda _: 60)

    write(DROP, 200)

    assert counted.counts == {}
