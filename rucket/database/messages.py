"""The messages between the node processes of a cluster that uses a database. No I/O."""

from __future__ import annotations

from typing import Final

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.records import UNDECODABLE
from rucket.ports.database import Batch, Mark  # noqa: TC001 -- msgspec reads the annotations
from rucket.ports.transport import ConnectionLostError
from rucket.state.outcomes import Outcome  # noqa: TC001

_PREFIX: Final = b"\xc1\x01"
"""A byte with which no Raft message starts, and the protocol version."""


class _Struct(msgspec.Struct, frozen=True, array_like=True):
    """A later release may append fields that have defaults."""


class Proposal(_Struct, frozen=True):
    """A command for the writer.

    Attributes:
        first_sent_at: A log position before any execution of the command.
    """

    commit_id: bytes
    payload: bytes
    first_sent_at: int


class CommitFailure(_Struct, frozen=True):
    """The error with which the database rejected the batch after a log position."""

    position: int
    error: str


class Ping(_Struct, frozen=True, tag=1):
    """A request for a `Pong`.

    Attributes:
        sent_s: The sender's monotonic time.
        wanted: A mark that the receiver should adopt and record as soon as possible.
    """

    sent_s: float
    wanted: Mark | None = None


class Pong(_Struct, frozen=True, tag=2):
    """The newest mark that a node has seen, the node's time, and its last failed commit.

    Attributes:
        recorded: The mark on the node's disk. Earlier releases do not report this mark.
    """

    sent_s: float
    mark: Mark
    wall_ms: int
    failure: CommitFailure | None = None
    recorded: Mark | None = None


class Forward(_Struct, frozen=True, tag=3):
    """Proposals for the writer of the term in `mark`, which is the mark of the sender's copy."""

    mark: Mark
    proposals: list[Proposal]


class Results(_Struct, frozen=True, tag=4):
    """The writer's response to proposals.

    Attributes:
        mark: A point that includes all these commands.
        outcomes: By commit ID. A string explains why the outcome is unknown.
        batches: Recent changes to the small tables, which save the receiver a query.
    """

    mark: Mark
    outcomes: dict[bytes, Outcome | str]
    batches: list[Batch]


Message = Ping | Pong | Forward | Results

_decoder: Final[msgspec.msgpack.Decoder[Message]] = msgpack_decoder(Message)


def encode_message(message: Message) -> bytes:
    """Encodes a message."""
    return _PREFIX + msgspec.msgpack.encode(message)


def decode_message(data: bytes) -> Message:
    """Decodes a message.

    Raises:
        ConnectionLostError: The message is invalid.
    """
    if not data.startswith(_PREFIX):
        raise ConnectionLostError("the peer uses another protocol. Set database.url on all nodes")
    try:
        return _decoder.decode(memoryview(data)[len(_PREFIX) :])
    except UNDECODABLE as error:
        raise ConnectionLostError(f"the peer sent an invalid message: {error}") from error
