"""Confirms that the devices of a rejoining node hold the blobs of this cluster.

A node that has lost its data directory starts with its devices withheld. They count as lost, so
they receive no blobs, count for no redundancy, and are invisible to the orphan scan. Once the index
has caught up, one of these facts confirms a device:

- The index has a *landmark* that a device recorded in ``owner.json``. A landmark is a digest of a
  bucket's ID, name and creation time. It still matches if all objects were deleted in the meantime.
- The index knows one of the blobs on the devices. Blob IDs are random, so no other cluster does.
- The device holds no blobs.

Only the index decides which objects exist, so an old blob cannot revive an object. Repair counts a
blob only if the index references it, and the orphan scan removes the other blobs.
"""

from __future__ import annotations

import hashlib
import logging
import os
import posixpath
from typing import TYPE_CHECKING, Any, Final

from rucket import blob_deletion
from rucket.datadir.declared_mounts import location_in_file_system
from rucket.model.identifiers.slot_ids import blob_of
from rucket.ports.index import Table
from rucket.state.rows import BUCKET
from rucket.store.blobs.device_records import (
    DEVICE_OWNER,
    IDENTITY_NAME,
    OWNER_NAME,
    OwnerRecord,
)
from rucket.store.blobs.devices.device_preparation import read_owner, read_registry

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.datadir.data_directory import DataDirectory
    from rucket.devices.node_devices import NodeDevices
    from rucket.devices.previous_node import ClusterMember
    from rucket.model.names import BlobId
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext


_LANDMARKS_MAX: Final = 16
_BUCKETS_SEARCHED_MAX: Final = 100_000
_PAGE_SIZE: Final = 500

_logger = logging.getLogger(__name__)


class DeviceOwnership:
    """Records on each device which node and cluster own it, and checks that after a rejoin."""

    def __init__(
        self,
        context: ServiceContext,
        directory: DataDirectory,
        devices: NodeDevices,
        member: ClusterMember,
    ) -> None:
        self._context = context
        self._directory = directory
        self._devices = devices
        self._member = member
        self._refused: set[int] = set()
        self._data_location = ""

    async def record(self, number: int) -> None:
        """Brings the owner record of a healthy device up to date.

        Raises:
            OperatingError, FileNotFoundError: the record cannot be written.
        """
        landmarks = await self._context.index.query(self._landmarks, _LANDMARKS_MAX)
        await self._on_device(number, self._write_record, number, landmarks)

    def _write_record(self, number: int, landmarks: tuple[str, ...]) -> None:
        disk, path, member = self._directory.disk, self._devices.paths[number], self._member
        registry = read_registry(disk, self._directory.devices)
        stored = read_owner(disk, path)
        # An index that is being rebuilt has no buckets yet.
        landmarks = landmarks or (() if stored is None else stored.landmarks)
        now_ms = self._context.clock.wall_ms()
        root = self._directory.root
        # The first result stays, because the path leads elsewhere after its disk is unmounted.
        self._data_location = self._data_location or location_in_file_system(
            disk, os.path.realpath(root)
        )
        record = OwnerRecord(
            member.name, member.cluster, landmarks, registry, now_ms, root, self._data_location
        )
        if record != stored:
            disk.modified_ms(posixpath.join(path, IDENTITY_NAME))  # The disk must still be mounted.
            DEVICE_OWNER.write(disk, posixpath.join(path, OWNER_NAME), record)

    def _landmarks(self, snapshot: Snapshot, limit: int) -> tuple[str, ...]:
        # Regions share their buckets, so the region is part of each landmark.
        region = self._context.settings.region
        buckets = (BUCKET.decode(row) for _, row in snapshot.scan(Table.BUCKETS, b"", None, limit))
        names = (f"{region} {each.bucket_id} {each.name} {each.created_hlc}" for each in buckets)
        return tuple(hashlib.sha256(name.encode()).hexdigest()[:16] for name in names)

    async def find_confirmed(self, number: int) -> list[int]:
        """Examines a mounted device, and returns the devices that this confirms.

        Raises:
            OperatingError, FileNotFoundError: the cluster or the device is unavailable.
        """
        context, paths = self._context, self._devices.paths
        if number in self._refused:
            return []
        assert context.cluster is not None, "only a cluster node rejoins"
        await context.cluster.read_barrier()
        landmarks = set(await context.index.query(self._landmarks, _BUCKETS_SEARCHED_MAX))
        owner = await self._on_device(number, read_owner, self._directory.disk, paths[number])
        has_landmark = owner is not None and not landmarks.isdisjoint(owner.landmarks)
        is_known = has_landmark or await self._has_known_blob(number)
        if is_known is False:
            self._refused.add(number)
            _logger.error(
                "device %d (%s) is not used, because this cluster knows none of its blobs. The "
                "device may belong to another cluster, so Rucket leaves it unchanged. Check "
                "cluster.peers and the mount. If you do not need the data, empty the device and "
                "run `rucket admin device replace`",
                number,
                paths[number],
            )
            return []
        # All devices have the same node ID, so evidence on one device holds for the others.
        return list(paths) if is_known else [number]

    async def _has_known_blob(self, number: int) -> bool | None:
        """Returns whether the index knows any blob on a device, or None if the device has none."""
        blobs = self._devices.by_number[number]
        after: BlobId | None = None
        while page := await self._on_device(number, blobs.list_ids, after, _PAGE_SIZE):
            after = page[-1][0]
            blob_ids = [blob_of(file_id) for file_id, _ in page]
            if len(await self._context.index.query(blob_deletion.filter_unknown, blob_ids)) < len(
                page
            ):
                return True
        return None if after is None else False

    async def _on_device[T](self, number: int, work: Callable[..., T], *arguments: Any) -> T:
        tasks = self._context.tasks
        return await tasks.await_device(number, tasks.run_on_device(number, work, *arguments))
