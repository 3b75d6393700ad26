"""The handshake between nodes, in which each side sends a hello and waits for the peer's hello.

All integers are little-endian::

    hello     "RKTM", format_version u16, feature_level u16, newest_version u16

Later releases may append more fields. The feature level is the newest cluster version that the node
allows (`rucket.state.cluster_version`). `newest_version` is the newest version that the node
supports. It exceeds the feature level until the node's upgrade has been finalized.

Nodes of the previous release are accepted, which allows rolling upgrades. Older nodes are refused.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.ports.transport import ConnectionLostError
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, PREVIOUS_CLUSTER_VERSION

if TYPE_CHECKING:
    from rucket.net.sockets.framed_connection import FramedConnection

MEMBER_PROTOCOL_FORMAT_VERSION: Final = 1
MEMBER_FEATURE_LEVEL: Final = NEWEST_CLUSTER_VERSION

_MAGIC: Final = b"RKTM"
_HELLO: Final = struct.Struct("<4sHH")
_NEWEST: Final = struct.Struct("<H")


class MemberHello(NamedTuple):
    """A decoded hello."""

    feature_level: int
    newest_version: int


class UnknownHelloError(ConnectionLostError):
    """The peer uses a different protocol or an incompatible version of this protocol."""


def encode_member_hello(feature_level: int = MEMBER_FEATURE_LEVEL) -> bytes:
    """Encodes the hello message, which each side sends first."""
    start = _HELLO.pack(_MAGIC, MEMBER_PROTOCOL_FORMAT_VERSION, feature_level)
    return start + _NEWEST.pack(NEWEST_CLUSTER_VERSION)


def decode_member_hello(message: bytes) -> MemberHello:
    """Decodes a peer's hello.

    Raises:
        UnknownHelloError: the peer is incompatible.
    """
    if len(message) < _HELLO.size or not message.startswith(_MAGIC):
        raise UnknownHelloError("the peer does not use Rucket's node-to-node protocol")
    _, format_version, feature_level = _HELLO.unpack_from(message)
    if format_version != MEMBER_PROTOCOL_FORMAT_VERSION:
        raise UnknownHelloError(
            f"the peer uses version {format_version} of the node-to-node protocol, but this node "
            f"uses version {MEMBER_PROTOCOL_FORMAT_VERSION}: run the same release on both"
        )
    is_complete = len(message) >= _HELLO.size + _NEWEST.size
    newest_version = _NEWEST.unpack_from(message, _HELLO.size)[0] if is_complete else 0
    if newest_version < PREVIOUS_CLUSTER_VERSION:
        raise UnknownHelloError(
            "the peer runs a release that is too old for a rolling upgrade. Stop all nodes of the "
            "cluster, install this release on each of them, and then start them"
        )
    return MemberHello(feature_level, newest_version)


async def exchange_hellos(connection: FramedConnection, feature_level: int) -> MemberHello:
    """Sends this node's feature level and returns the peer's hello.

    Raises:
        UnknownHelloError: the peer is incompatible.
        ConnectionLostError: the peer closed the connection.
    """
    connection.send(encode_member_hello(feature_level))
    hello, *remaining = await connection.receive()
    connection.put_back(remaining)
    return decode_member_hello(hello)
