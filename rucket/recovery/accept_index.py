"""Accepts the index as authoritative after the log has lost records that the index has applied.

A new log starts immediately after the last applied record. Sequence numbers are never reused. If
later records are still readable, they are discarded and the new log starts after them. The old
segments are moved to ``wal-replaced/N/``.
"""

from __future__ import annotations

import posixpath
from contextlib import closing
from dataclasses import dataclass
from typing import TYPE_CHECKING

from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import CorruptionError, DataDirectoryError
from rucket.recovery.exclusive_access import offline
from rucket.recovery.report import Area, VerifyReport
from rucket.recovery.verify_index import IndexCheck
from rucket.runtime.system import SystemRandom
from rucket.state.rows import applied_position, put_applied_position
from rucket.store.checkpoints.retention import CheckpointManager
from rucket.store.index.replacement import finish_replacement
from rucket.store.index.sqlite_index import SqliteIndex, SqliteIndexReader
from rucket.store.small_documents import list_directory_or_empty
from rucket.store.wal.reader import log_extent
from rucket.store.wal.repair import create_empty_log, highest_readable_position
from rucket.store.wal.segment_files import segment_names, segment_number_of

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.ports.disk import Disk
    from rucket.ports.random import Random
    from rucket.recovery.report import Progress


@dataclass(frozen=True, slots=True)
class AcceptResult:
    """The effect of accepting the index.

    Attributes:
        position: the newest record that the index has applied.
        log_last: the newest log record before any gap or corruption, or None if there is none.
        log_damage: the reason why the rest of the log is unreadable.
        last_discarded: the newest readable record after `position`, or 0 if there is none. All
            records after `position` are discarded.
    """

    position: int
    log_last: int | None
    log_damage: str
    last_discarded: int
    segment_count: int

    @property
    def next_sequence_number(self) -> int:
        """The sequence number of the first record in the new log."""
        return max(self.position, self.last_discarded) + 1


def accept_index(
    data_dir: Path, sealing_key: bytes | None, progress: Progress, *, is_confirmed: bool
) -> AcceptResult:
    """Computes the effect of accepting the index, and applies it if `is_confirmed`. After a crash,
    calling this again completes the operation.

    Args:
        sealing_key: the configured 32-byte key, or None to use the key file.
        progress: receives the progress of the index check.

    Raises:
        ConfigurationError: the path is not a data directory, or a server is using it.
        CorruptionError: the index is corrupt.
        DataDirectoryError: the log contains every applied record, so there is nothing to repair.
        StorageFullError, DeviceError: a disk operation failed.
    """
    with offline(data_dir):
        disk = OsDisk()
        directory = DataDirectory(str(data_dir), disk)
        finish_replacement(disk, directory.index)
        key = sealing_key if sealing_key is not None else _read_sealing_key(directory)
        _refuse_damaged_index(directory, key, progress)
        earlier = _replaced_logs(disk, directory.replaced_logs)
        with closing(SqliteIndex(directory.index, disk)) as index:
            with index.snapshot() as snapshot:
                position, hlc = applied_position(snapshot)
            newest, newest_hlc = _newest_record(disk, [directory.log, *earlier])
            result = _plan(disk, directory, position, newest)
            if not is_confirmed:
                return result
            if newest > position:
                with index.transaction() as transaction:
                    put_applied_position(transaction, newest, max(hlc, newest_hlc))
            index.sync()
        replace_log(
            disk,
            directory.log,
            directory.replaced_logs,
            result.next_sequence_number,
            SystemRandom(),
        )
        with closing(SqliteIndexReader(directory.index)) as reader:
            CheckpointManager(disk, directory.checkpoints, reader).take()
        return result


def _read_sealing_key(directory: DataDirectory) -> bytes:
    try:
        return directory.read_sealing_key()
    except FileNotFoundError as error:
        raise DataDirectoryError(
            f"{error}: the index cannot be checked without the sealing key. Restore the sealing "
            "key file"
        ) from error


def _refuse_damaged_index(directory: DataDirectory, key: bytes, progress: Progress) -> None:
    report = VerifyReport(directory.index)
    with closing(SqliteIndexReader(directory.index)) as index:
        check = IndexCheck(key, report, progress)
        check.read(index)
    damaged = [each for each in report.problems if each.area is Area.INDEX]
    if not check.is_intact or damaged:
        detail = f"{damaged[0].what}: {damaged[0].detail}"
        raise CorruptionError(
            "the index",
            f"verification failed, so the index was not accepted: {detail}. Run `rucket verify` "
            "for details",
        )


def _newest_record(disk: Disk, directories: list[str]) -> tuple[int, int]:
    found = [highest_readable_position(disk, directory) for directory in directories]
    return max(number for number, _ in found), max(hlc for _, hlc in found)


def _plan(disk: Disk, directory: DataDirectory, position: int, newest: int) -> AcceptResult:
    log_last: int | None = None
    damage = ""
    try:
        extent = log_extent(disk, directory.log)
    except CorruptionError as error:
        damage = str(error)
    else:
        if extent is not None:
            log_last = extent.last_sequence_number
            if log_last >= position:
                raise DataDirectoryError(
                    "this repair is not needed, because the index is not ahead of the log. The "
                    f"index is at record {position}, and the log is at record {log_last}. Start "
                    "the server normally"
                )
    count = len(segment_names(disk, directory.log))
    return AcceptResult(position, log_last, damage, newest if newest > position else 0, count)


def _replaced_logs(disk: Disk, directory: str) -> list[str]:
    """Returns the log directories that were moved aside by earlier repairs."""
    names = list_directory_or_empty(disk, directory, layout.REPLACED_LOGS)
    return [posixpath.join(directory, name) for name in names]


def replace_log(
    disk: Disk, log: str, replaced_logs: str, first_sequence_number: int, random: Random
) -> None:
    """Moves all log segments aside and starts a new log. A crash between the two steps leaves the
    directory in a state in which the server refuses to start.
    """
    disk.make_directory(log)
    earlier = _replaced_logs(disk, replaced_logs)
    number = 1 + max((int(posixpath.basename(path)) for path in earlier), default=0)
    replaced = posixpath.join(replaced_logs, str(number))
    disk.make_directory(replaced)
    names = segment_names(disk, log)
    all_names = [*names, *(name for path in earlier for name in segment_names(disk, path))]
    segment_number = max(map(segment_number_of, all_names), default=0) + 1
    for name in names:
        disk.rename(posixpath.join(log, name), posixpath.join(replaced, name))
    disk.sync_directory(replaced)
    disk.sync_directory(log)
    create_empty_log(disk, log, first_sequence_number, segment_number, random)
