"""Barriers and regions add few function calls to a cached read, including its HTTP handling."""

import asyncio
import cProfile
from dataclasses import replace

import rucket
from rucket.ports.index import Table
from rucket.state.rows import JOINED_REGION_NAME
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.fakes import SETTINGS
from tests.unit.wire.twin_gateways import Read, Twins

READ = Read("/bucket/key")
CLIENTS = [f"10.0.0.{number}" for number in range(1, 8)]


async def _call_count(twins):
    async with twins:
        await twins.write("PUT", "/bucket")
        await twins.write("PUT", READ.target, b"x")
        with twins.index.transaction() as transaction:
            transaction.put(Table.META, JOINED_REGION_NAME, SETTINGS.region.encode())
        gateway, data = twins.caching, READ.encode(twins.clock.wall_ms())
        for address in CLIENTS:
            await twins.cache(replace(READ, address=address))
        await asyncio.sleep(0)  # The last connection's task starts.
        gateway.has_lease = False
        with cProfile.Profile() as profile:
            for address in CLIENTS:
                gateway.feed(data, address)
            for _ in CLIENTS:
                assert (await gateway.next_report()).status == 200
    # The event loop's own calls depend on its debug mode.
    return sum(each.callcount for each in profile.getstats() if _is_server_code(each.code))


def _is_server_code(code):
    return getattr(code, "co_filename", "").startswith(rucket.__path__[0])


async def test_a_shared_barrier_adds_few_calls():
    assert await _call_count(Twins(cluster=FakeCluster())) < 1.3 * await _call_count(Twins())


async def test_another_region_adds_almost_no_calls():
    region = Twins(replace(SETTINGS, other_regions=("far",)), {"far": None})

    assert await _call_count(region) < 1.05 * await _call_count(Twins())
