"""The order in which a byte limit lets concurrent uploads continue."""

import asyncio
from collections import deque

import pytest

from rucket.state.iam.user_facts import USER_RATE_LIMITS
from tests.unit.in_process_client import Transfer
from tests.unit.wire.limited_store import KIB, MIB, OK, Store


@pytest.mark.parametrize("size_kib", [32, 64])
async def test_short_uploads_end_one_after_another(size_kib):
    """Uploads that alternate after every buffer would all be stored at the same time."""
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=MIB)
        await store.duration_s(store.alice, "PUT", "/bucket/burst", bytes(MIB))

        async def upload():
            transfer = Transfer(deque([bytes(8 * KIB)] * (size_kib // 8)))
            await store.alice.exchange("PUT", "/bucket/key", transfer, bytes(size_kib * KIB), {})
            assert transfer.answer().status == OK
            return (store.clock.now_ms - started_ms) / 1000

        started_ms = store.clock.now_ms
        ends_s = await asyncio.gather(*(upload() for _ in range(40)))

        assert ends_s == pytest.approx([size_kib / 1024 * turn for turn in range(1, 41)], abs=0.002)


async def test_a_lowered_limit_applies_to_an_upload_that_has_reserved_its_turn():
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=MIB)
        await store.duration_s(store.alice, "PUT", "/bucket/burst", bytes(MIB))
        transfer, started_ms = Transfer(deque([bytes(KIB)] * 6)), store.clock.now_ms
        upload = asyncio.create_task(
            store.alice.exchange("PUT", "/bucket/key", transfer, bytes(6 * KIB), {})
        )
        await store.tasks.sleep(0.001)
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=KIB)
        await upload

        assert transfer.answer().status == OK
        assert store.clock.now_ms - started_ms == pytest.approx(4000, 0.01)
