"""``consensus.json``: what a node remembers of its cluster beside its own journal.

::

    a voter ── number of its newest durable record ──> the other voters ── the highest heard ──> all
        └── comes back with a lower one: that is an earlier state of its data directory

A vote is worth the memory behind it: a voter that has forgotten what it confirmed would help to
elect one that never had it. So a greeting says what the others have heard of each voter, and the
one that has less finds out before it can say anything else. All numbers are of durable records: no
crash makes a node take itself for an earlier state.

That there is such a file means that this node has had data of a cluster, whatever has become of it:
it may be filled by others, and founds nothing. So it lies beside the journal's directory, and goes
only when the node leaves its cluster.
"""

from __future__ import annotations

import posixpath
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import CorruptionError, OperatingError
from rucket.store.small_documents import DocumentFormat, read_small_file

if TYPE_CHECKING:
    from collections.abc import Collection

    from rucket.ports.disk import Disk

REGION_MEMORY_FORMAT_VERSION: Final = 1


def _interpret(fields: Any) -> dict[str, int]:
    if not isinstance(fields, dict):
        raise TypeError("journals have names")
    return {str(name): int(number) for name, number in fields.items()}


_FORMAT: Final = DocumentFormat(REGION_MEMORY_FORMAT_VERSION, "journals", dict, _interpret)


class BeginsAgainError(OperatingError):
    """The process of this node ends, and its next start goes on with what was put down for it."""


class EarlierStateError(BeginsAgainError):
    """This node was started with an earlier state of its data directory."""


class ClusterMemory:
    """The file, and what will be in it.

    Attributes:
        had_data: whether this node has ever had data of a cluster.
    """

    def __init__(self, disk: Disk, journal: str) -> None:
        self._disk, self._path = disk, _path_beside(journal)
        self._records: dict[str, int] = {}
        self.had_data = self.is_unsaved = False

    def hear(self, name: str, record_number: int) -> bool:
        """Takes note of the newest durable record in a voter's journal, as it or another one says;
        returns whether that is new.
        """
        is_new = record_number > self._records.get(name, 0)
        if is_new:
            self._records[name] = record_number
            self.is_unsaved = True
        return is_new

    def of(self, voters: Collection[str]) -> tuple[tuple[str, int], ...]:
        """The highest number heard of each of these; the others are forgotten. Of all, where there
        are none: a node that has lost its journal doesn't know the voters.
        """
        if voters and not self._records.keys() <= set(voters):
            self._records = {name: self._records[name] for name in voters if name in self._records}
        return tuple(sorted(self._records.items()))

    # --- the disk; all of it blocks
    def load(self) -> None:
        """Brings back what was saved. What can't be read is no reason to stop: others know it too.

        Raises:
            UnknownFormatError: a newer Rucket wrote it.
            DeviceError: it can't be read.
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
        """Durable when this returns.

        Raises:
            StorageFullError, DeviceError: it can't be written; what was there still is.
        """
        self.is_unsaved = False
        try:
            _FORMAT.write(self._disk, self._path, self._records)
        except OperatingError:
            self.is_unsaved = True
            raise
        self.had_data = True


def _path_beside(journal: str) -> str:
    return f"{journal}.json"


def forget_cluster(disk: Disk, journal: str) -> None:
    """Has a node that leaves its cluster be like one that never had one. Durable when this returns.

    Raises:
        DeviceError: the disk refuses.
    """
    path = _path_beside(journal)
    with suppress(FileNotFoundError):
        disk.remove(path)
    disk.sync_directory(posixpath.dirname(path))


def note_lost_data(disk: Disk, journal: str) -> None:
    """Notes that this node has had data of a cluster, before that is set aside. Durable when this
    returns.

    Raises:
        StorageFullError, DeviceError: it can't be written.
    """
    memory = ClusterMemory(disk, journal)
    memory.load()
    if not memory.had_data:
        memory.save()
