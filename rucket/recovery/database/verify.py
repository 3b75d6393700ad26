"""Verifies the rows in the metadata database, and the blobs of one stopped node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.database.binding import read_binding
from rucket.database.completeness import require_complete
from rucket.database.reads.remote_reader import RemoteIndexReader
from rucket.database.rollback_detection import CheckedReader
from rucket.recovery.report import Area, VerifyReport
from rucket.recovery.verify import CLUSTER_REPAIRS, check_devices, check_small_files
from rucket.recovery.verify_index import IndexCheck

if TYPE_CHECKING:
    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.database import DatabaseReader
    from rucket.recovery.report import Progress

_REPAIRS: Final = CLUSTER_REPAIRS | {
    Area.INDEX: "Index: restore the database from a backup, or restore a cluster backup."
}


def verify_with_database(
    directory: DataDirectory,
    database: DatabaseReader,
    sealing_key: bytes | None,
    progress: Progress,
) -> VerifyReport:
    """Verifies a data directory that the caller has locked.

    Raises:
        DatabaseUnavailableError: The database is unreachable, incomplete or outdated.
    """
    report = VerifyReport(directory.root)
    bound = read_binding(directory.disk, directory.database_binding)
    checked = CheckedReader(database, lambda: bound)
    require_complete(checked)
    index = IndexCheck(check_small_files(directory, sealing_key, report), report, progress)
    index.read_rows(RemoteIndexReader(checked))
    check_devices(directory, index, report, progress, has_index=True)
    report.notes.append(
        "the rows were read from the database, so blobs that were written after this node stopped "
        "count as missing. The log and the node's copy of the small tables were not checked"
    )
    areas = {problem.area for problem in report.problems}
    report.repairs += [repair for area, repair in _REPAIRS.items() if area in areas]
    return report
