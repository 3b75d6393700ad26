"""Every way of copying a version verifies its data."""

import itertools

import pytest

from rucket.importer.objects.target import TargetBucket
from rucket.jobs.pacing.throttle import Throttle
from rucket.ports.http_peer import PeerLostError
from rucket.runtime.system_threads import SystemThreads

_PARTS = (b"a" * 30, b"b" * 7, b"")
_SHAPES = {
    "batched": {"body": b"small"},
    "streamed": {"body": bytes(range(30))},
    "too large for a request": {"body": bytes(range(70))},
    "streamed parts": {"parts": (b"a" * 9, b"b" * 5)},
    "parallel parts": {"parts": _PARTS},
    "small and opaque": {"body": b"small", "etag": "opaque"},
    "large and opaque": {"body": bytes(range(70)), "etag": "opaque"},
}


def _corrupt(source, count):
    numbers = itertools.count(1)

    def alter(key, query, response):
        status, headers, body = response
        if key and list(query) == ["versionId"] and (number := next(numbers)) <= count:
            return status, headers, bytes([body[0] ^ number]) + body[1:]
        return None

    source.alter = alter


@pytest.mark.parametrize("shape", _SHAPES)
async def test_corrupted_data_is_read_again_and_never_stored(stores, shape):
    version = stores.source.put("key", **_SHAPES[shape])
    _corrupt(stores.source, 255)
    assert "BadDigest" in (await stores.run()).problems[0].reason
    assert await stores.history() == []
    assert (await stores.request("GET", "?uploads")).texts("Upload") == []

    _corrupt(stores.source, 1)
    report = await stores.run()

    assert report.verified_by_digest + report.verified_by_rereading == 1
    assert await stores.history() == stores.source.history()
    first = await stores.request("GET", "/key?partNumber=1")
    assert first.body == (version.parts or [version.body])[0]
    assert first.headers["etag"] == f'"{version.etag}"'


async def test_the_command_verifies_parts_that_rucket_encrypts_with_a_kms_key(stores, monkeypatch):
    async def has_setting(_, name, __):
        return name == "encryption"

    monkeypatch.setattr(TargetBucket, "has_setting", has_setting)
    stores.source.put("good", parts=_PARTS)
    stores.source.put("wrong", parts=_PARTS, etag=f"{'0' * 32}-3")
    report = await stores.run()

    assert "The parts have the digest" in report.problems[0].reason
    assert report.verified_by_digest == 1


async def test_hidden_part_boundaries_are_reported(stores):
    stores.source.has_part_numbers = False
    stores.source.put("key", parts=_PARTS[:2])
    report = await stores.run()

    assert (report.verified_by_digest, report.verified_by_rereading) == (0, 1)
    assert any("part boundaries" in each for each in report.warnings)
    assert await stores.history() == stores.source.history()


async def test_an_etag_that_only_resembles_md5_needs_encryption_or_consent(stores):
    for key in ("aws:kms", "AES256"):
        stores.source.put(key, etag="0" * 32, headers={"x-amz-server-side-encryption": key})
    stores.source.put("plain", etag="0" * 32)
    report = await stores.run(accepts_losses=True)

    assert ([each.key for each in report.problems], report.verified_by_rereading) == (["plain"], 2)
    assert any("stored unencrypted" in each for each in report.warnings)
    assert (await stores.run(has_opaque_etags=True)).verified_by_rereading == 1


async def test_the_bandwidth_limit_paces_the_copy(stores):
    for key in "abcd":
        stores.source.put(key, bytes(30))
    started_ms = stores.clock.now_ms
    await stores.run(concurrency=1, throttle=Throttle(stores.clock, SystemThreads(), 10).pause_s)

    assert stores.clock.now_ms - started_ms == 12_000


def _transcode(stores, convert):
    """`convert(accepts_gzip, is_range)` returns the chunked body that replaces a read, if any."""
    handle = stores.source.handle

    async def transcoding(method, target, headers, body):
        response = await handle(method, target, headers, body)
        if "/key?versionId" in target:
            changed = convert(headers["accept-encoding"] == "gzip", "range" in headers)
            return response if changed is None else (200, *changed)
        return response

    stores.source.handle = transcoding


@pytest.mark.parametrize("size_bytes", [5, 30, 70])
@pytest.mark.parametrize("etag", [{}, {"etag": "opaque"}])
async def test_an_object_that_the_source_decompresses_is_copied_as_stored(stores, size_bytes, etag):
    stores.source.put("key", bytes(size_bytes), headers={"content-encoding": "gzip"}, **etag)
    _transcode(stores, lambda accepts_gzip, _: None if accepts_gzip else ({}, b"text" * 100))

    assert (await stores.run(is_dry_run=True)).failed == 0
    assert (await stores.run(finishes=True)).finished
    assert await stores.history() == stores.source.history()
    assert (await stores.request("GET", "/key")).headers["content-encoding"] == "gzip"


async def test_a_proxy_that_cannot_decompress_a_range_does_not_stop_the_copy(stores):
    def convert(accepts_gzip, is_range):
        if is_range and not accepts_gzip:
            raise PeerLostError("the connection was closed")
        return None if accepts_gzip else ({}, b"text" * 100)

    stores.source.put("key", bytes(70), headers={"content-encoding": "gzip"})
    _transcode(stores, convert)

    assert (await stores.run(is_dry_run=True)).copied == (await stores.run()).copied == 1
    assert (await stores.request("GET", "/key")).headers["content-encoding"] == "gzip"


async def test_an_encoding_that_a_proxy_adds_is_never_stored(stores):
    stores.source.put("key", bytes(70))
    responses = [({}, b""), ({}, b"cut"), ({"content-encoding": "gzip"}, b"compressed")]
    _transcode(stores, lambda *_: responses.pop(0) if responses else None)

    assert (await stores.run(finishes=True)).finished
    assert await stores.history() == stores.source.history()
    assert "content-encoding" not in (await stores.request("GET", "/key")).headers
