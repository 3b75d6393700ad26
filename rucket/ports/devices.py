"""The devices that the blobs of a node are on, for who administers them. All calls block, those
that are about one device as long as that takes to answer.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Mapping


@dataclass(frozen=True, slots=True)
class DeviceView:
    """A device.

    Attributes:
        state: ok, failed, lost, draining or drained.
        free_bytes: room for more; 0 if nobody can say.
        used_bytes: by whatever is there.
    """

    number: int
    path: str
    state: str
    free_bytes: int = 0
    used_bytes: int = 0


@dataclass(frozen=True, slots=True)
class LostObject:
    """An object with bytes that no device has any more, or a part of an upload that isn't complete.

    Attributes:
        version_id: as clients know it; empty where the bucket has no versions.
        upload_id: of the upload that a part belongs to; key and version_id are empty then.
    """

    bucket: str = ""
    key: str = ""
    version_id: str = ""
    upload_id: str = ""
    part_number: int = 0


@dataclass(frozen=True, slots=True)
class Losses:
    """The losses that were found in some of the rows.

    Attributes:
        next: where to go on; empty at the end.
    """

    objects: tuple[LostObject, ...]
    next: str = ""


class Devices(Protocol):
    """The devices of this node."""

    def paths(self) -> Mapping[int, str]:
        """Where each is, by number."""
        ...

    def look(self, number: int) -> DeviceView:
        """How one is."""
        ...

    def losses(self, number: int, after: str) -> Losses:
        """Which objects are lost with a device, as far as some rows say from `after` on.

        Raises:
            ValueError: `after` is none of `Losses.next`.
            CorruptionError: rows can't be read.
        """
        ...

    def forget(self, number: int) -> None:
        """Takes a lost device off the books. Durable on return.

        Raises:
            StorageFullError, DeviceError: that can't be noted.
        """
        ...
