"""Writes a batch of replicas that are not stored in mirrors.

Each replica is a separate file. Blobs that were packed side by side share a directory, so a single
directory sync covers many replicas.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer, Disk
    from rucket.store.blobs.file_blobs import FileBlobs, FileBlobWriter


def write_replicas(disk: Disk, files: FileBlobs, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
    """Writes replicas of another node's blobs under the given IDs. Durable on return.

    Raises:
        StorageFullError, DeviceError: a blob cannot be written. Others may already have been
            stored.
    """
    writers: list[FileBlobWriter] = []
    try:
        for blob_id, data in replicas:
            writer = files.create_replica(blob_id, None)  # A single write needs no preallocation.
            writers.append(writer)
            writer.write(data)
            writer.complete()
        for writer in writers:
            writer.sync_file()
        for writer in writers:
            writer.link()
        for directory in dict.fromkeys(writer.directory for writer in writers):
            disk.sync_directory(directory)
    except BaseException:
        for writer in writers:
            writer.abort()
        raise
    for writer in writers:
        writer.close()
