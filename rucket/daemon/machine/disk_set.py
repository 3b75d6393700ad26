"""Tracks which of a store's disks work and where they are mounted, and adopts replacements."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.cluster.machine_layout import layout_for
from rucket.config.parity import paths_on_shared_disks
from rucket.datadir.declared_mounts import missing_mount, mount_point_of
from rucket.datadir.machine_disks import (
    CONFIRMATION_NAME,
    DiskRecord,
    KnownDisk,
    merge_records,
    write_record,
)
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import OperatingError
from rucket.observe.log import get_logger

if TYPE_CHECKING:
    from collections.abc import Mapping
    from pathlib import Path

    from rucket.datadir.machine_disks import DiskState, Store

_log = get_logger(__name__)


class DiskSet:
    """The disks of a store, which are identified by their records and not by their paths.

    Attributes:
        working: the path of each working disk, by the disk's number.
        hanging: the path of each disk that has stopped responding.
        problems: why each of the other paths is not used.
    """

    def __init__(self, store: Store, *, assumes_separate_disks: bool) -> None:
        self.store = store
        self.working: dict[int, Path] = {}
        self.hanging: dict[int, Path] = {}
        self.problems: dict[Path, str] = {}
        self._assumes_separate_disks = assumes_separate_disks
        self._states: Mapping[Path, DiskState] = {}
        self._replacements: dict[Path, int] = {}
        self._settled: dict[Path, int] = {}
        self._reported: dict[Path, str] = {}

    @property
    def allows_quorum(self) -> bool:
        """Whether enough disks with metadata work for a majority of the voters."""
        layout = layout_for(len(self.store.disks))
        count = sum(numbers[0] in self.working for numbers in layout.nodes.values())
        return count > layout.tolerated_count

    def update(self, states: Mapping[Path, DiskState]) -> None:
        """Assigns the paths to the store's disks. Writes nothing."""
        self.store = merge_records(
            self.store, (each.record for each in states.values() if each.record is not None)
        )
        # A disk that is in use must not lose its place to a copy.
        ordered = sorted(states, key=lambda path: path not in self.working.values())
        fresh = {path for path, state in states.items() if state is not self._states.get(path)}
        self._states, self.working, self.hanging, self.problems = states, {}, {}, {}
        for path in ordered:
            if problem := self._assign(path, states[path]):
                self.problems[path] = problem
        previous, self._replacements = self._replacements, {}
        for path, state in states.items():
            if state.is_empty:
                self.problems[path] = self._plan_replacement(path, state)
        # The second poll gives an operator who is still preparing the directory time to finish.
        repeated = self._replacements.items() & previous.items()
        self._settled = {path: number for path, number in repeated if path in fresh}

    def _assign(self, path: Path, state: DiskState) -> str:
        record = state.record
        if record is None:
            return state.failure or "it is not empty, and it does not belong to this store"
        if record.store.store_id != self.store.store_id:
            return "it belongs to another store"
        number = record.number
        if record.store.disks[number].generation < self.store.disks[number].generation:
            return "another disk has replaced it"
        if number in self.working:
            return f"it is a copy of {self.working[number]}"
        if state.is_hanging:
            self.hanging[number] = path
        elif not state.failure:
            self.working[number] = path
        return state.failure

    def _plan_replacement(self, path: Path, state: DiskState) -> str:
        """Chooses the disk that an empty directory replaces, and describes the decision."""
        known = self.store.disks
        taken = {*self.working, *self.hanging, *self._replacements.values()}
        missing = [number for number in range(len(known)) if number not in taken]
        if not missing:
            return "the store already has all of its disks"
        number = min(
            missing,
            key=lambda each: (
                known[each].location != state.location,
                known[each].path != str(path),
            ),
        )
        disk, resolved = OsDisk(), os.path.realpath(path)
        is_mounted_as_before = known[number].location == state.location
        is_mount_point = mount_point_of(disk, resolved, os.path.realpath) == resolved
        is_shared = path in paths_on_shared_disks(
            [path, *self.working.values(), *self._replacements]
        )
        if missing_mount(disk, str(path), os.path.realpath) or not (
            is_mounted_as_before or is_mount_point
        ):
            return "no disk is mounted there"
        if is_shared and not self._assumes_separate_disks:
            return "it is empty, but it shares its disk with another of the directories"
        if not state.is_confirmed and (is_shared or not is_mounted_as_before):
            return (
                "it is empty, but may not be on a new disk. If it is on a new disk, run `touch "
                f"{path / CONFIRMATION_NAME}`"
            )
        if not self.allows_quorum:  # A replacement would make an indispensable disk obsolete.
            return "it is empty, but too many disks have failed to fill it"
        self._replacements[path] = number
        return "it is empty, and will replace the missing disk"

    def adopt_replacements(self) -> None:
        """Adds the empty disks that replace missing disks to the store."""
        for path, number in self._settled.items():
            disks = list(self.store.disks)
            disks[number] = KnownDisk(
                disks[number].generation + 1, str(path), self._states[path].location
            )
            store = replace(self.store, disks=tuple(disks))
            try:
                write_record(path, DiskRecord(number, store))
            except (OSError, OperatingError) as error:
                self.problems[path] = str(error)
                continue
            with suppress(OSError):
                (path / CONFIRMATION_NAME).unlink()
            self.store, self.working[number] = store, path
            del self.problems[path]
            self._reported.pop(path, None)
            _log.warning("a new disk has replaced a missing disk", path=str(path), disk=number + 1)
        for number, path in self.working.items():
            record = self._states[path].record
            if record is not None and record.store != self.store:
                with suppress(OSError, OperatingError):  # The next call tries again.
                    write_record(path, DiskRecord(number, self.store))

    def report_changes(self) -> None:
        """Logs each path whose state has changed since the last call."""
        for path, reason in self.problems.items():
            if self._reported.get(path) != reason:
                _log.error("a disk is not in use", path=str(path), reason=reason)
        for path in self._reported.keys() - self.problems.keys():
            _log.warning("a disk is in use again", path=str(path))
        self._reported = dict(self.problems)
