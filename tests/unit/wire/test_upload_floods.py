"""A flood of uploads above a rate limit is refused before the requests are parsed."""

import asyncio
from dataclasses import replace

import pytest

from rucket.service.limits.upload_floods import REFUSALS_MIN
from rucket.service.limits.waiting_queues import QUEUE_LENGTH_MAX
from rucket.state.iam.user_facts import ACCOUNT_RATE_LIMITS, USER_RATE_LIMITS
from tests.unit.fakes import ALICE, BOB
from tests.unit.in_process_client import Client
from tests.unit.wire.limited_store import MIB, OK, SLOW_DOWN, Store, statuses

UPLOAD = "PUT", "/bucket/key", b"data", {"expect": "100-continue"}


def early_response(store, user=ALICE, target="/bucket/key", size_bytes=4):
    refusals = store.gateways[0].early_refusals
    head = (
        f"PUT {target} HTTP/1.1\r\nExpect: 100-continue\r\nContent-Length: {size_bytes}\r\n"
        f"Authorization: AWS4-HMAC-SHA256 Credential={user.access_key_id}/20260101\r\n\r\n"
    )
    return refusals.response_to(head.encode(), "client:1") if refusals.is_shedding else None


async def flood(store, count=REFUSALS_MIN, upload=UPLOAD):
    """Fills the queue, and then sends uploads that are refused."""
    store.queued = asyncio.create_task(store.crowd(store.alice, 1 + QUEUE_LENGTH_MAX, *upload))
    await store.tasks.sleep(0.001)
    assert await statuses(store.alice, count, *upload) == [SLOW_DOWN] * count


@pytest.mark.parametrize("kind", [USER_RATE_LIMITS, ACCOUNT_RATE_LIMITS])
async def test_only_the_flooding_key_is_refused_early(kind):
    async with Store() as store:
        await store.limit(kind, write_requests_per_s=1)
        await flood(store, REFUSALS_MIN - 1)
        assert early_response(store) is None
        assert await statuses(store.alice, 1, *UPLOAD) == [SLOW_DOWN]

        response = early_response(store)

        assert response.startswith(b"HTTP/1.1 503 ")
        assert b"has reached its limit write_requests_per_s" in response
        assert store.reached.total() == REFUSALS_MIN + 1
        assert store.records.reports[-1].operation == "RateLimited"
        assert early_response(store, BOB) is None
        assert early_response(store, target="/_admin/v1/users/alice/rate-limits") is None


async def test_a_flood_gets_its_whole_allowance():
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_requests_per_s=1)
        await flood(store)
        uploads = []
        for _ in range(200):
            await store.tasks.sleep(0.05)
            if early_response(store) is None:
                uploads.append(asyncio.create_task(store.timed(store.alice, *UPLOAD)))
        started_ms = store.clock.now_ms - 10_000
        results = await store.queued + await asyncio.gather(*uploads)
        served_count = sum(status == OK for status, _ in results)
        assert served_count == pytest.approx(1 + (store.clock.now_ms - started_ms) / 1000, abs=1)


async def test_a_flood_above_a_byte_limit_spares_small_uploads():
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=1000)
        await flood(store, upload=("PUT", "/bucket/key", bytes(MIB // 16), UPLOAD[3]))
        assert early_response(store, size_bytes=MIB) is not None
        assert early_response(store, size_bytes=4) is None


async def test_a_changed_limit_or_a_pause_ends_a_flood():
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_requests_per_s=1)
        await flood(store)
        store.clock.now_ms += 200
        assert early_response(store) is None
        assert await statuses(store.alice, REFUSALS_MIN, *UPLOAD) == [SLOW_DOWN] * REFUSALS_MIN
        assert early_response(store) is not None
        await store.limit(USER_RATE_LIMITS, write_requests_per_s=100)
        assert early_response(store) is None


async def test_a_buckets_limit_does_not_refuse_uploads_to_other_buckets():
    async with Store() as store:
        await store.limit_bucket(write_requests_per_s=1)
        await flood(store)
        assert early_response(store, target="/other/key") is None


async def test_wrong_signatures_start_no_flood():
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_requests_per_s=1)
        await flood(store, 1)
        stranger = Client(store.gateways[0], replace(ALICE, secret_access_key="wrong"))
        assert await statuses(stranger, REFUSALS_MIN, *UPLOAD) == [403] * REFUSALS_MIN
        assert early_response(store) is None
