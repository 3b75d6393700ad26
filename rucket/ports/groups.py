"""The port through which a node checks placement groups on behalf of its peers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.messages.group_messages import GroupDigest
    from rucket.model.names import BlobId


class LocalGroups(Protocol):
    """Looks up a node's blob references and stored blobs by placement group.

    All methods block and are thread-safe.
    """

    def blobs_of(self, digests: Sequence[GroupDigest]) -> list[list[BlobId]]:
        """Returns the IDs of the blobs that each digest describes.

        The list for a digest is empty if this node's index references a different set of blobs.

        Raises:
            CorruptionError: The index is unreadable.
        """
        ...

    def fragment_numbers_of(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        """Opens each blob and returns its fragment number.

        The value is -1 for a replica, and None for a blob that cannot be read.

        Raises:
            DeviceError: The process is out of file descriptors or memory.
        """
        ...
