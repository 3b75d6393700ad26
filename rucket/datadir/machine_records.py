"""``machine.json``, the record that every disk of one machine with parity has.

Every disk has the whole record, so any of them may be missing. A disk that replaces another disk
gets the next generation. The old disk keeps its record, which identifies it as a source of blobs.

Format 2 is written only for a store that earlier releases cannot run, because it has grown, has
more than 16 disks, or has a reinstated disk. Those releases ignore the fields ``progress`` and
``root_secret``.
"""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final

from rucket.cluster.erasure import Profile
from rucket.cluster.machine_layout import DISK_COUNT_MAX, DISK_COUNT_MIN, layout_for, layout_of
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import UnknownFormatError
from rucket.store.small_documents import DocumentFormat, replace_small_file

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from rucket.cluster.machine_layout import MachineLayout

RECORD_NAME: Final = "machine.json"
DATA_NAME: Final = "node_data"

RECORD_SIZE_BYTES_MIN: Final = 8192
"""A record is padded, because btrfs keeps a smaller file in its cached metadata. Reading such a
file would not show whether the disk still responds.
"""

_FORMAT_1_DISK_COUNT_MAX: Final = 16


@dataclass(frozen=True, slots=True)
class KnownDisk:
    """What a store knows about one of its disks.

    Attributes:
        generation: 1 for the original disk, and one more for each replacement. 0 if the store has
            grown, but the new disk has not received its record yet.
        path: the path at which the disk was added.
        location: the path of the directory within its own file system. It changes when the disk is
            unmounted, even in a container that sees only a bind mount.
        is_complete: False from a replacement until the store has had all of its data again.
        origin: the first generation of an old disk that a recovery has reinstated. Otherwise 0.
    """

    generation: int
    path: str
    location: str
    is_complete: bool = True
    origin: int = 0

    @property
    def first_generation(self) -> int:
        """The generation after which the disk's directories are named."""
        return self.origin or self.generation


@dataclass(frozen=True, slots=True)
class Store:
    """The identity of a store and its disks.

    Attributes:
        secret: the generated value of `cluster.secret`.
        is_converted: whether the first disk began as the data directory of a single server.
        sealing_key: the sealing key of that server, as hexadecimal digits. Otherwise empty.
        is_converting: whether large objects of that server may still have a single copy.
        grown: the layout, if disks were added after the store was created.
        recoveries: the number of commands that the store had after each recovery, if known. A disk
            whose record lacks a recovery may have writes that this recovery gave up.
        root_secret: the generated root secret of a converted server. Otherwise empty.
    """

    store_id: str
    secret: str = field(repr=False)
    disks: tuple[KnownDisk, ...]
    is_converted: bool = False
    sealing_key: str = field(default="", repr=False)
    is_converting: bool = False
    grown: MachineLayout | None = None
    recoveries: tuple[int, ...] = ()
    root_secret: str = field(default="", repr=False)

    @property
    def layout(self) -> MachineLayout:
        """How the store uses its disks."""
        return self.grown or layout_for(len(self.disks))

    def data_dir(self, number: int, path: Path) -> Path:
        """Returns the data directory on a node's first disk."""
        return path if self._is_single_server(number) else path / DATA_NAME

    def device(self, number: int, path: Path) -> Path:
        """Returns the directory of the blob device on a disk."""
        if self._is_single_server(number):
            return path / "blobs"
        return path / f"blobs_{number + 1}_{self.disks[number].first_generation}"

    def with_disk(self, number: int, disk: KnownDisk) -> Store:
        """Returns the store with another entry for one of its disks."""
        return replace(self, disks=(*self.disks[:number], disk, *self.disks[number + 1 :]))

    def _is_single_server(self, number: int) -> bool:
        return self.is_converted and number == 0 and self.disks[0].first_generation == 1


@dataclass(frozen=True, slots=True)
class DiskRecord:
    """The content of ``machine.json``. `number` is the disk's position in `store.disks`."""

    number: int
    store: Store

    @property
    def generation(self) -> int:
        """The generation of the disk that has this record."""
        return self.store.disks[self.number].generation

    def has_missed_recovery(self, store: Store) -> bool:
        """Returns whether the store was recovered without this disk."""
        return len(self.store.recoveries) < len(store.recoveries)

    def is_outdated_by(self, store: Store) -> bool:
        """Returns whether another record of the store shows that this disk has been replaced."""
        known = store.disks[self.number : self.number + 1]
        return bool(known) and known[0].generation > self.generation


def _encode(record: DiskRecord) -> dict[str, object]:
    store = record.store
    fields: dict[str, object] = {
        "number": record.number,
        "store": {
            "store_id": store.store_id,
            "secret": store.secret,
            "disks": [
                {"generation": each.generation, "path": each.path, "location": each.location}
                | ({"origin": each.origin} if each.origin else {})
                for each in store.disks
            ],
            "is_converted": store.is_converted,
            "sealing_key": store.sealing_key,
        },
        "progress": {
            "complete": [each.is_complete for each in store.disks],
            "is_converting": store.is_converting,
            "recoveries": store.recoveries,
        },
    }
    if store.root_secret:
        fields["root_secret"] = store.root_secret
    if store.grown is not None:
        fields["layout"] = {
            "nodes": list(store.grown.nodes.values()),
            "profile": list(store.grown.profile),
            "tolerated_count": store.grown.tolerated_count,
        }
    return fields


def _decode(fields: Any) -> DiskRecord:
    entries, number = fields["store"]["disks"], fields["number"]
    if not DISK_COUNT_MIN <= len(entries) <= DISK_COUNT_MAX or number not in range(len(entries)):
        raise ValueError("the disk numbers are out of range")
    progress = {"complete": [each["generation"] == 1 for each in entries], "is_converting": False}
    progress |= fields.get("progress", {})
    complete: Any = progress["complete"]
    disks = tuple(
        KnownDisk(**each, is_complete=bool(is_complete))
        for each, is_complete in zip(entries, complete, strict=True)
    )
    grown = _decode_layout(fields["layout"], len(disks)) if "layout" in fields else None
    changes = {"disks": disks, "is_converting": bool(progress["is_converting"]), "grown": grown}
    changes["recoveries"] = tuple(map(int, fields.get("progress", {}).get("recoveries", ())))
    changes["root_secret"] = str(fields.get("root_secret", ""))
    return DiskRecord(number, Store(**{**fields["store"], **changes}))


def _decode_layout(fields: Any, disk_count: int) -> MachineLayout:
    groups = [tuple(map(int, each)) for each in fields["nodes"]]
    if not all(groups) or sorted(sum(groups, ())) != list(range(disk_count)):
        raise ValueError("the nodes do not have each disk exactly once")
    return layout_of(groups, Profile(*map(int, fields["profile"])), int(fields["tolerated_count"]))


RECORD: Final = DocumentFormat[DiskRecord](1, "disk", _encode, _decode)
_RECORD_2: Final = replace(RECORD, format_version=2)


def encode_record(record: DiskRecord) -> bytes:
    """Encodes a record in the oldest format that can describe its store."""
    store = record.store
    is_format_1 = len(store.disks) <= _FORMAT_1_DISK_COUNT_MAX and not (
        store.grown or any(each.origin for each in store.disks)
    )
    return (RECORD if is_format_1 else _RECORD_2).encode(record).ljust(RECORD_SIZE_BYTES_MIN)


def decode_record(text: bytes, name: str) -> DiskRecord:
    """Decodes a record of any known format.

    Raises:
        CorruptionError, UnknownFormatError: the record is corrupt or has an unknown format.
    """
    try:
        return RECORD.decode(text, name)
    except UnknownFormatError:
        return _RECORD_2.decode(text, name)


def write_record(path: Path, record: DiskRecord) -> None:
    """Durably writes the record of a disk, and creates the directory if necessary.

    Raises:
        StorageFullError, DeviceError: the record cannot be written.
    """
    disk = OsDisk()
    disk.make_directory(str(path))
    replace_small_file(disk, str(path / RECORD_NAME), encode_record(record))


def merge_records(records: Sequence[DiskRecord], known: Store | None = None) -> Store:
    """Returns the newest state of a store, given its records and what was known before.

    A store only gains disks, so the record with the most disks has the newest layout. The record of
    a replaced disk does not count, because that disk may have seen a growth that was abandoned.
    """
    earlier = [] if known is None else [known]
    stores = [*earlier, *(each.store for each in records)]
    current = [each.store for each in records if not any(map(each.is_outdated_by, stores))]
    largest = max([*earlier, *current] or stores, key=lambda each: len(each.disks))
    disks = tuple(
        max(
            (each.disks[number] for each in stores if number < len(each.disks)),
            key=lambda disk: (disk.generation, disk.is_complete),
        )
        for number in range(len(largest.disks))
    )
    return replace(
        largest,
        disks=disks,
        is_converting=all(each.is_converting for each in stores),
        recoveries=max((each.recoveries for each in stores), key=len),
    )
