"""A node's journal, and the storage that has its records.

A vote is worth what its node remembers. So a journal that can't be read, or is older than others
know it, is set aside: the node goes on with an empty one, under another name.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.cluster.consensus.journal import Journal
from rucket.cluster.log.consensus_state import ClusterMemory, EarlierStateError
from rucket.cluster.log.full_disk import once_there_is_room
from rucket.model.errors import CorruptionError, OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.disk import Disk
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks
    from rucket.store.wal.wal import Wal

JOURNAL_SIZE_BYTES_MAX: Final = 64 * 1024 * 1024
"""So much is kept for nodes that are behind; a node that needs more fetches commands."""

_REMEMBER_S: Final = 5.0
"""As often at most what is heard of other journals is saved."""

_logger = logging.getLogger(__name__)


class StoredJournal:
    """Call `open` first, in a thread that may block.

    Args:
        make_storage: a log, which is always synced.

    Attributes:
        memory: what the node knows of other journals.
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
        self.memory = ClusterMemory(disk, directory)

    @property
    def record_number(self) -> int:
        """Of the newest record that no crash can take."""
        return self.storage.synced_sequence_number

    def open(self, last: int) -> None:
        """Brings back what was written, for a node that has commands up to `last`.

        Raises:
            UnknownFormatError: a newer Rucket wrote it.
        """
        self.memory.load()
        try:
            self._load(last)
        except (CorruptionError, EarlierStateError) as error:
            self._begin_anew(error)

    def _load(self, last: int) -> None:
        storage, journal = self.storage, self.journal
        storage.open()
        first = storage.first_sequence_number()
        journal.load(record for records in storage.replay(first - 1) for record in records)
        if journal.known_record_number:
            raise EarlierStateError(
                f"{self._directory} is an earlier state of this node's journal: the other nodes "
                f"know its record {journal.known_record_number}"
            )
        is_ahead = last > journal.sequence_number_at(journal.last_index) and journal.is_overtaken
        if journal.is_founded and journal.index_showing(last) is None and not is_ahead:
            raise CorruptionError(
                self._directory, f"the log, with {last} commands, isn't the one it had"
            )
        if not journal.incarnation:
            journal.begin(self._random.token_bytes(4).hex())

    def _begin_anew(self, error: OperatingError) -> None:
        """Goes on with a journal that is empty: under another name, for what this node has
        promised is lost with the old one.
        """
        incarnation = self._random.token_bytes(4).hex()
        kept = f"{self._directory}-damaged-{incarnation}"
        _logger.error(
            "%s. This node gets a new name in consensus, and the other nodes fill it again. Its "
            "old journal is kept in %s",
            error,
            kept,
        )
        self.storage.close()
        self.memory.save()  # first: without its journal this node looks as if it was new
        self._disk.make_directory(kept)
        for name in self._disk.list_directory(self._directory):
            self._disk.rename(f"{self._directory}/{name}", f"{kept}/{name}")
        self._disk.sync_directory(kept)
        self._disk.sync_directory(self._directory)
        self.journal, self.storage = Journal(), self._make_storage()
        self.storage.open()
        self.journal.begin(incarnation)

    async def write(self) -> None:
        """Makes durable what has changed."""
        if payloads := self.journal.take_unwritten():
            records = await once_there_is_room(self._tasks, lambda: self.storage.append(payloads))
            self.journal.written(records)

    async def let_go(self, applied: int, synced_sequence_number: int) -> None:
        """Lets go of what it needn't keep any more.

        Args:
            synced_sequence_number: the last command that is durable in the log of commands.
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

    # --- what is heard of other journals
    def hear_of(self, name: str, record_number: int) -> bool:
        """Takes note of how far another voter's journal goes; returns whether that is news."""
        votes = name in self.journal.members_at(self.journal.last_index)
        return votes and self.memory.hear(name, record_number)

    async def remember(self) -> NoReturn:
        """Saves what was heard of voters: this node may be started again when no other is left
        that knows it.
        """
        while True:
            await self._tasks.sleep(_REMEMBER_S)
            if self._has_news:
                try:
                    await self._tasks.run_blocking(self.memory.save)
                except OperatingError as error:
                    _logger.warning(
                        "the cluster's voters and journals can't be written to consensus.json: %s",
                        error,
                    )

    @property
    def _has_news(self) -> bool:
        return self.memory.is_unsaved and bool(self.journal.members_at(self.journal.last_index))

    def close(self) -> None:
        """Saves what was heard, and gives the files back."""
        if self._has_news:
            with suppress(OperatingError):
                self.memory.save()
        self.storage.close()

    async def end_as_earlier_state(self, own: str, known: int, node: str) -> NoReturn:
        """Has the node called `own` begin again without a vote, before it says anything to `node`,
        which knows of a record that this journal lacks.
        """
        record_number = self.record_number
        self.journal.outdate(known)
        await self.write()
        raise EarlierStateError(
            f"{own} was started with an earlier state of its data directory, from a copy or a "
            f"snapshot: its journal ends with record {record_number}, and {node} knows of record "
            f"{known}. It has lost commands that it confirmed, so it loses its vote, and the "
            "other nodes fill it again"
        )
