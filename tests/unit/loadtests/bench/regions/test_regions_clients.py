"""Clients of two regions, against small HTTP servers of the standard library."""

import threading
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from loadtests.bench.clients.endpoints import Endpoint
from loadtests.bench.clients.http_load import LoadError
from loadtests.bench.clients.store import Store, object_key
from loadtests.bench.regions.clients import WRITER_COUNT, Readers, Writers, count_contiguous
from tests.support.stub_server import StubHandler, StubServer


class Region(StubServer):
    """Keeps objects; refuses what comes once it has so many."""

    def __init__(self, object_count_max: int) -> None:
        super().__init__(Handler)
        self.object_count_max = object_count_max
        self.kept: dict[str, bytes] = {}
        self.lock = threading.Lock()


class Handler(StubHandler):
    """PUT and GET of objects."""

    protocol_version = "HTTP/1.1"
    server: Region

    def do_PUT(self) -> None:
        body = self.read_body()
        with self.server.lock:
            is_kept = len(self.server.kept) < self.server.object_count_max
            if is_kept:
                self.server.kept[self.path] = body
        self.respond(200 if is_kept else 503)

    def do_GET(self) -> None:
        body = self.server.kept.get(self.path)
        self.respond(404 if body is None else 200, body or b"not there")


@contextmanager
def region(object_count_max: int = 10**9) -> Iterator[tuple[Region, Store]]:
    """One that serves, and clients' view of it."""
    with Region(object_count_max) as server:
        endpoint = Endpoint("region", "127.0.0.1", server.server_port, "key", "secret")
        yield server, Store(endpoint, bucket="b")


def test_clients_go_on_in_the_next_region_with_what_had_no_answer() -> None:
    """Every object is in the region that is said to have answered."""
    with region(50) as (first, one), region() as (second, other):
        writers = Writers([one, other], "p", 200, 16, per_second=2000)
        with writers:
            writers.run_for(20)

        assert sorted(writers.acknowledged) == list(range(200))
        for number, server in enumerate((first, second)):
            answered = {n for n, each in writers.acknowledged.items() if each.region == number}
            assert {f"/b/{object_key('p', n)}" for n in answered} == set(server.kept)
        assert len(first.kept) == 50


def test_clients_that_know_no_other_region_say_what_failed() -> None:
    """The run ends, instead of going on with fewer clients."""
    with (
        region(0) as (_, store),
        Writers([store], "p", 100, 16, per_second=100) as writers,
        pytest.raises(LoadError, match="status 503"),
    ):
        writers.run_for(20)


def test_writes_are_spread_evenly_over_time() -> None:
    """Nobody writes before its turn."""
    with region() as (_, store), Writers([store], "p", 40, 16, per_second=100) as writers:
        writers.run_for(20)

    for number, each in writers.acknowledged.items():
        assert each.at_s - writers.started_s >= number / 100
    assert len({each.client for each in writers.acknowledged.values()}) <= WRITER_COUNT


def test_an_object_is_looked_for_until_it_is_there() -> None:
    """Others are found meanwhile, and those that never come don't keep anybody."""
    with region() as (server, store), Readers(store, "p", 3, {}) as readers:
        server.kept[f"/b/{object_key('p', 1)}"] = b"now"
        for number in range(3):
            readers.poll_for(number, 0.0)
        while 1 not in readers.arrived_s:
            readers.await_all(0.1)
        server.kept[f"/b/{object_key('p', 0)}"] = b"now"
        while 0 not in readers.arrived_s:
            readers.await_all(0.1)

        assert readers.expected == {0, 1, 2}
        assert 2 not in readers.arrived_s


def test_an_object_of_another_size_ends_the_run() -> None:
    """It isn't what was written."""
    with region() as (server, store), Readers(store, "p", 4, {}) as readers:
        server.kept[f"/b/{object_key('p', 0)}"] = b"now"
        readers.poll_for(0, 0.0)
        with pytest.raises(LoadError, match="received 3 bytes, expected 4"):
            readers.await_all(20)


def test_a_listing_counts_up_to_the_first_gap() -> None:
    """What came before its turn doesn't count yet."""
    keys = [object_key("p", number) for number in (3, 4, 6)]

    assert count_contiguous(keys, "p", 3) == 2
    assert count_contiguous(keys, "p", 2) == 0
    assert count_contiguous([], "p", 0) == 0
