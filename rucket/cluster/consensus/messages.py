"""The messages between the nodes of a cluster. No I/O.

Each message is encoded with the sender's term as the MessagePack array [term, message]. An
undecodable message closes the connection.

Source: Ongaro & Ousterhout, "In Search of an Understandable Consensus Algorithm" (extended, 2014),
figures 2 and 13. Section numbers refer to Ongaro's thesis (2014).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.consensus.raft_log import SnapshotMetadata  # noqa: TC001 -- msgspec reads annotations
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.records import UNDECODABLE
from rucket.ports.transport import ConnectionLostError

if TYPE_CHECKING:
    from collections.abc import Sequence


class _Message(msgspec.Struct, frozen=True, array_like=True):
    """A message between nodes."""


class AppendEntries(_Message, frozen=True, tag=1):
    """Replicates the entries after `previous_index`, each as (command, index, term).

    Attributes:
        attempt: Incremented each time the leader restarts from an earlier index.
        record_number: See `Handshake`.
        previous_fingerprint: `RaftLog.fingerprint_at` of the previous entry, or 0 if unknown.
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
    """The response to `AppendEntries`, with the index of the next entry that the follower needs.

    Attributes:
        matches: Whether all entries before `next_index` match the leader's log.
        is_reset: Whether the leader must resume at `next_index`, regardless of later messages.
        record_number: See `Handshake`.
    """

    next_index: int
    matches: bool
    is_reset: bool
    attempt: int
    record_number: int = 0


class RequestVote(_Message, frozen=True, tag=3):
    """Requests a vote.

    Attributes:
        is_transfer: Whether the election is a leadership transfer (§3.10).
        record_number: See `Handshake`.
    """

    term: int
    last_index: int
    last_term: int
    is_transfer: bool
    record_number: int = 0


class Vote(_Message, frozen=True, tag=4):
    """Grants a vote.

    Attributes:
        record_number: See `Handshake`.
    """

    term: int
    record_number: int = 0


class TimeoutNow(_Message, frozen=True, tag=5):
    """Asks the recipient to take over from the leader (§3.10)."""

    term: int


class RequestPreVote(_Message, frozen=True, tag=6):
    """Asks whether the recipient would grant a vote (§9.6)."""

    term: int
    last_term: int
    last_index: int


class PreVote(_Message, frozen=True, tag=7):
    """Confirms that the sender would grant a vote."""

    term: int


class HigherTerm(_Message, frozen=True, tag=8):
    """Informs the recipient of the sender's higher term."""


class Confirm(_Message, frozen=True, tag=9):
    """Asks a voter to confirm the sender's leadership (§6.4)."""

    round_number: int


class Confirmed(_Message, frozen=True, tag=10):
    """Confirms that the sender still recognizes the leader."""

    round_number: int


class Behind(_Message, frozen=True, tag=11):
    """Notifies a node that the log entries it needs have been compacted.

    The node must fetch the missing commands instead.
    """


class Forward(_Message, frozen=True, tag=12):
    """Forwards commands to the leader.

    Attributes:
        session: Identifies the sender's process.
        first_number: The number of the first command within the session.
    """

    session: bytes
    first_number: int
    payloads: tuple[bytes, ...]


class ReadIndexRequest(_Message, frozen=True, tag=13):
    """Asks the leader for a read index.

    Attributes:
        wants_lease: Whether the sender requests a read lease.
    """

    number: int
    wants_lease: bool = False


class Position(_Message, frozen=True, tag=14):
    """A read index that covers every write that was acknowledged before the request.

    Attributes:
        index: The read index, or 0 if the sender is no longer the leader.
        has_lease: Whether a read lease was granted (`rucket.cluster.consensus.leases`).
    """

    number: int
    index: int
    has_lease: bool = False


class Fetch(_Message, frozen=True, tag=15):
    """Requests the committed commands that follow the sequence number `after`.

    Attributes:
        hlc: The timestamp of that command, which lets the leader detect a divergent history.
        size_bytes_max: The preferred size of the response. With 0, the sender chooses.
    """

    after: int
    hlc: int
    size_bytes_max: int = 0


class Fetched(_Message, frozen=True, tag=16):
    """The response to `Fetch`, with the timestamp and payload of each command.

    Attributes:
        anchor: The Raft position after the commands, if no further commands remain.
        checkpoint: The position of a checkpoint to install, if the WAL does not reach back far
            enough.
        trouble: Why the request cannot be served. The requesting node logs this message.
        landmarks, samples: Accompany an anchor or a checkpoint (`rucket.cluster.log.landmarks`).
    """

    after: int
    commands: tuple[tuple[int, bytes], ...]
    anchor: SnapshotMetadata | None = None
    checkpoint: int = 0
    trouble: str = ""
    landmarks: tuple[Tip, ...] = ()
    samples: tuple[Tip, ...] = ()


class FetchCheckpoint(_Message, frozen=True, tag=18):
    """Requests a chunk of a checkpoint. `size_bytes_max` has the same meaning as in `Fetch`."""

    position: int
    offset: int
    size_bytes_max: int = 0


class CheckpointPiece(_Message, frozen=True, tag=19):
    """A chunk of a checkpoint.

    `data` is empty if `offset` is past the end of the checkpoint or if the checkpoint was removed.

    Attributes:
        size_bytes: The size of the whole checkpoint, or 0 if the checkpoint was removed.
    """

    position: int
    offset: int
    size_bytes: int
    data: bytes


class Tip(msgspec.Struct, frozen=True, array_like=True):
    """Identifies a committed command. A timestamp or checksum of 0 means unknown."""

    sequence_number: int
    hlc: int
    checksum: int


class LogComparison(msgspec.Struct, frozen=True, array_like=True):
    """A node's committed position, and the results of its history comparisons with peers.

    See `rucket.cluster.log.divergence`.

    Attributes:
        session: Identifies the sender's process.
        tip: The sender's last committed command.
        index, term: The last committed entry of the sender's Raft log. The index is 0 on a learner.
        command_count, fingerprint: The last sequence number and the fingerprint at that entry.
        checked: The sessions of the peers whose history the sender checked and found consistent.
        conflicts: The sessions of the peers whose history conflicts with the sender's.
        rejected: The sessions of the peers that must stop. Only a confirmed leader lists any.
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


class Handshake(_Message, frozen=True, tag=17):
    """The handshake, which identifies the sending node and reports its progress.

    Attributes:
        name: The sender's name, including the incarnation of its Raft log.
        members: The voters of the sender's cluster. Empty if the sender has not yet joined.
        sequence_number: The sender's last command.
        record_number: The newest durable record in the sender's Raft log, or 0 if not reported.
        journals: The highest record number that the sender has seen from each voter.
        had_data: Whether the sender has lost its cluster data.
        wall_ms: The sender's wall clock, or 0 if not reported.
        keeps_leases: Always true for a running log. Release 0.7.0 grants no read lease otherwise.
        history: None if the sender has not opened its logs, because they are damaged.
        sync_us: How long the sender's Raft log takes to sync, or 0 if not reported.
    """

    name: str
    members: tuple[str, ...]
    sequence_number: int
    record_number: int = 0
    journals: tuple[tuple[str, int], ...] = ()
    had_data: bool = False
    wall_ms: int = 0
    keeps_leases: bool = False
    history: LogComparison | None = None
    sync_us: int = 0


class LearnerHeartbeat(_Message, frozen=True, tag=20):
    """A heartbeat that carries the leader's commit index to a learner.

    Attributes:
        previous_hlc: The timestamp of the command before `commands`. If `commands` is empty, the
            timestamp of the last command up to `anchor`.
        commands: The timestamp and payload of the latest commands that the learner may lack.
    """

    anchor: SnapshotMetadata
    previous_hlc: int = 0
    commands: tuple[tuple[int, bytes], ...] = ()


class LearnerProgress(_Message, frozen=True, tag=21):
    """A learner's response to the leader, with the sequence number of its last command."""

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
    | ReadIndexRequest
    | Position
    | Fetch
    | Fetched
    | FetchCheckpoint
    | CheckpointPiece
    | Handshake
    | LearnerHeartbeat
    | LearnerProgress
)

DurableStateMessage = AppendEntries | Appended | RequestVote | Vote
"""A message that depends on the sender's durable Raft state. The sender must never lose that state
afterwards.
"""

Envelope = tuple[int, Message]
"""The sender's term and the message."""

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[Envelope] = msgpack_decoder(Envelope)


def encode_envelope(envelope: Envelope) -> bytes:
    """Encodes an envelope so that it can be sent as a single message."""
    return _encoder.encode(envelope)


def decode_envelopes(messages: Sequence[bytes]) -> list[Envelope]:
    """Decodes messages that were encoded with `encode_envelope`.

    Raises:
        ConnectionLostError: A message is not a valid envelope.
    """
    try:
        return [_decoder.decode(message) for message in messages]
    except UNDECODABLE as error:
        raise ConnectionLostError(f"cannot decode a message from another node: {error}") from error
