"""Decides whether the directories of ``rucket server`` form a store with parity."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from rucket.cluster.machine_layout import DISK_COUNT_MAX, DISK_COUNT_MIN, layout_for
from rucket.datadir.machine_disks import DiskSurvey, find_store, format_paths
from rucket.disk.physical_disks import disk_keys, is_container_layer
from rucket.model.errors import ConfigurationError
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

    from rucket.config.settings import Settings
    from rucket.datadir.machine_disks import DiskState

PARITY_VARIABLE: Final = "MINIO_STORAGE_CLASS_STANDARD"


def paths_on_shared_disks(paths: Sequence[Path]) -> list[Path]:
    """Returns the paths that share a physical disk with another of the paths."""
    keys = disk_keys(map(str, paths))
    values = list(keys.values())
    return [path for path in paths if values.count(keys[str(path)]) > 1]


def with_parity(
    settings: Settings, directories: Sequence[Path], storage_class: str = ""
) -> Settings | None:
    """Returns the settings with `machine.disks` set, or None if the store gets no parity.

    `storage.data_dir` of the result is a working disk, whose empty directories become buckets.

    Args:
        storage_class: The value of `PARITY_VARIABLE`. It applies only to a new store.

    Raises:
        ConfigurationError: The store has or must get parity, but the arguments do not allow it.
        DataDirectoryError: The directories belong to several stores.
    """
    storage, machine = settings.storage, settings.machine
    found = re.fullmatch(r"EC:([0-9]{1,3})", storage_class.strip(), re.IGNORECASE)
    requested_count = int(found[1]) if found else 0
    if settings.is_one_machine or (
        len(directories) <= 1 and not (machine.convert or requested_count)
    ):
        return None
    directories = directories or [storage.data_dir]
    states = DiskSurvey(directories, SystemClock()).poll_at_startup()
    has_usable_count = DISK_COUNT_MIN <= len(directories) <= DISK_COUNT_MAX
    is_required = machine.convert or find_store(states) is not None
    if is_required and not has_usable_count:
        raise ConfigurationError(
            f"a store with parity needs {DISK_COUNT_MIN} to {DISK_COUNT_MAX} directories, but the "
            f"command lists {len(directories)}: {format_paths(directories)}. List all disks, "
            "including disks that have failed"
        )
    given = [storage.data_dir, *(each.path for each in storage.devices)]
    conflict = settings.parity_conflict
    if given != [directories[0], directories[0] / "blobs", *directories[1:]]:
        conflict = "storage.data_dir or storage.devices"
    if is_required and conflict:
        raise ConfigurationError(f"a store with parity cannot use {conflict}. Remove the setting")
    if not is_required:
        obstacle = _obstacle(settings, states, conflict)
        if requested_count and not any(each.content for each in states.values()):
            _require_parity(settings, len(directories), requested_count, obstacle)
        if obstacle:
            return None
    working = next((path for path, each in states.items() if not each.failure), directories[0])
    return settings.model_copy(
        update={
            "machine": machine.model_copy(update={"disks": tuple(directories)}),
            "storage": storage.model_copy(update={"data_dir": working, "devices": ()}),
        }
    )


def _obstacle(settings: Settings, states: Mapping[Path, DiskState], conflict: str) -> str:
    """Returns why the directories do not become a new store with parity, or an empty string."""
    if not DISK_COUNT_MIN <= len(states) <= DISK_COUNT_MAX:
        return (
            f"parity needs {DISK_COUNT_MIN} to {DISK_COUNT_MAX} disks, and the command lists "
            f"{len(states)}. List a directory on each of that many disks, or use RAID"
        )
    if conflict:
        return f"a store with parity cannot use {conflict}. Remove that setting"
    if unusable := [path for path, each in states.items() if each.content or each.failure]:
        return f"{unusable[0]} is not an empty, writable directory. Repair or replace its disk"
    if settings.storage.assume_separate_disks:
        return ""
    # A container's layer among separate disks is a forgotten volume, which `plan_store` reports.
    volumes = [path for path in states if not is_container_layer(str(path))]
    if shared := paths_on_shared_disks(volumes if len(volumes) > 1 else list(states)):
        return f"{format_paths(shared)} share a disk. Mount a separate disk for each directory"
    return ""


def _require_parity(
    settings: Settings, disk_count: int, requested_count: int, obstacle: str
) -> None:
    """Refuses a new store that would have less parity than the operator has asked for."""
    if not obstacle:
        profile = layout_for(disk_count).profile
        if "fragments" in settings.cluster.model_fields_set:
            return
        if profile.parity_count >= requested_count:
            return
        obstacle = (
            f"the layout for {disk_count} disks is {profile}. Use EC:{profile.parity_count}, or "
            "set cluster.fragments"
        )
    raise ConfigurationError(
        f"{PARITY_VARIABLE} asks for {requested_count} parity fragments, but {obstacle}. To create "
        "the store without that parity, remove the variable"
    )
