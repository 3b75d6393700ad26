"""The clients of a scenario."""

from __future__ import annotations

import socket
from contextlib import closing
from typing import TYPE_CHECKING

import pytest

from chaos.clients.workload import Clients, connect
from chaos.errors import ChaosError
from chaos.scenario import Load
from rucket_platform.clients import retries
from rucket_platform.clients.connection import Connection
from rucket_platform.histories.history import Kind, OperationOutcome
from tests.support.stub_server import StubHandler, StubServer

if TYPE_CHECKING:
    from collections.abc import Iterator


@pytest.fixture
def silent() -> Iterator[str]:
    """An endpoint that refuses connections: its port is taken, and nobody listens there."""
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))
        yield f"http://127.0.0.1:{taken.getsockname()[1]}"


def test_a_client_that_ends_by_itself_keeps_a_scenario_from_being_judged(silent: str) -> None:
    """What the others saw would be less than was planned: here none has a size to write."""
    connection = Connection(silent, "us-east-1", "key", "secret")
    clients = Clients(connection, [silent], "bucket", Load(1, 1, ()), seed=1)
    clients.check()

    clients.start()
    clients._threads[0].join(60)
    clients.stop()

    with pytest.raises(ChaosError, match="IndexError"):
        clients.check()


class Listing(StubHandler):
    """A node that answers every listing: there is nothing."""

    def do_GET(self) -> None:
        body = b"<ListBucketResult><IsTruncated>false</IsTruncated></ListBucketResult>"
        self.respond(200, body)


def test_a_client_whose_node_is_gone_goes_to_another(silent: str) -> None:
    """And leaves the first one alone for a while; each request is still sent once."""
    with StubServer(Listing) as server:
        connection = Connection(silent, "us-east-1", "key", "secret")
        endpoints = [silent, server.url]
        clients = Clients(connection, endpoints, "bucket", Load(1, 1, (1,)), seed=1)
        try:
            for _ in range(20):
                clients._clients[0].list_all()
        finally:
            clients._clients[0].close()

    failed = [attempt for attempt in clients.records.attempts if attempt.error]
    assert len(clients.records.attempts) == 20
    assert len(failed) <= 2
    assert len(clients.records.listings) == 20 - len(failed) >= 18


def test_a_refusal_after_a_retry_leaves_open_whether_the_write_was_done(
    rucket_bucket, rucket_faults
):
    """The client's own first try may be what it is refused for; retries are counted."""
    bucket = rucket_bucket
    rucket_faults.lose_response(operation="PutObject", count=1)
    connection = Connection(
        bucket.endpoint, bucket.region, bucket.access_key_id, bucket.secret_access_key
    )
    load = Load(1, 1, (1,), has_retries=True)
    clients = Clients(connection, [bucket.endpoint], bucket.name, load, seed=1)
    try:
        clients._clients[0]._write("k/00", Kind.CREATE)
    finally:
        clients._clients[0].close()

    (attempt,) = clients.records.attempts
    (operation,) = clients.records.history.operations
    assert (attempt.error, attempt.retry_count) == ("", 1)
    assert operation.outcome is OperationOutcome.UNKNOWN


def _final_values(bucket, faults):
    connection = Connection(
        faults.endpoint, bucket.region, bucket.access_key_id, bucket.secret_access_key
    )
    clients = Clients(connection, [], bucket.name, Load(0, 1, (1,)), seed=1)
    with closing(connect(connection, faults.endpoint)) as client:
        clients.read_all(client, bucket.name, Load(1, 1, (1,)))
    return clients.records.final_values[faults.endpoint]


@pytest.mark.parametrize(
    ("code", "status", "is_read"),
    [("TooManyRequests", 429, True), ("SlowDown", 503, True), ("ServiceUnavailable", 503, False)],
)
def test_the_final_reads_wait_out_a_rate_limit_but_no_outage(
    rucket_bucket, rucket_faults, code, status, is_read
):
    rucket_faults.error(code, status, operation="GetObject", count=2)

    assert bool(_final_values(rucket_bucket, rucket_faults)) == is_read


def test_final_reads_that_stay_throttled_give_no_verdict(rucket_bucket, rucket_faults, monkeypatch):
    monkeypatch.setattr(retries, "_PAUSE_S_MAX", 0)
    rucket_faults.error("SlowDown", 503, operation="GetObject")

    with pytest.raises(ChaosError, match="still throttled"):
        _final_values(rucket_bucket, rucket_faults)


@pytest.mark.parametrize(
    "last_line", [b"Last-Modi", b"Content-Length: ", b"Content-Length: 5\r\nLast-Modi"]
)
def test_a_response_that_is_cut_off_in_its_headers_is_a_failed_request(last_line):
    class CutOff(StubHandler):
        def do_GET(self):
            self.wfile.write(b'HTTP/1.1 200 OK\r\nETag: "a"\r\n' + last_line)
            self.close_connection = True

    with StubServer(CutOff) as server:
        connection = Connection(server.url, "us-east-1", "key", "secret")
        clients = Clients(connection, [server.url], "bucket", Load(1, 1, (1,)), seed=1)
        with closing(clients._clients[0]) as client:
            assert client.read("key") is None

    assert [bool(each.error) for each in clients.records.attempts] == [True]
    assert clients.records.torn_reads == []
