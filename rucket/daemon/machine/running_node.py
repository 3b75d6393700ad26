"""Finds a running node of one machine with parity, for commands that access the live store."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from rucket.daemon.machine.disk_set import DiskSet
from rucket.daemon.machine.node_settings import node_settings, plan_node
from rucket.daemon.machine.rebuilding import Rebuilding
from rucket.datadir.access import is_in_use
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.machine_disks import (
    DiskSurvey,
    find_store,
    format_paths,
    inspect_disk,
)
from rucket.datadir.machine_records import DATA_NAME, RECORD_NAME
from rucket.datadir.member_registry import MemberRegistry
from rucket.disk.os_disk import OsDisk, require_marker
from rucket.model.errors import ConfigurationError
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from rucket.config.settings import Settings


def with_running_node(settings: Settings) -> Settings:
    """Returns the settings of a running node, if the given settings refer to a machine.

    They do so through `machine.disks`, or if `storage.data_dir` is on one of a machine's disks.
    Other settings are returned unchanged.

    Raises:
        ConfigurationError: none of the machine's nodes is running.
        OperatingError: the disks cannot be read.
    """
    paths = settings.machine.disks or _disks_of(settings.storage.data_dir.absolute())
    if not paths or settings.cluster.is_enabled:
        return settings
    states = DiskSurvey(paths, SystemClock()).poll_at_startup()
    if (store := find_store(states)) is not None:
        disks = DiskSet(store, assumes_separate_disks=settings.storage.assume_separate_disks)
        disks.update(states)
        for name in store.layout.nodes:
            plan = plan_node(store, name, disks.working, Rebuilding(disks).sources)
            if plan is None or not is_in_use(plan.data_dir):
                continue
            directory = DataDirectory(str(plan.data_dir), OsDisk())
            if peers := MemberRegistry(directory.disk, directory.members).read():
                for device in plan.devices:
                    require_marker(device.parent / RECORD_NAME)
                return node_settings(settings, store, plan, peers, settings.metrics_address)
    raise ConfigurationError(
        f"no server is running on the disks {format_paths(paths)}. Start the server, and wait "
        "until it is ready"
    )


def _disks_of(data_dir: Path) -> tuple[Path, ...]:
    """Returns the disks of the machine that a directory belongs to, if there is such a machine."""
    path = data_dir.parent if data_dir.name == DATA_NAME else data_dir
    if (record := inspect_disk(path).record) is None:
        return ()
    return tuple(dict.fromkeys([path, *(Path(each.path) for each in record.store.disks)]))
