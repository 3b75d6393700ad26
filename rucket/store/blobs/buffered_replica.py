"""Collects a small streamed replica in memory, so that it can be packed with a single write."""

from __future__ import annotations

from typing import TYPE_CHECKING

from typing_extensions import override

from rucket.ports.blobs import BlobWriter

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer


class BufferedReplica(BlobWriter):
    """A `BlobWriter` that buffers a blob in memory and passes it to a callback when finished."""

    def __init__(
        self, blob_id: BlobId, store_replicas: Callable[[Sequence[tuple[BlobId, Buffer]]], None]
    ) -> None:
        self._blob_id = blob_id
        self._store_replicas = store_replicas
        self._chunks: list[bytes] = []

    @property
    @override
    def blob_id(self) -> BlobId:
        return self._blob_id

    @override
    def reserve(self) -> BlobId:
        return self._blob_id

    @override
    def write(self, data: Buffer) -> None:
        self._chunks.append(bytes(data))

    @override
    def finish(self) -> BlobId:
        self._store_replicas([(self._blob_id, b"".join(self._chunks))])
        self._chunks.clear()
        return self._blob_id

    @override
    def abort(self) -> None:
        self._chunks.clear()
