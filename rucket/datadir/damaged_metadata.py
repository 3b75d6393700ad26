"""Sets aside the corrupt index or log of a cluster node so that it can be replaced.

A corrupt index is rebuilt from the log, and a corrupt log is restored from peers.

::

    node process   cannot read the metadata ─> confirms that a replacement is available
                                               (`rucket.daemon.metadata_recovery`)
                                            ─> writes state/damage.json, and all processes stop
    server         moves the index, or also the log and checkpoints, to damaged-*/ and restarts

Nothing is set aside until a replacement is available. If a majority of nodes is damaged at once,
each node waits unchanged, so its remaining data can still be repaired. A standalone server refuses
to start and prints the repair commands.
"""

from __future__ import annotations

import logging
import posixpath
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, Final

from rucket.cluster.log.consensus_state import note_lost_data
from rucket.model.errors import CorruptionError, CorruptRowError
from rucket.runtime.system import SystemRandom
from rucket.store.small_documents import DocumentFormat
from rucket.store.wal.repair import begin_log

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.disk import Disk

DAMAGE_NOTE_FORMAT_VERSION: Final = 1
_PREFIX: Final = "damaged-"

_logger = logging.getLogger(__name__)


class DamagedMetadataError(CorruptionError):
    """The write-ahead log or the index of a node cannot be opened."""


@contextmanager
def finding_damage(*, is_member: bool) -> Iterator[None]:
    """Classifies corruption found while opening the log and the index.

    Raises:
        DamagedMetadataError: the log or the index of a cluster node is corrupt.
    """
    try:
        yield
    except CorruptionError as error:
        if not is_member:
            raise
        raise DamagedMetadataError(error.what, error.detail) from error


@contextmanager
def finding_damaged_index(path: str, *, is_member: bool) -> Iterator[None]:
    """Classifies index corruption found while the node is running. Corrupt responses from peers are
    not a reason to set anything aside.

    Raises:
        DamagedMetadataError: the index of a cluster node is corrupt.
    """
    try:
        yield
    except CorruptionError as error:
        if is_member and (isinstance(error, CorruptRowError) or error.what == path):
            raise DamagedMetadataError(error.what, error.detail) from error
        raise


def set_aside_before(directory: DataDirectory, disk: Disk) -> dict[str, list[str]]:
    """Returns each existing ``damaged-*`` directory with the names of its entries."""
    places = [
        posixpath.join(directory.root, name)
        for name in disk.list_directory(directory.root)
        if name.startswith(_PREFIX)
    ]
    return {place: disk.list_directory(place) for place in places}


def _interpret(content: Any) -> tuple[str, bool]:
    place = content["place"]
    if not isinstance(place, str) or not place.startswith(_PREFIX) or "/" in place:
        raise ValueError("the name of the target directory is invalid")
    return place, bool(content["has_log"])


_FORMAT: Final = DocumentFormat[tuple[str, bool]](
    DAMAGE_NOTE_FORMAT_VERSION,
    "damage",
    lambda note: {"place": note[0], "has_log": note[1]},
    _interpret,
)


def note_damage(directory: DataDirectory, disk: Disk, *, has_log: bool) -> None:
    """Requests that the server set the index aside after its processes exit. With `has_log`, the
    log and checkpoints are set aside as well.

    Raises:
        StorageFullError, DeviceError: the request cannot be written.
    """
    disk.make_directory(posixpath.dirname(directory.damage_note))
    place = f"{_PREFIX}{SystemRandom().token_bytes(4).hex()}"
    _FORMAT.write(disk, directory.damage_note, (place, has_log))


def set_damage_aside(directory: DataDirectory, disk: Disk) -> bool:
    """Moves aside the metadata that the node process has reported as corrupt, if any. After a
    crash, the next call completes the move.

    Returns:
        Whether any damage had been reported.

    Raises:
        OperatingError: a disk operation failed.
    """
    try:
        place, has_log = _FORMAT.read(disk, directory.damage_note)
    except FileNotFoundError:
        return False
    kept = posixpath.join(directory.root, place)
    disk.make_directory(kept)
    moved = disk.list_directory(kept)
    paths = [posixpath.dirname(directory.index)]
    if has_log:
        note_lost_data(disk, directory.journal)
        paths += [directory.checkpoints, directory.seed, directory.log]
    for path in paths:
        name = posixpath.basename(path)
        if name not in moved:
            with suppress(FileNotFoundError):
                disk.rename(path, posixpath.join(kept, name))
    disk.sync_directory(kept)
    if has_log:
        begin_log(disk, directory.log, 1, 1, SystemRandom())
    disk.sync_directory(directory.root)
    disk.remove(directory.damage_note)
    disk.sync_directory(posixpath.dirname(directory.damage_note))
    _logger.warning("the damaged metadata was moved to %s", kept)
    return True
