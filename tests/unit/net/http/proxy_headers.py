"""Headers of the PROXY protocol as proxies write them, by HAProxy's specification."""

import struct
from ipaddress import ip_address

SIGNATURE = bytes.fromhex("0d0a0d0a000d0a515549540a")


def line(host: str, port: int) -> bytes:
    """Version 1."""
    return f"PROXY TCP{ip_address(host).version} {host} {host} {port} 443\r\n".encode()


def binary(host: str, port: int, more: bytes = b"") -> bytes:
    """Version 2, with `more` behind the addresses."""
    source = ip_address(host).packed
    ends = source + bytes(len(source)) + struct.pack("!HH", port, 443)
    return block(0x21, 0x11 if len(source) == 4 else 0x21, ends + more)


def block(command: int, protocol: int, rest: bytes = b"") -> bytes:
    """Version 2, of any fields."""
    return SIGNATURE + struct.pack("!BBH", command, protocol, len(rest)) + rest


VALID = (
    line("192.0.2.1", 56324),
    line("2001:db8::1", 1),
    b"PROXY UNKNOWN\r\n",
    binary("192.0.2.1", 56324, b"\x04\x00\x02ab"),
    binary("::ffff:192.0.2.1", 65535),
    block(0x20, 0),
)
