"""File formats of the device identity and of the node's device registry. No I/O.

::

    DEVICE/device.json      {"format_version": 1, "check": …, "content": {"node_id", "device_id",
                            "number"}}
    DATA_DIR/devices.json   {"format_version": 2, "check": …, "content": {"devices": [{"number",
                            "device_id", "path", "use", "was_drained", "is_forgotten"}, …]}}

`check` is the CRC32C of the JSON encoding of `content`, with sorted keys. Device numbers are part
of blob IDs, so a number is never reused, even after the device has been removed.
"""

from __future__ import annotations

import enum
from dataclasses import asdict, dataclass
from typing import Any, Final

from rucket.store.small_documents import DocumentFormat

DEVICE_FORMAT_VERSION: Final = 1
REGISTRY_FORMAT_VERSION: Final = 2
IDENTITY_NAME: Final = "device.json"


@enum.unique
class DeviceUse(enum.StrEnum):
    """The lifecycle state of a device. The values are stored on disk and must never change."""

    IN_USE = "in use"
    DRAINING = "draining"  # Receives no new blobs while its blobs move to other devices.
    DRAINED = "drained"  # Receives no new blobs and is empty.
    REMOVED = "removed"  # Drained and no longer configured, or lost and forgotten.


@dataclass(frozen=True, slots=True)
class DeviceIdentity:
    """The identity of a device.

    Attributes:
        device_id: 16 random hexadecimal digits.
        number: The device number that appears in blob IDs.
    """

    node_id: str
    device_id: str
    number: int


@dataclass(frozen=True, slots=True)
class KnownDevice:
    """A device in the node's registry.

    Attributes:
        path: Location at the last start. A relative path is relative to the data directory.
        was_drained: Whether draining was ever started. If so, blobs may be on other devices.
        is_forgotten: Whether the device was lost with its blobs and has been written off. A
            forgotten device counts as removed.
    """

    number: int
    device_id: str
    path: str
    use: DeviceUse = DeviceUse.IN_USE
    was_drained: bool = False
    is_forgotten: bool = False

    @property
    def accepts_blobs(self) -> bool:
        """Whether the device accepts new blobs."""
        return self.use is DeviceUse.IN_USE


DEVICE_IDENTITY: Final = DocumentFormat(
    DEVICE_FORMAT_VERSION,
    "content",
    asdict,
    lambda content: DeviceIdentity(
        str(content["node_id"]), str(content["device_id"]), int(content["number"])
    ),
)


def _devices(fields: Any) -> tuple[KnownDevice, ...]:
    return tuple(
        KnownDevice(
            int(device["number"]),
            str(device["device_id"]),
            str(device["path"]),
            DeviceUse(device["use"]),
            bool(device["was_drained"]),
            bool(device.get("is_forgotten", False)),
        )
        for device in fields["devices"]
    )


DEVICE_REGISTRY: Final = DocumentFormat[tuple[KnownDevice, ...]](
    REGISTRY_FORMAT_VERSION,
    "content",
    lambda devices: {"devices": [asdict(device) for device in devices]},
    _devices,
)
