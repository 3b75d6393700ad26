"""Opens the blob stores of a machine's other nodes in a gateway, for direct writes.

A gateway opens such a store exactly as the owner's own gateways do. The same code therefore checks
the identity, the state flags, the space budget and the slots of each device, and records each
failure where the owner sees it. This module adds the guards that the owner's processes inherit from
their supervisor: the markers of the disks, the pin of the data directory, and the node's lifetime.
"""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, override

from rucket.config.tables.storage import DeviceSettings
from rucket.daemon.children.stuck_readers import leave_files_open
from rucket.datadir.data_directory import LOCK_NAME
from rucket.datadir.host import SYSTEM_HOST
from rucket.datadir.machine_records import RECORD_NAME
from rucket.devices.node_devices import open_node_devices
from rucket.disk.guarded_disk import GuardedDisk
from rucket.disk.os_disk import pinned_file_id, require_marker
from rucket.model.errors import OperatingError
from rucket.ports.machine import StoreOffer
from rucket.ports.sibling_stores import SiblingOwner, SiblingStore

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.config.tables.storage import StorageSettings
    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobWriter
    from rucket.ports.machine import Machine
    from rucket.store.blobs.node_blobs import NodeBlobs


def describe_store(storage: StorageSettings, address: str, started_s: float) -> StoreOffer:
    """Returns the offer of the node that this process runs, once its devices are prepared."""
    return StoreOffer(
        started_s,
        address,
        str(storage.data_dir),
        pinned_file_id(storage.data_dir),
        tuple((str(each.path), each.draining) for each in storage.devices),
        tuple(map(str, storage.old_devices)),
    )


class MachineSibling(SiblingOwner):
    """Implements the `SiblingOwner` port.

    Args:
        address: the peer's address. A node on another machine can take over a removed node's name.
        storage: this node's settings, which differ from the owner's only in their paths.
    """

    def __init__(
        self,
        machine: Machine,
        name: str,
        address: str,
        storage: StorageSettings,
    ) -> None:
        self._machine = machine
        self._name = name
        self._address = address
        self._storage = storage
        self._store: _OfferedStore | None = None
        self._is_closed = False

    def _offer(self) -> StoreOffer | None:
        return None if self._is_closed else self._machine.offer_of(self._name)

    @override
    def store(self) -> SiblingStore | None:
        offer = self._offer()
        if not (offer and offer.address == self._address and self._machine.is_serving(self._name)):
            return None
        if self._store is None or self._store.offer != offer:
            self._store = _OfferedStore(offer, self._offer, self._storage)
        return self._store

    @override
    def set_writing(self, *, is_writing: bool) -> None:
        self._machine.set_writing(self._name, is_writing=is_writing)

    @override
    def close(self) -> None:
        self._is_closed = True


class _OfferedStore(SiblingStore):
    """The store of one run of a node. The first write opens it, because that call can hang."""

    def __init__(
        self,
        offer: StoreOffer,
        current_offer: Callable[[], StoreOffer | None],
        storage: StorageSettings,
    ) -> None:
        self.offer = offer
        self._current_offer = current_offer
        self._storage = storage
        self._lock_path = os.path.join(offer.data_dir, LOCK_NAME)  # noqa: PTH118
        self._opening = threading.Lock()
        self._blobs: NodeBlobs | None = None

    @property
    @override
    def is_valid(self) -> bool:
        return self._current_offer() == self.offer

    def _check_owner(self) -> None:
        """Guards every change. The error is no `DeviceError`, so it flags no device."""
        found = None
        with suppress(OSError):
            status = os.stat(self._lock_path)  # noqa: PTH116
            found = status.st_dev, status.st_ino
        if found != self.offer.lock_file_id or not self.is_valid:
            raise OperatingError(
                f"the node of {self.offer.data_dir} has stopped, or its disk is no longer mounted"
            )

    @override
    def create_replica(self, blob_id: BlobId, size_bytes: int) -> BlobWriter:
        with self._opening:
            if self._blobs is None:
                self._blobs = self._open()
        return self._blobs.create_replica(blob_id, size_bytes)

    def _open(self) -> NodeBlobs:
        offer = self.offer
        devices = tuple(DeviceSettings(path=Path(it), draining=flag) for it, flag in offer.devices)
        storage = self._storage.model_copy(
            update={
                "data_dir": Path(offer.data_dir),
                "devices": devices,
                "old_devices": tuple(map(Path, offer.old_devices)),
            }
        )
        for device in (each for each in devices if not each.draining):
            require_marker(device.path.parent / RECORD_NAME)
            leave_files_open(f"/{device.path.name}/")  # An unmounted disk loses the path's start.

        def open_guarded_disk(check_device: Callable[[], None]) -> GuardedDisk:
            def check() -> None:
                self._check_owner()
                check_device()

            return GuardedDisk(check)

        host = replace(
            SYSTEM_HOST,
            open_disk=lambda: GuardedDisk(self._check_owner),
            open_guarded_disk=open_guarded_disk,
        )
        directory = host.directory(storage.data_dir)
        leave_files_open(f"{directory.devices.flags}/")
        self._check_owner()
        opened = open_node_devices(directory, storage, has_peers=True, host=host)
        self._check_owner()  # The registry must not have come from a swapped disk.
        return opened.blobs
