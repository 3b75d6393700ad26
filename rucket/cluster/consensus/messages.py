"""Messages between the nodes of a cluster. Pure.

Each message goes with the term of its sender, as MessagePack: [term, message]. What can't be one
ends the connection that it came over.

Source: Ongaro & Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended, 2014),
figures 2 and 13; Ongaro's thesis (2014) for what is marked with its section.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.consensus.journal import Anchor  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import UNDECODABLE
from rucket.ports.transport import ConnectionLostError

if TYPE_CHECKING:
    from collections.abc import Sequence


class _Message(msgspec.Struct, frozen=True, array_like=True):
    """A message between nodes."""


class AppendEntries(_Message, frozen=True, tag=1):
    """Entries behind (`previous_index`, `previous_term`), each command, index and term.

    Attributes:
        attempt: goes up each time that the leader begins anew further back.
        record_number: as that of a greeting.
        previous_fingerprint: `Journal.fingerprint_at` the previous entry, or 0 if it is unknown.
    """

    term: int
    commit_index: int
    previous_index: int
    previous_term: int
    attempt: int
    entries: tuple[tuple[bytes, int, int], ...]
    record_number: int = 0
    previous_fingerprint: int = 0


class Appended(_Message, frozen=True, tag=2):
    """The answer: which entry is wanted next.

    Attributes:
        matches: whether all before it is as the leader has it.
        is_reset: whether the leader has to go on there, whatever it has sent since.
        record_number: as that of a greeting.
    """

    next_index: int
    matches: bool
    is_reset: bool
    attempt: int
    record_number: int = 0


class RequestVote(_Message, frozen=True, tag=3):
    """Asks for a vote.

    Attributes:
        is_transfer: whether the leader wants to be replaced (§3.10).
        record_number: as that of a greeting.
    """

    term: int
    last_index: int
    last_term: int
    is_transfer: bool
    record_number: int = 0


class Vote(_Message, frozen=True, tag=4):
    """Gives it.

    Attributes:
        record_number: as that of a greeting.
    """

    term: int
    record_number: int = 0


class TimeoutNow(_Message, frozen=True, tag=5):
    """The leader asks this node to take its place (§3.10)."""

    term: int


class RequestPreVote(_Message, frozen=True, tag=6):
    """Asks whether there would be a vote (§9.6)."""

    term: int
    last_term: int
    last_index: int


class PreVote(_Message, frozen=True, tag=7):
    """There would be."""

    term: int


class HigherTerm(_Message, frozen=True, tag=8):
    """The sender's term is all there is to say."""


class Confirm(_Message, frozen=True, tag=9):
    """A leader asks whether it still is one (§6.4)."""

    round_number: int


class Confirmed(_Message, frozen=True, tag=10):
    """As far as the sender knows, it is."""

    round_number: int


class Behind(_Message, frozen=True, tag=11):
    """The leader no longer has the entries that this node needs next: it has to fetch what they
    have come to.
    """


class Forward(_Message, frozen=True, tag=12):
    """Commands for the leader.

    Attributes:
        session: of the sender's process.
        first_number: of the first of them, in that session.
    """

    session: bytes
    first_number: int
    payloads: tuple[bytes, ...]


class AskPosition(_Message, frozen=True, tag=13):
    """Asks the leader what is committed now.

    Attributes:
        wants_lease: whether the sender wants to read without asking for a while.
    """

    number: int
    wants_lease: bool = False


class Position(_Message, frozen=True, tag=14):
    """The entry up to which all is committed that was acknowledged before the question.

    Attributes:
        index: 0 where the sender doesn't know: it leads no more.
        has_lease: whether the node that asked may read by itself for a while
            (`rucket.cluster.consensus.leases`).
    """

    number: int
    index: int
    has_lease: bool = False


class Fetch(_Message, frozen=True, tag=15):
    """Asks for committed commands after one.

    Attributes:
        hlc: its stamp, by which the leader sees whether the two have the same history.
    """

    after: int
    hlc: int


class Fetched(_Message, frozen=True, tag=16):
    """Some of them, each stamp and command, and where they end if these are all.

    Attributes:
        checkpoint: where the log doesn't reach back that far: the position of one to begin with.
        trouble: why there is nothing to be had, for the log of the asking node.
    """

    after: int
    commands: tuple[tuple[int, bytes], ...]
    anchor: Anchor | None = None
    checkpoint: int = 0
    trouble: str = ""


class FetchCheckpoint(_Message, frozen=True, tag=18):
    """Asks for a piece of a checkpoint."""

    position: int
    offset: int


class CheckpointPiece(_Message, frozen=True, tag=19):
    """A piece of a checkpoint; empty where it is gone, or there is no more.

    Attributes:
        size_bytes: of all of it; 0 if it is gone.
    """

    position: int
    offset: int
    size_bytes: int
    data: bytes


class Tip(msgspec.Struct, frozen=True, array_like=True):
    """Identifies a committed command. An HLC timestamp or checksum of 0 is unknown."""

    sequence_number: int
    hlc: int
    checksum: int


class History(msgspec.Struct, frozen=True, array_like=True):
    """How far a node has committed, and how it compares with its peers
    (`rucket.cluster.log.divergence`).

    Attributes:
        session: identifies the sender's process.
        tip: the sender's last committed command.
        index, term: the last committed entry of its Raft log. The index is 0 on a learner.
        command_count, fingerprint: the last sequence number and the fingerprint at that entry.
        checked: the sessions of the peers in which the sender has found no conflict.
        conflicts: the sessions of the peers in which it has found one.
        rejected: the sessions of the peers that must stop. Only a confirmed leader lists any.
    """

    session: bytes
    tip: Tip
    index: int
    term: int
    command_count: int
    fingerprint: int
    checked: tuple[bytes, ...] = ()
    conflicts: tuple[bytes, ...] = ()
    rejected: tuple[bytes, ...] = ()


class Greeting(_Message, frozen=True, tag=17):
    """The first message over a connection: the sender, and how far it has come.

    Attributes:
        name: with the incarnation of its journal.
        members: the voters of its cluster; none if it doesn't belong to one yet.
        sequence_number: of the last command that it has.
        record_number: of the newest durable record in its journal; 0 if it isn't said.
        journals: the highest such number that it has heard of each voter.
        had_data: whether it has lost what it had of its cluster.
        wall_ms: what its clock shows; 0 if it isn't said.
        keeps_leases: whether it keeps the promises that read leases need.
        history: None if the sender runs a release that does not compare histories.
    """

    name: str
    members: tuple[str, ...]
    sequence_number: int
    record_number: int = 0
    journals: tuple[tuple[str, int], ...] = ()
    had_data: bool = False
    wall_ms: int = 0
    keeps_leases: bool = False
    history: History | None = None


class Leads(_Message, frozen=True, tag=20):
    """The leader tells a learner the commit index.

    Attributes:
        previous_hlc: the stamp of the command before `commands`; of the last one up to there where
            these are none.
        commands: the last ones up to there, each stamp and command, as far as the node may lack
            them.
    """

    anchor: Anchor
    previous_hlc: int = 0
    commands: tuple[tuple[int, bytes], ...] = ()


class Follows(_Message, frozen=True, tag=21):
    """The answer: the last command that the node has."""

    sequence_number: int


Message = (
    AppendEntries
    | Appended
    | RequestVote
    | Vote
    | TimeoutNow
    | RequestPreVote
    | PreVote
    | HigherTerm
    | Confirm
    | Confirmed
    | Behind
    | Forward
    | AskPosition
    | Position
    | Fetch
    | Fetched
    | FetchCheckpoint
    | CheckpointPiece
    | Greeting
    | Leads
    | Follows
)

Pledge = AppendEntries | Appended | RequestVote | Vote
"""A message that binds its sender: it answers for its journal, and has to remember it."""

Envelope = tuple[int, Message]
"""The sender's term, and what it says."""

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Envelope] = msgspec.msgpack.Decoder(Envelope)


def encode_envelope(envelope: Envelope) -> bytes:
    """An envelope as one message of a connection."""
    return _encoder.encode(envelope)


def decode_envelopes(messages: Sequence[bytes]) -> list[Envelope]:
    """The inverse of `encode_envelope`.

    Raises:
        ConnectionLostError: one is something else.
    """
    try:
        return [_decoder.decode(message) for message in messages]
    except UNDECODABLE as error:
        raise ConnectionLostError(f"a message of another node can't be read: {error}") from error
