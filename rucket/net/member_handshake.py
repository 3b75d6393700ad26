"""The handshake of nodes: each sends a hello and waits for the other's.

All numbers are little-endian::

    hello     "RKTM", format_version u16, feature_level u16, newest_version u16

Earlier releases end with the feature level, and later ones may put more behind this. Members of
different levels work together, so that they can be upgraded one by one; who says something new
looks first whether the other side knows it. From 3 on, the feature level is the newest cluster
version that may be in force as far as a member is concerned (`rucket.state.cluster_version`);
members of level 1 know version 2. `newest_version` is the newest that a member knows, which is
later while its upgrade isn't finished.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.ports.transport import ConnectionLostError
from rucket.state.cluster_version import NEWEST

if TYPE_CHECKING:
    from rucket.net.framed_connection import FramedConnection

MEMBER_PROTOCOL_FORMAT_VERSION: Final = 1
MEMBER_FEATURE_LEVEL: Final = NEWEST

_MAGIC: Final = b"RKTM"
_HELLO: Final = struct.Struct("<4sHH")
_NEWEST: Final = struct.Struct("<H")


class MemberHello(NamedTuple):
    """A hello: `newest_version` is the feature level where the node doesn't say it."""

    feature_level: int
    newest_version: int


class UnknownHelloError(ConnectionLostError):
    """The other side speaks another protocol, or another version of this one."""


def encode_member_hello(feature_level: int = MEMBER_FEATURE_LEVEL) -> bytes:
    """The first message in each direction."""
    start = _HELLO.pack(_MAGIC, MEMBER_PROTOCOL_FORMAT_VERSION, feature_level)
    return start + _NEWEST.pack(NEWEST)


def decode_member_hello(message: bytes) -> MemberHello:
    """Reads the hello of another member.

    Raises:
        UnknownHelloError: it can't be talked to.
    """
    if len(message) < _HELLO.size or not message.startswith(_MAGIC):
        raise UnknownHelloError("it doesn't speak the protocol between nodes")
    _, format_version, feature_level = _HELLO.unpack_from(message)
    if format_version != MEMBER_PROTOCOL_FORMAT_VERSION:
        raise UnknownHelloError(
            f"it speaks version {format_version} of the protocol between nodes, and this node "
            f"version {MEMBER_PROTOCOL_FORMAT_VERSION}: run the same release on both"
        )
    if len(message) < _HELLO.size + _NEWEST.size:
        return MemberHello(feature_level, feature_level)
    return MemberHello(feature_level, *_NEWEST.unpack_from(message, _HELLO.size))


async def exchange_hellos(connection: FramedConnection, feature_level: int) -> MemberHello:
    """Tells the other side the feature level of this one, and returns its hello.

    Raises:
        UnknownHelloError: it can't be talked to.
        ConnectionLostError: it has ended the connection.
    """
    connection.send(encode_member_hello(feature_level))
    hello, *others = await connection.receive()
    connection.put_back(others)
    return decode_member_hello(hello)
