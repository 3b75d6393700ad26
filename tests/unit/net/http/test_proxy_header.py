"""The header of the PROXY protocol, as bytes."""

import random
from ipaddress import IPv4Address, IPv6Address

import pytest

from rucket.net.http.proxy_header import (
    NO_HEADER,
    SIZE_BYTES_MAX,
    MalformedProxyHeaderError,
    ProxyHeader,
    parse_proxy_header,
)
from tests.unit.net.http.proxy_headers import SIGNATURE, binary, block, line

_LONGEST_IPV6 = ":".join(["ffff"] * 8)


@pytest.mark.parametrize(
    ("header", "client"),
    [
        (b"PROXY TCP4 192.168.0.1 192.168.0.11 56324 443\r\n", ("192.168.0.1", 56324)),
        (b"PROXY TCP6 2001:DB8:0::1 ::1 0 443\r\n", ("2001:db8::1", 0)),
        (line("::ffff:10.0.0.1", 7), ("10.0.0.1", 7)),
        (SIGNATURE + bytes.fromhex("2111000c ac130001 ac130003 a652 0050"), ("172.19.0.1", 42578)),
        (binary("::ffff:10.0.0.1", 7), ("10.0.0.1", 7)),
        (binary("10.0.0.1", 7, bytes(SIZE_BYTES_MAX - 28)), ("10.0.0.1", 7)),
        (b"PROXY UNKNOWN\r\n", None),
        (f"PROXY UNKNOWN {_LONGEST_IPV6} {_LONGEST_IPV6} 65535 65535\r\n".encode(), None),
        (block(0x20, 0), None),
        (block(0x20, 0x11, bytes(12)), None),
        (block(0x20, 0xFF), None),
        (block(0x21, 0), None),
        (block(0x21, 0x31, bytes(216)), None),
    ],
    ids=lambda value: repr(value)[:60],
)
def test_a_header_names_its_client_or_nobody(header: bytes, client: tuple[str, int] | None) -> None:
    """Nobody: a proxy's own checks, and clients without an IP address."""
    assert parse_proxy_header(header + b"GET /") == ProxyHeader(len(header), client)


@pytest.mark.parametrize("data", [b"G", b"PU", b"PROP", b"PROXY/", b"\x16", b"\r\n\r\nGET"])
def test_requests_and_handshakes_are_told_from_a_header_at_once(data: bytes) -> None:
    """Their clients wait for an answer, and send no more."""
    assert parse_proxy_header(data) is NO_HEADER


@pytest.mark.parametrize(
    ("data", "words"),
    [
        (b"PROXY UNKNOWN " + b"x" * 92 + b"\r\n", "in the first 107 bytes"),
        (b"PROXY UDP4 10.0.0.1 10.0.0.2 1 2\r\n", "expected TCP4 or TCP6"),
        (b"PROXY TCP4 10.0.0.1 10.0.0.2 1\r\n", "two ports"),
        (b"PROXY TCP4 10.0.0.1 10.0.0.2 01 2\r\n", "two ports"),
        (b"PROXY TCP4 10.0.0.1 10.0.0.2 1 2\n\r\n", "two ports"),
        (b"PROXY TCP6 fe80::1%name ::1 1 2\r\n", "two addresses"),
        (b"PROXY TCP4 010.0.0.1 10.0.0.2 1 2\r\n", "invalid IPv4"),
        (b"PROXY TCP6 ::1 10.0.0.2 1 2\r\n", "invalid IPv6"),
        (b"PROXY TCP4 10.0.0.1 10.0.0.2 1 65536\r\n", "greater than 65535"),
        (block(0x11, 0x11, bytes(12)), "command byte has the unknown value 0x11"),
        (block(0x22, 0x11, bytes(12)), "command byte has the unknown value 0x22"),
        (block(0x21, 0x41, bytes(12)), "transport byte has the unknown value 0x41"),
        (block(0x21, 0x13, bytes(12)), "transport byte has the unknown value 0x13"),
        (block(0x21, 0x21, bytes(35)), "too short"),
        (binary("10.0.0.1", 7, bytes(SIZE_BYTES_MAX - 27))[:16], "longer than 4096 bytes"),
    ],
)
def test_a_malformed_header_is_refused_with_the_reason(data: bytes, words: str) -> None:
    """One that is too long isn't waited for."""
    with pytest.raises(MalformedProxyHeaderError, match=words):
        parse_proxy_header(data)


def test_any_header_is_waited_for_until_it_is_whole_and_takes_nothing_after_it() -> None:
    """Wherever TCP cuts it."""
    chance = random.Random(23)
    for _ in range(300):
        address = chance.choice(
            [IPv4Address(chance.getrandbits(32)), IPv6Address(chance.getrandbits(128))]
        )
        client = (str(address), chance.randrange(65536))
        more = chance.randbytes(chance.randrange(40))
        header = chance.choice([line(*client), binary(*client, more)])

        assert all(parse_proxy_header(header[:end]) is None for end in range(len(header)))
        assert parse_proxy_header(header + more) == ProxyHeader(len(header), client)
