"""With a real index, only the request that lacks a page uses a thread."""

import pytest

from rucket.store.index import offloading_reader
from tests.benchmarks.request_path import CREDENTIALS, serve
from tests.support.page_cache import PageCache
from tests.unit.wire.twin_gateways import Gateway, Read


@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_a_cold_page_sends_only_its_own_request_to_a_thread(method, tmp_path, monkeypatch):
    cache, offloaded = PageCache(monkeypatch), []
    monkeypatch.setattr(offloading_reader, "COLD_PERIOD_S", 0)
    async with serve(tmp_path / "data") as (client, context, _):
        await client.request("PUT", "/bucket")
        for key in "abc":
            await client.request("PUT", f"/bucket/{key}", b"x")
        assert not context.offloading_index.is_needed()
        monkeypatch.setattr(offloading_reader, "COLD_PERIOD_S", 3600)
        monkeypatch.setattr(context.offloading_index, "read", offloaded.append)
        gateway = Gateway(context, is_immediate=True)

        async def read(target):
            offloaded.clear()
            _, report = await gateway.exchange(Read(target, CREDENTIALS, method))
            return report.status, gateway.served_by, len(offloaded)

        cache.is_cold = lambda: True
        assert await read("/bucket/a") == (200, "application", 1)
        assert gateway.fallback == "cold_page"
        cache.is_cold = lambda: False
        assert await read("/bucket/b") == (200, "operation", 0)
        assert await read("/bucket/c?versionId=null") == (200, "application", 0)
        await gateway.close()
