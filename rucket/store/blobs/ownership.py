"""Gives the files of a blob one owner at a time, across all threads and processes of a node.

Drains, rescues, repair, surplus removal and the quarantine first inspect a blob's files, and then
link, delete or move a file. They do both while they own the blob, and they own it for no longer,
so a slow transfer delays no other work. Nothing waits for an owner. A job that cannot own a blob
leaves the blob to its next pass. `tests/test_blob_ownership.py` fails if a job skips this step.

Clients and re-encoding only write new blobs, and garbage collection only deletes blobs that no
object needs, so they need no ownership.

Each blob has one byte in a lock file. The kernel releases the lock when its process dies.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, contextmanager, suppress
from hashlib import blake2b
from typing import TYPE_CHECKING, Final

from rucket.model.identifiers.slot_ids import blob_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Disk, File
    from rucket.ports.random import Random

_NAME: Final = "blobs.lock"
_OFFSET_SIZE_BYTES: Final = 7


class BlobOwnership:
    """The locks on a node's blobs. Thread-safe. All calls block.

    Args:
        directory: The directory of the device flags.
    """

    def __init__(self, disk: Disk, directory: str, random: Random) -> None:
        self._disk = disk
        self._directory = directory
        self._path = posixpath.join(directory, _NAME)
        self._random = random

    def prepare(self) -> None:
        """Creates the lock file, which a full disk might refuse later."""
        self._disk.make_directory(self._directory)
        with suppress(FileExistsError):
            self._disk.create(self._path).close()

    @contextmanager
    def own(self, file_ids: Sequence[BlobId]) -> Iterator[list[BlobId]]:
        """See `ReplicaStore.own`."""
        try:
            file = self._disk.open(self._path, writable=True)
        except FileNotFoundError:
            self.prepare()
            file = self._disk.open(self._path, writable=True)
        with closing(file):
            blob_ids = dict.fromkeys(map(blob_of, file_ids))
            owned = {each for each in blob_ids if _try_lock_byte(file, each)}
            # Without range locks, even a byte that no blob has is refused.
            if blob_ids and not owned and not _try_lock_byte(file, self._random.token_bytes(8)):
                owned = set(blob_ids) if file.try_lock() else owned
            yield [each for each in file_ids if blob_of(each) in owned]


def _try_lock_byte(file: File, key: bytes) -> bool:
    offset = int.from_bytes(blake2b(key, digest_size=_OFFSET_SIZE_BYTES).digest())
    return file.try_lock_range(offset, offset + 1)
