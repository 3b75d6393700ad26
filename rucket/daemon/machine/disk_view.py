"""Describes a machine's disks for its nodes, which show them in the status and the probes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.config.from_minio.parity import paths_on_shared_disks
from rucket.daemon.machine.disk_set import RETIRED_REASON
from rucket.disk.physical_disks import is_container_layer
from rucket.ports.machine import DiskStatus, MachineDisk, MachineView
from rucket.store.blobs.devices.device_space import PART_SIZE_BYTES
from rucket.store.space_budget import replica_space_bytes

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.daemon.machine.disk_set import DiskSet


class DiskViews:
    """Builds the current `MachineView` of a set of disks."""

    def __init__(self, disks: DiskSet) -> None:
        self._disks = disks
        self._checked: list[Path] = []
        self._shared: set[Path] = set()

    def view(self, *, needs_progress: bool) -> MachineView:
        """Returns the store's disks in their order, followed by the other directories."""
        disks = self._disks
        self._find_shared()
        paths = self._member_paths()
        members = [
            self._member(number, paths.get(number)) for number in range(len(disks.store.disks))
        ]
        others = [self._other(path) for path in disks.problems if path not in paths.values()]
        return MachineView((*members, *others), disks.store.is_converting, needs_progress)

    def _find_shared(self) -> None:
        working = sorted(self._disks.working.values())
        if working != self._checked and not self._disks.assumes_separate_disks:
            layers = [path for path in working if is_container_layer(str(path))]
            volumes = [path for path in working if path not in layers]
            self._checked, self._shared = working, {*layers, *paths_on_shared_disks(volumes)}

    def _member_paths(self) -> dict[int, Path]:
        """Returns the path of each disk. A missing disk gets the path that explains its absence."""
        disks, known = self._disks, self._disks.store.disks
        paths = {number: path for path, number in disks.replacements.items()}
        paths |= disks.hanging | disks.working
        free = [it for it in disks.problems if it not in disks.old and it not in paths.values()]
        for is_exact in (True, False):
            for number in (each for each in range(len(known)) if each not in paths):
                matches = (
                    path
                    for path in free
                    if (str(path) == known[number].path if is_exact else self._is_absent(path))
                )
                if (path := next(matches, None)) is not None:
                    paths[number] = path
                    free.remove(path)
        return paths

    def _is_absent(self, path: Path) -> bool:
        disks = self._disks
        return bool(disks.states[path].failure) or len(disks.states) <= len(disks.store.disks)

    def _member(self, number: int, path: Path | None) -> MachineDisk:
        disks, store = self._disks, self._disks.store
        node = store.layout.node_of(number)
        has_metadata = store.layout.nodes[node][0] == number
        if path is None or number not in disks.working:
            problem = (
                "it was not found among the directories" if path is None else disks.problems[path]
            )
            name = store.disks[number].path if path is None else str(path)
            return MachineDisk(name, DiskStatus.FAILED, _sentence(problem), node, has_metadata)
        space, status, reason = disks.states[path].space, DiskStatus.OK, ""
        free_bytes = 0 if space is None else space.free_bytes
        used_bytes = 0 if space is None else space.capacity_bytes - free_bytes
        if space and replica_space_bytes(free_bytes, space.capacity_bytes) < PART_SIZE_BYTES:
            status = DiskStatus.FULL
            reason = (
                "It has no space for more objects. Delete objects or other files, or add disks."
            )
        elif path in self._shared:
            status = DiskStatus.SHARED
            reason = "It shares a disk with another directory. Replace it with a separate disk."
        elif not store.disks[number].is_complete:
            status = DiskStatus.REBUILDING
            reason = "It has replaced another disk. Keep the old disk until this disk is ok."
        return MachineDisk(str(path), status, reason, node, has_metadata, used_bytes, free_bytes)

    def _other(self, path: Path) -> MachineDisk:
        disks, status = self._disks, DiskStatus.UNUSED
        if path in disks.old:
            status = (
                DiskStatus.RETIRED if disks.problems[path] == RETIRED_REASON else DiskStatus.OLD
            )
        space = disks.states[path].space
        free_bytes = 0 if space is None else space.free_bytes
        used_bytes = 0 if space is None else space.capacity_bytes - free_bytes
        reason = _sentence(disks.problems[path])
        return MachineDisk(str(path), status, reason, used_bytes=used_bytes, free_bytes=free_bytes)


def _sentence(clause: str) -> str:
    return f"{clause[:1].upper()}{clause[1:1000]}."
