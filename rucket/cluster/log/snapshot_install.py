"""Seeding: a node begins with another node's checkpoint, where no log reaches back to its last
command.

::

    running:  fetch piece by piece ─> verify ─> a file with the name of a seed ─> the process ends
    starting: a seed is there ─> its rows replace all that the index shows ─> the log begins behind
              them ─> the seed goes

Killed anywhere in between, a start does it again.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.messages import CheckpointPiece, FetchCheckpoint
from rucket.cluster.log.consensus_state import BeginsAgainError
from rucket.model.errors import OperatingError
from rucket.store.checkpoints.files import (
    list_checkpoints,
    look_at_checkpoint,
    read_checkpoint,
    verify_checkpoint,
)
from rucket.store.rebuilding import clear_rows, put_rows
from rucket.store.wal.repair import begin_log
from rucket.store.wal.segment_files import segment_names, segment_number_of

if TYPE_CHECKING:
    from rucket.ports.disk import Disk, File
    from rucket.ports.index import Index
    from rucket.ports.random import Random

_PIECE_SIZE_BYTES: Final = 2 * 1024 * 1024
_NAME: Final = "checkpoint"
_UNFINISHED: Final = "checkpoint.new"


class SeededError(BeginsAgainError):
    """This node has fetched a checkpoint, and begins again with it."""


@dataclass(frozen=True, slots=True)
class SeedPlaces:
    """Where everything is."""

    seed: str
    checkpoints: str
    log: str


def newest_checkpoint(disk: Disk, directory: str) -> int:
    """The position of the newest one; 0 if there is none. Blocks."""
    checkpoints = list_checkpoints(disk, directory)
    return checkpoints[-1].position if checkpoints else 0


def read_checkpoint_piece(disk: Disk, directory: str, question: FetchCheckpoint) -> CheckpointPiece:
    """A piece of a checkpoint, for another node. Blocks."""
    for checkpoint in list_checkpoints(disk, directory):
        if checkpoint.position == question.position:
            with suppress(FileNotFoundError), closing(disk.open(checkpoint.path)) as file:
                data = file.read_at(question.offset, _PIECE_SIZE_BYTES)
                size_bytes = checkpoint.size_bytes
                return CheckpointPiece(question.position, question.offset, size_bytes, data)
    return CheckpointPiece(question.position, question.offset, 0, b"")


class IncomingSeed:
    """A checkpoint that is being fetched."""

    def __init__(self, disk: Disk, places: SeedPlaces, position: int) -> None:
        self._disk, self._places = disk, places
        self.position = position
        self.offset = 0
        self._file: File | None = None

    def close(self) -> None:
        """Gives up, where it isn't complete."""
        if self._file is not None:
            self._file.close()
            self._file = None

    def take(self, piece: CheckpointPiece) -> bool:
        """Keeps a piece; whether that was the last one. Blocks.

        Raises:
            CorruptionError: what came isn't a checkpoint; nothing of it is left.
            StorageFullError: there is no room for it; the same piece can be taken again.
            DeviceError: it can't be written.
        """
        path = posixpath.join(self._places.seed, _UNFINISHED)
        if self._file is None:
            self._disk.make_directory(self._places.seed)
            with suppress(FileNotFoundError):
                self._disk.remove(path)
            self._file = self._disk.create(path)
        self._file.write_at(piece.offset, [piece.data])
        self.offset = piece.offset + len(piece.data)
        if self.offset < piece.size_bytes:
            return False
        self._file.sync_data()
        self.close()
        try:
            verify_checkpoint(self._disk, path)
        except OperatingError:
            self._disk.remove(path)
            raise
        self._disk.rename(path, posixpath.join(self._places.seed, _NAME))
        self._disk.sync_directory(self._places.seed)
        return True


def begin_with_seed(disk: Disk, places: SeedPlaces, index: Index, random: Random) -> int:
    """Puts the rows of a seed in the place of all there are, where there is one. Blocks; nothing
    else is open yet.

    Returns:
        The position that the index shows then; 0 where there was no seed.

    Raises:
        CorruptionError: the seed isn't what was written.
    """
    path = posixpath.join(places.seed, _NAME)
    try:
        seed = look_at_checkpoint(disk, path)
    except FileNotFoundError:
        return 0
    with index.transaction() as transaction:
        clear_rows(transaction)
        for rows in read_checkpoint(disk, path):
            put_rows(transaction, rows)
    index.sync()
    for checkpoint in list_checkpoints(disk, places.checkpoints):
        disk.remove(checkpoint.path)
    names = segment_names(disk, places.log)
    for name in names:
        disk.remove(posixpath.join(places.log, name))
    disk.make_directory(places.log)
    disk.sync_directory(places.log)
    number = max(map(segment_number_of, names), default=0) + 1
    begin_log(disk, places.log, seed.position + 1, number, random)
    disk.remove(path)
    disk.sync_directory(places.seed)
    return seed.position
