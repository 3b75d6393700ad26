"""The port for administering a node's blob devices.

All methods block. A call that accesses a device blocks until the device responds.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import ObjectMetadata


@dataclass(frozen=True, slots=True)
class DeviceView:
    """The state and usage of a device.

    Attributes:
        state: ok, failed, lost, draining or drained.
        free_bytes: the free space, or 0 if unknown.
        used_bytes: the used space, including files that are not Rucket's.
    """

    number: int
    path: str
    state: str
    free_bytes: int = 0
    used_bytes: int = 0


@dataclass(frozen=True, slots=True)
class DiskView:
    """The devices that share a physical disk, and therefore fail together.

    Attributes:
        has_metadata: whether the disk also stores the data directory.
    """

    devices: tuple[int, ...]
    has_metadata: bool = False


@dataclass(frozen=True, slots=True)
class LostObject:
    """An object, or a part of an incomplete upload, whose data is no longer on any device.

    Attributes:
        version_id: the client-visible version ID. Empty in an unversioned bucket.
        upload_id: the upload that a part belongs to. If set, `key` and `version_id` are empty.
        supplier: another region from which the data can be fetched again, if one is known.
        unchecked_regions: the regions that may have the data, but could not be queried.
    """

    bucket: str = ""
    key: str = ""
    version_id: str = ""
    upload_id: str = ""
    part_number: int = 0
    supplier: str = ""
    unchecked_regions: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class LostObjectPage:
    """A page of lost objects.

    Attributes:
        next: the cursor for the next page. Empty on the last page.
        versions: the metadata of each object that is a version, by its position in `objects`.
    """

    objects: tuple[LostObject, ...]
    next: str = ""
    versions: Mapping[int, ObjectMetadata] = field(default_factory=dict)


class Devices(Protocol):
    """The devices of this node."""

    def paths(self) -> Mapping[int, str]:
        """Returns the path of each device, by device number."""
        ...

    def check(self, number: int) -> DeviceView:
        """Returns the state and usage of a device."""
        ...

    def lost_objects(self, number: int, after: str) -> LostObjectPage:
        """Returns a page of the objects whose data was lost with a device.

        `after` is the pagination cursor.

        Raises:
            ValueError: `after` is not a value of `LostObjectPage.next`.
            CorruptionError: index rows cannot be read.
        """
        ...

    def replace(self, number: int) -> None:
        """Lets the empty disk at the path of a lost device take over. Durable on return.

        Raises:
            InvalidRequest: the path does not lead to an empty, writable and mounted disk.
            StorageFullError, DeviceError: the change cannot be written.
        """
        ...

    def forget(self, number: int) -> None:
        """Unregisters a lost device. The change is durable on return.

        Raises:
            StorageFullError, DeviceError: the change cannot be written.
        """
        ...
