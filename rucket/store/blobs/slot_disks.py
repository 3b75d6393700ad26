"""Keeps each of a node's fragments of a blob on another disk.

The devices are ranked for each blob, and the Nth disk in that ranking is the *home* of slot N. All
processes compute the same homes, so concurrent writes of a blob's slots do not collide. A slot
whose home is unusable takes a disk that no other slot has.

A disk that returns after a failure can leave a file on two disks, and thereby two slots on one
disk. Only one file on each disk therefore *counts*. Repair treats the other file as missing.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from rucket.model.identifiers.slot_ids import blob_of, slot_count_of, slot_ids, slot_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.names import BlobId


class SlotDevices(Protocol):
    """The devices of a node (`rucket.store.blobs.blob_locator.BlobLocator`)."""

    def ranked_devices(self, blob_id: BlobId) -> Sequence[int]:
        """Returns the numbers of all devices in the same order for all slots. Does not block."""
        ...

    def disk_of(self, number: int) -> str:
        """Returns a key that is equal for devices that share a disk. Does not block."""
        ...

    def is_draining(self, number: int) -> bool:
        """Returns whether a device is leaving the node. Does not block."""
        ...

    def has_file(self, number: int, file_id: BlobId) -> bool:
        """Returns whether a usable device has a file, whether intact or damaged."""
        ...

    def accepts_slot(self, number: int, file_id: BlobId) -> bool:
        """Returns whether a device is writable, has space and serves the blob's storage class."""
        ...


class SlotDisks:
    """Chooses and finds the devices of slots. Thread-safe. Only `ranked` does not block."""

    def __init__(self, devices: SlotDevices) -> None:
        self._devices = devices
        self._claims: dict[tuple[BlobId, str], BlobId] = {}

    def ranked(self, file_id: BlobId) -> list[int]:
        """Returns all devices, starting with the slot's home."""
        homes, other_devices = self._homes(file_id)
        slot = slot_of(file_id) or 0
        # Placement uses the first slots, so the homes of the last slots are most often free.
        other_homes = [number for index, number in enumerate(homes) if index != slot]
        # Repair cannot delete from a read-only disk, so a leaving file must not hide another file.
        rest = sorted((*other_devices, *reversed(other_homes)), key=self._devices.is_draining)
        return [*homes[slot : slot + 1], *rest]

    def _homes(self, file_id: BlobId) -> tuple[list[int], list[int]]:
        """Returns the home of each slot, and the remaining devices."""
        ranked = self._devices.ranked_devices(file_id)
        by_disk: dict[str, int] = {}
        for number in ranked:
            by_disk.setdefault(self._devices.disk_of(number), number)
        homes = list(by_disk.values())[: slot_count_of(file_id)]
        return homes, [number for number in ranked if number not in homes]

    def counting(self, file_id: BlobId) -> Iterator[int]:
        """Yields the devices on which the file would count. The home comes first, unchecked."""
        homes, _ = self._homes(file_id)
        home = homes[slot_of(file_id) or 0 :][:1]
        yield from home
        for number in self.ranked(file_id)[len(home) :]:
            if self._devices.has_file(number, file_id) and self.is_free(number, file_id):
                yield number

    def is_free(self, number: int, file_id: BlobId) -> bool:
        """Returns whether no other slot of the blob counts on a device's disk.

        A node that has given up a disk may have slots without a home. Placement no longer uses such
        a slot, but its file stays until the other slots are filled, so it must not block them.
        """
        devices, disk = self._devices, self._devices.disk_of(number)
        is_empty = not any(
            devices.has_file(each, other_id)
            for each in devices.ranked_devices(file_id)
            if devices.disk_of(each) == disk
            for other_id in slot_ids(file_id)
            if other_id != file_id
        )
        if is_empty or (owner := self._owners(file_id).get(disk, file_id)) == file_id:
            return True
        return (slot_of(file_id) or 0) < len(self._homes(file_id)[0]) <= (slot_of(owner) or 0)

    def _owners(self, file_id: BlobId) -> dict[str, BlobId]:
        """Returns the file that counts on each disk. A file at its home has priority."""
        devices, file_ids = self._devices, slot_ids(file_id)
        owners = {
            devices.disk_of(home): each
            for each, home in zip(file_ids, self._homes(file_id)[0], strict=False)
            if devices.has_file(home, each)
        }
        for each in [each for each in file_ids if each not in owners.values()]:
            for number in self.ranked(each):
                if devices.disk_of(number) not in owners and devices.has_file(number, each):
                    owners[devices.disk_of(number)] = each
                    break
        return owners

    def writable(self, file_id: BlobId) -> Iterator[int]:
        """Yields the devices that may store the file, best first.

        A slot must not hold two different fragments, so a device with the file takes precedence.
        """
        devices = self._devices
        usable = [each for each in self.ranked(file_id) if devices.accepts_slot(each, file_id)]
        usable.sort(key=lambda number: not devices.has_file(number, file_id))
        return (number for number in usable if self.is_free(number, file_id))

    def reserve(self, number: int, file_id: BlobId) -> bool:
        """Reserves a disk for a file, unless this process is writing another slot to that disk."""
        key = blob_of(file_id), self._devices.disk_of(number)
        return self._claims.setdefault(key, file_id) == file_id

    def release(self, number: int, file_id: BlobId) -> None:
        """Ends a claim once the file is complete or has been discarded."""
        key = blob_of(file_id), self._devices.disk_of(number)
        if self._claims.get(key) == file_id:
            self._claims.pop(key, None)
