"""A store for tests of rate limits. Its clock moves only when a test or a transfer waits."""

import asyncio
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


class ClockTasks(AsyncioTasks):
    """Moves the clock instead of sleeping. A sleep does not end while `may_wake` is clear."""

    def __init__(self, clock):
        super().__init__(thread_count=2)
        self.clock, self.may_wake, self.sleeper_count = clock, asyncio.Event(), 0
        self.may_wake.set()

    async def sleep(self, seconds):
        if seconds:
            self.sleeper_count += 1
            await self.may_wake.wait()
            self.sleeper_count -= 1
            self.clock.now_ms += round(seconds * 1000)
        await asyncio.sleep(0)


class Store:
    """Two gateways that share their token buckets, with Alice's `bucket` and its object `key`."""

    def __init__(self, **settings):
        self.node = node = Node(replace(SETTINGS, **settings))
        versions = RowVersions(bytearray(SIZE_BYTES))
        self.clock, self.tasks, self.reached = node.clock, ClockTasks(node.clock), Counter()
        self.context = node.gateway = replace(
            node.gateway,
            commits=FakeCommits(ChangeTrackingIndex(node.index, versions), node.clock),
            index=CachingIndexReader(node.index, versions),
            tasks=self.tasks,
        )
        buckets, self.records = TokenBuckets(bytearray(4 * SET_SIZE_BYTES)), Records()
        shared = build_shared_limits(versions, node.clock)._replace(buckets=buckets, observer=self)
        self.gateways = [make_app(self.context, self.records, shared_limits=shared) for _ in "ab"]
        self.root, self.alice, self.bob, self.nobody = (
            Client(self.gateways[0], user) for user in (ROOT, ALICE, BOB, None)
        )

    async def __aenter__(self):
        assert await statuses(self.alice, 1, "PUT", "/bucket") == [OK]
        assert await statuses(self.alice, 1, "PUT", "/bucket/key", b"data") == [OK]
        return self

    async def __aexit__(self, *_):
        assert not self.records.crashes

    def refused(self, scope, name, kind):
        self.reached[scope, name, kind] += 1

    def delayed(self, *_):
        """The tests measure delays with the clock."""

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

    async def await_sleepers(self, count):
        async with asyncio.timeout(60):
            while self.tasks.sleeper_count < count:
                await asyncio.sleep(0.001)


async def statuses(client, count, method="GET", target="/bucket/key", *rest):
    return [(await client.request(method, target, *rest)).status for _ in range(count)]
