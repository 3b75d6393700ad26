"""Repairs a write-ahead log in which acknowledged records are unreadable.

::

    wal/                       wal-repaired/ (new)             wal-replaced/N/
    damaged  ── read ──>       written, synced
             ── renamed ─────────────────────────────────────> damaged, untouched
    new      <── renamed ──    new

Nothing is deleted, because the old segments are kept in ``wal-replaced``. No log exists between the
two renames. The server refuses to start in that state (`rucket.datadir.data_directory`), and
running the command again completes the repair.

On a single server, fillers take the place of the lost records (`rucket.recovery.lost_records`).
"""

from __future__ import annotations

import posixpath
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from rucket.datadir.cluster_membership import is_cluster_node
from rucket.datadir.data_directory import DataDirectory
from rucket.model import layout
from rucket.model.errors import CorruptionError, DataDirectoryError, UnknownFormatError
from rucket.recovery.lost_records import filler_batches
from rucket.state.rows import applied_position
from rucket.store.checkpoints.files import list_checkpoints
from rucket.store.checkpoints.held_space import release_placeholders
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.wal.reader import check_log
from rucket.store.wal.repair import (
    FoundFrame,
    SalvagePlan,
    find_frames,
    first_header,
    highest_readable_position,
    plan_salvage,
    reread_frames,
    write_log,
)
from rucket.store.wal.segment_files import segment_names, segment_number_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.ports.disk import Disk
    from rucket.ports.log import LogEntry
    from rucket.ports.random import Random

_COMPLETE = "COMPLETE"


@dataclass(frozen=True, slots=True)
class LogRepair:
    """The plan or the result of a repair.

    Attributes:
        problems: the corruption found, as pairs of segment and detail.
        applied: the last record that the index has applied, or None if the index is unreadable.
        salvage: which records are kept and which are lost. None if there is nothing to repair.
        replaced: the destination of the old segments, relative to the data directory.
    """

    problems: list[tuple[str, str]]
    applied: int | None
    index_problem: str = ""
    salvage: SalvagePlan | None = None
    discarded: list[LogEntry] = field(default_factory=list)
    replaced: str = ""


class LogRepairer:
    """Repairs the log of a data directory that the caller has locked. All methods block."""

    def __init__(self, disk: Disk, data_dir: str, random: Random, segment_size_bytes: int) -> None:
        self._disk = disk
        self._data_dir = data_dir
        self._directory = DataDirectory(data_dir, disk)
        self._random = random
        self._segment_size_bytes = segment_size_bytes

    def plan(self) -> LogRepair:
        """Finds the corruption and plans the repair without changing anything."""
        applied, _, index_problem = self._applied_position()
        if self._is_interrupted():
            return LogRepair(
                [("wal", "a repair was interrupted before the new log was in place")],
                applied,
                index_problem,
                self._salvage_of(self._directory.repaired_log, applied),
                replaced=self._replaced_path(self._replaced_count()),
            )
        problems = check_log(self._disk, self._directory.log).problems
        frames = find_frames(self._disk, self._directory.log)
        salvage = plan_salvage(frames, applied)
        if not problems and not salvage.discarded and not self._is_behind(frames, applied):
            return LogRepair([], applied, index_problem)
        discarded = [
            entry
            for frame in reread_frames(self._disk, self._directory.log, salvage.discarded)
            for entry in frame.entries
        ]
        return LogRepair(
            problems,
            applied,
            index_problem,
            salvage,
            discarded,
            self._replaced_path(self._replaced_count() + 1),
        )

    def execute(self, repair: LogRepair) -> None:
        """Executes the repair that `plan` returned, or completes an interrupted repair.

        Raises:
            StorageFullError, DeviceError: a disk operation failed. Either the old log is still in
                place, or running the command again completes the repair.
        """
        log, repaired = self._directory.log, self._directory.repaired_log
        assert repair.salvage is not None
        replaced = posixpath.join(self._data_dir, repair.replaced)
        if not self._is_interrupted():
            self._disk.make_directory(log)  # the whole directory may be missing
            release_placeholders(self._disk, self._directory.checkpoints)
            self._write(repair.salvage)
            self._disk.make_directory(posixpath.dirname(replaced))
            self._disk.rename(log, replaced)
            self._disk.sync_directory(posixpath.dirname(replaced))
            self._disk.sync_directory(self._data_dir)
        self._disk.rename(repaired, log)
        self._disk.sync_directory(self._data_dir)
        self._disk.remove(posixpath.join(log, _COMPLETE))

    def _write(self, salvage: SalvagePlan) -> None:
        log, repaired = self._directory.log, self._directory.repaired_log
        self._disk.make_directory(repaired)
        marker = posixpath.join(repaired, _COMPLETE)
        if _COMPLETE in self._disk.list_directory(repaired, layout.LOG):
            self._disk.remove(marker)
        number = max(map(segment_number_of, segment_names(self._disk, log)), default=0) + 1

        def batches() -> Iterator[tuple[LogEntry, ...]]:
            for frame in reread_frames(self._disk, log, salvage.kept):
                yield frame.entries
            yield from self._fillers(salvage.last_sequence_number)

        write_log(
            self._disk,
            repaired,
            batches(),
            first_header(salvage, number, self._random),
            self._random,
            self._segment_size_bytes,
        )
        self._disk.create(marker).close()
        self._disk.sync_directory(repaired)
        self._disk.sync_directory(self._data_dir)

    def _fillers(self, kept: int) -> Iterator[tuple[LogEntry, ...]]:
        """Yields batches that continue the log from record `kept` to its former end."""
        disk, directory = self._disk, self._directory
        # A newer checkpoint contains lost records. The server must keep refusing to start, until
        # `accept-index` continues after that checkpoint and skips the old sequence numbers.
        if is_cluster_node(directory, disk) or any(
            each.position > kept for each in list_checkpoints(disk, directory.checkpoints)
        ):
            return
        last, hlc = highest_readable_position(disk, directory.log)
        hlc = max(hlc, self._applied_position()[1])
        yield from filler_batches(kept, last, hlc, self._random)

    def _is_interrupted(self) -> bool:
        names = self._disk.list_directory(self._data_dir, layout.DATA_DIRECTORY)
        log, repaired = map(posixpath.basename, (self._directory.log, self._directory.repaired_log))
        if log in names or repaired not in names:
            return False
        return _COMPLETE in self._disk.list_directory(self._directory.repaired_log, layout.LOG)

    def _salvage_of(self, directory: str, applied: int | None) -> SalvagePlan:
        return plan_salvage(find_frames(self._disk, directory), applied)

    def _is_behind(self, frames: list[FoundFrame], applied: int | None) -> bool:
        """Whether the index has applied records that are entirely missing from the log."""
        last = frames[-1].last_sequence_number if frames else 0
        return applied is not None and applied > last

    def _replaced_path(self, number: int) -> str:
        return f"{posixpath.basename(self._directory.replaced_logs)}/{number}"

    def _replaced_count(self) -> int:
        """Returns the number of replaced logs. Their directories are numbered from 1."""
        names = list_directory_or_empty(
            self._disk, self._directory.replaced_logs, layout.REPLACED_LOGS
        )
        return max(map(int, names), default=0)

    def _applied_position(self) -> tuple[int | None, int, str]:
        """Returns the index's last record and its timestamp, or why the index is unreadable."""
        try:
            index = SqliteIndexReader(self._directory.index, is_read_only=True)
        except (CorruptionError, DataDirectoryError, UnknownFormatError) as error:
            return None, 0, str(error)
        try:
            with index.snapshot() as snapshot:
                return *applied_position(snapshot), ""
        except CorruptionError as error:
            return None, 0, str(error)
        finally:
            index.close()
