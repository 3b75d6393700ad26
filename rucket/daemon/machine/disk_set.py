"""Tracks which of a store's disks work and where they are mounted, and adopts replacements."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from rucket.cluster.rewrite_plan import describe_shortage, plan_rewrite
from rucket.config.from_minio.parity import paths_on_shared_disks
from rucket.datadir.declared_mounts import missing_mount, mount_point_of
from rucket.datadir.disk_adoption import (
    CONFIRMATION_NAME,
    Adoption,
    judge_empty_directory,
    remove_confirmation,
)
from rucket.datadir.machine_records import DiskRecord, KnownDisk, merge_records, write_record
from rucket.disk.os_disk import OsDisk
from rucket.disk.physical_disks import is_container_layer
from rucket.model.errors import OperatingError
from rucket.observe.log import get_logger
from rucket.store.space_budget import Purpose

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping
    from pathlib import Path

    from rucket.datadir.machine_disks import DiskState
    from rucket.datadir.machine_records import Store

OLD_REASON: Final = "it has been replaced, but may still be needed. Keep it attached"
RETIRED_REASON: Final = "it has been replaced, and the store is complete. You can erase it"

_DIVERGED_REASON: Final = (
    "the store was recovered without it, so it may have writes that the store lacks. Keep it "
    "unless you have accepted that loss"
)
_SPARE_REASON: Final = (
    "it is empty, and the store already has all of its disks. To add it, set machine.grow_to to "
    "the new number of disks, run the server's command with --check, and restart the server. To "
    f"let it replace a disk, write that disk's path into its file `{CONFIRMATION_NAME}`"
)

_log = get_logger(__name__)


class DiskSet:
    """The disks of a store, which are identified by their records and not by their paths.

    Args:
        is_recovering: whether the operator has given up the majority of the metadata.

    Attributes:
        states: what was last found at each path.
        working: the path of each working disk, by the disk's number.
        hanging: the path of each disk that has stopped responding.
        old: the record of each readable disk that has been replaced.
        replacements: the number of the disk that each empty directory is about to replace.
        problems: why each path that is not in `working` is not one of the store's disks.
    """

    def __init__(
        self, store: Store, *, assumes_separate_disks: bool, is_recovering: bool = False
    ) -> None:
        self.store = store
        self.states: Mapping[Path, DiskState] = {}
        self.working: dict[int, Path] = {}
        self.hanging: dict[int, Path] = {}
        self.old: dict[Path, DiskRecord] = {}
        self.replacements: dict[Path, int] = {}
        self.problems: dict[Path, str] = {}
        self.assumes_separate_disks = assumes_separate_disks
        self.is_recovering = is_recovering
        self._reported: dict[Path, str] = {}

    @property
    def allows_quorum(self) -> bool:
        """Whether enough disks with metadata work for a majority. Only the nodes can confirm it."""
        layout = self.store.layout
        count = sum(numbers[0] in self.working for numbers in layout.nodes.values())
        return count > layout.tolerated_count

    @property
    def has_all_disks(self) -> bool:
        """Whether every disk of the store works."""
        return len(self.working) == len(self.store.disks)

    @property
    def is_complete(self) -> bool:
        """Whether every disk works and has its share of the data."""
        store = self.store
        is_rebuilt = all(each.is_complete for each in store.disks)
        return self.has_all_disks and is_rebuilt and not store.is_converting

    def update(self, states: Mapping[Path, DiskState]) -> None:
        """Assigns the paths to the store's disks. Writes nothing."""
        records = (each.record for each in states.values() if each.record is not None)
        own = [each for each in records if each.store.store_id == self.store.store_id]
        merged = merge_records(own, self.store)
        # The nodes of a running machine cannot follow a change of the layout.
        self.store = replace(
            self.store,
            disks=merged.disks[: len(self.store.disks)],
            is_converting=merged.is_converting,
            recoveries=merged.recoveries,
        )
        # A disk that is in use must not lose its place to a copy.
        ordered = sorted(states, key=lambda path: path not in self.working.values())
        self.states, self.working, self.hanging = states, {}, {}
        self.old, self.replacements, self.problems = {}, {}, {}
        for path in ordered:
            if problem := self._assign(path, states[path]):
                self.problems[path] = problem
        known = {each.path for each in self.store.disks}
        for path in sorted(states, key=lambda each: str(each) not in known):
            if states[path].is_empty:
                self.problems[path] = self._plan_replacement(path, states[path])
        for path, record in self.old.items():
            if record.has_missed_recovery(self.store):
                self.problems[path] = _DIVERGED_REASON
            elif self.is_complete:
                self.problems[path] = RETIRED_REASON

    def _assign(self, path: Path, state: DiskState) -> str:
        record = state.record
        if record is None:
            return state.failure or "it is not empty, and it does not belong to this store"
        if record.store.store_id != self.store.store_id:
            return "it belongs to another store"
        number = record.number
        if number >= len(self.store.disks):
            return "it was added to the store after the disks in use. Restart the server"
        if record.is_outdated_by(self.store):
            if state.is_hanging:
                return state.failure
            self.old[path] = record
            return OLD_REASON
        if number in self.working:
            return f"it is a copy of {self.working[number]}"
        if state.is_hanging:
            self.hanging[number] = path
        elif not state.failure:
            self.working[number] = path
        return state.failure

    def _plan_replacement(self, path: Path, state: DiskState) -> str:
        """Chooses the disk that an empty directory replaces, and describes the decision."""
        number = self._predecessor_of(path, state)
        if isinstance(number, str):
            return number
        if obstacle := self._obstacle(path, state, self.store.disks[number]):
            return obstacle
        if not (self.allows_quorum or self.is_recovering):
            return "it is empty, but too many disks have failed to fill it"
        self.replacements[path] = number
        return "it is empty, and will replace a disk once a majority of the nodes has responded"

    def _predecessor_of(self, path: Path, state: DiskState) -> int | str:
        """Returns the number of the disk to replace, or the reason why there is none."""
        known, name = self.store.disks, state.predecessor
        taken = {*self.working, *self.hanging, *self.replacements.values()}
        missing = [number for number in range(len(known)) if number not in taken]
        if name:
            paths = {number: known[number].path for number in missing} | self.working
            named = [n for n, each in paths.items() if str(each) == os.path.normpath(name)]
            if not named:
                return (
                    f"its file `{CONFIRMATION_NAME}` contains {name[:200]!r}, which is not the "
                    "path of a disk of this store. Correct the file, and save it as UTF-8. "
                    "You can also empty it"
                )
            return named[0] if named[0] in missing else self._working_disk(named[0], state)
        if not missing:
            return _SPARE_REASON
        return min(
            missing,
            key=lambda each: (
                known[each].location != state.location,
                known[each].path != str(path),
            ),
        )

    def _working_disk(self, number: int, successor: DiskState) -> int | str:
        """Returns the number of a working disk if it can be replaced now, or else the reason."""
        store, path = self.store, self.working[number]
        old, new = self.states[path].space, successor.space
        if old and new and not self.assumes_separate_disks:
            # A disk of the same size always fits, however full the old disk is.
            added = (
                {"it": old.capacity_bytes - old.free_bytes}
                if new.capacity_bytes < old.capacity_bytes
                else {}
            )
            if shortage := describe_shortage(plan_rewrite({"it": new}, {}, added, 0, Purpose.DATA)):
                return f"it is too small to replace {path}, because {shortage}"
        others = (each for position, each in enumerate(store.disks) if position != number)
        is_rest_complete = all(each.is_complete for each in others) and not store.is_converting
        if self.has_all_disks and is_rest_complete and not self.replacements:
            return number
        return f"it is empty, and will replace {path} once the other disks are complete"

    def _obstacle(self, path: Path, state: DiskState, predecessor: KnownDisk) -> str:
        disk, resolved = OsDisk(), os.path.realpath(path)
        adoption = judge_empty_directory(
            is_mounted_as_before=predecessor.location == state.location,
            is_mount_point=mount_point_of(disk, resolved, os.path.realpath) == resolved,
            lacks_mount=missing_mount(disk, str(path), os.path.realpath) is not None,
            is_confirmed=state.is_confirmed,
        )
        is_layer = not self.assumes_separate_disks and is_container_layer(str(path))
        if adoption is Adoption.UNMOUNTED or is_layer:
            return "no disk is mounted there"
        others = [*self.working.values(), *self.replacements]
        is_shared = path in paths_on_shared_disks([path, *others])
        if is_shared and not self.assumes_separate_disks:
            return "it is empty, but it shares its disk with another of the directories"
        if state.is_confirmed or not predecessor.generation:  # machine.grow_to is a confirmation.
            return ""
        touch = f"run `touch {path / CONFIRMATION_NAME}`"
        if adoption is Adoption.UNCONFIRMED or is_shared:
            return f"it is empty, but may not be on a new disk. If it is on a new disk, {touch}"
        known = self.store.disks
        if len(self.states) > len(known) and all(each.path != str(path) for each in known):
            return f"it is empty. To let it replace {predecessor.path}, {touch}"
        return ""

    def adopt(self, paths: Iterable[Path]) -> None:
        """Makes some of the `replacements` disks of the store."""
        for path in list(paths):
            number, state = self.replacements.pop(path), self.states[path]
            generation = self.store.disks[number].generation
            # A disk that is added has no data to rebuild.
            known = KnownDisk(generation + 1, str(path), state.location, not generation)
            store = self.store.with_disk(number, known)
            try:
                write_record(path, DiskRecord(number, store))
            except (OSError, OperatingError) as error:
                self.problems[path] = str(error)
                continue
            remove_confirmation(OsDisk(), str(path))
            if (previous := self.working.get(number)) is not None:
                self.old[previous] = DiskRecord(number, self.store)
            self.store, self.working[number] = store, path
            for each in self.old:
                if self.problems.get(each, RETIRED_REASON) == RETIRED_REASON:
                    self.problems[each] = OLD_REASON
            del self.problems[path]
            self._reported.pop(path, None)
            if previous is not None:
                _log.warning(
                    "a new disk replaces a working disk", path=str(path), old=str(previous)
                )
            elif generation:
                _log.warning(
                    "a new disk has replaced a missing disk", path=str(path), disk=number + 1
                )
            else:
                _log.warning("a disk has been added", path=str(path), disk=number + 1)

    def save_records(self) -> None:
        """Brings the record on each working disk up to date. The next call repeats a failure."""
        for number, path in self.working.items():
            state = self.states[path]
            if state.record is None or state.record.store != self.store or state.has_short_record:
                with suppress(OSError, OperatingError):
                    write_record(path, DiskRecord(number, self.store))

    def report_changes(self) -> None:
        """Logs each path whose state has changed since the last call."""
        for path, reason in self.problems.items():
            if self._reported.get(path) == reason:
                continue
            if path in self.old:
                _log.warning("an old disk is attached", path=str(path), reason=reason)
            else:
                is_expected = reason == _SPARE_REASON or path in self.replacements
                report = _log.warning if is_expected else _log.error
                report("a disk is not in use", path=str(path), reason=reason)
        for path in self._reported.keys() - self.problems.keys():
            _log.warning("a disk is in use again", path=str(path))
        self._reported = dict(self.problems)
