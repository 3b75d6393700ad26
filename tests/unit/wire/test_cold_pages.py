"""With a real index, only the request that lacks a page uses a thread."""

import asyncio
import math
from dataclasses import replace

import pytest

from rucket.model.errors import DeviceError
from rucket.store.index import offloading_reader
from rucket.wire import immediate_reads
from tests.benchmarks.request_path import CREDENTIALS, serve
from tests.support.page_cache import PageCache
from tests.unit.cluster_fakes import FakeCluster
from tests.unit.wire.twin_gateways import Gateway, Read


@pytest.mark.parametrize("cluster", [None, FakeCluster()], ids=["server", "cluster"])
@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_a_cold_page_sends_only_its_own_request_to_a_thread(
    method, cluster, tmp_path, monkeypatch
):
    cache, offloaded = PageCache(monkeypatch), []
    monkeypatch.setattr(offloading_reader, "COLD_PERIOD_S", 0)
    async with serve(tmp_path / "data") as (client, context, _):
        await client.request("PUT", "/bucket")
        for key in "abcd":
            await client.request("PUT", f"/bucket/{key}", b"x")
        assert not context.offloading_index.is_needed()
        monkeypatch.setattr(offloading_reader, "COLD_PERIOD_S", 3600)
        gateway = Gateway(replace(context, cluster=cluster), is_immediate=True)
        gateway.has_lease, read_in_thread = False, context.offloading_index.read
        gateway.connection()
        await asyncio.sleep(0)  # A task that starts late would take the waiting request over.

        def load(find):
            offloaded.append(find)
            if read_in_thread(find):
                cache.is_cold = lambda: False

        def fail(find):
            offloaded.append(find)
            raise DeviceError("the page is unreadable")

        async def read(target):
            offloaded.clear()
            _, report = await gateway.exchange(Read(target, CREDENTIALS, method))
            return report.status, gateway.served_by, len(offloaded)

        cache.is_cold = lambda: True
        monkeypatch.setattr(context.offloading_index, "read", fail)
        assert await read("/bucket/d") == (200, "application", 2)
        assert gateway.fallback == "cold_page"
        monkeypatch.setattr(context.offloading_index, "read", load)
        assert await read("/bucket/a") == (200, "operation", 1)
        assert gateway.fallback == "cold_page"
        assert await read("/bucket/b") == (200, "operation", 0)
        assert gateway.fallback == ""
        assert await read("/bucket/c?versionId=null") == (200, "application", 0)
        await gateway.close()


async def test_the_cold_reads_of_a_batch_wait_for_the_disk_and_are_counted(tmp_path, monkeypatch):
    cache = PageCache(monkeypatch)
    monkeypatch.setattr(offloading_reader, "COLD_PERIOD_S", 0)
    monkeypatch.setattr(immediate_reads, "BUSY_GAP_S", math.inf)
    async with serve(tmp_path / "data") as (client, context, _):
        await client.request("PUT", "/bucket")
        for key in "abcd":
            await client.request("PUT", f"/bucket/{key}", f"<{key}>".encode())
        gateway = Gateway(context, is_immediate=True)
        for key in "abcd":
            gateway.connection(key)
        await asyncio.sleep(0)
        read_in_thread = context.offloading_index.read

        def load(find):
            cache.is_cold = lambda: False
            read_in_thread(find)

        cache.is_cold = lambda: True
        monkeypatch.setattr(context.offloading_index, "read", load)
        for key in "abcd":
            gateway.feed(Read(f"/bucket/{key}", CREDENTIALS).encode(context.clock.wall_ms()), key)
        reports = [await gateway.next_report() for _ in "abcd"]

        assert {(report.status, report.fallback) for report in reports} == {(200, "cold_page")}
        assert all(gateway.written.count(f"<{key}>".encode()) == 1 for key in "abcd")
        await gateway.close()
