"""Sets aside the corrupt index or log of a cluster node so that it can be replaced.

A corrupt index is rebuilt from the log, and a corrupt log is restored from peers.

::

    node process   cannot read the metadata ─> confirms that a replacement is available
                                               (`rucket.daemon.repair.metadata_recovery`)
                                            ─> writes state/damage.json, and all processes stop
    server         moves the index, or also the log and checkpoints, to damaged-*/ and restarts

Nothing is set aside until a replacement is available. If a majority of nodes is damaged at once,
each node leaves its files untouched and waits, so its remaining data can still be repaired. A
standalone server refuses to start and prints the repair commands.
"""

from __future__ import annotations

import logging
import posixpath
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final

from rucket.cluster.log.consensus_state import record_lost_data
from rucket.model import layout
from rucket.model.errors import CorruptionError, CorruptRowError
from rucket.runtime.system import SystemRandom
from rucket.store.small_documents import DocumentFormat
from rucket.store.wal.repair import create_empty_log

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.disk import Disk

DAMAGE_REPORT_FORMAT_VERSION: Final = 1
_PREFIX: Final = "damaged-"

_logger = logging.getLogger(__name__)


class DamagedMetadataError(CorruptionError):
    """The write-ahead log or the index of a node cannot be opened."""


@contextmanager
def classify_metadata_damage(*, is_member: bool) -> Iterator[None]:
    """Reports corruption found while opening the log and the index as `DamagedMetadataError`.

    On a standalone server, the original error propagates unchanged.

    Raises:
        DamagedMetadataError: the log or the index of a cluster node is corrupt.
    """
    try:
        yield
    except CorruptionError as error:
        if not is_member:
            raise
        raise DamagedMetadataError(error.subject, error.detail) from error


@contextmanager
def classify_index_damage(path: str, *, is_member: bool) -> Iterator[None]:
    """Reports corruption in a running cluster node's index as `DamagedMetadataError`.

    Other errors propagate unchanged. For example, a corrupt response from a peer must not cause
    this node to replace its own index.

    Raises:
        DamagedMetadataError: the index of a cluster node is corrupt.
    """
    try:
        yield
    except CorruptionError as error:
        if is_member and (isinstance(error, CorruptRowError) or error.subject == path):
            raise DamagedMetadataError(error.subject, error.detail) from error
        raise


def list_set_aside(directory: DataDirectory, disk: Disk) -> dict[str, list[str]]:
    """Returns each existing ``damaged-*`` directory with the names of its entries."""
    paths = [
        posixpath.join(directory.root, name)
        for name in disk.list_directory(directory.root, layout.DATA_DIRECTORY)
        if name.startswith(_PREFIX)
    ]
    return {path: disk.list_directory(path, layout.METADATA) for path in paths}


def _decode(content: Any) -> tuple[str, bool]:
    directory_name = content["place"]
    if (
        not isinstance(directory_name, str)
        or not directory_name.startswith(_PREFIX)
        or "/" in directory_name
    ):
        raise ValueError("the name of the target directory is invalid")
    return directory_name, bool(content["has_log"])


_FORMAT: Final = DocumentFormat[tuple[str, bool]](
    DAMAGE_REPORT_FORMAT_VERSION,
    "damage",
    lambda note: {"place": note[0], "has_log": note[1]},
    _decode,
)


def record_damage(directory: DataDirectory, disk: Disk, *, includes_log: bool) -> None:
    """Asks the server to move the index to ``damaged-*/`` once all child processes have exited.

    With `includes_log`, the log and checkpoints are moved as well.

    Raises:
        StorageFullError, DeviceError: the request cannot be written.
    """
    disk.make_directory(posixpath.dirname(directory.damage_report))
    directory_name = f"{_PREFIX}{SystemRandom().token_bytes(4).hex()}"
    _FORMAT.write(disk, directory.damage_report, (directory_name, includes_log))


def set_damage_aside(directory: DataDirectory, disk: Disk) -> bool:
    """Moves aside the metadata that the node process has reported as corrupt, if any. After a
    crash, the next call completes the move.

    Returns:
        Whether any damage had been reported.

    Raises:
        OperatingError: a disk operation failed.
    """
    try:
        directory_name, includes_log = _FORMAT.read(disk, directory.damage_report)
    except FileNotFoundError:
        return False
    destination = posixpath.join(directory.root, directory_name)
    disk.make_directory(destination)
    moved = disk.list_directory(destination, layout.METADATA)
    paths = [posixpath.dirname(directory.index)]
    if includes_log:
        record_lost_data(disk, directory.raft_log)
        paths += [directory.checkpoints, directory.incoming_snapshot, directory.log]
    for path in paths:
        name = posixpath.basename(path)
        if name not in moved:
            with suppress(FileNotFoundError):
                disk.rename(path, posixpath.join(destination, name))
    disk.sync_directory(destination)
    if includes_log:
        create_empty_log(disk, directory.log, 1, 1, SystemRandom())
    disk.sync_directory(directory.root)
    disk.remove(directory.damage_report)
    disk.sync_directory(posixpath.dirname(directory.damage_report))
    _logger.warning("the damaged metadata was moved to %s", destination)
    return True
