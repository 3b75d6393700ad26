"""Manages ``consensus.json``, which is used to detect voters restored to an earlier state.

A voter that has lost an acknowledged entry could help to elect a leader that lacks the entry. Each
voter therefore reports the number of its newest durable Raft log record, and each handshake carries
the highest number seen from every voter. A voter that returns with a lower number detects the
rollback before sending any other message. Only durable records are reported, so a crash is never
mistaken for a rollback.

The existence of the file also shows that this node has held cluster data, even if that data is
lost. Such a node may recover from other nodes, but never bootstraps a cluster. The file is
therefore stored next to the Raft log's directory rather than inside it, and is removed only when
the node leaves the cluster.
"""

from __future__ import annotations

import posixpath
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from rucket.cluster.log.awaited_nodes import AwaitedNodes
from rucket.model.errors import CorruptionError, OperatingError
from rucket.store.small_documents import DocumentFormat, read_small_file

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.disk import Disk

CONSENSUS_STATE_FORMAT_VERSION: Final = 1


def _parse(fields: Any) -> dict[str, int]:
    if not isinstance(fields, dict):
        raise TypeError('the "journals" field must be a JSON object')
    return {str(name): int(number) for name, number in fields.items()}


_FORMAT: Final = DocumentFormat(CONSENSUS_STATE_FORMAT_VERSION, "journals", dict, _parse)


class RestartRequiredError(OperatingError):
    """Raised when the process must restart and resume from its saved state."""


class RolledBackStateError(RestartRequiredError):
    """Raised when this node is started from an outdated copy of its data directory."""


class ConsensusState:
    """The contents of ``consensus.json``, including unsaved changes.

    Attributes:
        had_data: Whether this node has ever held cluster data.
    """

    def __init__(self, disk: Disk, raft_log_directory: str) -> None:
        self._disk, self._path = disk, _state_path(raft_log_directory)
        self._records: dict[str, int] = {}
        self.had_data = self.is_unsaved = False

    def observe(self, name: str, record_number: int) -> bool:
        """Stores the number of a voter's newest durable record, and returns whether it increased.

        The report may come from the voter itself or from another node.
        """
        is_new = record_number > self._records.get(name, 0)
        if is_new:
            self._records[name] = record_number
            self.is_unsaved = True
        return is_new

    def record_numbers(self, voters: Collection[str]) -> tuple[tuple[str, int], ...]:
        """Returns the highest record number seen from each voter.

        Entries for nodes that are not voters are discarded.

        If `voters` is empty, all numbers are returned, because a node that has lost its Raft log
        does not know the voters.
        """
        if voters and not self._records.keys() <= set(voters):
            self._records = {name: self._records[name] for name in voters if name in self._records}
        return tuple(sorted(self._records.items()))

    # --- Persistence. These methods block.
    def load(self) -> None:
        """Loads the file. Corrupt content is ignored, because other nodes have the same data.

        Raises:
            UnknownFormatError: A newer release wrote the file.
            DeviceError: The file cannot be read.
        """
        try:
            text = read_small_file(self._disk, self._path)
        except FileNotFoundError:
            return
        self.had_data = True
        try:
            self._records = _FORMAT.decode(text, self._path)
        except CorruptionError:
            self._records = {}

    def save(self) -> None:
        """Writes the file durably.

        Raises:
            StorageFullError, DeviceError: The write failed. The previous content is intact.
        """
        self.is_unsaved = False
        try:
            _FORMAT.write(self._disk, self._path, self._records)
        except OperatingError:
            self.is_unsaved = True
            raise
        self.had_data = True


def _state_path(raft_log_directory: str) -> str:
    return f"{raft_log_directory}.json"


def has_consensus_state(disk: Disk, raft_log_directory: str) -> bool:
    """Returns whether the file exists, which shows that this node has held cluster data."""
    try:
        disk.modified_ms(_state_path(raft_log_directory))
    except FileNotFoundError:
        return False
    return True


def forget_cluster(disk: Disk, raft_log_directory: str) -> None:
    """Durably removes the file, so that a node that leaves its cluster looks like a new node.

    Raises:
        DeviceError: The file cannot be removed.
    """
    AwaitedNodes(disk, raft_log_directory).remove()
    path = _state_path(raft_log_directory)
    with suppress(FileNotFoundError):
        disk.remove(path)
    disk.sync_directory(posixpath.dirname(path))


def record_lost_data(disk: Disk, raft_log_directory: str) -> None:
    """Durably records that this node has held cluster data, before that data is moved aside.

    Raises:
        StorageFullError, DeviceError: The file cannot be written.
    """
    state = ConsensusState(disk, raft_log_directory)
    state.load()
    if not state.had_data:
        state.save()
