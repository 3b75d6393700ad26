"""A store for tests of rate limits. Its clock moves only when all requests are waiting."""

import asyncio
import heapq
import itertools
import json
import math
from collections import Counter
from dataclasses import replace

from rucket.daemon.wiring.rate_limits import build_shared_limits
from rucket.model.buckets.configurations import encode_configuration
from rucket.model.buckets.rate_limits import RATE_LIMITS, RateLimits
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.service.commits import committed, new_commit_id
from rucket.service.limits.token_buckets import SET_SIZE_BYTES, TokenBuckets
from rucket.service.s3.buckets import existing_bucket, put_configuration
from rucket.state.commands import PutEntities
from rucket.store.index.caching_reader import CachingIndexReader
from rucket.store.index.change_tracking import ChangeTrackingIndex
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, BOB, ROOT, SETTINGS, FakeCommits, Node
from tests.unit.in_process_client import Client
from tests.unit.wire.app_setting import Records

KIB, MIB = 1024, 1024 * 1024
OK, DENIED, SLOW_DOWN = 200, 403, 503
WAITED = "waited"


class ClockTasks(AsyncioTasks):
    """Moves the clock to the next timer once no task can run. Blocking work runs in its task."""

    def __init__(self, clock):
        super().__init__(thread_count=1)
        self.clock, self._timers, self._numbers = clock, [], itertools.count()
        self._is_advancing = False
        del self.within  # The base class shadows the method.

    async def sleep(self, seconds):
        if not seconds:
            return await asyncio.sleep(0)
        wake_up = asyncio.get_running_loop().create_future()
        self._call_later(seconds, wake_up, lambda: wake_up.set_result(None))
        return await wake_up

    async def within(self, seconds, awaitable):
        ended = asyncio.get_running_loop().create_future()
        try:
            async with asyncio.timeout(None) as timeout:
                self._call_later(seconds, ended, lambda: timeout.reschedule(0))
                return await awaitable
        finally:
            ended.cancel()

    async def run_blocking(self, work, *arguments):
        return work(*arguments)

    async def run_on_device(self, _device, work, *arguments):
        return work(*arguments)

    run_cacheable_on_device = run_on_device

    def _call_later(self, seconds, unless_done, call):
        due_ms = self.clock.now_ms + math.ceil(seconds * 1000 - 0.01)
        heapq.heappush(self._timers, (due_ms, next(self._numbers), unless_done, call))
        if not self._is_advancing:
            self._is_advancing = True
            asyncio.get_running_loop().call_soon(self._advance)

    def _advance(self):
        loop = asyncio.get_running_loop()
        while self._timers and not loop._ready:
            due_ms, _, unless_done, call = heapq.heappop(self._timers)
            if not unless_done.done():
                self.clock.now_ms = max(self.clock.now_ms, due_ms)
                call()
        self._is_advancing = bool(self._timers)
        if self._is_advancing:
            loop.call_soon(self._advance)


class Store:
    """Two gateways that share their token buckets, with Alice's `bucket` and its object `key`."""

    def __init__(self, **settings):
        self.node = node = Node(replace(SETTINGS, **settings))
        versions = RowVersions(bytearray(SIZE_BYTES))
        self.clock, self.tasks, self.reached = node.clock, ClockTasks(node.clock), Counter()
        self.delaying = set()
        self.context = node.gateway = replace(
            node.gateway,
            commits=FakeCommits(ChangeTrackingIndex(node.index, versions), node.clock),
            index=CachingIndexReader(node.index, versions),
            tasks=self.tasks,
        )
        buckets, self.records = TokenBuckets(bytearray(64 * SET_SIZE_BYTES)), Records()
        shared = build_shared_limits(versions, node.clock)._replace(buckets=buckets, observer=self)
        self.gateways = [make_app(self.context, self.records, shared_limits=shared) for _ in "ab"]
        self.root, self.alice, self.bob, self.nobody = (
            Client(self.gateways[0], user) for user in (ROOT, ALICE, BOB, None)
        )

    async def __aenter__(self):
        self._earlier_tasks = asyncio.all_tasks()
        assert await statuses(self.alice, 1, "PUT", "/bucket") == [OK]
        assert await statuses(self.alice, 1, "PUT", "/bucket/key", b"data") == [OK]
        return self

    async def __aexit__(self, *_):
        unfinished = asyncio.all_tasks() - self._earlier_tasks
        for task in unfinished:
            task.cancel()
        await asyncio.gather(*unfinished, return_exceptions=True)
        for gateway in self.gateways:
            assert (gateway._limiter.slotless_count, gateway._limiter.queues._queues) == (0, {})
        assert not self.records.crashes

    def refused(self, scope, name, kind):
        self.reached[scope, name, kind] += 1

    def delayed(self, scope, name, kind, _duration_s):
        self.delaying.add((scope, name, kind))

    async def limit_bucket(self, name="bucket", **rates):
        bucket = self.context.index.read(lambda snapshot: existing_bucket(snapshot, name))
        document = encode_configuration(RateLimits(**rates)) if rates else None
        await put_configuration(self.context, bucket, RATE_LIMITS, document)

    async def limit(self, kind, user=ALICE, **rates):
        write = kind.write(user.canonical_id, RateLimits(**rates))
        command = PutEntities(new_commit_id(self.context), (write,))
        committed(await self.context.commits.commit(command))

    async def duration_s(self, client, *request):
        started_ms = self.clock.now_ms
        self.response = await client.request(*request)
        assert self.response.status < 300, self.response.body
        return (self.clock.now_ms - started_ms) / 1000

    async def outcomes(self, client, count, method="GET", target="/bucket/key", *rest):
        """Like `statuses`, but returns `WAITED` for a request that was served after a delay."""
        results = [await self.timed(client, method, target, *rest) for _ in range(count)]
        return [WAITED if wait_s and status != SLOW_DOWN else status for status, wait_s in results]

    async def crowd(self, client, count, method="GET", target="/bucket/key", *rest):
        """Sends requests at once, and returns their statuses and durations."""
        requests = (self.timed(client, method, target, *rest) for _ in range(count))
        return await asyncio.gather(*requests)

    async def publish(self):
        """Lets everyone read and write the objects of the bucket."""
        actions, resource = ["s3:GetObject", "s3:PutObject", "s3:DeleteObject"], "bucket/*"
        grant = {"Effect": "Allow", "Principal": "*", "Action": actions}
        policy = json.dumps({"Statement": grant | {"Resource": f"arn:aws:s3:::{resource}"}})
        await self.duration_s(self.alice, "PUT", "/bucket?policy", policy.encode())

    async def timed(self, client, *request):
        """Returns the status and the duration of a request."""
        started_ms = self.clock.now_ms
        status = (await client.request(*request)).status
        return status, (self.clock.now_ms - started_ms) / 1000


async def statuses(client, count, method="GET", target="/bucket/key", *rest):
    return [(await client.request(method, target, *rest)).status for _ in range(count)]
