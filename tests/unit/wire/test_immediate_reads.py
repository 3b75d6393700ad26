"""Immediate reads: what is cached, what is left to the application, and what bounds the cache."""

import asyncio
import base64
import hashlib
import hmac
import json
import random
import tracemalloc
import zlib
from dataclasses import replace
from functools import partial
from types import SimpleNamespace

import pytest

from rucket.model.errors import CorruptionError
from rucket.net.http.response_head import render_response_head
from rucket.ports.index import Table, UntrackedReadError
from rucket.state.rows import find_bucket, object_row_key
from rucket.wire import immediate_reads
from rucket.wire.app import make_app
from rucket.wire.http.timestamps import format_http_date
from rucket.wire.s3.protocol.operation import S3Response
from rucket.wire.s3.request_audit import RequestAudit
from rucket.wire.s3.resident_blobs import BODY_BYTES_MAX
from rucket.wire.s3.response_cache import ResponseCache
from rucket.wire.s3.response_rendering import ResponseRenderer
from tests.unit.fakes import ALICE, SETTINGS, FakeBlobReader
from tests.unit.net.http.serving import LIMITS
from tests.unit.wire.twin_gateways import Read, Twins

READ = Read("/bucket/key")


async def _fill(twins):
    await twins.write("PUT", "/bucket")
    await twins.write("PUT", "/bucket/key", b"first")


async def _ways(twins, *reads):
    ways = []
    for read in reads:
        await twins.read(read)
        ways.append(twins.caching.served_by)
    return ways


@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_the_third_read_is_cached_until_the_object_changes(method):
    read = replace(READ, method=method)
    async with Twins() as twins:
        await _fill(twins)
        assert await _ways(twins, read, read, read) == ["operation", "operation", "cache"]

        await twins.write("PUT", "/bucket/other", b"unrelated")
        assert await _ways(twins, read) == ["cache"]

        await twins.write("PUT", "/bucket/key", b"second")
        assert await _ways(twins, read, read, read) == ["operation", "operation", "cache"]


@pytest.mark.parametrize(
    ("read", "reasons"),
    [
        (READ, ["", ""]),
        (Read("/bucket/key?tagging"), ["", ""]),
        (Read("/bucket/key?versionId=null"), ["target", "target"]),
        (Read("/bucket/large"), ["blob", "backoff"]),
        (Read("/bucket/missing"), ["error", "backoff"]),
        (replace(READ, headers={"origin": "https://example.org"}), ["header", "header"]),
        (replace(READ, headers={"connection": "close"}), ["connection"]),
    ],
)
async def test_an_object_read_reports_why_it_left_the_fast_path(read, reasons):
    async with Twins() as twins:
        await _fill(twins)
        await twins.write("PUT", "/bucket/large", bytes(BODY_BYTES_MAX + 1))

        for reason in reasons:
            await twins.read(read)
            assert twins.caching.fallback == reason


@pytest.mark.parametrize(
    ("size_bytes", "headers"),
    [(9000, {}), (BODY_BYTES_MAX, {}), (10 * BODY_BYTES_MAX, {"range": "bytes=70000-79999"})],
)
async def test_a_small_body_in_a_blob_is_cached_until_the_object_changes(size_bytes, headers):
    read = replace(READ, headers=headers)
    async with Twins() as twins:
        await _fill(twins)
        for seed in range(2):
            await twins.write("PUT", READ.target, random.Random(seed).randbytes(size_bytes))

            assert await _ways(twins, read, read, read) == ["operation", "operation", "cache"]


def _fail_checksum(*_):
    raise CorruptionError("blob", "checksum mismatch")


@pytest.mark.parametrize("fault", ["evicted", "damaged", "truncated", "missing"])
async def test_a_cached_response_reads_its_blob_again(fault, monkeypatch):
    async with Twins() as twins:
        await _fill(twins)
        await twins.write("PUT", READ.target, bytes(9000))
        await twins.cache(READ)
        blobs = twins.context.blobs.blobs
        if fault == "evicted":
            monkeypatch.setattr(FakeBlobReader, "read_cached", lambda *_: None)
        elif fault == "damaged":
            monkeypatch.setattr(FakeBlobReader, "read_cached", _fail_checksum)
        elif fault == "truncated":
            blobs.update(dict.fromkeys(blobs, bytes(8999)))
        else:
            blobs.clear()

        status = await twins.read(READ)

        assert twins.caching.served_by == "application"
        assert (status == 200) == (fault == "evicted")


async def test_a_compressed_blob_is_left_to_the_application():
    settings = replace(SETTINGS, compression=replace(SETTINGS.compression, enabled=True))
    async with Twins(settings) as twins:
        await _fill(twins)
        await twins.write("PUT", READ.target, b"text " * 8000, {"content-type": "text/plain"})
        assert 0 < sum(map(len, twins.context.blobs.blobs.values())) < 1000

        assert set(await _ways(twins, *[READ] * 5)) == {"application"}


async def test_the_application_sees_every_read_during_a_clock_jump():
    async with Twins() as twins:
        await _fill(twins)
        await twins.cache(READ)
        twins.caching.jump_ms = 1

        await twins.read(READ)

        assert (twins.caching.fallback, twins.plain.fallback) == ("clock", "disabled")


async def test_a_bug_in_the_fast_path_is_always_counted_and_logged_once(monkeypatch, caplog):
    monkeypatch.setattr(immediate_reads, "authenticate", None)
    monkeypatch.setattr(immediate_reads, "SKIPPED_COUNT_MAX", 0)
    async with Twins() as twins:
        await _fill(twins)

        for _ in range(2):
            _, report = await twins.caching.exchange(READ)
            assert (report.status, twins.caching.fallback) == (200, "unexpected")

    assert caplog.text.count("Please report this bug") == 1


async def test_a_cached_response_needs_a_valid_signature():
    async with Twins() as twins:
        await _fill(twins)
        await twins.cache(READ)

        wrong = replace(READ.credentials, secret_access_key="wrong")
        assert await twins.read(replace(READ, credentials=wrong)) == 403
        assert await twins.read(replace(READ, credentials=None)) == 403
        assert await twins.read(replace(READ, skew_ms=-16 * 60_000)) == 403


async def test_a_public_object_is_cached_only_for_the_allowed_addresses():
    statement = {
        "Effect": "Allow",
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::bucket/*",
        "Condition": {"IpAddress": {"aws:SourceIp": "10.0.0.1/32"}},
    }
    read = replace(READ, credentials=None)
    async with Twins() as twins:
        await _fill(twins)
        await twins.write("PUT", "/bucket?policy", json.dumps({"Statement": [statement]}).encode())
        await twins.cache(read)

        assert await twins.read(replace(read, address="10.0.0.2")) == 403


async def test_a_row_that_is_about_to_change_is_not_served_immediately():
    async with Twins() as twins:
        await _fill(twins)
        await twins.cache(READ)
        bucket = twins.index.read(lambda snapshot: find_bucket(snapshot, "bucket"))

        twins.row_versions.begin()
        twins.row_versions.mark_changed(Table.OBJECTS, object_row_key(bucket.bucket_id, "key"))

        assert await _ways(twins, READ) == ["application"]
        assert twins.caching.fallback == "changed"


async def test_a_cached_read_is_refused_when_the_gateway_is_full():
    async with Twins(replace(SETTINGS, requests_in_flight_max=1)) as twins:
        await _fill(twins)
        await twins.cache(READ)
        upload = Read("/bucket/new", method="PUT", headers={"content-length": "5"})
        twins.caching.feed(upload.encode(twins.clock.wall_ms()), "10.0.0.2")

        await twins.caching.exchange(replace(READ, target="/minio/health/live"))
        _, report = await twins.caching.exchange(READ)

        assert report.error_code == "SlowDown"


@pytest.mark.parametrize("split", [None, 20])
async def test_pipelined_and_split_requests_get_their_responses_in_order(split):
    async with Twins() as twins:
        await _fill(twins)
        await twins.cache(READ)
        gateway, now_ms = twins.caching, twins.clock.wall_ms()
        first = Read("/bucket/missing").encode(now_ms)

        for data in filter(None, (first[:split], first[split:] if split else b"")):
            gateway.feed(data)
        gateway.feed(READ.encode(now_ms))
        gateway.feed(READ.encode(now_ms) * 2)

        assert [(await gateway.next_report()).status for _ in range(4)] == [404, 200, 200, 200]


async def test_a_client_that_does_not_read_gets_no_immediate_response():
    async with Twins() as twins:
        await _fill(twins)
        await twins.cache(READ)
        gateway = twins.caching
        gateway.written.clear()

        gateway.connection().pause_writing()
        gateway.feed(READ.encode(twins.clock.wall_ms()))

        assert not gateway.written


@pytest.mark.parametrize("headers", [{}, {"connection": "close"}])
async def test_a_connection_whose_last_response_is_never_read_is_aborted(headers):
    async with Twins() as twins:
        await _fill(twins)
        gateway = twins.caching
        await gateway.exchange(replace(READ, headers=headers))
        await asyncio.sleep(0)  # The connection's task starts or ends.
        now_s = asyncio.get_running_loop().time()

        # This transport never finishes closing, like a transport with unsent data.
        gateway.connection().check(now_s + LIMITS.head_timeout_s + 1)
        gateway.connection().check(now_s + LIMITS.head_timeout_s + LIMITS.send_timeout_s + 2)

        assert gateway.written.endswith(b"aborted")


async def test_a_request_to_close_the_connection_is_left_to_the_application():
    async with Twins() as twins:
        await _fill(twins)
        await twins.cache(READ)

        assert await _ways(twins, replace(READ, headers={"connection": "close"})) == ["application"]


async def test_a_cold_index_leaves_uncached_reads_to_the_application(monkeypatch):
    offloading = SimpleNamespace(is_needed=lambda: False, read=lambda _: None)
    async with Twins(offloading_index=offloading) as twins:
        await _fill(twins)
        await twins.cache(READ)
        offloading.is_needed = lambda: True
        assert await _ways(twins, READ) == ["cache"]

        await twins.write("PUT", "/bucket/key", b"second")
        assert await _ways(twins, READ) == ["application"]

        attempts = []
        monkeypatch.setattr(immediate_reads, "authenticate", lambda *_: attempts.append(1))
        assert await _ways(twins, READ) == ["application"]
        assert not attempts


async def test_version_2_signatures_of_different_seconds_share_a_cached_response():
    def signed(date):
        text = f"GET\n\n\n{date}\n{READ.target}".encode()
        signature = base64.b64encode(hmac.digest(ALICE.secret_access_key.encode(), text, "sha1"))
        authorization = f"AWS {ALICE.access_key_id}:{signature.decode()}"
        return Read(READ.target, None, headers={"date": date, "authorization": authorization})

    async with Twins() as twins:
        await _fill(twins)
        await twins.cache(signed(format_http_date(twins.clock.now_ms)))

        assert await _ways(twins, signed(format_http_date(twins.clock.now_ms + 1000))) == ["cache"]


async def test_reads_of_large_objects_are_rarely_attempted():
    large = Read("/bucket/large")
    async with Twins() as twins:
        await _fill(twins)
        await twins.write("PUT", large.target, bytes(BODY_BYTES_MAX + 1))
        await twins.cache(READ)
        before = twins.caching.run_count

        assert set(await _ways(twins, *[large] * 200)) == {"application"}

        assert twins.caching.run_count - before < 10
        assert await _ways(twins, READ) == ["cache"]
        await twins.cache(replace(READ, method="HEAD"))


@pytest.mark.parametrize(("scope", "is_used"), [("all", False), ("writes", True)])
async def test_the_application_serves_every_read_that_is_audited(scope, is_used):
    async with Twins() as twins:
        context = twins.caching.context
        application = make_app(context, audit=RequestAudit(context, [], scope))

        reads = application.immediate_reads(
            context.index.recording_reader(), render_response_head, lambda: True
        )

        assert (reads is not None) == is_used


async def test_reads_whose_changes_cannot_be_detected_are_not_recorded():
    async with Twins() as twins:
        index = twins.caching.context.index.recording_reader()

        with pytest.raises(UntrackedReadError):
            index.read(lambda snapshot: snapshot.scan(Table.OBJECTS, b"", None, 1))
        with pytest.raises(UntrackedReadError):
            index.read(lambda snapshot: snapshot.get(Table.UPLOADS, b"key"))
        with pytest.raises(UntrackedReadError):
            index.snapshot()


@pytest.mark.thorough
@pytest.mark.parametrize("padding", [0, 4000])
async def test_clients_cannot_grow_the_cache_beyond_its_limit(padding, monkeypatch):
    limit_bytes = 128 * 1024
    caches = [ResponseCache(limit_bytes)]
    monkeypatch.setattr(immediate_reads, "ResponseCache", partial(caches.__getitem__, 0))
    async with Twins() as twins:
        await _fill(twins)
        await twins.cache(READ)
        tracemalloc.start()
        try:
            for number in range(150):
                tag = f'"{number}{"x" * padding}"'
                await twins.caching.exchange(replace(READ, headers={"if-none-match": tag}))
            await twins.cache(replace(READ, headers={"if-none-match": tag}))
            filled_bytes = tracemalloc.get_traced_memory()[0]
            caches[0].__init__(limit_bytes)
            freed_bytes = filled_bytes - tracemalloc.get_traced_memory()[0]
        finally:
            tracemalloc.stop()

    assert 0 < freed_bytes < limit_bytes


_CRC32 = base64.b64encode(zlib.crc32(b"first").to_bytes(4)).decode()
_SHA256 = base64.b64encode(hashlib.sha256(b"first").digest()).decode()
_STORED_HEADERS = [
    {"x-amz-checksum-crc32": _CRC32, "x-amz-meta-mtime": "1.5", "content-type": "text/plain"},
    {"x-amz-checksum-sha256": _SHA256, "cache-control": "max-age=1", "content-encoding": "gzip"},
    {"x-amz-meta-content-length": "7", "x-amz-meta-empty": "", "x-amz-tagging": "a=b"},
    {"x-amz-meta-name": "caf\xc3\xa9", "content-disposition": "inline; filename=caf\xc3\xa9"},
]
_SENT_HEADERS = [
    {"x-amz-checksum-mode": "ENABLED", "amz-sdk-request": "attempt=1"},
    {"x-amz-checksum-mode": "ENABLED", "range": "bytes=1-2"},
    {"content-type": "application/xml", "content-length": "0", "x-amz-api-version": "2006-03-01"},
    {"if-none-match": "*"},
]


@pytest.mark.parametrize("versioning", ["", "Enabled", "Suspended"])
@pytest.mark.parametrize("stored", _STORED_HEADERS)
async def test_the_objects_and_requests_of_sdks_take_the_fast_path(stored, versioning):
    async with Twins() as twins:
        await _fill(twins)
        if versioning:
            status = f"<Status>{versioning}</Status>"
            document = f"<VersioningConfiguration>{status}</VersioningConfiguration>"
            assert (await twins.write("PUT", "/bucket?versioning", document.encode())).status == 200
        assert (await twins.write("PUT", READ.target, b"first", stored)).status == 200

        for headers in _SENT_HEADERS:
            for method, query in (("GET", ""), ("GET", "?x-id=GetObject"), ("HEAD", "")):
                read = Read(READ.target + query, method=method, headers=headers)
                assert await _ways(twins, read) == ["operation"]


@pytest.mark.parametrize("value", ["a\rb", "a\nb", "a\r\nb: c"])
def test_a_line_break_in_a_header_is_never_rendered(value):
    renderer = ResponseRenderer(render_response_head, "host", "region")

    with pytest.raises(ValueError, match="line break"):
        renderer.render(S3Response(200, [("name", value)]), 0)
