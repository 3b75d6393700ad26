"""Decides whether a fragment may leave a device while its slot also holds a different fragment.

A census counts one file of each slot, and the slot's other fragments are *hidden*
(`rucket.store.blobs.failover_readers`). Only one fragment of the slot survives a drain. The start
of a drain reorders the devices, so a hidden fragment may be the only one with its number. The drain
then waits until repair has removed the slot's duplicate or has rebuilt that number elsewhere.

A file that fails with an I/O error may hold any fragment, so it is kept until the blob is complete
without it. A device that does not respond is *ignored*, and nothing is deleted from it.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from enum import Enum, auto
from typing import TYPE_CHECKING, Final

from rucket.model.names import BlobId
from rucket.store.blobs.blob_ids import coding_of
from rucket.store.blobs.failover_readers import IDENTIFYING_BYTES, UNREADABLE

if TYPE_CHECKING:
    from rucket.store.blobs.node_blobs import NodeBlobs

IsCounted = Callable[[BlobId, bytes], bool]
"""Given a file's ID and first bytes, returns whether a census finds that fragment in any slot.

For `UNREADABLE`, the census must find every fragment.
"""

WAITING_REASON: Final = (
    "this node has two different fragments of the blob, and both are needed until repair has run"
)


class DrainAction(Enum):
    """What a drain does with a file."""

    COPY = auto()
    REPLACE = auto()
    """Copy the file, although another device has a different fragment with the same ID."""
    DISCARD = auto()
    WAIT = auto()


def ignored_devices(node_blobs: NodeBlobs, source_device: int) -> set[int]:
    """Returns the other devices that a drain must neither read nor change now."""
    return node_blobs.unresponsive_devices() - {source_device}


def drain_action(
    node_blobs: NodeBlobs,
    source_device: int,
    file_id: BlobId,
    is_counted: IsCounted,
    ignored: Collection[int] | None = None,
) -> DrainAction:
    """Returns what to do with a file on a draining device. This call blocks.

    Args:
        ignored: An earlier result of `ignored_devices`.
    """
    if coding_of(file_id) is None:
        return DrainAction.COPY
    ignored = ignored_devices(node_blobs, source_device) if ignored is None else ignored
    headers = node_blobs.headers_by_device(file_id, IDENTIFYING_BYTES, ignored)
    if len(set(headers.values())) <= 1:
        return DrainAction.COPY
    if ignored:  # The ignored device may hold the fragment that a census counts.
        return DrainAction.WAIT
    head = node_blobs.head_of(file_id, IDENTIFYING_BYTES)
    kept = headers.get(source_device) if head is None else head.data
    if not all(is_counted(file_id, each) for each in headers.values() if each != kept):
        return DrainAction.WAIT
    return DrainAction.REPLACE if headers.get(source_device, kept) == kept else DrainAction.DISCARD


def may_link_copy(
    node_blobs: NodeBlobs,
    source_device: int,
    file_id: BlobId,
    is_counted: IsCounted,
    ignored: Collection[int] = (),
) -> bool:
    """Returns whether a finished copy may replace the files on other devices. This call blocks.

    During the copy, repair may have replaced the source, or a disk may have returned.
    """
    if coding_of(file_id) is None:
        return True
    action = drain_action(node_blobs, source_device, file_id, is_counted, ignored)
    if action not in (DrainAction.COPY, DrainAction.REPLACE):
        return False
    headers = node_blobs.headers_by_device(file_id, 1, ignored)
    return headers.get(source_device, UNREADABLE) != UNREADABLE


def may_remove_source(
    node_blobs: NodeBlobs, source_device: int, file_id: BlobId, is_counted: IsCounted
) -> bool:
    """Returns whether the verified file on another device makes a file needless. Blocks.

    No census counts a fragment whose header is corrupt, so any intact fragment replaces it.
    """
    if coding_of(file_id) is None:
        return True
    ignored = ignored_devices(node_blobs, source_device)
    headers = node_blobs.headers_by_device(file_id, IDENTIFYING_BYTES, ignored)
    header = headers.pop(source_device, None)
    if header is None or (header != UNREADABLE and header in headers.values()):
        return True
    action = drain_action(node_blobs, source_device, file_id, is_counted, ignored)
    return action is DrainAction.DISCARD
