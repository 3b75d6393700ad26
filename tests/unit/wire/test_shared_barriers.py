"""Without a lease, small reads share a barrier and then take the fast path."""

import asyncio
from dataclasses import replace

import pytest

from rucket.model.errors import MajorityLostError
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import SETTINGS
from tests.unit.net.http.serving import LIMITS
from tests.unit.wire.twin_gateways import Read, Twins

READ = Read("/bucket/key")
IN_FLIGHT_MAX = 40


class Node(FakeCluster):
    """A gateway whose barriers end when the test ends them."""

    def __init__(self):
        super().__init__()
        self.barriers = []
        self.twins = Twins(replace(SETTINGS, requests_in_flight_max=IN_FLIGHT_MAX), cluster=self)
        self.gateway = self.twins.caching
        self.gateway.server.limits = replace(LIMITS, connection_count_max=1000)

    async def read_barrier(self):
        self.barriers.append(asyncio.get_running_loop().create_future())
        await self.barriers[-1]

    async def send(self, *clients, read=READ):
        for client in clients:
            self.connection(client)
        await _run_ready_tasks()
        for client in clients:
            self.gateway.feed(read.encode(self.twins.clock.wall_ms()), f"10.0.1.{client}")
        await _run_ready_tasks()

    def connection(self, client):
        return self.gateway.connection(f"10.0.1.{client}")

    async def end(self, number, error=None):
        """Ends a barrier, and returns the status and fallback of each new response."""
        if error is None:
            self.barriers[number].set_result(None)
        else:
            self.barriers[number].set_exception(error)
        await _run_ready_tasks()
        reports = [self.gateway.reports.get_nowait() for _ in range(self.gateway.reports.qsize())]
        return [(report.status, report.fallback) for report in reports]


async def _run_ready_tasks():
    for _ in range(10):
        await asyncio.sleep(0)


@pytest.fixture
async def node():
    node = Node()
    async with node.twins as twins:
        await twins.write("PUT", "/bucket")
        await twins.write("PUT", READ.target, b"first")
        await twins.cache(READ)
        node.gateway.has_lease = False
        node.gateway.written.clear()
        yield node
        while pending := [barrier for barrier in node.barriers if not barrier.done()]:
            await node.end(node.barriers.index(pending[0]))


async def test_concurrent_reads_share_one_barrier_and_use_the_cache(node):
    run_count = node.gateway.run_count
    for number in range(5):  # More reads than slots, so a leaked slot would be noticed.
        await node.send(*range(16))
        assert node.gateway.reports.empty()
        assert await node.end(number) == [(200, "")] * 16

    assert (len(node.barriers), node.gateway.run_count) == (5, run_count)


@pytest.mark.parametrize(("delay_ms", "sent_count"), [(0, 1), (50, 2)])
async def test_a_read_never_joins_a_barrier_that_was_already_sent(node, delay_ms, sent_count):
    await node.send(1)
    node.twins.clock.now_ms += delay_ms
    await node.send(2, 3)
    assert len(node.barriers) == sent_count

    assert await node.end(0) == [(200, "")]
    await node.twins.write("PUT", READ.target, b"second")  # Only the second barrier covers it.

    assert await node.end(1) == [(200, "")] * 2
    assert node.gateway.written.count(b"second") == 2


async def test_a_permission_that_the_barrier_revokes_is_not_used(node):
    await node.twins.write("PUT", READ.target, b"public", {"x-amz-acl": "public-read"})
    read, node.gateway.has_lease = replace(READ, credentials=None), True
    await node.twins.cache(read)
    node.gateway.has_lease = False
    await node.send(1, read=read)

    await node.twins.write("PUT", f"{READ.target}?acl", b"", {"x-amz-acl": "private"})

    assert await node.end(0) == [(403, "error")]


async def test_the_application_reuses_a_barrier_only_for_the_same_request(node):
    await node.send(1, read=Read("/bucket/missing"))
    assert await node.end(0) == [(404, "error")]

    await node.send(1, read=Read("/bucket/key?versionId=null"))

    assert node.gateway.reports.empty()
    assert await node.end(1) == [(200, "target")]


async def test_a_failed_barrier_fails_the_waiting_reads_without_a_second_wait(node):
    await node.send(1)
    await node.send(2)

    assert await node.end(0, MajorityLostError("no leader")) == [(503, "")] * 2

    await node.send(1)
    assert await node.end(1) == [(200, "")]


async def test_a_pipelined_request_does_not_inherit_the_barrier_of_its_predecessor(node):
    await node.send(1)
    await node.send(1, read=Read("/bucket/missing"))

    assert await node.end(1) == [(200, "connection")]
    assert await node.end(0) == []
    assert await node.end(2) == [(404, "connection")]


async def test_a_waiting_read_survives_the_idle_timeout_and_a_shutdown(node):
    await node.send(1)
    for factor in (2, 4):
        late_s = factor * (LIMITS.head_timeout_s + LIMITS.send_timeout_s)
        node.connection(1).check(asyncio.get_running_loop().time() + late_s)
    node.connection(1).stop()

    assert await node.end(0) == [(200, "connection")]
    assert node.gateway.written.startswith(b"HTTP/1.1 200")
    assert b"connection: close" in node.gateway.written


async def test_a_broken_connection_does_not_affect_the_other_reads(node):
    await node.send(1, 2, 3)
    node.connection(1).connection_lost(None)
    node.connection(2)._transport.write = None

    assert await node.end(0) == [(200, "")]


async def test_waiting_reads_count_against_the_admission_limit(node):
    await node.send(*range(2 * IN_FLIGHT_MAX))

    assert node.gateway.written.count(b"<Code>SlowDown") >= IN_FLIGHT_MAX


async def test_a_liveness_check_waits_for_no_barrier(node):
    _, report = await node.gateway.exchange(Read("/minio/health/live", None))

    assert (report.status, node.barriers) == (200, [])


async def test_a_waiting_read_wakes_an_idle_server(node, monkeypatch):
    notes = []
    monkeypatch.setattr(node.gateway.context.tasks, "note_read", lambda: notes.append(1))

    await node.send(1)

    assert notes
