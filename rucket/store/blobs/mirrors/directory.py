"""Paths of the mirrors on a device.

::

    packed/mirrors/DD/SEG.mirror    DD is the device number in the blob IDs, as two hex digits.
                                    SEG is the segment ID, as 12 hex digits.

A mirror is identified by the prefix that the IDs of its blobs share.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model import layout
from rucket.store.blobs.blob_ids import packed_id_prefix
from rucket.store.blobs.mirrors.mirror_format import segment_id_of
from rucket.store.small_documents import list_directory_or_empty

if TYPE_CHECKING:
    from rucket.ports.disk import Disk

_MIRRORS: Final = "mirrors"


class MirrorDirectory:
    """Locates the mirror files under an existing root directory.

    All methods except `segment_path` are blocking.
    """

    def __init__(self, disk: Disk, root: str) -> None:
        self._disk = disk
        self._root = root
        self._mirrors = f"{root}/{_MIRRORS}"
        self._prepared: set[str] = set()

    def segment_path(self, prefix: bytes, /) -> str:
        """Returns the path of a mirror, whether or not the mirror exists."""
        return f"{self._mirrors}/{prefix[1]:02x}/{segment_id_of(prefix).hex()}.mirror"

    def prepare_for(self, prefix: bytes) -> str:
        """Durably creates the directory of a mirror, and returns its path.

        Raises:
            FileNotFoundError: The device is not mounted.
        """
        name = f"{prefix[1]:02x}"
        if name not in self._prepared:
            self._disk.make_directories(self._root, [_MIRRORS])
            self._disk.make_directories(self._mirrors, [name])
            self._prepared.add(name)
        return f"{self._mirrors}/{name}"

    def reset(self) -> None:
        """Forgets which directories exist, because the disk may have been replaced."""
        self._prepared.clear()

    def was_used(self) -> bool:
        """Returns whether the device has ever had a mirror."""
        return bool(list_directory_or_empty(self._disk, self._mirrors, layout.MIRROR_DEVICES))

    def prefixes(self) -> list[bytes]:
        """Returns the ID prefixes of all mirrors, in order."""
        return [
            packed_id_prefix(int(device, 16), bytes.fromhex(name.partition(".")[0]))
            for device in list_directory_or_empty(self._disk, self._mirrors, layout.MIRROR_DEVICES)
            for name in list_directory_or_empty(
                self._disk, f"{self._mirrors}/{device}", layout.MIRRORS
            )
        ]
