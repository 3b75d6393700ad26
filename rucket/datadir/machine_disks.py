"""The directories that one machine with parity uses, one on each disk.

::

    machine.json     which disk of which store this is (`rucket.datadir.machine_records`)
    node_data/       the data directory of a node, on the node's first disk
    blobs_3_1/       the blob device of disk 3, in its first generation
    replace          created by an operator, to confirm that an empty directory replaces a disk.
                     It may contain the path of a working disk, which is then replaced.
"""

from __future__ import annotations

import os
import threading
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.declared_mounts import location_in_file_system
from rucket.datadir.disk_adoption import CONFIRMATION_NAME
from rucket.datadir.machine_records import (
    RECORD_NAME,
    RECORD_SIZE_BYTES_MIN,
    decode_record,
    merge_records,
)
from rucket.disk import file_status
from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import DataDirectoryError, OperatingError, UnknownFormatError
from rucket.store.empty_directories import list_content
from rucket.store.space_budget import SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket.datadir.machine_records import DiskRecord, Store
    from rucket.ports.clock import Clock

HANGING_S: Final = 20.0
"""A disk that has not responded for this long counts as failed."""

_SPARE_DISK_WAIT_S: Final = 3.0
_CONFIRMATION_SIZE_BYTES_MAX: Final = 16 * 1024


@dataclass(frozen=True, slots=True)
class DiskState:
    """What was found at one of the configured paths.

    Attributes:
        failure: why the disk cannot be used, if it has failed.
        content: the names of the entries, without empty directories. Unset on a disk in use.
        is_used: whether a node has stored anything on this disk.
        location: see `KnownDisk.location`. Unset on a disk in use.
        is_confirmed: whether an operator has asked to use the directory as a replacement.
        predecessor: the path of the disk that the operator wants to replace, if one is named.
        space: the size and free space of the disk, unless it has failed.
        has_short_record: whether the record lacks its padding.
    """

    record: DiskRecord | None = None
    failure: str = ""
    is_hanging: bool = False
    content: tuple[str, ...] = ()
    is_used: bool = False
    location: str = ""
    is_confirmed: bool = False
    predecessor: str = ""
    space: SpaceBudget | None = None
    has_short_record: bool = False

    @property
    def is_empty(self) -> bool:
        """Whether the directory could become a disk of a store."""
        return not (self.record or self.failure or self.content or self.is_used)


def inspect_disk(path: Path, *, may_wake: bool = True) -> DiskState:
    """Reads the state of a disk. Writes nothing. This call blocks.

    Args:
        may_wake: whether to bypass the page cache. The cache hides a disk that has died or hangs,
            but not a file system that is unmounted, frozen or shut down.
    """
    record, is_short = None, False
    try:
        with suppress(FileNotFoundError):
            text = (_read_uncached if may_wake else Path.read_bytes)(path / RECORD_NAME)
            record = decode_record(text, str(path / RECORD_NAME))
            is_short = len(text) < RECORD_SIZE_BYTES_MIN
            _require_writable(path / RECORD_NAME)
        names = _owned_names(path)
        is_used = any(map(layout.MACHINE_DISK.subdirectory, names))
        if record is not None and record.store.is_converted and not is_used:
            # The first disk keeps the directory names of the single server.
            raft_log = DataDirectory(str(path), OsDisk()).raft_log
            is_used = bool(record.store.recoveries) or os.path.lexists(raft_log)
        nearest = next(each for each in (path, *path.parents) if file_status.exists(each))
        space = SpaceBudget.measure(OsDisk(), str(nearest))
        if record is not None and is_used:
            return DiskState(record, is_used=True, space=space, has_short_record=is_short)
        is_confirmed = CONFIRMATION_NAME in names
        return DiskState(
            record,
            content=_content(path),
            is_used=is_used,
            location=location_in_file_system(OsDisk(), os.path.realpath(path)),
            is_confirmed=is_confirmed,
            predecessor=_read_confirmation(path / CONFIRMATION_NAME) if is_confirmed else "",
            space=space,
        )
    except UnknownFormatError as error:
        return DiskState(failure=str(error), is_used=True)
    except (OSError, OperatingError) as error:
        return DiskState(record, failure=str(error))


def _read_uncached(file: Path) -> bytes:
    with file.open("rb") as stream:
        os.posix_fadvise(stream.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return stream.read()


def _read_confirmation(file: Path) -> str:
    with file.open(encoding="utf-8-sig", errors="replace") as stream:
        return stream.read(_CONFIRMATION_SIZE_BYTES_MAX).strip()


def _require_writable(file: Path) -> None:
    """Fails on a read-only file system and blocks on a frozen one, without writing anything.

    The kernel acquires write access before it notices that the file is not a directory. After an
    error, ext4 leaves its mount writable since Linux 6.12, but refuses to open a file for writing.
    """
    with suppress(NotADirectoryError):
        file.rmdir()
    os.close(os.open(file, os.O_WRONLY | os.O_CLOEXEC))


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
            or not file_status.is_dir(path / name)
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
        spare_count = 0 if store is None else store.layout.tolerated_count
        failed_count = sum(each.record is None or bool(each.failure) for each in states.values())
        return self.poll() if slow_count and failed_count > spare_count else states

    def poll(self, timeout_s: float = HANGING_S, *, may_wake: bool = True) -> dict[Path, DiskState]:
        """Returns the state of each path. A slow disk keeps its previous state for `HANGING_S`."""
        started_s = self._clock.monotonic_s()
        for path in self._states.keys() - self._running.keys():
            thread = threading.Thread(
                target=partial(self._inspect, path, may_wake=may_wake), daemon=True
            )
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

    def _inspect(self, path: Path, *, may_wake: bool) -> None:
        self._states[path] = inspect_disk(path, may_wake=may_wake)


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
    store = merge_records([it for it in records.values() if it.store.store_id == counts[0][0]])
    is_untouched = all(each.generation == 1 for each in store.disks) and not any(
        each.is_used or each.failure for each in states.values()
    )
    return None if is_untouched and len(records) < len(store.disks) else store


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
