"""Adds empty disks to a store while its server is starting.

The old disks record the new layout first, with generation 0 for each new disk. A new disk is then
adopted like a replacement, so a crash or a dead disk at any step leaves an ordinary store that
lacks a disk. The nodes re-encode the objects while they serve clients.
"""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rucket.cluster.machine_layout import grown_layout
from rucket.daemon.machine.creation import budgets_of, check_new_disks
from rucket.daemon.machine.space_plans import SpacePlan, plan_growth
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.declared_mounts import mount_point_of
from rucket.datadir.machine_disks import format_paths
from rucket.datadir.machine_records import DiskRecord, KnownDisk, write_record
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DataDirectoryError
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.config.settings import Settings
    from rucket.daemon.machine.disk_set import DiskSet
    from rucket.datadir.machine_records import Store


@dataclass(frozen=True, slots=True)
class Growth:
    """A store before and after it has grown."""

    before: Store
    after: Store
    added: tuple[Path, ...]
    space: SpacePlan

    def describe(self) -> str:
        """Returns the preview for the operator."""
        old, new = self.before.layout, self.after.layout
        return (
            f"Adding {format_paths(self.added)} changes the layout from {old.profile} to "
            f"{new.profile}. This cannot be undone.\n"
            f"Space for large objects: {old.usable_disk_count:.3g} disks now, and "
            f"{new.usable_disk_count:.3g} disks afterwards.\n"
            f"Disks that may fail: {new.tolerated_count}.\n{self.space.describe()}"
        )


def find_growth(settings: Settings, disks: DiskSet) -> Growth | None:
    """Returns the growth that `machine.grow_to` asks for, or that the spare directories allow.

    Raises:
        OperatingError: the store cannot grow as `machine.grow_to` asks.
    """
    store, count = disks.store, settings.machine.grow_to
    spare = [
        path
        for path, state in disks.states.items()
        if state.is_empty and not state.predecessor and path not in disks.replacements
    ]
    if count <= len(store.disks):
        if count or not spare or not disks.has_all_disks:
            return None
        count = len(store.disks) + len(spare)
    if not disks.is_complete:
        raise DataDirectoryError(
            "the store cannot grow, because a disk is missing or the data is not complete yet. "
            "Wait until `rucket admin status` shows every disk as ok or full, and restart the "
            "server"
        )
    _require_finalized(settings, disks)
    if len(store.disks) + len(spare) != count:
        raise DataDirectoryError(
            f"machine.grow_to is {count}, but the store has {len(store.disks)} disks, and "
            f"{len(spare)} other directories are empty. List one empty directory for each new disk"
        )
    paths = [*(disks.working[number] for number in range(len(store.disks))), *spare]
    check_new_disks(settings, spare, paths)
    # An unmounted disk leaves an empty directory that shares no disk with the others.
    on_root = [it for it in paths if mount_point_of(OsDisk(), str(it), os.path.realpath) == "/"]
    if on_root and on_root[0] in spare:
        raise DataDirectoryError(
            f"the store cannot grow, because no disk is mounted at {format_paths(on_root)}. Mount "
            "a new disk there"
        )
    layout = grown_layout(store.layout, count)
    node = DataDirectory(str(store.data_dir(0, paths[0])), OsDisk())
    space = plan_growth(
        node,
        (store.layout, layout),
        budgets_of(paths, disks.states),
        settings.cluster.fragments_from_bytes,
    )
    if space.shortage:
        raise DataDirectoryError(
            f"the store cannot grow to {count} disks, because {space.shortage}. Delete objects, or "
            "add larger disks"
        )
    added = tuple(KnownDisk(0, str(path), disks.states[path].location) for path in spare)
    return Growth(
        store, replace(store, disks=store.disks + added, grown=layout), tuple(spare), space
    )


def _require_finalized(settings: Settings, disks: DiskSet) -> None:
    """Refuses the first growth during an upgrade, which the earlier release may not support."""
    store = disks.store
    if settings.storage.finalizes_upgrades or store.grown is not None:
        return
    identity = DataDirectory(str(store.data_dir(0, disks.working[0])), OsDisk()).check()
    if identity is not None and identity.announced_version < NEWEST_CLUSTER_VERSION:
        raise DataDirectoryError(
            "the store cannot grow while you can still roll back its upgrade. Run `rucket cluster "
            "finish-upgrade`, and restart the server"
        )


def begin_growth(growth: Growth, disks: DiskSet) -> None:
    """Records the new layout on the old disks.

    Raises:
        OperatingError, OSError: a record cannot be written.
    """
    for number, path in disks.working.items():
        write_record(path, DiskRecord(number, growth.after))
