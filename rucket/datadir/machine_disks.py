"""The directories that one machine with parity uses, one on each disk.

::

    machine.json     which disk of which store this is, and what the store knows about its disks
    node_data/       the data directory of a node, on the node's first disk
    blobs_3_1/       the blob device of disk 3, in its first generation
    replace          created by an operator, to confirm that an empty directory replaces a disk

Every disk has the whole record, so any of them may be missing. A disk that replaces another disk
gets the next generation, which makes the old disk obsolete even if it returns.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from typing import TYPE_CHECKING, Any, Final

from rucket.cluster.machine_layout import DISK_COUNT_MAX, DISK_COUNT_MIN, layout_for
from rucket.datadir.declared_mounts import location_in_file_system
from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import DataDirectoryError, OperatingError, UnknownFormatError
from rucket.store.empty_directories import list_content
from rucket.store.small_documents import DocumentFormat

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence
    from pathlib import Path

    from rucket.ports.clock import Clock

RECORD_NAME: Final = "machine.json"
DATA_NAME: Final = "node_data"
CONFIRMATION_NAME: Final = "replace"

HANGING_S: Final = 20.0
"""A disk that has not responded for this long counts as failed."""

_SPARE_DISK_WAIT_S: Final = 3.0


@dataclass(frozen=True, slots=True)
class KnownDisk:
    """What a store knows about one of its disks.

    Attributes:
        generation: 1 for the original disk, and one more for each replacement.
        path: the path at which the disk was added.
        location: the path of the directory within its own file system. It changes when the disk is
            unmounted, even in a container that sees only a bind mount.
    """

    generation: int
    path: str
    location: str


@dataclass(frozen=True, slots=True)
class Store:
    """The identity of a store and its disks.

    Attributes:
        secret: the generated value of `cluster.secret`.
        is_converted: whether the first disk began as the data directory of a single server.
        sealing_key: the sealing key of that server, as hexadecimal digits. Otherwise empty.
    """

    store_id: str
    secret: str = field(repr=False)
    disks: tuple[KnownDisk, ...]
    is_converted: bool = False
    sealing_key: str = field(default="", repr=False)

    def data_dir(self, number: int, path: Path) -> Path:
        """Returns the data directory on a node's first disk."""
        return path if self._is_single_server(number) else path / DATA_NAME

    def device(self, number: int, path: Path) -> Path:
        """Returns the directory of the blob device on a disk."""
        if self._is_single_server(number):
            return path / "blobs"
        return path / f"blobs_{number + 1}_{self.disks[number].generation}"

    def _is_single_server(self, number: int) -> bool:
        return self.is_converted and number == 0 and self.disks[0].generation == 1


@dataclass(frozen=True, slots=True)
class DiskRecord:
    """The content of ``machine.json``. `number` is the disk's position in `store.disks`."""

    number: int
    store: Store


def _decode(fields: Any) -> DiskRecord:
    disks = tuple(KnownDisk(**each) for each in fields["store"]["disks"])
    number = fields["number"]
    if not DISK_COUNT_MIN <= len(disks) <= DISK_COUNT_MAX or number not in range(len(disks)):
        raise ValueError("the disk numbers are out of range")
    return DiskRecord(number, Store(**{**fields["store"], "disks": disks}))


RECORD: Final = DocumentFormat[DiskRecord](1, "disk", asdict, _decode)


def write_record(path: Path, record: DiskRecord) -> None:
    """Durably writes the record of a disk, and creates the directory if necessary.

    Raises:
        StorageFullError, DeviceError: the record cannot be written.
    """
    disk = OsDisk()
    disk.make_directory(str(path))
    RECORD.write(disk, str(path / RECORD_NAME), record)


@dataclass(frozen=True, slots=True)
class DiskState:
    """What was found at one of the configured paths.

    Attributes:
        failure: why the disk cannot be used, if it has failed.
        content: the names of the entries, without empty directories. Unset on a disk in use.
        is_used: whether a node has stored anything on this disk.
        location: see `KnownDisk.location`. Unset on a disk in use.
        is_confirmed: whether an operator has asked to use the directory as a replacement.
    """

    record: DiskRecord | None = None
    failure: str = ""
    is_hanging: bool = False
    content: tuple[str, ...] = ()
    is_used: bool = False
    location: str = ""
    is_confirmed: bool = False

    @property
    def is_empty(self) -> bool:
        """Whether the directory could become a disk of a store."""
        return not (self.record or self.failure or self.content or self.is_used)


def inspect_disk(path: Path) -> DiskState:
    """Reads the state of a disk. Writes nothing. This call blocks."""
    record = None
    try:
        with suppress(FileNotFoundError):
            record = _read_record(path / RECORD_NAME)
            _require_writable(path / RECORD_NAME)
        names = _owned_names(path)
        is_used = any(map(layout.MACHINE_DISK.subdirectory, names))
        if record is not None and is_used:
            return DiskState(record, is_used=True)
        return DiskState(
            record,
            content=_content(path),
            is_used=is_used,
            location=location_in_file_system(OsDisk(), os.path.realpath(path)),
            is_confirmed=CONFIRMATION_NAME in names,
        )
    except UnknownFormatError as error:
        return DiskState(failure=str(error), is_used=True)
    except (OSError, OperatingError) as error:
        return DiskState(record, failure=str(error))


def _read_record(file: Path) -> DiskRecord:
    with file.open("rb") as stream:
        # A cached record would hide a disk that has died or hangs.
        os.posix_fadvise(stream.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return RECORD.decode(stream.read(), str(file))


def _require_writable(file: Path) -> None:
    """Fails on a read-only file system and blocks on a frozen one, without writing anything.

    The kernel acquires write access before it notices that the file is not a directory.
    """
    with suppress(NotADirectoryError):
        file.rmdir()


def _owned_names(path: Path) -> list[str]:
    try:
        return OsDisk().list_directory(str(path), layout.MACHINE_DISK)
    except FileNotFoundError:
        return []


def _content(path: Path) -> tuple[str, ...]:
    disk = OsDisk()
    try:
        names = list_content(disk, str(path), layout.MACHINE_DISK)
    except FileNotFoundError:
        return ()
    # As in MinIO, an empty directory stands for a bucket.
    return tuple(
        name
        for name in names
        if not layout.MACHINE_DISK.has_file(name)
        and (
            name.startswith(".")
            or not (path / name).is_dir()
            or list_content(disk, str(path / name), layout.Layout())
        )
    )


class DiskSurvey:
    """Inspects disks in background threads, so that a hanging disk never blocks the caller.

    The threads take no locks, so the caller may fork while a thread is still waiting for its disk.
    """

    def __init__(self, paths: Iterable[Path], clock: Clock) -> None:
        self._clock = clock
        self._states = dict.fromkeys(paths, _HANGING)
        self._running: dict[Path, tuple[threading.Thread, float]] = {}

    def poll_at_startup(self) -> dict[Path, DiskState]:
        """Like `poll`, but waits only briefly for disks that the store can spare.

        Raises:
            DataDirectoryError: see `find_store`.
        """
        states = self.poll(_SPARE_DISK_WAIT_S)
        store, slow_count = find_store(states), sum(each.is_hanging for each in states.values())
        spare_count = 0 if store is None else layout_for(len(store.disks)).tolerated_count
        failed_count = sum(each.record is None or bool(each.failure) for each in states.values())
        return self.poll() if slow_count and failed_count > spare_count else states

    def poll(self, timeout_s: float = HANGING_S) -> dict[Path, DiskState]:
        """Returns the state of each path. A slow disk keeps its previous state for `HANGING_S`."""
        started_s = self._clock.monotonic_s()
        for path in self._states.keys() - self._running.keys():
            thread = threading.Thread(target=self._inspect, args=(path,), daemon=True)
            with suppress(RuntimeError):  # There are too many threads. The next poll tries again.
                thread.start()
                self._running[path] = thread, started_s
        hanging = {}
        for path, (thread, since_s) in list(self._running.items()):
            thread.join(max(0.0, since_s + timeout_s - self._clock.monotonic_s()))
            if not thread.is_alive():
                del self._running[path]
            elif self._clock.monotonic_s() - since_s >= HANGING_S:
                hanging[path] = replace(_HANGING, record=self._states[path].record)
        return self._states | hanging

    def _inspect(self, path: Path) -> None:
        self._states[path] = inspect_disk(path)


_HANGING: Final = DiskState(failure="the disk does not respond", is_hanging=True)


def find_store(states: Mapping[Path, DiskState]) -> Store | None:
    """Returns the store to which most of the disks belong, or None if there is none.

    A store whose creation was interrupted does not count, because it holds no data.

    Raises:
        DataDirectoryError: the disks belong to several stores in equal parts.
    """
    records = {path: each.record for path, each in states.items() if each.record is not None}
    counts = Counter(each.store.store_id for each in records.values()).most_common(2)
    if not counts:
        return None
    if len(counts) > 1 and counts[0][1] == counts[1][1]:
        raise DataDirectoryError(
            f"the disks {format_paths(records)} belong to different stores. List only the disks "
            "of one store"
        )
    first = next(each.store for each in records.values() if each.store.store_id == counts[0][0])
    store = merge_records(first, records.values())
    is_untouched = all(each.generation == 1 for each in store.disks) and not any(
        each.is_used or each.failure for each in states.values()
    )
    return None if is_untouched and len(records) < len(store.disks) else store


def merge_records(store: Store, records: Iterable[DiskRecord]) -> Store:
    """Returns the store with the newest generation of each disk that any of its records knows."""
    versions = [store.disks]
    versions += [each.store.disks for each in records if each.store.store_id == store.store_id]
    newest = (max(known, key=lambda each: each.generation) for known in zip(*versions, strict=True))
    return replace(store, disks=tuple(newest))


def refuse_machine_disk(path: Path) -> None:
    """Checks that a single server may use a directory.

    Raises:
        DataDirectoryError: the directory is a disk of a machine with parity.
    """
    if os.path.lexists(path / RECORD_NAME):
        raise DataDirectoryError(
            f"{path} is one disk of a store with parity. Pass all disks of that store to `rucket "
            "server`, or list them in machine.disks"
        )


def format_paths(paths: Iterable[Path] | Sequence[str]) -> str:
    """Returns a list of paths for a message."""
    return ", ".join(map(str, paths))
