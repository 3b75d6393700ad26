"""Rate limits, as clients see them. The clock moves only when all requests are waiting."""

import asyncio
import base64
import gc
import hashlib
import hmac
import json
from collections import deque
from dataclasses import replace
from xml.etree import ElementTree as ET

import pytest

from rucket.net.http.request_body import SMALL_BUFFER_BYTES, SizedBody
from rucket.net.http.response_head import render_response_head
from rucket.policy.requester import ANONYMOUS
from rucket.ports.asgi import IS_FORWARDED, USE_SMALL_BUFFERS, Fallback, Peer
from rucket.service.geo.requests.bucket_placement import PlacementChange, set_bucket_placement
from rucket.service.limits.request_meter import MeteredRequest, RequestMeter
from rucket.service.limits.turns import FORWARDED_COPIES_PER_USER_MAX, ClientTraits
from rucket.state.iam.user_facts import ACCOUNT_RATE_LIMITS, USER_RATE_LIMITS
from rucket.wire.app import make_app
from rucket.wire.s3 import metering
from tests.unit.fakes import ALICE, BOB, ROOT
from tests.unit.in_process_client import HOST, Client, Transfer
from tests.unit.wire.form_parts import FILE, HEADERS, field
from tests.unit.wire.key_callers import Caller
from tests.unit.wire.limited_store import DENIED, KIB, MIB, OK, SLOW_DOWN, WAITED, Store
from tests.unit.wire.user_below import user_below

PUBLIC = json.dumps(
    {
        "Statement": {
            "Effect": "Allow",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::bucket/*",
        }
    }
).encode()


def form(data=b"bytes", secret=ALICE.secret_access_key, expiration="2999-01-01T00:00:00Z"):
    policy = {"expiration": expiration, "conditions": [{"bucket": "bucket"}, {"key": "form"}]}
    encoded = base64.b64encode(json.dumps(policy).encode())
    signature = base64.b64encode(hmac.digest(secret.encode(), encoded, hashlib.sha1))
    fields = {"key": "form", "AWSAccessKeyId": ALICE.access_key_id}
    fields |= {"policy": encoded.decode(), "signature": signature.decode()}
    body = b"".join(field(*each) for each in fields.items()) + FILE.replace(b"bytes", data)
    return "POST", "/bucket", body, HEADERS


async def test_the_gateways_share_one_allowance_that_time_refills():
    async with Store() as store:
        await store.limit_bucket(read_requests_per_s=4)
        other = Client(store.gateways[1], ALICE)
        assert await store.outcomes(store.alice, 2) + await store.outcomes(other, 2) == [OK] * 4
        assert await store.timed(other, "GET", "/bucket/key") == (OK, pytest.approx(0.25, 0.01))
        assert await store.outcomes(store.alice, 1, "PUT") == [OK]
        store.clock.now_ms += 500
        assert await store.outcomes(store.alice, 3) == [OK, OK, WAITED]
        assert store.delaying == {("bucket", "bucket", "read_requests_per_s")}
        assert not store.reached


async def test_a_changed_limit_applies_to_the_next_request():
    async with Store() as store:
        assert await store.outcomes(store.alice, 3) == [OK] * 3
        await store.limit_bucket(read_requests_per_s=1)
        assert await store.outcomes(store.alice, 2) == [OK, WAITED]
        await store.limit_bucket()
        assert await store.outcomes(store.alice, 3) == [OK] * 3


async def test_strangers_use_no_allowance():
    async with Store() as store:
        rates = {"read_requests_per_s": 1, "write_requests_per_s": 1, "write_bytes_per_s": 1000}
        await store.limit_bucket(**rates)
        await store.limit(USER_RATE_LIMITS, **rates)
        await store.limit(ACCOUNT_RATE_LIMITS, **rates)
        impostor = Client(store.gateways[0], replace(ALICE, secret_access_key="wrong"))
        for stranger in (store.bob, store.nobody, impostor):
            assert await store.outcomes(stranger, 2) == [DENIED] * 2
            assert (
                await store.outcomes(stranger, 2, "PUT", "/bucket/key", bytes(MIB)) == [DENIED] * 2
            )
        deletion = b"<Delete><Object><Key>key</Key></Object></Delete>"
        md5 = {"content-md5": base64.b64encode(hashlib.md5(deletion).digest()).decode()}
        await store.outcomes(store.bob, 2, "POST", "/bucket?delete", deletion, md5)
        for refused in (form(secret="wrong"), form(expiration="2001-01-01T00:00:00Z")):
            assert await store.outcomes(store.nobody, 2, *refused) == [DENIED] * 2
        assert await store.outcomes(store.alice, 2) == [OK, WAITED]
        assert await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(1000)) == 0


@pytest.mark.parametrize("operation", ["x-rucket-clone", "x-rucket-move"])
async def test_a_denied_write_of_a_public_reader_uses_no_allowance(operation):
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket?policy", PUBLIC)
        await store.limit_bucket(write_requests_per_s=1)
        request = "POST", f"/bucket/new?{operation}", b"", {"x-amz-copy-source": "bucket/key"}
        for stranger in (store.nobody, store.bob):
            assert await store.outcomes(stranger, 2, *request) == [DENIED] * 2
        assert await store.outcomes(store.alice, 2, *request) == [OK, WAITED]


async def test_an_owners_write_to_a_missing_key_counts_toward_the_bucket():
    async with Store() as store:
        await store.limit_bucket(write_requests_per_s=1)
        assert await store.outcomes(store.alice, 2, "DELETE", "/bucket/none?tagging") == [
            404,
            WAITED,
        ]


async def test_the_limit_of_an_iam_user_survives_a_rename():
    async with Store() as store:
        worker = await user_below(store)
        await worker.may({"Effect": "Allow", "Action": "s3:*", "Resource": "*"})
        await store.limit(USER_RATE_LIMITS, worker._user, read_requests_per_s=2)
        assert await store.outcomes(worker.client, 1) == [OK]
        alice = Caller(store.context, ALICE.access_key_id, "alice-secret", store.gateways[0])
        await alice.call("iam", "UpdateUser", UserName="worker", NewUserName="renamed")
        assert await store.outcomes(worker.client, 2) == [OK, WAITED]
        assert await store.outcomes(store.alice, 3) == [OK] * 3
        assert store.delaying == {("user", f"{worker.account_id}/renamed", "read_requests_per_s")}


@pytest.mark.parametrize("is_bucket_stricter", [False, True])
async def test_a_request_that_one_limit_refuses_does_not_use_another(is_bucket_stricter):
    async with Store() as store:
        await store.limit_bucket(read_requests_per_s=1 if is_bucket_stricter else 30)
        await store.limit(USER_RATE_LIMITS, read_requests_per_s=30 if is_bucket_stricter else 1)
        statuses = [status for status, _ in await store.crowd(store.alice, 200)]
        assert statuses.count(SLOW_DOWN) > 190
        if is_bucket_stricter:
            await store.limit_bucket()
        else:
            await store.limit(USER_RATE_LIMITS)
        assert await store.outcomes(store.alice, 31) == [OK] * 30 + [WAITED]


async def test_service_keys_and_sessions_count_toward_their_user():
    async with Store() as store:
        alice = Caller(store.context, ALICE.access_key_id, "alice-secret", store.gateways[0])
        service_key = await alice.new_key()
        issued = ET.fromstring((await alice.call("sts", "GetSessionToken")).body)
        key_id, secret, token = (
            issued.findtext(f".//{{*}}{name}")
            for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")
        )
        session = Caller(store.context, key_id, secret, store.gateways[0], token)
        await store.limit(USER_RATE_LIMITS, read_requests_per_s=3)
        callers = (alice, service_key, session)
        started_ms = store.clock.now_ms
        assert [await each.status("GET") for each in callers * 2] == [OK] * 6
        assert store.clock.now_ms - started_ms == pytest.approx(1000, 0.01)
        assert store.delaying == {("user", "alice", "read_requests_per_s")}


async def test_an_account_shares_its_limit_among_its_users():
    async with Store() as store:
        worker = await user_below(store)
        await worker.may({"Effect": "Allow", "Action": "s3:*", "Resource": "*"})
        await store.limit(ACCOUNT_RATE_LIMITS, read_requests_per_s=2)
        assert await store.outcomes(store.alice, 1) == [OK]
        assert await store.outcomes(worker.client, 2) == [OK, WAITED]
        assert await store.outcomes(store.bob, 3, "GET", "/") == [OK] * 3


async def test_administration_health_checks_and_forwarded_requests_are_exempt():
    async with Store() as store:
        await store.limit(ACCOUNT_RATE_LIMITS, ROOT, read_requests_per_s=1)
        assert await store.outcomes(store.root, 2, "GET", "/") == [OK, WAITED]
        for target in ("/_admin/v1/users", "/minio/health/live"):
            assert await store.outcomes(store.root, 1, "GET", target) == [OK]

        async def forwarded(scope, receive, send):
            await store.gateways[0]({**scope, IS_FORWARDED: True}, receive, send)

        assert await store.outcomes(Client(forwarded, ROOT), 1, "GET", "/") == [OK]


async def test_anonymous_reads_and_website_pages_count_toward_the_bucket():
    async with Store() as store:
        website = b"<IndexDocument><Suffix>key</Suffix></IndexDocument>"
        website = b"<WebsiteConfiguration>%s</WebsiteConfiguration>" % website
        await store.duration_s(store.alice, "PUT", "/bucket?website", website)
        await store.duration_s(store.alice, "PUT", "/bucket?policy", PUBLIC)
        await store.limit_bucket(read_requests_per_s=3)
        assert await store.outcomes(store.nobody, 1) == [OK]
        host = {"host": "bucket.s3-website.localhost"}
        assert await store.outcomes(store.nobody, 3, "GET", "/", b"", host) == [OK, OK, WAITED]


@pytest.mark.parametrize("scope", ["bucket", "user"])
async def test_a_form_counts_once_and_is_paced(scope):
    async with Store() as store:

        async def limit(**rates):
            await (
                store.limit_bucket(**rates)
                if scope == "bucket"
                else store.limit(USER_RATE_LIMITS, **rates)
            )

        await limit(write_requests_per_s=2)
        assert await store.outcomes(store.nobody, 3, *form()) == [204, 204, WAITED]
        await limit(write_bytes_per_s=10_000)
        assert await store.duration_s(store.nobody, *form(bytes(50_000))) == pytest.approx(4, 0.05)


async def test_a_form_without_limits_needs_no_meter(monkeypatch):
    monkeypatch.setattr(metering, "RequestMeter", None)
    async with Store() as store:
        assert await store.outcomes(store.nobody, 1, *form()) == [204]


async def test_a_read_that_is_attempted_twice_counts_once():
    async with Store() as store:
        await store.limit_bucket(read_requests_per_s=2)
        await store.limit(USER_RATE_LIMITS, read_requests_per_s=2)
        serve = store.gateways[0]._s3.serve

        async def serve_twice(*arguments):
            await serve(*arguments)
            return await serve(*arguments)

        store.gateways[0]._s3.serve = serve_twice
        assert await store.outcomes(store.alice, 3) == [OK, OK, WAITED]


@pytest.mark.parametrize("rates", [{"read_requests_per_s": 3}, {"read_bytes_per_s": 12}])
async def test_cached_responses_count_once_and_follow_a_new_limit(rates):
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket?policy", PUBLIC)
        reads = store.gateways[0].immediate_reads(
            store.context.index.recording_reader(), render_response_head, lambda: True
        )
        request = "GET", b"/bucket/key", [(b"host", HOST.encode())], Peer("http", "a:1", "", "")

        def read(count):
            return [reads.respond(*request, b"", lambda _: None) for _ in range(count)]

        assert read(5) == [None] * 5
        await store.limit_bucket(**rates)
        assert await store.outcomes(store.nobody, 1) == [OK]
        assert read(4) == [None, None, Fallback.RATE_LIMIT, Fallback.RATE_LIMIT]
        store.clock.now_ms += 334
        assert read(2) == [None, Fallback.RATE_LIMIT]


@pytest.mark.parametrize("size_bytes", [4000, 600 * KIB, 3 * MIB])
async def test_a_download_arrives_steadily_at_its_limit(size_bytes):
    async with Store() as store:
        data = hashlib.shake_128().digest(size_bytes)
        await store.duration_s(store.alice, "PUT", "/bucket/key", data)
        await store.limit_bucket(read_bytes_per_s=size_bytes // 10)
        assert await store.duration_s(store.alice, "GET", "/bucket/key") == pytest.approx(9, 0.02)
        assert store.response.body == data
        assert store.response.headers["content-length"] == str(size_bytes)
        assert store.records.reports[-1].duration_s < 0.5
        transfer = Transfer(deque())
        await store.alice.exchange("GET", "/bucket/key", transfer, b"", {})
        assert max(len(each["body"]) for each in transfer.sent) <= size_bytes // 20


async def test_pacing_an_upload_is_not_mistaken_for_a_slow_client():
    async with Store() as store:
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=100)
        transfer, started_ms = Transfer(deque([bytes(1000)] * 5)), store.clock.now_ms
        await store.alice.exchange("PUT", "/bucket/key", transfer, bytes(5000), {})
        assert transfer.answer().status == OK
        assert store.clock.now_ms - started_ms == pytest.approx(49_000, 0.01)


async def test_a_copy_is_paced_by_the_source_when_it_reads_data():
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(2 * MIB))
        await store.duration_s(store.alice, "PUT", "/other")
        await store.limit_bucket(read_bytes_per_s=MIB // 2)
        copy = "PUT", "/other/key", b""
        source = {"x-amz-copy-source": "bucket/key"}
        assert await store.duration_s(store.alice, *copy, source) == 0
        source["x-amz-checksum-algorithm"] = "SHA1"
        assert await store.duration_s(store.alice, *copy, source) == pytest.approx(3, 0.01)


async def test_a_copy_is_paced_by_the_destination_when_it_rewrites_data():
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(4000))
        await store.duration_s(store.alice, "POST", "/bucket/copy?uploads")
        target = f"/bucket/copy?partNumber=1&uploadId={store.response.texts('UploadId')[0]}"
        await store.limit_bucket(write_bytes_per_s=1000)
        source = {"x-amz-copy-source": "bucket/key"}
        assert await store.duration_s(store.alice, "PUT", target, b"", source) == 3


async def test_a_forwarded_copy_is_paced_but_not_counted_again():
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/key", bytes(4000))
        await store.duration_s(store.alice, "POST", "/bucket/copy?uploads")
        target = f"/bucket/copy?partNumber=1&uploadId={store.response.texts('UploadId')[0]}"
        await store.limit(USER_RATE_LIMITS, write_bytes_per_s=1000, write_requests_per_s=1)

        async def forwarded(scope, receive, send):
            await store.gateways[0]({**scope, IS_FORWARDED: True}, receive, send)

        request = "PUT", target, b"", {"x-amz-copy-source": "bucket/key"}
        assert await store.duration_s(Client(forwarded, ALICE), *request) == 3
        assert store.delaying == {("user", "alice", "write_bytes_per_s")}


async def test_anonymous_requests_count_toward_the_account_that_owns_the_bucket():
    async with Store() as store:
        await store.duration_s(store.alice, "PUT", "/bucket/large", bytes(MIB))
        await store.publish()
        await store.limit(ACCOUNT_RATE_LIMITS, write_requests_per_s=2, read_bytes_per_s=MIB // 4)
        assert await store.outcomes(store.alice, 1, "PUT") == [OK]
        assert await store.outcomes(store.nobody, 2, "PUT") == [OK, WAITED]
        assert await store.duration_s(store.nobody, "GET", "/bucket/large") == pytest.approx(
            3, 0.01
        )


async def test_a_wait_ends_with_its_limit():
    async with Store() as store:
        await store.limit_bucket(write_bytes_per_s=10)
        uploads = asyncio.create_task(store.crowd(store.alice, 3, "PUT", "/bucket/a", bytes(MIB)))
        await store.tasks.sleep(2)
        assert await store.outcomes(store.alice, 1, "DELETE") == [204]
        await store.limit_bucket()
        assert all(status == OK and wait_s <= 3.1 for status, wait_s in await uploads)


async def test_paced_uploads_leave_most_of_the_memory_to_other_uploads():
    async with Store(body_idle_timeout_s=600) as store:
        await store.limit_bucket(write_bytes_per_s=2**40)
        memory, body = store.context.upload_memory, bytes(2 * MIB)
        transfers = [Transfer(deque([bytes(64 * KIB)] * 15), ends=False) for _ in range(80)]
        uploads = [
            asyncio.create_task(store.alice.exchange("PUT", "/bucket/a", each, body, {}))
            for each in transfers
        ]
        await store.tasks.sleep(1)
        assert not any(each.pieces for each in transfers)
        assert 0 < memory.held_bytes < memory.size_bytes_max / 6
        for upload in uploads:
            upload.cancel()
        await asyncio.gather(*uploads, return_exceptions=True)


async def test_a_paced_upload_is_received_in_small_buffers():
    async with Store() as store:
        await store.limit_bucket(write_bytes_per_s=MIB)
        body = SizedBody(2 * MIB, store.context.upload_memory)

        async def serve(scope, receive, send):
            scope[USE_SMALL_BUFFERS] = body.use_small_buffers
            await store.gateways[0](scope, receive, send)

        assert await store.outcomes(Client(serve, ALICE), 1, "PUT", "/bucket/key", bytes(MIB)) == [
            OK
        ]
        body.feed(bytearray(MIB))
        assert len(body.take()) == SMALL_BUFFER_BYTES


class HomeRegion:
    """Serves Alice's requests and denies all others. It also stands in for its own response."""

    def forward(self, request):
        is_alice = ALICE.access_key_id in request.headers.get("authorization", "")
        self.status, self.headers = (OK if is_alice else DENIED), [("content-length", "0")]
        return self

    def read(self):
        return b""

    def close(self):
        """There is no connection."""


async def test_few_limited_copies_of_a_user_block_threads_for_forwarded_requests():
    async with Store() as store:
        await store.limit_bucket(write_bytes_per_s=MIB)
        limiter, running_counts = store.gateways[0]._limiter, []
        request = MeteredRequest(
            "PUT",
            "bucket",
            is_object_upload=False,
            client=ClientTraits(0, has_total_timeout=False),
            release_slot=lambda: None,
            use_small_buffers=None,
            socket_buffer=None,
        )

        async def copy():
            meter = RequestMeter(limiter, request)
            await meter.admit(ANONYMOUS)
            await meter.start_forwarded_copy("bucket")
            running_counts.append(limiter.forwarded_copies.total())
            await store.tasks.sleep(100)
            meter.close()

        await asyncio.gather(*(copy() for _ in range(20)))
        assert (len(running_counts), max(running_counts)) == (20, FORWARDED_COPIES_PER_USER_MAX)
        assert not limiter.forwarded_copies


async def test_a_forwarded_read_counts_once_if_the_other_region_allows_it():
    async with Store(other_regions=("far",)) as store:
        context = replace(store.context, peer_regions={"far": HomeRegion()})
        placement = PlacementChange(reads="HomeRegion", home_region="far")
        await set_bucket_placement(context, "bucket", placement)
        await store.limit_bucket(read_requests_per_s=2)
        gateway = make_app(context, store.records)
        assert await store.outcomes(Client(gateway, BOB), 3) == [DENIED] * 3
        assert await store.outcomes(Client(gateway, ALICE), 3) == [OK, OK, WAITED]
        assert store.records.reports[-2].response_bytes == 0, "the local object is not empty"


async def test_limited_requests_leave_nothing_for_the_garbage_collector():
    """The collections that a flood caused paused the requests of all users for 10 ms."""
    async with Store() as store:
        await store.limit_bucket(read_requests_per_s=1)
        gc.collect()
        gc.disable()
        try:
            assert await store.outcomes(store.alice, 2) == [OK, WAITED]
            meters = [each for each in gc.get_objects() if type(each) is RequestMeter]
        finally:
            gc.enable()
        assert not [each for each in meters if each._limiter.context.clock is store.clock]
