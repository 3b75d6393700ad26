"""Replication to learners, which are nodes that follow the log without voting. No I/O.

The leader sends commands to the learners as soon as the commands are committed. Only the newest
commands are cached for that purpose. A learner that falls further behind or has missed commands
fetches them (`rucket.cluster.log.catch_up`), and then receives new commands again.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.consensus.messages import LearnerHeartbeat
from rucket.ports.log import LogEntry

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket.cluster.consensus.raft_log import SnapshotMetadata

LEARNER_HEARTBEAT_S: Final = 0.15
"""The interval at which an idle leader sends heartbeats to the learners."""

CACHE_COUNT_MAX: Final = 4096
CACHE_SIZE_BYTES_MAX: Final = 2 * 1024 * 1024


class Learners:
    """The leader's view of the learners, with a cache of the commands that they may lack.

    Attributes:
        positions: The sequence number of each learner's last command, keyed by name.
    """

    def __init__(self) -> None:
        self.positions: dict[str, int] = {}
        self._sent: dict[str, int] = {}  # The last command sent to each learner.
        self._cache: deque[LogEntry] = deque()
        self._size_bytes = 0
        self._last_heartbeat: tuple[float, int] = (0.0, 0)

    def cache_committed(self, entries: Sequence[LogEntry]) -> None:
        """Caches newly applied commands. Followers do so too, because they may become leader."""
        self._cache += entries
        self._size_bytes += sum(len(entry.payload) for entry in entries)
        while len(self._cache) > CACHE_COUNT_MAX or self._size_bytes > CACHE_SIZE_BYTES_MAX:
            self._size_bytes -= len(self._cache.popleft().payload)

    def recent(self, sequence_number: int) -> LogEntry | None:
        """Returns a command if it is still cached."""
        position = sequence_number - self._cache[0].sequence_number if self._cache else -1
        return self._cache[position] if 0 <= position < len(self._cache) else None

    def record_progress(self, name: str, position: int) -> None:
        """Records the log position that a learner has reported."""
        self.positions[name] = position
        self._sent.setdefault(name, position)

    def pause_streaming(self, name: str) -> None:
        """Stops sending commands to a learner that is catching up, since it cannot use them yet."""
        self._sent.pop(name, None)

    def on_disconnected(self, name: str) -> None:
        """Discards the position of a learner that has disconnected."""
        self.positions.pop(name, None)
        self._sent.pop(name, None)

    def due_heartbeats(
        self, names: Iterable[str], snapshot_metadata: SnapshotMetadata, hlc: int, now_s: float
    ) -> Mapping[str, LearnerHeartbeat]:
        """Returns the heartbeat to send to each learner.

        `snapshot_metadata` identifies the last entry that the leader has applied, and `hlc` is the
        timestamp of the last command.
        """
        reported_s, reported_index = self._last_heartbeat
        if snapshot_metadata.index == reported_index and now_s - reported_s < LEARNER_HEARTBEAT_S:
            return {}
        self._last_heartbeat = now_s, snapshot_metadata.index
        return {name: self._heartbeat_for(name, snapshot_metadata, hlc) for name in names}

    def _heartbeat_for(
        self, name: str, snapshot_metadata: SnapshotMetadata, hlc: int
    ) -> LearnerHeartbeat:
        sent = self._sent.get(name)
        if sent is None or not self._cache:
            return LearnerHeartbeat(snapshot_metadata, hlc)
        first, last = self._cache[0].sequence_number, self._cache[-1].sequence_number
        if last != snapshot_metadata.sequence_number:
            return LearnerHeartbeat(snapshot_metadata, hlc)
        if not first <= min(sent, self.positions[name]) <= last:
            return LearnerHeartbeat(snapshot_metadata, hlc)
        self._sent[name] = last
        new = [self._cache[position] for position in range(sent - last, 0)]
        commands = tuple((entry.hlc, entry.payload) for entry in new)
        return LearnerHeartbeat(snapshot_metadata, self._cache[sent - first].hlc, commands)


class LearnerWork(NamedTuple):
    """The commands that a learner must apply next, and whether it must fetch more.

    Attributes:
        leader: The leader that sent the latest message.
        snapshot_metadata: The learner's Raft position once it has applied `commands`.
        has_gap: Whether further commands must be fetched from `fetch_from`.
    """

    leader: str
    commands: list[LogEntry]
    snapshot_metadata: SnapshotMetadata | None
    has_gap: bool
    fetch_from: str


class Learner:
    """The state of this node while it follows the leader as a learner.

    Attributes:
        snapshot_metadata: The Raft position that this node has reached. None if the node is a voter
            or has not followed a leader yet.
        is_history_verified: Whether the local WAL is known to match the cluster's history.
    """

    def __init__(self) -> None:
        self.snapshot_metadata: SnapshotMetadata | None = None
        self.is_history_verified = False
        self._heartbeats: list[tuple[str, LearnerHeartbeat]] = []

    def observe(self, name: str, heartbeat: LearnerHeartbeat) -> None:
        """Stores a message from the leader so that the next step can process it."""
        self._heartbeats.append((name, heartbeat))

    def follow(self, snapshot_metadata: SnapshotMetadata) -> None:
        """Records that the node is a learner and has all commands up to `snapshot_metadata`."""
        self.snapshot_metadata, self.is_history_verified = snapshot_metadata, True

    def stop(self) -> None:
        """Leaves the learner role when this node becomes a voter."""
        self.snapshot_metadata, self._heartbeats = None, []

    def take_work(self, last: int, last_hlc: int) -> LearnerWork | None:
        """Processes the leader's pending messages, and returns the commands to apply.

        Returns None if there are no messages.

        `last` and `last_hlc` are the sequence number and timestamp of this node's last command.
        """
        heartbeats, self._heartbeats = self._heartbeats, []
        if not heartbeats:
            return None
        new: list[LogEntry] = []
        reached = None
        for name, heartbeat in heartbeats:
            commands = missing_commands(heartbeat, last, last_hlc)
            if commands is None:
                return LearnerWork(heartbeats[-1][0], new, reached, has_gap=True, fetch_from=name)
            if commands:
                new += commands
                last, last_hlc = commands[-1].sequence_number, commands[-1].hlc
            if heartbeat.anchor.sequence_number == last:
                reached = heartbeat.anchor
        return LearnerWork(heartbeats[-1][0], new, reached, has_gap=False, fetch_from="")


def missing_commands(
    heartbeat: LearnerHeartbeat, last: int, last_hlc: int
) -> list[LogEntry] | None:
    """Extracts this node's missing commands from a leader's message.

    Returns:
        None if the node also lacks earlier commands, or has a different history.
    """
    missing_count = heartbeat.anchor.sequence_number - last
    known_count = len(heartbeat.commands) - missing_count
    if missing_count < 0:
        return []
    hlc = heartbeat.commands[known_count - 1][0] if known_count > 0 else heartbeat.previous_hlc
    if missing_count == 0 and not hlc:
        return []  # A leader of an earlier release sends no timestamp.
    if known_count < 0 or hlc != last_hlc:
        return None
    return [
        LogEntry(last + position, hlc, payload)
        for position, (hlc, payload) in enumerate(heartbeat.commands[known_count:], start=1)
    ]
