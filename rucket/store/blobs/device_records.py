"""File formats of the device identity and of the node's device registry. No I/O.

::

    DEVICE/device.json      {"format_version": 1, "check": …, "content": {"node_id", "device_id",
                            "number"}}
    DATA_DIR/devices.json   {"format_version": 2, "check": …, "content": {"devices": [{"number",
                            "device_id", "path", "use", "was_drained", "is_forgotten"}, …]}}
    DEVICE/owner.json       {"format_version": 1, "check": …, "content": {"node_name", "cluster",
                            "landmarks", "written_ms", "devices", "data_dir", "data_location"}}

A registry entry also has the fields "mount", "was_replaced" and "is_unconfirmed" if they are set.

`check` is the CRC32C of the JSON encoding of `content`, with sorted keys. Device numbers are part
of blob IDs, so a number is never reused, even after the device has been removed.
"""

from __future__ import annotations

import enum
import hashlib
from dataclasses import asdict, dataclass, field, replace
from typing import Any, Final

from rucket.store.small_documents import DocumentFormat

DEVICE_FORMAT_VERSION: Final = 1
REGISTRY_FORMAT_VERSION: Final = 2
OWNER_FORMAT_VERSION: Final = 1
IDENTITY_NAME: Final = "device.json"
OWNER_NAME: Final = "owner.json"

_OPTIONAL_FIELDS: Final = ("mount", "was_replaced", "is_unconfirmed")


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
        mount: The mount on which the device was last seen. Empty if it is unknown.
        was_replaced: Whether an empty disk has taken over the number of a lost disk.
        is_unconfirmed: Whether the node has rejoined with this device after it lost its data
            directory, and has not yet confirmed that the blobs belong to its cluster.
    """

    number: int
    device_id: str
    path: str
    use: DeviceUse = DeviceUse.IN_USE
    was_drained: bool = False
    is_forgotten: bool = False
    mount: str = ""
    was_replaced: bool = False
    is_unconfirmed: bool = False

    @property
    def accepts_blobs(self) -> bool:
        """Whether the device accepts new blobs."""
        return self.use is DeviceUse.IN_USE

    def replaced(self) -> KnownDevice:
        """Returns the entry for the empty disk that takes over from this device's disk.

        The new ID follows from the old ID. The disk is therefore recognized even if a crash occurs
        before the registry is updated.
        """
        device_id = hashlib.sha256(self.device_id.encode()).hexdigest()[:16]
        return replace(self, device_id=device_id, was_replaced=True, is_unconfirmed=False)


@dataclass(frozen=True, slots=True)
class OwnerRecord:
    """The information that a cluster node needs to rejoin with a device.

    Attributes:
        node_name: The node's `cluster.node_id`.
        cluster: A fingerprint of `cluster.secret`.
        landmarks: Digests of index rows that only this cluster has.
        devices: A copy of the node's registry.
        data_dir, data_location: The node's data directory, and the path of that directory within
            its own file system. Both are empty in the records of earlier releases.
    """

    node_name: str
    cluster: str
    landmarks: tuple[str, ...]
    devices: tuple[KnownDevice, ...]
    written_ms: int = field(compare=False)
    data_dir: str = ""
    data_location: str = ""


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
            str(device.get("mount", "")),
            bool(device.get("was_replaced", False)),
            bool(device.get("is_unconfirmed", False)),
        )
        for device in fields["devices"]
    )


def _entries(devices: tuple[KnownDevice, ...]) -> list[dict[str, object]]:
    return [
        {key: value for key, value in asdict(each).items() if value or key not in _OPTIONAL_FIELDS}
        for each in devices
    ]


DEVICE_REGISTRY: Final = DocumentFormat[tuple[KnownDevice, ...]](
    REGISTRY_FORMAT_VERSION,
    "content",
    lambda devices: {"devices": _entries(devices)},
    _devices,
)

DEVICE_OWNER: Final = DocumentFormat[OwnerRecord](
    OWNER_FORMAT_VERSION,
    "content",
    lambda owner: {
        **{key: value for key, value in asdict(owner).items() if value or "data_" not in key},
        "devices": _entries(owner.devices),
    },
    lambda content: OwnerRecord(
        str(content["node_name"]),
        str(content["cluster"]),
        tuple(map(str, content["landmarks"])),
        _devices(content),
        int(content["written_ms"]),
        str(content.get("data_dir", "")),
        str(content.get("data_location", "")),
    ),
)
