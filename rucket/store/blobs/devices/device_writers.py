"""Blob writers that check their device's free space and report its failures."""

from __future__ import annotations

from typing import TYPE_CHECKING, override

from rucket.model.errors import (
    DeviceError,
    DeviceUnavailableError,
    NoFreeDiskError,
)
from rucket.model.identifiers.slot_ids import blob_of
from rucket.ports.blobs import BlobWriter
from rucket.store.blobs.blob_ids import (
    may_use_reserve,
)

if TYPE_CHECKING:
    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer
    from rucket.store.blobs.devices.device_space import DeviceSpace
    from rucket.store.blobs.devices.device_table import DeviceTable
    from rucket.store.blobs.slot_disks import SlotDisks


class DeviceWriter(BlobWriter):
    """A `BlobWriter` that flags its device when a write fails."""

    def __init__(
        self, table: DeviceTable, space: DeviceSpace, number: int, writer: BlobWriter
    ) -> None:
        self._table = table
        self._space = space
        self._number = number
        self._writer = writer

    @property
    @override
    def blob_id(self) -> BlobId | None:
        return self._writer.blob_id

    @override
    def reserve(self) -> BlobId:
        self._space.check_free_space(self._number)
        try:
            return self._writer.reserve()
        except (DeviceError, FileNotFoundError) as error:
            raise self._failure(error) from error

    @override
    def write(self, data: Buffer) -> None:
        if (blob_id := self.blob_id) is None or not may_use_reserve(blob_id):
            self._space.check_free_space(self._number, len(data))
        try:
            self._writer.write(data)
        except (DeviceError, FileNotFoundError) as error:
            raise self._failure(error) from error

    @override
    def finish(self) -> BlobId:
        try:
            return self._writer.finish()
        except (DeviceError, FileNotFoundError) as error:
            raise self._failure(error) from error

    def _failure(self, error: DeviceError | FileNotFoundError) -> DeviceUnavailableError:
        self._table.record_error(self._number, error)
        return DeviceUnavailableError(
            f"device {self._number} failed while a blob was being written"
        )

    @override
    def abort(self) -> None:
        self._writer.abort()


class ReplicaWriter(DeviceWriter):
    """A `DeviceWriter` that may run on the threads of another device, and so records its waits."""

    @override
    def write(self, data: Buffer) -> None:
        with self._table.waiting_for(self._number, writes=True):
            super().write(data)

    @override
    def finish(self) -> BlobId:
        with self._table.waiting_for(self._number, writes=True):
            return super().finish()

    @override
    def abort(self) -> None:
        with self._table.waiting_for(self._number, writes=False):
            super().abort()


class SlotWriter(ReplicaWriter):
    """A `ReplicaWriter` that holds the claim on its slot's disk."""

    def __init__(
        self,
        table: DeviceTable,
        space: DeviceSpace,
        number: int,
        writer: BlobWriter,
        slots: SlotDisks,
        file_id: BlobId,
    ) -> None:
        super().__init__(table, space, number, writer)
        self._slots = slots
        self._file_id = file_id

    @override
    def finish(self) -> BlobId:
        # Another process may have stored another slot on this disk in the meantime.
        if not self._slots.is_free(self._number, self._file_id):
            raise no_free_disk(self._file_id)
        file_id = super().finish()
        self._slots.release(self._number, self._file_id)
        return file_id

    @override
    def abort(self) -> None:
        self._slots.release(self._number, self._file_id)
        super().abort()


def no_free_disk(file_id: BlobId) -> NoFreeDiskError:
    """Returns the error for a fragment that no disk can store."""
    return NoFreeDiskError(
        f"cannot store another fragment of blob {blob_of(file_id).hex()}: each disk is full, has "
        "failed or already has one of its fragments. Add or replace a disk"
    )
