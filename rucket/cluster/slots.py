"""Names and reads the places in which nodes store the replicas or fragments of a blob.

A *slot* holds one file. If a blob's slot count is 1, each node has a single slot with the node's
own name. Otherwise, the slots of node ``a`` are ``a/0``, ``a/1`` and so on, and the node keeps each
of them on another disk (`rucket.store.blobs.slot_disks`).

Each slot has its own file ID, so nodes transfer and verify it like any other blob. The rules for
repair apply to slots: a slot keeps the fragment that it has, and only distinct fragments count.
"""

from __future__ import annotations

from collections import Counter
from contextlib import closing
from typing import TYPE_CHECKING, Final, override

from rucket.model.identifiers.slot_ids import slot_count_of, slot_ids, slot_of
from rucket.ports.blob_streams import FragmentSource
from rucket.ports.replicas import BlobHead, PendingRead, SlotSource

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blob_streams import StoredBytes
    from rucket.ports.blobs import BlobSource
    from rucket.ports.replicas import BlobPeer

_SEPARATOR: Final = "/"


def node_of(slot: str) -> str:
    """Returns the name of the node that a slot belongs to."""
    return slot.partition(_SEPARATOR)[0]


def slot_name(node: str, file_id: BlobId) -> str:
    """Returns the name of the slot in which a node stores a file."""
    slot = slot_of(file_id)
    return node if slot is None else f"{node}{_SEPARATOR}{slot}"


def file_in(slot: str, blob_id: BlobId) -> BlobId:
    """Returns the ID of a blob's file in a slot."""
    return slot_ids(blob_id)[int(slot.partition(_SEPARATOR)[2] or 0)]


def slots_on(node: str, blob_id: BlobId) -> list[str]:
    """Returns all slots that a node has for a blob, whether or not placement uses them."""
    return [slot_name(node, file_id) for file_id in slot_ids(blob_id)]


def name_slots(holders: Sequence[str], blob_id: BlobId) -> Sequence[str]:
    """Replaces each of a blob's holders with that node's next slot. Empty names stay empty."""
    if slot_count_of(blob_id) == 1:
        return holders
    used_counts: Counter[str] = Counter()
    slots = []
    for node in holders:
        slots.append(node and f"{node}{_SEPARATOR}{used_counts[node]}")
        used_counts[node] += 1
    return slots


class PeerSlot(SlotSource):
    """One of a peer's slots."""

    def __init__(self, name: str, peer: BlobPeer) -> None:
        self.name = name
        self._peer = peer

    @override
    def read_first(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobHead | None:
        return self._peer.read_first(file_in(self.name, blob_id), offset, size_bytes)

    @override
    def read(self, blob_id: BlobId, offset: int, size_bytes: int) -> bytes:
        return self._peer.read(file_in(self.name, blob_id), offset, size_bytes)

    @override
    def start_read(self, blob_id: BlobId, offset: int, size_bytes: int) -> PendingRead:
        return self._peer.start_read(file_in(self.name, blob_id), offset, size_bytes)


class LocalSlot(SlotSource):
    """One of this node's slots. Each read opens the file, so nothing must be closed."""

    def __init__(self, name: str, local: BlobSource) -> None:
        self.name = name
        self._local = local

    @override
    def read_first(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobHead | None:
        with closing(self._local.open(file_in(self.name, blob_id))) as reader:
            size_bytes = min(size_bytes, reader.size_bytes - offset)
            return BlobHead(reader.size_bytes, reader.read(offset, size_bytes))

    @override
    def read(self, blob_id: BlobId, offset: int, size_bytes: int) -> bytes:
        with closing(self._local.open(file_in(self.name, blob_id))) as reader:
            return reader.read(offset, size_bytes)

    @override
    def start_read(self, blob_id: BlobId, offset: int, size_bytes: int) -> PendingRead:
        return _DeferredRead(lambda: self.read(blob_id, offset, size_bytes))


class _DeferredRead(PendingRead):
    """A local read, which runs when its result is needed."""

    def __init__(self, read: Callable[[], bytes]) -> None:
        self._read = read

    @override
    def wait(self, seconds: float) -> bytes:
        return self._read()


class StreamedSlot(FragmentSource):
    """Reads one of a node's slots on the event loop."""

    def __init__(self, file_id: BlobId, node: FragmentSource) -> None:
        self._file_id = file_id
        self._node = node

    @override
    def read_fragment(
        self,
        blob_id: BlobId,
        offset: int,
        size_bytes: int,
        on_done: Callable[[StoredBytes | Exception], None],
    ) -> None:
        self._node.read_fragment(self._file_id, offset, size_bytes, on_done)
