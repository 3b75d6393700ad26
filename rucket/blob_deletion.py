"""Deletes stored blob data. The only other module that does so is
`rucket.cluster.blobs.surplus_deletion`.

Each function handles one reason for a removal and documents why that removal is safe. Data is never
removed while it is unknown whether a write was committed. `tests/test_blob_removal.py` fails on any
other call that deletes or replaces blob bytes, and `docs/internals/architecture.md` lists the
callers.

A removal that needs an index check takes two steps, because the index is read on the event loop,
while blobs are deleted in their device's thread pool. The first step checks a snapshot and returns
a `Permit`. In the second step, `remove` deletes the permitted blobs. Once a blob has passed the
check, it stays safe to delete, so the delay between the steps does not matter. All functions that
delete data are blocking.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from rucket.model.names import BlobId
from rucket.ports.index import Table, preload
from rucket.state.commands import ForgetGarbage, decode_command
from rucket.state.rows import garbage_since_hlc, reference_count
from rucket.state.rules.abandoned_blobs import abandoned_at

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Container, Iterable, Sequence

    from rucket.ports.blobs import BlobReader, Blobs, BlobSource, DeviceBlobStore
    from rucket.ports.disk import Disk, File
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry
    from rucket.ports.replicas import BlobPeer

BLOB_TABLES = (Table.BLOB_REFERENCES, Table.GARBAGE)


# --- blobs that no object needs, according to the log


@dataclass(frozen=True, slots=True)
class Permit:
    """A list of blobs that have been verified as safe to delete. Only this module may create one.

    Attributes:
        is_cluster_wide: whether the other nodes are asked to delete their replicas and fragments as
            well.
    """

    blob_ids: tuple[BlobId, ...]
    is_cluster_wide: bool

    def by_device(self, device_of: Callable[[BlobId], int]) -> dict[int, Permit]:
        """Groups the blobs by device number, and returns a deletion permit for each device."""
        grouped: dict[int, list[BlobId]] = {}
        for blob_id in self.blob_ids:
            grouped.setdefault(device_of(blob_id), []).append(blob_id)
        return {
            device: Permit(tuple(blob_ids), self.is_cluster_wide)
            for device, blob_ids in grouped.items()
        }


def remove(blobs: Blobs, permit: Permit) -> None:
    """Deletes the blobs listed in a permit."""
    for blob_id in permit.blob_ids:
        if permit.is_cluster_wide:
            blobs.delete(blob_id)
        else:
            blobs.delete_local(blob_id)


def permit_garbage(
    snapshot: Snapshot, blob_ids: Iterable[BlobId], horizon_hlc: int, pinned: Container[BlobId]
) -> Permit:
    """Permits deleting the unpinned blobs that lost their last reference by `horizon_hlc`.

    This is safe because garbage is never referenced again, and a reader whose snapshot is older
    than the horizon needs only `pinned` blobs. Both arguments must come from the same watermark
    (`rucket.model.watermark`). The caller syncs the log before it calls `remove`.
    """

    def is_collectable(blob_id: BlobId) -> bool:
        if blob_id in pinned:
            return False
        row = snapshot.get(Table.GARBAGE, blob_id)
        if row is None or garbage_since_hlc(row) > horizon_hlc:
            return False
        return not reference_count(snapshot, blob_id)

    return Permit(tuple(filter(is_collectable, blob_ids)), is_cluster_wide=True)


def permit_collected(entries: Iterable[LogEntry]) -> Permit:
    """Permits deleting the local data of blobs listed in committed `ForgetGarbage` commands.

    This is safe because the leader commits such a command only after `permit_garbage` has approved
    the blobs. This function does not read the index, so it works even on a node whose index has
    fallen behind because the disk is full.
    """
    commands = (decode_command(entry.payload) for entry in entries if entry.payload)
    collected = (each.blob_ids for each in commands if isinstance(each, ForgetGarbage))
    return Permit(tuple(BlobId(each) for ids in collected for each in ids), is_cluster_wide=False)


def permit_orphans(snapshot: Snapshot, blob_ids: Iterable[BlobId], abandoned_hlc: int) -> Permit:
    """Permits deleting the local data of orphaned blobs.

    A blob qualifies if it does not appear in the index, and is listed in the `AbandonBlobs` command
    with the timestamp `abandoned_hlc`.

    This is safe because a snapshot that includes the `AbandonBlobs` command also includes every
    earlier reference, and the log rejects every later one. No clock is involved.
    """
    abandoned = abandoned_at(snapshot, abandoned_hlc)
    orphans = filter_unknown(snapshot, [each for each in blob_ids if each in abandoned])
    return Permit(tuple(orphans), is_cluster_wide=False)


def permit_uncommitted(snapshot: Snapshot, blob_ids: Iterable[BlobId]) -> Permit:
    """Permits deleting the blobs that a request has written but will never commit.

    This is safe because only that request knows the blob IDs. The caller must be certain that the
    request cannot commit (`rucket.service.data.new_blobs`). A blob that appears in the index is
    kept regardless.
    """
    unknown = filter_unknown(snapshot, list(blob_ids))
    return Permit(tuple(unknown), is_cluster_wide=True)


def permit_peer_request(current: Snapshot | None, blob_ids: Iterable[BlobId]) -> Permit:
    """Permits deleting the local data of blobs at the request of another node.

    This is safe because the sender had a cluster-wide permit or has never published the blob IDs.

    Args:
        current: a snapshot taken after a read barrier. Blobs that it references are kept. Pass None
            if this node cannot catch up, because the references in its index may be outdated.
    """
    if current is not None:
        blob_ids = list(blob_ids)
        preload(current, [Table.BLOB_REFERENCES], blob_ids)
        blob_ids = (each for each in blob_ids if not reference_count(current, each))
    return Permit(tuple(blob_ids), is_cluster_wide=False)


def filter_unknown(snapshot: Snapshot, blob_ids: Sequence[BlobId]) -> list[BlobId]:
    """Returns the blobs that are neither referenced nor listed as garbage."""
    preload(snapshot, BLOB_TABLES, blob_ids)
    return [each for each in blob_ids if is_unknown(snapshot, each)]


def is_unknown(snapshot: Snapshot, blob_id: BlobId) -> bool:
    """Whether a blob is neither referenced nor listed as garbage."""
    return not reference_count(snapshot, blob_id) and snapshot.get(Table.GARBAGE, blob_id) is None


# --- blobs whose write failed


def remove_unpublished(blobs: DeviceBlobStore, blob_ids: Iterable[BlobId]) -> None:
    """Deletes new blobs whose write was cancelled or missed its quorum.

    This is safe because the writer has not returned the blob IDs, so no command can contain them.
    Only the code that created the blobs may call this function.
    """
    for blob_id in blob_ids:
        blobs.delete(blob_id)


def recall_unpublished(peer: BlobPeer, blob_ids: Sequence[BlobId]) -> None:
    """Asks a peer to delete the data that it stored for a failed write. Does not block.

    `remove_unpublished` explains why this is safe.
    """
    peer.queue_delete(blob_ids)


# --- bytes that have moved within this node


class Devices(Protocol):
    """The devices of a node (`rucket.store.blobs.node_blobs.NodeBlobs`)."""

    def open_on_other_device(self, blob_id: BlobId, holder: int) -> BlobReader | None:
        """Opens a copy of the blob on any device except the given one, or returns None."""
        ...

    def delete_from_other_devices(
        self, blob_id: BlobId, holder: int, ignored: Collection[int] = ()
    ) -> None:
        """Deletes the copies of the blob on all devices except `holder` and the `ignored` ones."""
        ...


class Segments(Protocol):
    """The packed blobs of a device (`rucket.store.blobs.packed.packed_blobs.PackedBlobs`)."""

    def delete(self, blob_id: BlobId) -> None:
        """Marks the blob's record as deleted by writing a tombstone."""
        ...


class Mirrors(Protocol):
    """The packed replicas of a device (`rucket.store.blobs.mirrors.mirrored_blobs`)."""

    def delete(self, blob_id: BlobId, *, is_synced: bool = False) -> None:
        """Marks the blob's record as deleted by writing a tombstone."""
        ...


class RelocationMaps(Protocol):
    """The relocation maps, which record the new location of each blob moved by compaction."""

    def make_durable(self) -> None:
        """Syncs the relocation maps to disk."""
        ...


def remove_drained_file(source: Segments, devices: Devices, holder: int, blob_id: BlobId) -> bool:
    """Deletes a blob from a device that is being drained. Returns False if the blob must be kept.

    This is safe because the caller owns the blob and has verified a copy, which can be opened. A
    hidden fragment needs no copy if a census has just found the same fragment in another slot, or
    if its header is damaged (`rucket.store.blobs.evacuation.hidden_fragments`).
    """
    copy = devices.open_on_other_device(blob_id, holder)
    if copy is None:
        return False
    copy.close()
    source.delete(blob_id)
    return True


def remove_device_copies(
    devices: Devices, holder: int, blob_id: BlobId, ignored: Collection[int] = ()
) -> None:
    """Deletes a blob's extra copies, which a drain or a rescue created on other devices.

    `holder` is the blob's original device, where nothing is deleted. This is safe in two cases.
    Either the caller owns the blob and has just verified all of it on the original device, or the
    blob was deleted while the caller was copying it. The `ignored` devices keep their files.
    """
    devices.delete_from_other_devices(blob_id, holder, ignored)


def remove_emptied_segment(disk: Disk, maps: RelocationMaps, path: str) -> None:
    """Deletes a segment after compaction or draining.

    This is safe because the caller holds the segment's lock, has synced a verified copy of each
    live record, and has checked that no referenced blob is missing. The relocation maps are synced
    first.
    """
    maps.make_durable()
    disk.remove(path)


def repeat_deletion(packed: Segments, blob_id: BlobId) -> None:
    """Deletes the new copy of a record whose original was deleted during compaction.

    The relocation map must already point to the new copy.

    This is safe because the caller has read a tombstone on the original record, and only another
    function of this module can have written it.
    """
    packed.delete(blob_id)


def free_mirror_records(mirror: File, start: int, end: int) -> bool:
    """Frees adjacent records in a mirror file by punching a hole.

    Returns False if the file system does not support holes.

    This is safe because the caller holds the lock on the range and has read each record under that
    lock. Each record has a synced tombstone, or is the remainder of a write that did not complete.
    """
    return mirror.punch_hole(start, end)


def free_mirror_zeros(mirror: File, start: int, end: int) -> bool:
    """Turns zeros in a mirror file into a hole. Returns False if holes are not supported.

    This is safe because the caller holds the lock on the range and has read only zeros under that
    lock. A hole also reads as zeros.
    """
    return mirror.punch_hole(start, end)


def remove_empty_mirror(disk: Disk, path: str) -> None:
    """Deletes a mirror file that contains no replicas.

    This is safe because the caller holds the lock on the whole mirror, and has verified that the
    file contains no records and is not the only copy of any referenced blob. After taking a lock,
    writers check whether the file was removed.
    """
    disk.remove(path)


def remove_replaced_record(files: BlobSource, mirrors: Mirrors, blob_id: BlobId) -> None:
    """Durably deletes a damaged mirror record, so that reads use the replacement file instead.

    This is safe because the record has failed its checksums and the caller has synced the file.

    Raises:
        FileNotFoundError: the replacement file does not exist. The record is kept.
    """
    files.open(blob_id).close()
    mirrors.delete(blob_id, is_synced=True)


def remove_quarantined_record(
    disk: Disk, packed: Segments, blob_id: BlobId, quarantine_path: str
) -> None:
    """Deletes a damaged record from its segment.

    This is safe because the record's remaining bytes have been copied to a quarantine file.
    `quarantine_path` is the path of that file.

    Raises:
        FileNotFoundError: the quarantine file does not exist. The record is kept.
    """
    disk.open(quarantine_path).close()
    packed.delete(blob_id)
