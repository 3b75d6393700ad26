"""Decides whether the directories of ``rucket server`` form a store with parity."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.machine_layout import DISK_COUNT_MAX, DISK_COUNT_MIN
from rucket.datadir.machine_disks import DiskSurvey, find_store, format_paths
from rucket.disk.physical_disks import disk_keys
from rucket.model.errors import ConfigurationError
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from collections.abc import Sequence
    from pathlib import Path

    from rucket.config.settings import Settings


def paths_on_shared_disks(paths: Sequence[Path]) -> list[Path]:
    """Returns the paths that share a physical disk with another of the paths."""
    keys = disk_keys(map(str, paths))
    values = list(keys.values())
    return [path for path in paths if values.count(keys[str(path)]) > 1]


def with_parity(settings: Settings, directories: Sequence[Path]) -> Settings | None:
    """Returns the settings with `machine.disks` set, or None if the store gets no parity.

    `storage.data_dir` of the result is a working disk, whose empty directories become buckets.

    Raises:
        ConfigurationError: The store has or must get parity, but the arguments do not allow it.
        DataDirectoryError: The directories belong to several stores.
    """
    storage, machine = settings.storage, settings.machine
    if machine.disks or (len(directories) <= 1 and not machine.convert):
        return None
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
    if not is_required and (
        conflict
        or not has_usable_count
        or any(each.content or each.failure for each in states.values())
        or (not storage.assume_separate_disks and paths_on_shared_disks(directories))
    ):
        return None
    working = next((path for path, each in states.items() if not each.failure), directories[0])
    return settings.model_copy(
        update={
            "machine": machine.model_copy(update={"disks": tuple(directories)}),
            "storage": storage.model_copy(update={"data_dir": working, "devices": ()}),
        }
    )
