"""The protocol between the gateways and the node process.

A connection starts with a hello in each direction. The gateway then sends requests, and the node
responds in any order. All integers are little-endian::

    hello      "RKTC", format_version u16, feature_level u16, position u64

    request    kind u8, request ID u64, payload
               1 commit           a command
               2 status
               3 sync
               4 repeated commit  position u64, a command
               5 barrier
               6 cluster

    response   kind u8, request ID u64, payload
               1 outcome          position u64, an outcome
               2 storage full     reason
               3 refused          reason
               4 ready
               5 overloaded       reason
               6 synced, or barrier passed
               7 majority lost    reason
               8 cluster          the node's cluster view, as MessagePack
               9 no database      reason

A position is a log sequence number. The node sends the position that it has applied, and a
gateway's hello contains 0. A repeated commit carries the position that the gateway knew at the
first attempt. If the node no longer has the outcomes of all commands since that position, it
refuses the commit, because it cannot rule out a duplicate.
"""

from __future__ import annotations

import enum
import struct

from rucket.model.errors import OperatingError, UnknownFormatError
from rucket.ports.transport import ConnectionLostError

PROTOCOL_FORMAT_VERSION = 2
FEATURE_LEVEL = 1

_MAGIC = b"RKTC"
_HELLO_START = struct.Struct("<4sHH")
_HELLO = struct.Struct("<4sHHQ")
_HEADER = struct.Struct("<BQ")
_POSITION = struct.Struct("<Q")
_OUTCOME_START = struct.Struct("<BQQ")


class RequestKind(enum.IntEnum):
    """The types of request that a gateway sends."""

    COMMIT = 1
    STATUS = 2
    SYNC = 3
    REPEATED_COMMIT = 4
    BARRIER = 5
    REGION = 6


class ResponseKind(enum.IntEnum):
    """The types of response that the node process sends."""

    OUTCOME = 1
    STORAGE_FULL = 2
    REFUSED = 3
    READY = 4
    OVERLOADED = 5
    SYNCED = 6
    MAJORITY_LOST = 7
    REGION = 8
    DATABASE_UNAVAILABLE = 9


class ReleaseMismatchError(UnknownFormatError):
    """A gateway and its node process run incompatible releases. Either may be the newer one."""

    def __init__(self, format_version: int, feature_level: int) -> None:
        OperatingError.__init__(
            self,
            "the server's processes are running different releases of Rucket. Another process "
            f"uses protocol {format_version}.{feature_level}, but this process uses "
            f"{PROTOCOL_FORMAT_VERSION}.{FEATURE_LEVEL}. Restart the server",
        )
        self.found = format_version
        self.known = PROTOCOL_FORMAT_VERSION


def encode_hello(position: int = 0) -> bytes:
    """Encodes the hello message, which each side sends first."""
    return _HELLO.pack(_MAGIC, PROTOCOL_FORMAT_VERSION, FEATURE_LEVEL, position)


def check_hello(message: bytes) -> int:
    """Validates the peer's hello.

    Returns:
        The peer's position.

    Raises:
        ConnectionLostError: the message is not a hello.
        ReleaseMismatchError: the peer uses a different protocol version.
    """
    if len(message) < _HELLO_START.size or not message.startswith(_MAGIC):
        raise ConnectionLostError("the peer does not use Rucket's commit protocol")
    _, format_version, feature_level = _HELLO_START.unpack_from(message)
    if format_version != PROTOCOL_FORMAT_VERSION or feature_level != FEATURE_LEVEL:
        raise ReleaseMismatchError(format_version, feature_level)
    if len(message) != _HELLO.size:
        raise ConnectionLostError("the peer's hello message has the wrong size")
    position: int = _HELLO.unpack(message)[3]
    return position


def encode(kind: int, request_id: int, payload: bytes = b"") -> bytes:
    """Encodes a request or a response."""
    return _HEADER.pack(kind, request_id) + payload


def encode_outcome_response(request_id: int, position: int, outcome: bytes) -> bytes:
    """Encodes the response to a commit: the last applied log position and the outcome."""
    return _OUTCOME_START.pack(ResponseKind.OUTCOME, request_id, position) + outcome


def decode(message: bytes) -> tuple[int, int, bytes]:
    """Returns the kind, request ID and payload of a request or a response.

    Raises:
        ConnectionLostError: the message is too short.
    """
    try:
        kind, request_id = _HEADER.unpack_from(message)
    except struct.error as error:
        raise ConnectionLostError("the peer sent a truncated commit protocol message") from error
    return kind, request_id, message[_HEADER.size :]


def encode_position(position: int) -> bytes:
    """Encodes the log position that is sent in front of the command when a commit is retried."""
    return _POSITION.pack(position)


def split_position(payload: bytes) -> tuple[int, bytes]:
    """Splits the leading log position from the payload of a retried commit or a result message.

    Raises:
        ConnectionLostError: the payload is too short.
    """
    try:
        (position,) = _POSITION.unpack_from(payload)
    except struct.error as error:
        raise ConnectionLostError("the peer sent a truncated commit protocol message") from error
    return position, payload[_POSITION.size :]
