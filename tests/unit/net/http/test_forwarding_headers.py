"""What the application learns about a client behind a proxy, over real sockets."""

from __future__ import annotations

import struct

import pytest

from rucket.ports.asgi import KEEP_HEAD_OPEN, TLS_VERSION
from tests.unit.net.http.proxied_peers import CLIENT, PATIENT, PROXIES, PROXY, STRANGER, peer_at
from tests.unit.net.http.proxy_headers import binary, block, line
from tests.unit.net.http.serving import HOST, reply, serve

OUTER_PROXY = "127.0.8.2"
SECURE = f"X-Forwarded-For: {CLIENT}|X-Forwarded-Proto: https|X-Forwarded-Tls-Version: TLSv1.2"
FORGED = SECURE.replace(CLIENT, "10.0.0.1")


def _field(kind: int, value: bytes) -> bytes:
    return struct.pack("!BH", kind, len(value)) + value


def _ssl(flags: int) -> bytes:
    return _field(0x20, bytes([flags, 0, 0, 0, 0]) + _field(0x21, b"TLSv1.3"))


CASES = {
    "http proxy": (PROXY, b"", SECURE, f"{CLIENT} https TLSv1.2"),
    "untrusted peer": (STRANGER, b"", SECURE, f"{STRANGER} http"),
    "no headers": (PROXY, b"", "Accept: */*", f"{PROXY} http"),
    "forged start": (
        PROXY,
        b"",
        f"{FORGED}|X-Forwarded-For: {CLIENT}|X-Forwarded-Proto: http",
        f"{CLIENT} http",
    ),
    "chain": (
        PROXY,
        b"",
        f"X-Forwarded-For: 10.0.0.1, {CLIENT}:5, {OUTER_PROXY}|X-Forwarded-Proto: http,HTTPS,http",
        f"{CLIENT} https",
    ),
    "hidden address": (PROXY, b"", "X-Forwarded-For: 10.0.0.1, unknown", "none http"),
    "mapped address": (PROXY, b"", f"X-Forwarded-For: ::ffff:{CLIENT}", f"{CLIENT} http"),
    "unknown scheme": (PROXY, b"", "X-Forwarded-Proto: javascript", f"{PROXY} http"),
    "rfc 7239": (
        PROXY,
        b"",
        'Forwarded: for="10.0.0.1, For="[2001:db8::7]:80";proto=https',
        "2001:db8::7 https",
    ),
    "forged rfc 7239": (
        PROXY,
        b"",
        f"Forwarded: for=10.0.0.1;proto=https|X-Real-IP: 10.0.0.1|X-Forwarded-For: {CLIENT}",
        f"{CLIENT} http",
    ),
    "real ip": (PROXY, b"", f"X-Real-IP: {CLIENT}", f"{CLIENT} http"),
    "forged through a tcp proxy": (PROXY, line(CLIENT, 1), FORGED, f"{CLIENT} http"),
    "forged by an unnamed client": (PROXY, block(0x21, 0), FORGED, f"{PROXY} http"),
    "http proxy before a tcp proxy": (
        PROXY,
        line(OUTER_PROXY, 1),
        SECURE,
        f"{CLIENT} https TLSv1.2",
    ),
    "tls field": (PROXY, binary(CLIENT, 1, _ssl(1)), FORGED, f"{CLIENT} https TLSv1.3"),
    "tls field without tls": (PROXY, binary(CLIENT, 1, _ssl(0)), FORGED, f"{CLIENT} http"),
    "truncated tls field": (PROXY, binary(CLIENT, 1, _ssl(1)[:-1]), FORGED, f"{CLIENT} http"),
}


async def _describe(scope, _receive, send):
    host = scope["client"][0] if scope["client"] else "none"
    await reply(send, f"{host} {scope['scheme']} {scope[TLS_VERSION]}".strip().encode())


def _request(headers: str) -> bytes:
    return b"GET / HTTP/1.1\r\n" + HOST + headers.replace("|", "\r\n").encode() + b"\r\n\r\n"


@pytest.mark.parametrize(("source", "first", "headers", "seen"), CASES.values(), ids=CASES)
def test_only_trusted_proxies_describe_the_client(source, first, headers, seen):
    async def scenario(served):
        async with peer_at(served, source, first) as peer:
            peer.send(_request(headers))
            assert (await peer.answer())[2].decode() == seen

    serve(scenario, _describe, PATIENT, None, PROXIES)


def test_the_next_request_on_a_connection_inherits_nothing():
    async def scenario(served):
        async with peer_at(served, PROXY, b"") as peer:
            peer.send(_request(SECURE) + _request("Accept: */*"))
            await peer.answer()
            assert (await peer.answer())[2].decode() == f"{PROXY} http"

    serve(scenario, _describe, PATIENT, None, PROXIES)


def test_headers_can_follow_after_the_status_has_been_sent():
    async def application(scope, _receive, send):
        assert all(scope[KEEP_HEAD_OPEN]() for _ in range(3))
        await reply(send, b"done", [(b"x-amz-version-id", b"7")])

    async def scenario(served):
        async with peer_at(served, PROXY, b"") as peer:
            peer.send(2 * _request("Accept: */*"))
            for _ in range(2):
                status, headers, body = await peer.answer()
                assert (status, headers[b"x-amz-version-id"], body) == (200, b"7", b"done")
                assert headers[b"x-rucket-progress"] == b"..."

    serve(scenario, application, PATIENT)
