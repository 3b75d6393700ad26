"""The startup check for ``storage.wal.recovery = "full"``.

The check reads the whole log and every index row, and verifies that they are consistent. It changes
nothing. By contrast, light recovery reads only the newest segment and the records that the index
has not applied.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import TYPE_CHECKING, Final

from rucket.model.errors import CorruptionError, DataDirectoryError
from rucket.recovery.report import VerifyReport
from rucket.recovery.verify import no_progress
from rucket.recovery.verify_index import IndexCheck
from rucket.state.commands import decode_command
from rucket.state.outcomes import RecentOutcomes
from rucket.state.rows import applied_position
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.wal.reader import check_log, read_segments

if TYPE_CHECKING:
    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.disk import Disk
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry

_RECORDS_COMPARED_MAX: Final = 1000
"""Maximum number of records to compare. This must be less than the number of command results that
the index retains.
"""

_logger = logging.getLogger(__name__)


def run_full_check(disk: Disk, directory: DataDirectory, sealing_key: bytes) -> None:
    """Verifies the log and the index, but not the blobs. Blocks without a time limit.

    Raises:
        CorruptionError: the log or the index is corrupt, or they belong to different stores. Every
            problem found is also logged.
    """
    log = check_log(disk, directory.log)
    problems = [(f"wal/{subject}", detail) for subject, detail in log.problems]
    try:
        index = SqliteIndexReader(directory.index)
    except DataDirectoryError:
        index = None  # startup creates the index and replays the log into it
    row_count = 0
    if index is not None:
        try:
            report = VerifyReport(directory.index)
            IndexCheck(sealing_key, report, no_progress).read(index)
            row_count = report.figures["index"]["rows"]
            problems += [(problem.what, problem.detail) for problem in report.problems]
            with index.snapshot() as snapshot:
                problems += _compare(disk, directory, snapshot)
        finally:
            index.close()
    _logger.info("read %d log records and %d index rows", log.record_count, row_count)
    for subject, detail in problems:
        _logger.error("%s: %s", subject, detail)
    if problems:
        subject, detail = problems[0]
        more = f" (and {len(problems) - 1} more)" if len(problems) > 1 else ""
        raise CorruptionError(
            subject, f"{detail}{more}. Run `rucket verify` for repair instructions"
        )


def _compare(disk: Disk, directory: DataDirectory, snapshot: Snapshot) -> list[tuple[str, str]]:
    """Compares the newest log records with the index.

    If the index claims to have applied a record, it must hold the result of that record's command.
    """
    applied, _ = applied_position(snapshot)
    entries: deque[LogEntry] = deque(maxlen=_RECORDS_COMPARED_MAX)
    for reading in read_segments(disk, directory.log):
        for _, frame in reading.frames:
            entries.extend(e for e in frame.entries if e.sequence_number <= applied)
    recent = RecentOutcomes(snapshot)
    return [
        (
            "the index",
            f"the index has applied log record {applied}, but not record {entry.sequence_number}",
        )
        for entry in entries
        if entry.sequence_number > applied - _RECORDS_COMPARED_MAX
        and recent.get(decode_command(entry.payload).commit_id) is None
    ]
