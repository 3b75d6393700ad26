"""A rate limit delays work before it refuses any, and no crowd can lock other users out."""

import asyncio
import base64
import hashlib
import math
import random
from collections import deque
from dataclasses import dataclass, field
from itertools import pairwise

import pytest

from rucket.ports.asgi import SOCKET_BUFFER
from rucket.service.limits.reservations import Reservation
from rucket.service.limits.turns import REQUEST_WAIT_S_MAX
from rucket.service.limits.waiting_queues import QUEUE_LENGTH_MAX
from rucket.service.s3 import objects
from rucket.state.iam.user_facts import ACCOUNT_RATE_LIMITS, USER_RATE_LIMITS
from tests.unit.fakes import ALICE, ROOT
from tests.unit.in_process_client import Client, Transfer
from tests.unit.wire.limited_store import DENIED, KIB, MIB, OK, SLOW_DOWN, Store

TIMEOUT_S = 30
BUFFERED_BYTES = 4 * MIB + 384 * KIB
PIECE = bytes(64 * KIB)
UNSIGNED = {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"}
DELETION = b"<Delete><Object><Key>none</Key></Object></Delete>"
DELETION_MD5 = {"content-md5": base64.b64encode(hashlib.md5(DELETION).digest()).decode()}


@dataclass
class SocketTransfer(Transfer):
    """Records when a client sees progress, although the kernel buffers its upload.

    The client needs `pause_s` for each piece that it sends or receives.
    """

    store: Store = None
    pause_s: float = 0
    progress_s: list = field(default_factory=list)

    async def receive(self):
        await self.store.tasks.sleep(self.pause_s)
        is_blocked = len(self.pieces) * len(PIECE) > BUFFERED_BYTES
        if is_blocked and (self.received_count + 1) % (BUFFERED_BYTES // len(PIECE) // 3) == 0:
            self.note_progress()
        message = await super().receive()
        if len(self.pieces) == BUFFERED_BYTES // len(PIECE):
            self.note_progress()
        return message

    async def send(self, message):
        self.note_progress()
        await super().send(message)
        await self.store.tasks.sleep(self.pause_s * len(message["body"]) / len(PIECE))

    def note_progress(self):
        self.progress_s.append(self.store.clock.monotonic_s())

    @property
    def silence_s(self):
        return max(later - earlier for earlier, later in pairwise(self.progress_s))


@dataclass
class FakeSocketBuffer:
    excess_bytes: int = 0
    changes: list = field(default_factory=list)

    def excess_buffer_bytes(self):
        return self.excess_bytes

    def set_buffer_bound(self, *, is_bounded):
        self.changes.append(is_bounded)

    def client_of(self, store):
        async def serve(scope, receive, send):
            await store.gateways[0]({**scope, SOCKET_BUFFER: self}, receive, send)

        return Client(serve, ALICE)


async def move(store, client, size_bytes=0, attempt=1, pause_s=0, target="/bucket/key"):
    """Uploads `size_bytes`, or downloads the object if the size is 0."""
    transfer = SocketTransfer(deque([PIECE] * (size_bytes // len(PIECE))), store=store)
    transfer.pause_s = pause_s
    headers = UNSIGNED | {"amz-sdk-request": f"attempt={attempt}; max=3"}
    if size_bytes:
        headers["content-length"] = str(size_bytes)
    transfer.note_progress()
    await client.exchange("PUT" if size_bytes else "GET", target, transfer, b"", headers)
    return transfer


def clients_of(store, user):
    return [Client(gateway, user) for gateway in store.gateways]


def keep_busy(store, user, count, send):
    """Starts clients on all gateways that repeat a request until the store closes."""

    async def repeat(client):
        while True:
            await send(client)
            await store.tasks.sleep(0.1)

    store.busy = [asyncio.create_task(repeat(it)) for it in clients_of(store, user) * (count // 2)]


async def test_requests_above_the_limit_wait_in_order_without_admission_slots():
    async with Store() as store:
        await store.limit_bucket(read_requests_per_s=10)
        crowd = asyncio.create_task(store.crowd(store.alice, 50))
        await store.tasks.sleep(0.01)
        assert store.gateways[0]._queue._slots.total == 0
        expected = [(OK, pytest.approx(max(n - 9, 0) / 10, abs=0.003)) for n in range(50)]
        assert await crowd == expected


async def test_a_queue_is_bounded_in_length_and_in_time():
    async with Store() as store:
        await store.limit_bucket(read_requests_per_s=10)
        results = await store.crowd(store.alice, 10 + QUEUE_LENGTH_MAX + 3)
        assert results[-4:] == [(SLOW_DOWN, REQUEST_WAIT_S_MAX)] + [(SLOW_DOWN, 0)] * 3
        assert sum(status == OK for status, _ in results) == pytest.approx(60, abs=1)
        assert store.reached.total() == sum(status == SLOW_DOWN for status, _ in results)


async def test_a_retry_goes_ahead_of_first_attempts():
    async with Store() as store:
        await store.limit_bucket(read_requests_per_s=10)
        store.queued = asyncio.create_task(store.crowd(store.alice, 200))
        await store.tasks.sleep(0.01)
        retry = {"amz-sdk-request": "attempt=2; max=3"}
        assert await store.duration_s(store.alice, "GET", "/bucket/key", b"", retry) < 0.3


@pytest.mark.parametrize("rate", [1, 20])
@pytest.mark.parametrize("flooder", [None, ROOT])
async def test_a_flood_leaves_the_owner_a_fair_share_of_a_request_limit(flooder, rate):
    async with Store() as store:
        await store.publish()
        if flooder is None:
            await store.limit(ACCOUNT_RATE_LIMITS, read_requests_per_s=rate)
        else:
            await store.limit_bucket(read_requests_per_s=rate)
        keep_busy(store, flooder, 100, lambda client: client.request("GET", "/bucket/key"))
        await store.tasks.sleep(6)
        for _ in range(10):
            assert await store.duration_s(store.alice, "GET", "/bucket/key") <= 6 / rate


async def test_strangers_that_hold_back_their_bodies_use_no_allowance():
    async with Store() as store:
        await store.limit_bucket(write_requests_per_s=2)
        request = "POST", "/bucket?delete", Transfer(deque(), ends=False), DELETION, DELETION_MD5
        store.held = [asyncio.create_task(store.bob.exchange(*request)) for _ in range(20)]
        await store.tasks.sleep(0.001)
        assert await store.outcomes(store.alice, 2, "PUT") == [OK, OK]


async def test_requests_that_are_authorized_after_their_bodies_cannot_build_up_a_debt():
    async with Store() as store:
        await store.publish()
        await store.limit(ACCOUNT_RATE_LIMITS, write_requests_per_s=2)

        async def delete_late():
            transfer = SocketTransfer(deque([DELETION]), store=store, pause_s=10)
            await store.nobody.exchange("POST", "/bucket?delete", transfer, DELETION, DELETION_MD5)

        store.held = [asyncio.create_task(delete_late()) for _ in range(100)]
        await store.tasks.sleep(10.5)
        assert await store.duration_s(store.alice, "PUT", "/bucket/key") < 3


async def test_a_flood_of_denied_requests_leaves_the_whole_allowance():
    async with Store() as store:
        await store.limit(ACCOUNT_RATE_LIMITS, read_requests_per_s=10)
        statuses = set()

        async def knock(client):
            statuses.add((await client.request("GET", "/bucket/key")).status)

        keep_busy(store, None, 10, knock)
        results = await store.crowd(store.alice, 40)
        assert results[-1] == (OK, pytest.approx(3, abs=0.3))
        assert statuses == {DENIED}


@pytest.mark.parametrize("rate", [20 * KIB, MIB])
async def test_a_saturated_byte_limit_serves_requests_with_little_data(rate):
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/large", bytes(4 * MIB))
        await store.limit_bucket(read_bytes_per_s=rate, write_bytes_per_s=rate)
        store.busy = [
            asyncio.create_task(move(store, store.alice, size_bytes, target="/bucket/large"))
            for size_bytes in [0] * 100 + [8 * MIB] * (QUEUE_LENGTH_MAX + 10)
        ]
        await store.tasks.sleep(2)
        assert store.reached
        for request in (
            ("GET", "/bucket/key"),
            ("GET", "/bucket/large", b"", {"range": "bytes=0-99"}),
            ("GET", "/bucket?list-type=2"),
            ("PUT", "/bucket/lock", b"held"),
            ("PUT", "/bucket/copy", b"", {"x-amz-copy-source": "bucket/key"}),
            ("POST", "/bucket/new?uploads"),
            ("POST", "/bucket?delete", DELETION, DELETION_MD5),
        ):
            assert await store.duration_s(store.alice, *request) < 1.5


@pytest.mark.parametrize("size_bytes", [0, 8 * MIB], ids=["downloads", "uploads"])
async def test_transfers_that_wait_for_their_clients_take_no_place(size_bytes):
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(8 * MIB))
        await store.limit_bucket(read_bytes_per_s=4 * MIB, write_bytes_per_s=4 * MIB)
        store.busy = [
            asyncio.create_task(move(store, store.alice, size_bytes, pause_s=50)) for _ in range(80)
        ]
        await store.tasks.sleep(10)
        started_s = store.clock.monotonic_s()
        assert (await move(store, store.alice, size_bytes)).answer().status == OK
        assert store.clock.monotonic_s() - started_s < 2.5
        assert not store.reached


@pytest.mark.parametrize("size_bytes", [0, 8 * MIB], ids=["downloads", "uploads"])
async def test_anonymous_transfers_cannot_lock_the_owner_out(size_bytes):
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(MIB))
        await store.publish()
        await store.limit(ACCOUNT_RATE_LIMITS, read_bytes_per_s=MIB // 4, write_bytes_per_s=MIB)
        keep_busy(store, None, 200, lambda client: move(store, client, size_bytes))
        await store.tasks.sleep(3)
        transfer = await move(store, store.alice, size_bytes)
        assert transfer.answer().status == OK
        assert transfer.silence_s < 10


async def test_a_crowd_of_downloads_shares_the_limit_without_refusals():
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(256 * KIB))
        await store.publish()
        await store.limit_bucket(read_bytes_per_s=400 * KIB)
        started_s = store.clock.monotonic_s()
        transfers = await asyncio.gather(*(move(store, it) for it in clients_of(store, None) * 50))
        assert store.clock.monotonic_s() - started_s == pytest.approx(63, 0.02)
        assert all(len(each.answer().body) == 256 * KIB for each in transfers)
        assert max(each.silence_s for each in transfers) < 4


async def test_duckdbs_downloads_end_within_its_total_timeout():
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(MIB))
        await store.limit_bucket(read_bytes_per_s=400 * KIB)
        request = "GET", "/bucket/key", b"", {"user-agent": "duckdb/v1.5.1(linux_amd64)"}
        results = await store.crowd(store.alice, 16, *request)
        assert max(duration_s for _, duration_s in results) < TIMEOUT_S - 2
        assert sum(status == OK for status, _ in results) >= 9


async def test_a_queued_download_opens_no_blob_and_is_refused_in_time(monkeypatch):
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(4 * MIB))
        await store.limit_bucket(read_bytes_per_s=2 * KIB)
        store.running = asyncio.create_task(move(store, store.alice))
        await store.tasks.sleep(1)
        monkeypatch.setattr(objects, "open_content", None)
        assert await store.crowd(store.alice, 20) == [(SLOW_DOWN, 25)] * 20


async def test_a_queued_upload_holds_no_slot_and_is_refused_in_time():
    async with Store() as store:
        await store.limit_bucket(write_bytes_per_s=200 * KIB)
        store.running = asyncio.create_task(move(store, store.alice, 64 * MIB))
        await store.tasks.sleep(1)
        waiting = asyncio.create_task(move(store, Client(store.gateways[1], ALICE), 8 * MIB))
        await store.tasks.sleep(10)
        assert store.gateways[1]._queue._slots.total == 0
        transfer = await waiting
        assert transfer.answer().error_code == "SlowDown"
        assert transfer.answer().headers["retry-after"] == "1"
        assert transfer.progress_s[-1] - transfer.progress_s[0] < TIMEOUT_S - 4


async def test_a_retry_ends_the_wait_of_the_attempt_that_its_client_has_abandoned():
    async with Store() as store:
        await store.limit_bucket(write_bytes_per_s=200 * KIB)
        store.running = asyncio.create_task(move(store, store.alice, 64 * MIB))

        async def attempt(number, client):
            await store.tasks.sleep(number)
            headers = {"amz-sdk-request": f"attempt={number}", "amz-sdk-invocation-id": "call"}
            return await store.timed(client, "PUT", "/bucket/key", bytes(MIB), headers)

        first, second = await asyncio.gather(
            *map(attempt, (1, 2), clients_of(store, ALICE), strict=True)
        )
        assert first == (SLOW_DOWN, pytest.approx(1, abs=0.2))
        assert second[1] > 20


@pytest.mark.parametrize(("agent", "served_count"), [("Boto3/1 Botocore/1", 4), ("other", 2)])
async def test_more_uploads_run_at_once_for_a_client_with_a_longer_timeout(agent, served_count):
    async with Store() as store:
        await store.limit_bucket(write_bytes_per_s=400 * KIB)
        request = "PUT", "/bucket/key", bytes(8 * MIB), UNSIGNED | {"user-agent": agent}
        results = await store.crowd(store.alice, 4, *request)
        assert sum(status == OK for status, _ in results) == served_count


async def test_the_reservation_of_a_lost_gateway_expires(monkeypatch):
    async with Store() as store:
        await store.limit_bucket(write_bytes_per_s=200 * KIB)
        lost = asyncio.create_task(move(store, store.alice, 64 * MIB))
        await store.tasks.sleep(5)
        with monkeypatch.context() as patch:
            patch.setattr(Reservation, "release", lambda *_: None)
            lost.cancel()
            await asyncio.gather(lost, return_exceptions=True)
        assert 1 < await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(200 * KIB)) < 4


@pytest.mark.parametrize(("rate", "expected"), [(MIB, [True, False]), (8 * MIB, [])])
async def test_the_socket_buffer_is_bounded_only_during_a_slow_upload(rate, expected):
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=rate)
        buffer = FakeSocketBuffer()
        assert (await move(store, buffer.client_of(store), 10 * MIB)).answer().status == OK
        assert buffer.changes == expected


async def test_uploads_on_connections_with_grown_buffers_run_fewer_at_a_time():
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=400 * KIB)
        client = FakeSocketBuffer(excess_bytes=6 * MIB).client_of(store)
        started_s = store.clock.monotonic_s()
        transfers = await asyncio.gather(*(move(store, client, 8 * MIB) for _ in range(2)))
        assert [each.answer().status for each in transfers] == [OK, SLOW_DOWN]
        assert store.clock.monotonic_s() - started_s < TIMEOUT_S - 4


@pytest.mark.parametrize("seed", range(8))
async def test_a_minute_of_uploads_needs_three_attempts_at_most_and_never_times_out(seed):
    rng = random.Random(seed)
    size_bytes = rng.choice([1, 4, 16, 32, 48, 64, 80, 128]) * len(PIECE)
    count = math.ceil(rng.choice([24, 32, 48]) * MIB / size_bytes)
    threads = asyncio.Semaphore(rng.choice([4, 10, 50]))
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=count * size_bytes // 60)
        clients = clients_of(store, ALICE)

        async def upload():
            async with threads:
                for attempt in (1, 2, 3):
                    transfer = await move(store, rng.choice(clients), size_bytes, attempt)
                    assert transfer.silence_s < TIMEOUT_S - 2
                    if transfer.answer().status == OK:
                        return
                    await store.tasks.sleep(rng.uniform(0, 2 ** (attempt - 1)))
                pytest.fail(
                    f"three attempts failed for one of {count} uploads of {size_bytes} bytes"
                )

        started_s = store.clock.monotonic_s()
        await asyncio.gather(*(upload() for _ in range(count)))
        assert 58.9 <= store.clock.monotonic_s() - started_s <= 60 * 1.15
