"""Finds a running node of one machine with parity, for commands that access the live store."""

from __future__ import annotations

import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from rucket.daemon.machine.disk_set import DiskSet
from rucket.daemon.machine.node_settings import node_settings, plan_node
from rucket.daemon.machine.rebuilding import Rebuilding
from rucket.daemon.machine.stranded_devices import find_stranded_devices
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
from rucket.model.errors import (
    BackupTargetError,
    ConfigurationError,
    CorruptionError,
    OperatingError,
)
from rucket.observe.log import get_logger
from rucket.runtime.system import SystemClock

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.config.settings import Settings
    from rucket.ports.machine import StrandedDevices


_RESUME_COUNT_MAX: Final = 3
_RESUME_PAUSE_S: Final = 5.0
"""The time in which the nodes notice a lost disk and elect a leader."""

_log = get_logger(__name__)


def run_on_any_node[T](settings: Settings, action: Callable[[Settings], T]) -> T:
    """Runs a resumable action through a running node, and resumes it after a disk has failed.

    See `with_running_node` for the settings and the errors.
    """
    if not (paths := _machine_paths(settings)):
        return action(settings)
    # The failed disk may be the one that `storage.data_dir` names.
    machine = settings.machine.model_copy(update={"disks": paths})
    current, listed = settings, settings.model_copy(update={"machine": machine})
    for _ in range(_RESUME_COUNT_MAX):
        try:
            return action(with_running_node(current))
        except BackupTargetError, ConfigurationError, CorruptionError:
            raise
        except (OperatingError, OSError) as error:
            disks = _survey(settings, paths)
            if disks is None or disks.has_all_disks:
                raise
            _log.warning("a disk has failed, so the command tries again", reason=str(error))
        current = listed
        time.sleep(_RESUME_PAUSE_S)
    return action(with_running_node(listed))


def with_running_node(settings: Settings) -> Settings:
    """Returns the settings of a running node, if the given settings refer to a machine.

    They do so through `machine.disks`, or if `storage.data_dir` is on one of a machine's disks.
    Other settings are returned unchanged.

    Raises:
        ConfigurationError: none of the machine's nodes is running.
        OperatingError: the disks cannot be read.
    """
    if not (paths := _machine_paths(settings)):
        return settings
    if (disks := _survey(settings, paths)) is not None:
        store = disks.store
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


def stranded_devices_beside(node: Settings) -> StrandedDevices:
    """Returns the working devices of the stopped nodes, if a node belongs to a machine."""
    paths = _disks_of(node.storage.data_dir.absolute())
    disks = _survey(node, paths) if paths else None
    return {} if disks is None else find_stranded_devices(disks)


def _machine_paths(settings: Settings) -> tuple[Path, ...]:
    if settings.cluster.is_enabled:
        return ()
    return settings.machine.disks or _disks_of(settings.storage.data_dir.absolute())


def _survey(settings: Settings, paths: tuple[Path, ...]) -> DiskSet | None:
    states = DiskSurvey(paths, SystemClock()).poll_at_startup()
    if (store := find_store(states)) is None:
        return None
    disks = DiskSet(store, assumes_separate_disks=settings.storage.assume_separate_disks)
    disks.update(states)
    return disks


def _disks_of(data_dir: Path) -> tuple[Path, ...]:
    """Returns the disks of the machine that a directory belongs to, if there is such a machine."""
    path = data_dir.parent if data_dir.name == DATA_NAME else data_dir
    if (record := inspect_disk(path).record) is None:
        return ()
    return tuple(dict.fromkeys([path, *(Path(each.path) for each in record.store.disks)]))
