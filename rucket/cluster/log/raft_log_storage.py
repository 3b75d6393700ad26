"""The persistent storage of a node's Raft log.

Raft is safe only if voters keep their state. A Raft log is therefore moved aside if it is corrupt
or lacks records that other nodes have already seen. The node continues with an empty Raft log under
a new consensus name, so Raft treats it as a different node.
"""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.cluster.consensus.raft_log import RaftLog
from rucket.cluster.log.consensus_state import ConsensusState, RolledBackStateError
from rucket.cluster.log.disk_speed import DiskSpeed
from rucket.cluster.log.full_disk import retry_while_disk_full
from rucket.model import layout
from rucket.model.algorithms.cache_scale import CACHE_SCALE
from rucket.model.errors import CorruptionError, OperatingError
from rucket.store.space_budget import SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.clock import Clock
    from rucket.ports.disk import Disk
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks
    from rucket.store.wal.wal import Wal

RAFT_LOG_SIZE_BYTES_MAX: Final = 64 * 1024 * 1024
"""The amount of Raft log that is retained for lagging nodes. Older commands are fetched from the
WAL.
"""

_SMALL_DISK_SIZE_BYTES_MIN: Final = 16 * 1024 * 1024
"""Small disks and small caches retain less Raft log, but always two summary records."""

_PERSIST_INTERVAL_S: Final = 5.0
"""The minimum interval between saves of ``consensus.json``, which tracks each voter's progress."""

_logger = logging.getLogger(__name__)


class RaftLogStorage:
    """The Raft log and its storage. Call `open` first, in a thread that may block.

    Args:
        create_storage: Creates a log that syncs every write.

    Attributes:
        consensus_state: The record numbers that this node has seen from other voters.
        speed: How long the latest writes took.
    """

    def __init__(
        self,
        disk: Disk,
        directory: str,
        create_storage: Callable[[], Wal],
        tasks: Tasks,
        random: Random,
        clock: Clock,
    ) -> None:
        self._disk, self._directory, self._create_storage = disk, directory, create_storage
        self._tasks, self._random, self._clock = tasks, random, clock
        self._size_bytes_max = RAFT_LOG_SIZE_BYTES_MAX
        self.speed = DiskSpeed()
        self.raft_log, self.storage = RaftLog(), create_storage()
        self.consensus_state = ConsensusState(disk, directory)

    @property
    def record_number(self) -> int:
        """The number of the newest durable record."""
        return self.storage.synced_sequence_number

    def open(self, last: int) -> None:
        """Loads the Raft log. `last` is the sequence number of the last command in the WAL.

        Raises:
            UnknownFormatError: A newer release wrote the Raft log.
        """
        self.consensus_state.load()
        try:
            self._load(last)
        except (CorruptionError, RolledBackStateError) as error:
            self._quarantine_and_reset(error)
        memory_bytes = CACHE_SCALE.of(RAFT_LOG_SIZE_BYTES_MAX)  # The entries stay in memory.
        share_bytes = 2 * SpaceBudget.measure(self._disk, self._directory).working_bytes
        self._size_bytes_max = min(
            RAFT_LOG_SIZE_BYTES_MAX, max(min(share_bytes, memory_bytes), _SMALL_DISK_SIZE_BYTES_MIN)
        )

    def _load(self, last: int) -> None:
        storage, raft_log = self.storage, self.raft_log
        storage.open()
        first = storage.first_sequence_number()
        raft_log.load(record for records in storage.replay(first - 1) for record in records)
        if raft_log.known_record_number:
            raise RolledBackStateError(
                f"{self._directory} is an outdated copy of this node's Raft log. The other nodes "
                f"have already seen record {raft_log.known_record_number}, which this copy does "
                "not contain"
            )
        is_ahead = (
            last > raft_log.sequence_number_at(raft_log.last_index) and raft_log.is_behind_wal
        )
        if raft_log.is_bootstrapped and raft_log.index_containing(last) is None and not is_ahead:
            raise CorruptionError(
                self._directory,
                f"this Raft log does not match the write-ahead log, which has {last} commands",
            )
        if not raft_log.incarnation:
            raft_log.initialize(self._random.token_bytes(4).hex())

    def _quarantine_and_reset(self, error: OperatingError) -> None:
        """Moves the Raft log aside and starts an empty one.

        The node gets a new consensus name, because its votes and acknowledgements are lost.
        """
        incarnation = self._random.token_bytes(4).hex()
        quarantine_path = f"{self._directory}-damaged-{incarnation}"
        _logger.error(
            "%s. This node will rejoin with a new Raft identity and catch up from the other "
            "nodes. Its old Raft log is kept in %s",
            error,
            quarantine_path,
        )
        self.storage.close()
        self.consensus_state.save()  # Save first, or a node without a Raft log would look new.
        self._disk.make_directory(quarantine_path)
        for name in self._disk.list_directory(self._directory, layout.LOG):
            self._disk.rename(f"{self._directory}/{name}", f"{quarantine_path}/{name}")
        self._disk.sync_directory(quarantine_path)
        self._disk.sync_directory(self._directory)
        self.raft_log, self.storage = RaftLog(), self._create_storage()
        self.storage.open()
        self.raft_log.initialize(incarnation)

    async def write(self) -> None:
        """Makes the pending changes durable."""
        if payloads := self.raft_log.take_unwritten():
            started_s = self._clock.monotonic_s()
            records = await retry_while_disk_full(
                self._tasks, lambda: self.storage.append(payloads)
            )
            ended_s = self._clock.monotonic_s()
            self.speed.samples.append((ended_s, ended_s - started_s))
            self.raft_log.record_written(records)

    async def compact(self, applied: int, synced_sequence_number: int) -> None:
        """Compacts the Raft log if it exceeds the size limit.

        Args:
            synced_sequence_number: The last command that is durable in the WAL.
        """
        raft_log = self.raft_log
        if raft_log.size_bytes <= self._size_bytes_max:
            return
        durable = raft_log.index_containing(synced_sequence_number)
        if durable is None:
            return
        record_number = raft_log.compact_before(
            min(durable, applied, raft_log.compaction_index(self._size_bytes_max // 2))
        )
        if record_number is not None:
            await self.write()
            await self._tasks.run_blocking(self.storage.discard_before, record_number)

    # --- Record numbers of other voters
    def record_position(self, name: str, record_number: int) -> bool:
        """Stores the number of another voter's latest record, and returns whether it increased."""
        is_voter = name in self.raft_log.members_at(self.raft_log.last_index)
        return is_voter and self.consensus_state.observe(name, record_number)

    async def save_periodically(self) -> NoReturn:
        """Periodically saves the number of the latest Raft log record seen from every other voter.

        After a restart, this node may be the only node that knows these numbers.
        """
        while True:
            await self._tasks.sleep(_PERSIST_INTERVAL_S)
            if self._has_changes:
                try:
                    await self._tasks.run_blocking(self.consensus_state.save)
                except (OperatingError, FileNotFoundError) as error:  # The disk may be unmounted.
                    _logger.warning(
                        "cannot save the last known Raft log position of each voter in "
                        "consensus.json: %s",
                        error,
                    )

    @property
    def _has_changes(self) -> bool:
        return self.consensus_state.is_unsaved and bool(
            self.raft_log.members_at(self.raft_log.last_index)
        )

    def close(self) -> None:
        """Saves any changes to ``consensus.json`` and closes the files."""
        if self._has_changes:
            with suppress(OperatingError, FileNotFoundError):
                self.consensus_state.save()
        self.storage.close()

    async def restart_after_rollback(
        self, local_name: str, known_record_number: int, node: str
    ) -> NoReturn:
        """Records that the Raft log was rolled back, and restarts this node as a non-voter.

        `local_name` is the name of this node. `node` is the peer that has seen a record that the
        Raft log lacks. No further messages may be sent to that peer.
        """
        record_number = self.record_number
        self.raft_log.mark_rolled_back(known_record_number)
        await self.write()
        raise RolledBackStateError(
            f"node {local_name} was started from an outdated copy or snapshot of its data "
            f"directory. Its Raft log ends with record {record_number}, but node {node} has seen "
            f"record {known_record_number}. Because acknowledged records are missing, node "
            f"{local_name} will rejoin as a non-voter and catch up from the other nodes"
        )
