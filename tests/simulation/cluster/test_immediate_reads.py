"""Reads that share barriers and use the response cache are linearizable under faults."""

from collections import Counter
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count

import pytest

from rucket.net.commits.remote_commits import RemoteCommits
from rucket.net.http.response_head import render_response_head
from rucket.ports.asgi import ENDED_BARRIER, Fallback, Peer
from rucket.ports.transport import ConnectionLostError
from rucket.wire import app, immediate_reads
from rucket.wire.s3.shared_barriers import SharedBarriers
from rucket_platform.histories.linearizability import ConsistencyError
from tests.simulation.cluster.cluster import Cluster
from tests.simulation.cluster.faults import RandomFaults, block
from tests.simulation.cluster.plan import Plan
from tests.simulation.cluster.run import cluster_limits
from tests.simulation.s3_client import UnavailableError
from tests.simulation.workload import KEYS
from tests.simulator.trace import Trace

pytestmark = pytest.mark.slow

PLAN = Plan(
    3, inline_size_bytes_max=2048, faults=("isolate_node", "block_one_way", "pause_process")
)
DURATION_S = 20.0


class ReadRun(Cluster):
    """Every node has several readers of one key, which is overwritten through all nodes."""

    def __init__(self, seed):
        self.outcomes = Counter()
        super().__init__(seed, Trace(), PLAN)

    def _world_settings(self):
        return replace(super()._world_settings(), make_app=self._make_app)

    def _make_app(self, context, observer):
        """Offers each read to the fast path, as the HTTP server does."""
        application = app.make_app(context, observer)
        responder = application.immediate_reads(
            context.index.recording_reader(), render_response_head, context.cluster.has_lease
        )

        ports = count()

        async def serve(scope, receive, send):
            written = []
            if scope["method"] in {"GET", "HEAD"} and not scope["query_string"]:
                peer = Peer(f"127.0.0.1:{next(ports)}", "http", "", "")
                request = scope["method"], scope["raw_path"], scope["headers"], peer
                outcome = responder.respond(*request, b"date: now", written.append)
                if not isinstance(outcome, Fallback | None):
                    scope[ENDED_BARRIER], ended = outcome, context.tasks.promise()
                    outcome.on_ready = partial(self._resume, written, ended)
                    outcome = await ended
                self.outcomes[outcome] += 1
            await (send(_message(*written)) if written else application(scope, receive, send))

        return serve

    def _resume(self, written, ended, read):
        outcome = read.respond(b"date: now", written.append)
        if isinstance(outcome, Fallback | None):
            ended.set_result(outcome)
        else:
            outcome.on_ready = partial(self._resume, written, ended)

    async def live(self):
        await self.start()
        await self.write_all(KEYS[:1], 10)
        await self.until(self.has_all_voters, "complete set of voters")
        self.has_faults = True
        faults = RandomFaults(self, lambda: False)
        work = [faults.run()]
        for node in self.nodes.values():
            work.append(self._repeat(partial(self._overwrite, self.new_loader(node)), 2.0))
            for head, pause_s in ((False, 0.2), (False, 0.5), (True, 1.0), (False, 2.0)):
                read = partial(self.new_loader(node).read, KEYS[0], head=head)
                work.append(self._repeat(read, pause_s))
        tasks = [self.client_tasks.spawn(each, "client") for each in work]
        await self.sleep(DURATION_S)
        self.has_faults = False
        faults.end_all()
        for task in tasks:
            await task

    def _overwrite(self, loader):
        return loader.write(KEYS[0], self.random.choice((10, 10, 10, 10, 10, 3000)))

    async def _repeat(self, request, pause_s_max):
        while self.has_faults:
            await self.sleep(self.random.random() * pause_s_max)
            with suppress(ConnectionLostError, TimeoutError, UnavailableError):
                await request()


class LateResponseRun(ReadRun):
    """A gateway gets a barrier's response only after a write that its isolated node has missed."""

    async def live(self):
        await self.start()
        await self.write_all(KEYS[:1], 10)
        await self.until(self.has_all_voters, "complete set of voters")
        node = next(each for each in self.nodes.values() if each is not self.leader)
        commits = node._node_commits[node.pick_gateway().process]
        delayed, handle = [], commits._handle_response
        commits._handle_response = delayed.append
        reads = [self.client_tasks.spawn(self.new_loader(node).read(KEYS[0]), "early read")]
        await self.until(lambda: delayed, "response to the barrier")
        del commits._handle_response
        for other in sorted(self.nodes.keys() - {node.name}):
            block(self, node.name, other)
            block(self, other, node.name)
        assert await self.new_loader(self.leader).write(KEYS[0], 10)
        await self.sleep(0.001)  # Operations with equal timestamps count as concurrent.
        reads.append(self.client_tasks.spawn(self.new_loader(node).read(KEYS[0]), "late read"))
        await self.sleep(0.1)
        handle(*delayed)
        await self.sleep(0.1)
        self.blocked.clear()
        for read in reads:
            with suppress(UnavailableError):
                await read


def _message(response):
    head, _, body = response.partition(b"\r\n\r\n")
    status_line, *lines = head.split(b"\r\n")
    status, headers = int(status_line.split()[1]), [line.split(b": ", 1) for line in lines]
    return {"type": "http.response.start", "status": status, "headers": headers, "body": body}


def _run(kind, seed):
    with cluster_limits(PLAN):
        run = kind(seed)
        run.execute()
    return run


@pytest.mark.parametrize("seed", range(3))
def test_reads_are_linearizable_under_partitions_and_pauses(seed, monkeypatch):
    monkeypatch.setattr(immediate_reads, "BUSY_GAP_S", 0.2)  # Many reads then join a batch.
    outcomes = _run(ReadRun, seed).outcomes

    assert outcomes[None] > 20
    assert not outcomes[Fallback.UNEXPECTED]


def test_the_random_faults_expose_reads_without_a_barrier(monkeypatch):
    monkeypatch.setattr(RemoteCommits, "read_barrier", lambda commits: commits._tasks.sleep(0))

    with pytest.raises(ConsistencyError):
        list(map(partial(_run, ReadRun), range(5)))


@pytest.mark.parametrize("spacing_s", [0, 60])
def test_a_late_barrier_response_serves_no_later_read(spacing_s, monkeypatch):
    monkeypatch.setattr("rucket.wire.s3.shared_barriers.SPACING_S", spacing_s)

    assert _run(LateResponseRun, 0).outcomes[None]


def test_a_read_that_joins_a_sent_barrier_is_found_to_be_stale(monkeypatch):
    async def serve_all_waiters(barriers):
        await barriers._cluster.read_barrier()
        for waiter in barriers._take_unsent():
            waiter(None)
        barriers._sender_count -= 1

    monkeypatch.setattr(SharedBarriers, "_send_barriers", serve_all_waiters)

    with pytest.raises(ConsistencyError):
        _run(LateResponseRun, 0)
