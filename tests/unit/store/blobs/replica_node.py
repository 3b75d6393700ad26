"""A node with real devices that stores replicas, for the tests of mirrors and device choice."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import TYPE_CHECKING

from rucket.devices.node_devices import open_device
from rucket.disk.os_disk import OsDisk
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.store.blobs.blob_ids import PackedOrigin, packed_blob_id
from rucket.store.blobs.devices.blob_device import BlobDevice
from rucket.store.blobs.devices.device_flags import DeviceFlags
from rucket.store.blobs.files.blob_file_format import BLOCK_SIZE_BYTES
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.mirrors.mirrored_blobs import locate
from rucket.store.blobs.node_blobs import NodeBlobs
from rucket.store.blobs.packed.segment_format import record_size_bytes
from rucket.store.blobs.placement import UNKNOWN_CLASSES

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from rucket.model.names import BlobId
    from rucket.store.blobs.device_blobs import DeviceBlobs


def segment_of(
    sizes: Sequence[int], segment_id: bytes = b"abcdef", device: int = 0
) -> list[tuple[BlobId, bytes]]:
    """Returns the IDs and bodies of adjacent blobs in another node's segment."""
    copies, offset = [], 4096
    for index, size_bytes in enumerate(sizes):
        blob_id = packed_blob_id(PackedOrigin(device, segment_id, offset))
        copies.append((blob_id, bytes([index % 255 + 1]) * size_bytes))
        offset += record_size_bytes(size_bytes, BLOCK_SIZE_BYTES)
    return copies


class ReplicaNode:
    """One process of a node. Instances with the same root share the devices, but no handles.

    Args:
        has_old_layout: Stores each replica as the first releases did, as a file on the device that
            is encoded in the blob ID.
    """

    def __init__(
        self,
        root: Path,
        capacities: Mapping[int, int] | None = None,
        draining: Collection[int] = (),
        classes: Mapping[int, str] | None = None,
        *,
        has_old_layout: bool = False,
    ) -> None:
        self.root = root
        self.reported_classes = list(UNKNOWN_CLASSES)
        self.hung: set[int] = set()
        self.devices: dict[int, DeviceBlobs] = {}
        described = []
        for number, capacity in (capacities or {0: 1}).items():
            path = root / str(number)
            device = self.devices[number] = open_device(number, str(path))
            if not path.exists():
                device.packed.prepare()
            described.append(
                BlobDevice(
                    number,
                    str(path),
                    device,
                    storage_classes=frozenset((classes or {}).get(number, "").split()),
                    has_identity=False,
                    is_draining=number in draining,
                    capacity_bytes=capacity,
                )
            )
        self.blobs = NodeBlobs(
            described,
            OsDisk(),
            DeviceFlags(OsDisk(), str(root / "marks")),
            SystemRandom(),
            SystemClock(),
            has_relocated_blobs=bool(draining),
            has_replicas=not has_old_layout,
            stalled_s=lambda number: 3600.0 * (number in self.hung),
            reported_classes=self.reported_classes,
        )

    def close(self) -> None:
        """Closes all files."""
        for device in self.devices.values():
            device.close()

    def read(self, blob_id: BlobId) -> bytes:
        """Returns a whole blob."""
        with closing(self.blobs.open(blob_id)) as reader:
            return reader.read(0, reader.size_bytes)

    def contents(self) -> list[tuple[BlobId, bytes]]:
        """Returns all listed blobs with their bodies."""
        return [(each, self.read(each)) for each, _ in self.blobs.list_ids(None, 10_000)]

    def files(self) -> list[Path]:
        """Returns the blob files."""
        return [*self.root.glob("*/files/*/*"), *self.root.glob("*/foreign/*/*/*")]

    def mirrors(self) -> list[Path]:
        """Returns the mirrors."""
        return sorted(self.root.rglob("*.mirror"))

    def overwrite(self, blob_id: BlobId, offset: int, data: bytes) -> None:
        """Changes bytes of a record in a mirror on device 0."""
        prefix, start = locate(blob_id)
        with Path(self.devices[0].mirrors.directory.segment_path(prefix)).open("r+b") as file:
            file.seek(start + offset)
            file.write(data)

    def compact(self, referenced: Collection[BlobId] = ()) -> MirrorCompactor:
        """Runs a pass over the mirrors of device 0."""

        def named(prefix: bytes) -> Iterator[bytes]:
            return (each for each in referenced if each.startswith(prefix))

        compactor = MirrorCompactor(self.devices[0].mirrors, SystemClock(), named)
        list(compactor.run_pass())
        return compactor
