"""Uncached small reads on a busy gateway run in stages, and each read keeps its own guarantees."""

import asyncio
import random
import re
from dataclasses import replace

import pytest

from rucket.ports.index import Table
from rucket.state.rows import find_bucket, object_row_key
from rucket.wire import immediate_reads
from rucket.wire.s3.read_batches import READ_COUNT_MAX
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.net.http.serving import LIMITS
from tests.unit.wire.twin_gateways import AS_ALICE, Read, Twins

CLIENT_COUNT = 2 * READ_COUNT_MAX + 2
WRONG_SECRET = replace(AS_ALICE, secret_access_key="wrong")


class Clients:
    """Numbered connections to a gateway that has just served another connection."""

    def __init__(self, twins):
        self.twins, self.gateway = twins, twins.caching
        self.gateway.server.limits = replace(LIMITS, connection_count_max=1000)
        self.received = [bytearray() for _ in range(CLIENT_COUNT)]
        for number, received in enumerate(self.received):
            self.connection(number)._transport._written = received

    def connection(self, number):
        return self.gateway.connection(f"10.0.1.{number}")

    def send(self, number, read=None):
        data = (read or Read(f"/bucket/{number}")).encode(self.twins.clock.wall_ms())
        self.gateway.feed(data, f"10.0.1.{number}")

    async def finish(self, count):
        """Returns the status and the fallback of the next responses."""
        reports = [await self.gateway.next_report() for _ in range(count)]
        return [(report.status, report.fallback) for report in reports]


@pytest.fixture
async def clients(monkeypatch):
    monkeypatch.setattr(immediate_reads, "SKIPPED_COUNT_MAX", 0)
    async with Twins(cluster=FakeCluster()) as twins:
        await twins.write("PUT", "/bucket")
        for key in (*range(CLIENT_COUNT), "first"):
            await twins.write("PUT", f"/bucket/{key}", f"<{key}>".encode())
        clients = Clients(twins)
        await twins.read(Read("/bucket/first"))
        await asyncio.sleep(0)
        yield clients


@pytest.mark.parametrize("has_lease", [True, False])
async def test_a_batch_runs_each_stage_for_all_reads_with_one_transaction(
    clients, has_lease, monkeypatch
):
    """This order is the reason why a batch needs less CPU time than its reads would alone."""
    steps, gateway = [], clients.gateway
    gateway.has_lease = has_lease

    def trace(owner, name, step):
        function = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda *values: steps.append(step) or function(*values))

    trace(immediate_reads, "authenticate", "authenticate")
    trace(gateway.context.index._index, "snapshot", "transaction")
    trace(immediate_reads.IsolatedReads, "run", "operation")
    trace(gateway, "finished", "response")
    for number in range(8):
        clients.send(number)

    assert await clients.finish(8) == [(200, "")] * 8
    assert steps == ["authenticate"] * 8 + ["transaction"] + ["operation"] * 8 + ["response"] * 8
    assert all(clients.received[n].endswith(b"<%d>" % n) for n in range(8))
    assert gateway.application._queue._unidentified_count == 0
    assert gateway.application._queue._slots.total == 0


async def test_a_lone_client_is_served_without_a_wait(clients):
    clients.twins.clock.now_ms += 10

    for key in range(8):
        clients.send(0, Read(f"/bucket/{key}"))
        assert clients.received[0].endswith(b"<%d>" % key)


async def test_reads_that_never_overlap_rarely_wait_for_a_batch(clients):
    waited_count = 0
    for number in range(CLIENT_COUNT):
        clients.send(number)
        waited_count += not clients.received[number]
        await clients.finish(1)

    assert 0 < waited_count < 10


async def test_a_full_batch_runs_at_once(clients):
    for number in range(CLIENT_COUNT):
        clients.send(number)
        assert sum(not each for each in clients.received[: number + 1]) <= READ_COUNT_MAX

    assert await clients.finish(CLIENT_COUNT) == [(200, "")] * CLIENT_COUNT


async def test_a_batch_does_not_cache_the_responses_of_first_reads(clients):
    for expected_count in (4, 4, 0):
        run_count = clients.gateway.run_count
        for number in range(4):
            clients.send(number)
        await clients.finish(4)
        assert clients.gateway.run_count - run_count == expected_count


async def test_a_disconnected_or_pipelining_client_does_not_affect_the_other_reads(clients):
    for number in range(5):
        clients.send(number)
    clients.connection(0).connection_lost(None)
    clients.connection(1)._transport.write = None
    clients.send(2, Read("/bucket/first"))

    while not (clients.received[2].endswith(b"<first>") and clients.received[4]):
        await clients.finish(1)

    bodies = [re.findall(rb"<\w+>", received) for received in clients.received[2:5]]
    assert bodies == [[b"<2>", b"<first>"], [b"<3>"], [b"<4>"]]


async def test_a_preloaded_row_that_has_changed_is_loaded_again(clients):
    twins = clients.twins
    bucket = twins.index.read(lambda snapshot: find_bucket(snapshot, "bucket"))
    keys = [object_row_key(bucket.bucket_id, key) for key in "01"]
    clients.gateway._index.preload(Table.OBJECTS, keys)
    await twins.write("PUT", "/bucket/0", b"second")
    twins.clock.now_ms += 10

    clients.send(0)

    assert clients.received[0].endswith(b"second")


@pytest.mark.parametrize("seed", range(3))
async def test_each_read_of_a_random_batch_gets_the_response_of_the_application(clients, seed):
    twins, chance = clients.twins, random.Random(seed)
    statuses = set()
    for _ in range(12):
        key, acl = chance.randrange(3), chance.choice(("private", "public-read"))
        body = chance.randbytes(chance.choice((5, 5, 5, 9000))).hex().encode()
        await twins.write("PUT", f"/bucket/{key}", body, {"x-amz-acl": acl})
        reads = [
            Read(
                chance.choice(("/bucket/0", "/bucket/1", "/bucket/2", "/bucket/no", "/none/0")),
                chance.choice((AS_ALICE, AS_ALICE, None, WRONG_SECRET)),
                chance.choice(("GET", "HEAD")),
                chance.choice(({}, {"range": "bytes=1-2"})),
            )
            for _ in range(10)
        ]
        expected = [(await twins.plain.exchange(read))[0] for read in reads]
        clients.gateway.server.date.refresh()
        for number, read in enumerate(reads):
            clients.received[number].clear()
            clients.send(number, read)
        statuses |= {status for status, _ in await clients.finish(len(reads))}

        received = [re.sub(rb"\b[0-9A-F]{16}\b", b"ID", each) for each in clients.received[:10]]
        assert received == expected

    assert statuses == {200, 206, 403, 404}
