"""Checks every device periodically, so that a lost, returned or new disk needs no restart."""

from __future__ import annotations

import hashlib
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.devices.previous_node import ClusterMember
from rucket.devices.recovery import DeviceRecovery, Presence
from rucket.devices.rejoining import DeviceOwnership
from rucket.jobs.runner import RateLimitedErrorReporter
from rucket.model.errors import DeviceUnavailableError, OperatingError, StorageFullError
from rucket.ports.tasks import next_poll

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.config.settings import Settings
    from rucket.datadir.host import Host
    from rucket.devices.node_devices import NodeDevices
    from rucket.ports.tasks import Task, Tasks
    from rucket.service.context import ServiceContext

CHECK_INTERVAL_S: Final = 2.0


def member_of(settings: Settings) -> ClusterMember | None:
    """Returns how a cluster node identifies itself on its devices, or None on a single server."""
    cluster = settings.cluster
    if not cluster.is_enabled or cluster.secret is None:
        return None
    keys = cluster.derive_keys("devices")
    fingerprint, *others = (hashlib.sha256(key).hexdigest()[:32] for key in keys)
    return ClusterMember(
        cluster.node_id,
        fingerprint,
        uses_raft=not settings.database.is_enabled,
        adopts_disks=not settings.is_one_machine,
        other_clusters=tuple(others),
    )


def start_device_monitor(
    settings: Settings,
    context: ServiceContext,
    devices: NodeDevices,
    host: Host,
    mount_of: Callable[[str], str] | None = None,
) -> list[Task[None]]:
    """Starts the checks of the maintenance process. See `DeviceRecovery` for `mount_of`."""
    directory, member = host.directory(settings.storage.data_dir), member_of(settings)
    recovery = DeviceRecovery(directory, host, devices.flags, mount_of)
    ownership = None if member is None else DeviceOwnership(context, directory, devices, member)
    # A single server has no other copy of the lost blobs, so its operator decides.
    replaces = member is not None and member.adopts_disks
    monitor = _DeviceMonitor(context, recovery, ownership, replaces=replaces)
    spawn = context.tasks.spawn_essential
    return [
        spawn(follow_device_flags(context.tasks, devices), "device-flags"),
        *(spawn(monitor.watch(number), "device-monitor") for number in devices.by_number),
    ]


async def follow_device_flags(tasks: Tasks, devices: NodeDevices) -> NoReturn:
    """Keeps a process's handles in step with the device flags, even if the process is idle."""
    while True:
        await next_poll(tasks, CHECK_INTERVAL_S)
        with suppress(OperatingError):
            await tasks.run_blocking(devices.follow_flags)


class _DeviceMonitor:
    """Checks each device in a task of its own, so that a hanging disk delays no other disk."""

    def __init__(
        self,
        context: ServiceContext,
        recovery: DeviceRecovery,
        ownership: DeviceOwnership | None,
        *,
        replaces: bool,
    ) -> None:
        self._replaces = replaces
        self._context = context
        self._recovery = recovery
        self._ownership = ownership

    async def watch(self, number: int) -> NoReturn:
        errors = RateLimitedErrorReporter(f"the check of device {number}", self._context.clock)
        while True:
            try:
                await self._check(number)
            except DeviceUnavailableError, StorageFullError, FileNotFoundError:
                pass  # A device that hangs, is full or has just vanished is reported elsewhere.
            except OperatingError as error:
                errors.report(error)
            await next_poll(self._context.tasks, CHECK_INTERVAL_S)

    async def _check(self, number: int) -> None:
        tasks, ownership = self._context.tasks, self._ownership
        check = partial(self._recovery.check, number, replaces=self._replaces)
        presence = await tasks.run_on_device(number, check)
        if presence is not Presence.WRITABLE:
            tasks.note_activity()
        if ownership is None or not number:  # Device 0 cannot outlast the data directory.
            return
        if presence is Presence.UNCONFIRMED:
            await tasks.run_blocking(self._recovery.confirm, await ownership.find_confirmed(number))
            presence = await tasks.run_on_device(number, check)
        if presence is Presence.WRITABLE:
            await ownership.record(number)
