"""Reads a batch of small blobs for another node that is fetching its missing replicas."""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING

from rucket.model.errors import CorruptionError, DeviceError

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader


def read_bulk(
    open_blob: Callable[[BlobId], BlobReader], blob_ids: Sequence[BlobId], size_bytes_max: int
) -> list[bytes | None]:
    """See `ReplicaStore.read_bulk`."""
    bodies: list[bytes | None] = []
    total_bytes = 0
    for blob_id in blob_ids:
        body = None
        try:
            with closing(open_blob(blob_id)) as reader:
                size_bytes = reader.size_bytes
                if size_bytes <= size_bytes_max:
                    if total_bytes + size_bytes > size_bytes_max:
                        break
                    body = reader.read(0, size_bytes)
                    total_bytes += size_bytes
        except (CorruptionError, FileNotFoundError):
            pass
        except DeviceError as error:
            if error.is_exhaustion:
                raise
        bodies.append(body)
    return bodies
