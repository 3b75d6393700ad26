"""Damaged index or log of a cluster's node: the index is built again from the log, and a damaged
log is filled by other nodes.

::

    node process   can't read them ─> a source to make them again is there
                                      (`rucket.daemon.metadata_recovery`)
                                   ─> state/damage.json; the server ends its processes
    server         the index, or log and checkpoints as well ──> damaged-*/ ─> it starts them again

Nothing is set aside before there is something to take its place: where a majority is damaged at
once, each waits as it is, and its remains can still be repaired. A server on its own is refused,
with the commands that repair it.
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
    """The log of commands or the index of a node can't be opened."""


@contextmanager
def finding_damage(*, is_member: bool) -> Iterator[None]:
    """Wraps the opening of log and index.

    Raises:
        DamagedMetadataError: a node of a cluster can't open them.
    """
    try:
        yield
    except CorruptionError as error:
        if not is_member:
            raise
        raise DamagedMetadataError(error.what, error.detail) from error


@contextmanager
def finding_damaged_index(path: str, *, is_member: bool) -> Iterator[None]:
    """Wraps the work of a node that has opened both. Damage in answers of other nodes is no reason
    to set anything aside.

    Raises:
        DamagedMetadataError: a node of a cluster can't read its index.
    """
    try:
        yield
    except CorruptionError as error:
        if is_member and (isinstance(error, CorruptRowError) or error.what == path):
            raise DamagedMetadataError(error.what, error.detail) from error
        raise


def set_aside_before(directory: DataDirectory, disk: Disk) -> dict[str, list[str]]:
    """The directories with earlier damage, and the parts of the data directory in them."""
    places = [
        posixpath.join(directory.root, name)
        for name in disk.list_directory(directory.root)
        if name.startswith(_PREFIX)
    ]
    return {place: disk.list_directory(place) for place in places}


def _interpret(content: Any) -> tuple[str, bool]:
    place = content["place"]
    if not isinstance(place, str) or not place.startswith(_PREFIX) or "/" in place:
        raise ValueError("it names no directory")
    return place, bool(content["has_log"])


_FORMAT: Final = DocumentFormat[tuple[str, bool]](
    DAMAGE_NOTE_FORMAT_VERSION,
    "damage",
    lambda note: {"place": note[0], "has_log": note[1]},
    _interpret,
)


def note_damage(directory: DataDirectory, disk: Disk, *, has_log: bool) -> None:
    """Has the server set the index aside once its processes have ended, and all else with it where
    the log is damaged, too.

    Raises:
        StorageFullError, DeviceError: it can't be written.
    """
    disk.make_directory(posixpath.dirname(directory.damage_note))
    place = f"{_PREFIX}{SystemRandom().token_bytes(4).hex()}"
    _FORMAT.write(disk, directory.damage_note, (place, has_log))


def set_damage_aside(directory: DataDirectory, disk: Disk) -> bool:
    """Moves the metadata away that a node process has found damaged, if one has. After a crash the
    next call finishes it.

    Returns:
        Whether there was anything to do.

    Raises:
        OperatingError: the disk refuses.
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
    _logger.warning("what was damaged is in %s", kept)
    return True
