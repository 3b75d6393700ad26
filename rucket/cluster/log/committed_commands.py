"""Derives a node's WAL of committed commands from the Raft log.

A Raft entry is a batch of commands. Sequence numbers continue from the previous command. Timestamps
are derived from the previous timestamp and the time that the leader assigned to the batch. All
nodes therefore compute the same values.
"""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING

from rucket.cluster.consensus.entries import decode_batch
from rucket.cluster.consensus.messages import Tip
from rucket.model.errors import CorruptionError
from rucket.ports.log import LogEntry

if TYPE_CHECKING:
    from rucket.cluster.consensus.raft_log import Entry, RaftLog
    from rucket.store.wal.wal import Wal


def tip_of(entry: LogEntry) -> Tip:
    """Returns the sequence number, timestamp and checksum that identify a command across nodes."""
    return Tip(entry.sequence_number, entry.hlc, zlib.crc32(entry.payload))


def commands_after(raft_log: RaftLog, entry: Entry, last: int, last_hlc: int) -> list[LogEntry]:
    """Returns the commands of a Raft entry that follow the command with the number `last`."""
    batch_hlc, payloads = decode_batch(entry.command)
    stored_count = last - raft_log.sequence_number_at(entry.index - 1)
    if stored_count < 0:
        detail = f"{-stored_count} commands before Raft log entry {entry.index} are missing"
        raise CorruptionError("the write-ahead log", detail)
    first, first_hlc = last + 1, max(batch_hlc, last_hlc + 1)
    return [
        LogEntry(first + position, first_hlc + position, payload)
        for position, payload in enumerate(payloads[stored_count:])
    ]


class CommittedCommands:
    """The WAL and its last command.

    Args:
        log: The WAL, which holds only committed commands.

    Attributes:
        tip: Identifies the last command whose write has finished. It lags behind `last` while
            commands are being written.
    """

    def __init__(self, log: Wal) -> None:
        self.log = log
        self.tip = Tip(0, 0, 0)

    @property
    def last_hlc(self) -> int:
        """The HLC timestamp of the last command."""
        return self.tip.hlc

    @property
    def last(self) -> int:
        """The sequence number of the last command."""
        return self.log.last_sequence_number()

    def open(self, applied: int, applied_hlc: int) -> None:
        """Opens the WAL. This call blocks.

        `applied` is the sequence number of the last command that the index has applied.

        Raises:
            CorruptionError, UnknownFormatError: The WAL is corrupt or has an unknown format.
        """
        self.log.open()
        self.tip = Tip(self.last, applied_hlc if applied == self.last else 0, 0)
        if self.last and self.last >= self.log.first_sequence_number():
            for entries in self.log.replay(self.last - 1):
                self.tip = tip_of(entries[-1])

    def new_commands_in(self, raft_log: RaftLog, entry: Entry) -> list[LogEntry]:
        """Returns the commands of a Raft entry that are not yet in the WAL.

        Raises:
            CorruptionError: The WAL lacks earlier commands.
        """
        return commands_after(raft_log, entry, self.last, self.last_hlc)

    def catch_up(self, raft_log: RaftLog, last_index: int) -> None:
        """Copies any missing commands from the Raft log to the WAL, for example after a power loss.

        Entries after `last_index` are not copied.

        This method blocks and must be called during startup.
        """
        start = raft_log.index_containing(self.last)
        if start is None:
            return  # The WAL is ahead of the Raft log.
        for entry in raft_log.slice(start + 1, last_index):
            if entries := self.new_commands_in(raft_log, entry):
                self.log.append_entries_blocking(entries)
                self.tip = tip_of(entries[-1])
