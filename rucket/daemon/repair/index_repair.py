"""Automatic repair of index damage that the scrubber finds.

::

    scrubber      finds damage ──────────────────────────────> FOUND
    maintenance   a rebuild is possible, a restart is safe ──> REQUESTED, all processes stop
    server        rebuilds the index beside the old one ─────> REBUILT, all processes start
    scrubber      checks the index at once: no damage ───────> the state file is removed
                                            damage again ────> FAILED

The state is stored in ``state/index-repair.json``. Only a complete check that finds no damage
clears FAILED, so damage that a rebuild cannot repair causes only a single restart.
"""

from __future__ import annotations

import enum
import logging
import posixpath
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.daemon.repair.metadata_recovery import SET_ASIDE_MAX, can_build_index
from rucket.datadir.damaged_metadata import list_set_aside, record_damage
from rucket.datadir.metadata_mode import uses_database
from rucket.model.errors import CorruptionError, OperatingError
from rucket.ports.cluster import UNREACHABLE
from rucket.ports.tasks import next_change_poll
from rucket.recovery.rebuild_index import RebuildOptions, rebuild_locked_index
from rucket.recovery.verify import no_progress
from rucket.store.checkpoints.files import list_checkpoints
from rucket.store.checkpoints.held_space import placeholder_bytes
from rucket.store.rebuilding import is_replayable_from
from rucket.store.small_documents import DocumentFormat
from rucket.store.space_budget import Purpose, SpaceBudget
from rucket.store.wal.reader import log_extent

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.cluster import ClusterView
    from rucket.ports.disk import Disk
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks

INDEX_REPAIR_FORMAT_VERSION: Final = 1
POLL_INTERVAL_S: Final = 1.0
STAGGER_S_MAX: Final = 5.0
"""Maximum random delay before a restart. The delay prevents several damaged nodes from restarting
at the same time.
"""
SOURCE_RETRY_S: Final = 600.0
"""How often to check whether a rebuild is possible. Each check reads the whole write-ahead log.
"""

_MANUAL_HINT: Final = "See “Automatic repair of the index” in integrity.md"

_logger = logging.getLogger(__name__)


class RepairState(enum.StrEnum):
    """The progress of a repair. The values are stored on disk."""

    FOUND = "found"
    REQUESTED = "requested"
    REBUILT = "rebuilt"
    FAILED = "failed"


_FORMAT: Final = DocumentFormat[RepairState](INDEX_REPAIR_FORMAT_VERSION, "state", str, RepairState)


class IndexRepair:
    """Repairs the index of a node. All methods block unless they are coroutines.

    Attributes:
        state: None if the index is not known to be damaged.
    """

    def __init__(self, directory: DataDirectory, disk: Disk, *, is_member: bool) -> None:
        self._directory, self._disk, self._is_member = directory, disk, is_member
        self.state = self._load()

    def _load(self) -> RepairState | None:
        try:
            return _FORMAT.read(self._disk, self._directory.index_repair)
        except FileNotFoundError:
            return None
        except OperatingError as error:
            _logger.warning("The state of the last index repair cannot be read: %s", error)
            return None

    def _store(self, state: RepairState) -> None:
        self._disk.make_directory(posixpath.dirname(self._directory.index_repair))
        _FORMAT.write(self._disk, self._directory.index_repair, state)
        self.state = state

    # --- the scrubber
    @property
    def needs_check(self) -> bool:
        """Whether the index has been rebuilt and has not been checked since."""
        return self.state is RepairState.REBUILT

    def report_damage(self) -> str:
        """Records that the index is damaged. Returns a sentence that describes the next step."""
        if uses_database(self._directory):
            return (
                "the rows are in the metadata database, so this node cannot rebuild them. Fail "
                "over to an intact standby, or restore a backup"
            )
        is_repeated = self.state in (RepairState.REBUILT, RepairState.FAILED)
        state = RepairState.FAILED if is_repeated else self.state or RepairState.FOUND
        try:
            if state is not self.state:
                self._store(state)
        except OperatingError as error:
            return f"the repair cannot be scheduled: {error}"
        if is_repeated:
            return (
                "an automatic rebuild did not repair the index and will not be attempted again. "
                f"{_MANUAL_HINT}"
            )
        return "the index will be rebuilt automatically"

    def report_clean(self) -> None:
        """Records that a complete check of the index has found no damage."""
        if self.state in (None, RepairState.REQUESTED):
            return
        with suppress(FileNotFoundError):
            self._disk.remove(self._directory.index_repair)
        self._disk.sync_directory(posixpath.dirname(self._directory.index_repair))
        self.state = None
        _logger.info("The index is repaired. The scrubber found no further damage.")

    # --- the maintenance process
    async def request_when_safe(
        self, tasks: Tasks, random: Random, view: Callable[[], Awaitable[ClusterView]] | None
    ) -> None:
        """Requests a rebuild once a restart is safe. The caller must then call
        `raise_if_requested`.

        Args:
            view: returns the state of the cluster. None on a single server.
        """
        reported = ""
        while self.state is not RepairState.REQUESTED:
            await next_change_poll(tasks, POLL_INTERVAL_S)
            if self.state is not RepairState.FOUND:
                continue
            try:
                blocker = await tasks.run_blocking(self._local_blocker)
                pause_s = SOURCE_RETRY_S
                if not blocker and view is not None:
                    await tasks.sleep(random.uniform(0.0, STAGGER_S_MAX))
                    blocker, pause_s = _cluster_blocker(await view()), 0.0
                if not blocker and self.state is RepairState.FOUND:
                    await tasks.run_blocking(self._store, RepairState.REQUESTED)
            except OperatingError as error:
                blocker, pause_s = str(error), STAGGER_S_MAX
            if blocker:
                if blocker != reported:
                    _logger.error("The damaged index cannot be rebuilt yet: %s", blocker)
                reported = blocker
                await tasks.sleep(pause_s)

    def _local_blocker(self) -> str:
        size_bytes = Path(self._directory.index).stat().st_size
        budget = SpaceBudget.measure(self._disk, posixpath.dirname(self._directory.index))
        held_bytes = placeholder_bytes(self._disk, self._directory.checkpoints)
        if not budget.allows(Purpose.RECOVERY, size_bytes - held_bytes):
            return f"the rebuild needs {size_bytes} bytes of free space in {self._directory.root}"
        if self._can_restore_from_peers() or can_build_index(self._directory, self._disk):
            return ""
        return f"the write-ahead log or the checkpoints are damaged too. {_MANUAL_HINT}"

    def _can_restore_from_peers(self) -> bool:
        """Whether this node's metadata can be replaced with a copy from its peers.

        Restoring from peers moves metadata aside twice, so it counts twice toward `SET_ASIDE_MAX`.
        """
        set_aside_count = len(list_set_aside(self._directory, self._disk))
        return self._is_member and set_aside_count + 2 <= SET_ASIDE_MAX

    def raise_if_requested(self) -> None:
        """If a rebuild is requested, ends the maintenance process with an error that makes the
        server stop all processes.

        Raises:
            CorruptionError: a rebuild is requested.
        """
        if self.state is RepairState.REQUESTED:
            detail = "the scrubber has found damage. The server restarts to rebuild the index"
            raise CorruptionError(self._directory.index, detail)

    # --- the server, while it has no child processes
    def rebuild_if_requested(self) -> bool:
        """Rebuilds the index if a rebuild was requested, and returns whether it was requested. If
        the rebuild fails, the old index is kept.

        Raises:
            StorageFullError, DeviceError: the new state cannot be stored.
        """
        if self.state is not RepairState.REQUESTED:
            return False
        self._store(RepairState.REBUILT)  # First, so that a rebuild that crashes is not repeated.
        _logger.warning("Rebuilding the damaged index from the write-ahead log.")
        try:
            position = self._rebuild()
        except OperatingError as error:
            if isinstance(error, CorruptionError) and self._can_restore_from_peers():
                _logger.warning(
                    "This node's metadata must be restored from the other nodes: %s", error
                )
                record_damage(self._directory, self._disk, includes_log=False)
            else:
                _logger.error("The index cannot be rebuilt: %s. %s", error, _MANUAL_HINT)  # noqa: TRY400
        else:
            _logger.warning("The index has been rebuilt up to record %d.", position)
        return True

    def report_replaced(self) -> None:
        """Records that the damaged index was moved aside, so a scheduled rebuild is unnecessary.

        Raises:
            StorageFullError, DeviceError: the new state cannot be stored.
        """
        if self.state is RepairState.FOUND:
            self._store(RepairState.REBUILT)

    def _rebuild(self) -> int:
        """Rebuilds the index from the oldest usable source, because a newer checkpoint may contain
        the same damage as the index.
        """
        directory, disk = self._directory, self._disk
        log = log_extent(disk, directory.log)
        choices = [RebuildOptions(from_log_only=True)]
        if log is not None:
            choices += [
                RebuildOptions(Path(checkpoint.path))
                for checkpoint in list_checkpoints(disk, directory.checkpoints)
                if is_replayable_from(checkpoint, log)
            ]
        for choice in choices[:-1]:
            with suppress(CorruptionError):
                return rebuild_locked_index(directory, choice, no_progress).position
        return rebuild_locked_index(directory, choices[-1], no_progress).position


def _cluster_blocker(view: ClusterView) -> str:
    voters = [member for member in view.members if member.is_voter]
    other_voters = [each for each in voters if each.name != view.node and each.role != UNREACHABLE]
    if view.leader and len(other_voters) * 2 > len(voters):
        return ""
    return "the cluster has no quorum without this node. Start the voters that are down"
