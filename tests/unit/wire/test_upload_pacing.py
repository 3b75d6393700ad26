"""The order in which a byte limit lets concurrent uploads continue."""

import asyncio
from collections import deque

import pytest

from rucket.state.iam.user_facts import USER_RATE_LIMITS
from tests.unit.in_process_client import Transfer
from tests.unit.wire.limited_store import KIB, MIB, OK, Store


@pytest.mark.parametrize(("size_kib", "turn_kib"), [(32, 32), (64, 64), (256, 64)])
async def test_a_waiting_upload_reserves_a_whole_turn(size_kib, turn_kib):
    """Uploads that alternate after every buffer would all be stored at the same time."""
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=MIB)
        await store.duration_s(store.alice, "PUT", "/bucket/burst", bytes(MIB))
        waits_s, body = [], bytes(size_kib * KIB)
        store.delayed = lambda _scope, _name, _kind, duration_s: waits_s.append(duration_s)
        store.tasks.may_wake.clear()
        transfers = [Transfer(deque([bytes(8 * KIB)] * (size_kib // 8))) for _ in range(4)]
        uploads = asyncio.gather(
            *(store.alice.exchange("PUT", "/bucket/key", each, body, {}) for each in transfers)
        )
        await store.await_sleepers(len(transfers))
        first_waits_s = sorted(waits_s)
        store.tasks.may_wake.set()
        await uploads

        assert first_waits_s == pytest.approx([turn_kib / 1024 * turn for turn in (1, 2, 3, 4)])
        assert len(waits_s) <= len(transfers) * size_kib // turn_kib
        assert [each.answer().status for each in transfers] == [OK] * len(transfers)


async def test_a_lowered_limit_applies_to_an_upload_that_has_reserved_its_turn():
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=MIB)
        await store.duration_s(store.alice, "PUT", "/bucket/burst", bytes(MIB))
        store.tasks.may_wake.clear()
        transfer, started_ms = Transfer(deque([bytes(KIB)] * 6)), store.clock.now_ms
        upload = asyncio.create_task(
            store.alice.exchange("PUT", "/bucket/key", transfer, bytes(6 * KIB), {})
        )
        await store.await_sleepers(1)
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=KIB)
        store.tasks.may_wake.set()
        await upload

        assert transfer.answer().status == OK
        assert store.clock.now_ms - started_ms == pytest.approx(4000, 0.01)
