"""The log of commands of a node, which follows from the replicated log.

An entry is a batch of commands. Their numbers follow from those before them, and so do their
stamps, but for the time that the leader gave the batch: all nodes come to the same.
"""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING

from rucket.cluster.consensus.entries import decode_batch
from rucket.cluster.consensus.messages import Tip
from rucket.model.errors import CorruptionError
from rucket.ports.log import LogEntry

if TYPE_CHECKING:
    from rucket.cluster.consensus.journal import Entry, Journal
    from rucket.store.wal.wal import Wal


def tip_of(entry: LogEntry) -> Tip:
    """Return what identifies a command when nodes compare their histories."""
    return Tip(entry.sequence_number, entry.hlc, zlib.crc32(entry.payload))


class CommittedCommands:
    """The log of commands, and where it ends.

    Args:
        log: holds what is committed, and nothing else.

    Attributes:
        tip: the last command. It lags behind `last` while commands are being written.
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
        """The number of the last command."""
        return self.log.last_sequence_number()

    def open(self, applied: int, applied_hlc: int) -> None:
        """Opens the log, for an index that shows the command `applied`. Blocks.

        Raises:
            CorruptionError, UnknownFormatError: it isn't what was written.
        """
        self.log.open()
        self.tip = Tip(self.last, applied_hlc if applied == self.last else 0, 0)
        if self.last and self.last >= self.log.first_sequence_number():
            for entries in self.log.replay(self.last - 1):
                self.tip = tip_of(entries[-1])

    def of_entry(self, journal: Journal, entry: Entry) -> list[LogEntry]:
        """The commands of an entry, without those that are in the log already.

        Raises:
            CorruptionError: the log lacks some that come before.
        """
        given_hlc, payloads = decode_batch(entry.command)
        known = self.last - journal.sequence_number_at(entry.index - 1)
        if known < 0:
            detail = f"it lacks {-known} commands before entry {entry.index}"
            raise CorruptionError("the log", detail)
        first, first_hlc = self.last + 1, max(given_hlc, self.last_hlc + 1)
        return [
            LogEntry(first + position, first_hlc + position, payload)
            for position, payload in enumerate(payloads[known:])
        ]

    def catch_up(self, journal: Journal, last_index: int) -> None:
        """Puts down what entries up to one have, and the log doesn't, as after a power cut. Before
        anything runs; blocks.
        """
        start = journal.index_showing(self.last)
        if start is None:
            return  # the log is ahead
        for entry in journal.slice(start + 1, last_index):
            if entries := self.of_entry(journal, entry):
                self.log.take_over_at_once(entries)
                self.tip = tip_of(entries[-1])
