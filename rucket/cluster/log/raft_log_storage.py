"""The persistent storage of a node's Raft log.

Raft is safe only if voters keep their state. A Raft log that is corrupt, or older than other nodes
know it to be, is therefore moved aside. The node continues with an empty Raft log under a new
consensus name.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.cluster.consensus.journal import Journal
from rucket.cluster.log.consensus_state import ConsensusState, EarlierStateError
from rucket.cluster.log.full_disk import retry_while_disk_full
from rucket.model.errors import CorruptionError, OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.disk import Disk
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks
    from rucket.store.wal.wal import Wal

JOURNAL_SIZE_BYTES_MAX: Final = 64 * 1024 * 1024
"""The amount of Raft log that is retained for lagging nodes. Older commands are fetched from the
WAL.
"""

_PERSIST_INTERVAL_S: Final = 5.0
"""The minimum interval between saves of the other voters' record numbers."""

_logger = logging.getLogger(__name__)


class RaftLogStorage:
    """The Raft log and its storage. Call `open` first, in a thread that may block.

    Args:
        make_storage: Creates a log that syncs every write.

    Attributes:
        memory: The record numbers that this node has seen from other voters.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str,
        make_storage: Callable[[], Wal],
        tasks: Tasks,
        random: Random,
    ) -> None:
        self._disk, self._directory, self._make_storage = disk, directory, make_storage
        self._tasks, self._random = tasks, random
        self.journal, self.storage = Journal(), make_storage()
        self.memory = ConsensusState(disk, directory)

    @property
    def record_number(self) -> int:
        """The number of the newest durable record."""
        return self.storage.synced_sequence_number

    def open(self, last: int) -> None:
        """Loads the Raft log. `last` is the sequence number of the last command in the WAL.

        Raises:
            UnknownFormatError: A newer release wrote the Raft log.
        """
        self.memory.load()
        try:
            self._load(last)
        except (CorruptionError, EarlierStateError) as error:
            self._start_over(error)

    def _load(self, last: int) -> None:
        storage, journal = self.storage, self.journal
        storage.open()
        first = storage.first_sequence_number()
        journal.load(record for records in storage.replay(first - 1) for record in records)
        if journal.known_record_number:
            raise EarlierStateError(
                f"{self._directory} is an outdated copy of this node's Raft log. The other nodes "
                f"have already seen record {journal.known_record_number}, which this copy does "
                "not contain"
            )
        is_ahead = last > journal.sequence_number_at(journal.last_index) and journal.is_overtaken
        if journal.is_bootstrapped and journal.index_showing(last) is None and not is_ahead:
            raise CorruptionError(
                self._directory,
                f"this Raft log does not match the write-ahead log, which has {last} commands",
            )
        if not journal.incarnation:
            journal.begin(self._random.token_bytes(4).hex())

    def _start_over(self, error: OperatingError) -> None:
        """Moves the Raft log aside and starts an empty one.

        The node gets a new consensus name, because its votes and acknowledgements are lost.
        """
        incarnation = self._random.token_bytes(4).hex()
        kept = f"{self._directory}-damaged-{incarnation}"
        _logger.error(
            "%s. This node rejoins with a new Raft identity and catches up from the other nodes. "
            "Its old Raft log is kept in %s",
            error,
            kept,
        )
        self.storage.close()
        self.memory.save()  # Save first, or a node without a Raft log would look new.
        self._disk.make_directory(kept)
        for name in self._disk.list_directory(self._directory):
            self._disk.rename(f"{self._directory}/{name}", f"{kept}/{name}")
        self._disk.sync_directory(kept)
        self._disk.sync_directory(self._directory)
        self.journal, self.storage = Journal(), self._make_storage()
        self.storage.open()
        self.journal.begin(incarnation)

    async def write(self) -> None:
        """Makes the pending changes durable."""
        if payloads := self.journal.take_unwritten():
            records = await retry_while_disk_full(
                self._tasks, lambda: self.storage.append(payloads)
            )
            self.journal.written(records)

    async def let_go(self, applied: int, synced_sequence_number: int) -> None:
        """Compacts the Raft log if it exceeds the size limit.

        Args:
            synced_sequence_number: The last command that is durable in the WAL.
        """
        journal = self.journal
        if journal.size_bytes <= JOURNAL_SIZE_BYTES_MAX:
            return
        durable = journal.index_showing(synced_sequence_number)
        if durable is None:
            return
        record_number = journal.forget_before(
            min(durable, applied, journal.index_leaving(JOURNAL_SIZE_BYTES_MAX // 2))
        )
        if record_number is not None:
            await self.write()
            await self._tasks.run_blocking(self.storage.discard_before, record_number)

    # --- Record numbers of other voters
    def record_position(self, name: str, record_number: int) -> bool:
        """Stores another voter's latest Raft log record number, and returns whether it is new."""
        votes = name in self.journal.members_at(self.journal.last_index)
        return votes and self.memory.observe(name, record_number)

    async def remember(self) -> NoReturn:
        """Periodically saves the other voters' record numbers.

        After a restart, this node may be the only node that knows these numbers.
        """
        while True:
            await self._tasks.sleep(_PERSIST_INTERVAL_S)
            if self._has_changes:
                try:
                    await self._tasks.run_blocking(self.memory.save)
                except OperatingError as error:
                    _logger.warning(
                        "cannot save the last known Raft log position of each voter in "
                        "consensus.json: %s",
                        error,
                    )

    @property
    def _has_changes(self) -> bool:
        return self.memory.is_unsaved and bool(self.journal.members_at(self.journal.last_index))

    def close(self) -> None:
        """Saves the record numbers and closes the files."""
        if self._has_changes:
            with suppress(OperatingError):
                self.memory.save()
        self.storage.close()

    async def restart_after_rollback(self, own: str, known: int, node: str) -> NoReturn:
        """Records that the Raft log was rolled back, and restarts this node without a vote.

        `own` is the name of this node. `node` is the peer that has seen a record that the Raft log
        lacks. No further messages may be sent to that peer.
        """
        record_number = self.record_number
        self.journal.outdate(known)
        await self.write()
        raise EarlierStateError(
            f"node {own} was started with an earlier state of its data directory, from a copy or "
            f"a snapshot. Its Raft log ends with record {record_number}, but node {node} has "
            f"seen record {known}. Because acknowledged commands are missing, node {own} will "
            "rejoin as a non-voter and catch up from the other nodes"
        )
