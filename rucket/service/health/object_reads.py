"""Determines whether a region can read the data of its objects.

A healthy region reads no blobs for this check. A failed device, a failed node or a known loss makes
the check read a sample (`rucket.service.health.blob_sample`).
"""

from __future__ import annotations

import enum
from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.algorithms.health import Health
from rucket.model.errors import DeviceHungError, OperatingError
from rucket.service.admin.device_administration import LOST, UNRESPONSIVE
from rucket.service.admin.node_queries import query_nodes
from rucket.service.admin.problems import is_fresh
from rucket.service.geo.refetch import notes
from rucket.service.geo.refetch.status import data_status
from rucket.service.health.blob_sample import BlobSample, read_sample
from rucket.service.shared_work import SharedWork

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.devices import Devices
    from rucket.ports.index import Snapshot
    from rucket.ports.monitoring import NodeStatus
    from rucket.service.context import GatewayContext, ServiceSettings

_DEVICE_WAIT_S: Final = 2.0
_SAMPLE_WAIT_S: Final = 2.0
_UNREADABLE_STATES: Final = frozenset({LOST, UNRESPONSIVE})
_UNKNOWN: Final = "unknown"


@enum.unique
class Readability(enum.Enum):
    """How many objects a region can read."""

    COMPLETE = enum.auto()
    PARTIAL = enum.auto()
    """Some objects are unreadable."""
    FAILED = enum.auto()
    """So many objects are unreadable that clients should use another region."""


class _Losses(NamedTuple):
    """The state of the data that a region can fetch again from other regions.

    Attributes:
        is_searching: Whether a check that follows a change of the devices is still running.
        is_fetching: Whether the region has yet to try to fetch some of its lost versions.
    """

    has_any: bool = False
    is_searching: bool = False
    is_fetching: bool = False


class ObjectReads:
    """The check of one gateway."""

    def __init__(self, context: GatewayContext) -> None:
        self._context = context
        self._sample = BlobSample()
        self._sampling = SharedWork(context.tasks, "blob-sample", self._read_sample)

    async def check(self) -> Readability:
        """Returns the readability after a bounded wait. Do not call this concurrently.

        Raises:
            OperatingError: The data directory cannot be read.
        """
        context = self._context
        is_server, has_peers = context.cluster is None, bool(context.settings.other_regions)
        states = await (self._server_devices() if is_server else self._cluster_devices())
        failed = [state for state in states if state in _UNREADABLE_STATES]
        if states and len(failed) == len(states):
            return Readability.FAILED
        if is_server and not has_peers:
            # Its other devices still serve their objects and new ones, and no region can take over.
            return Readability.PARTIAL if failed else Readability.COMPLETE
        losses = context.index.read(lambda snapshot: _losses(snapshot, context.settings))
        has_failure = bool(failed) or self._has_failed_member()
        if not (has_failure or any(losses)):
            self._sample = BlobSample()
            return Readability.COMPLETE
        await self._sampling.wait(_SAMPLE_WAIT_S)
        # Objects that are lost for good must not keep a repaired region out of service.
        may_recover = has_failure or losses.is_searching or losses.is_fetching
        if may_recover and self._sample.is_mostly_unreadable:
            return Readability.FAILED
        is_partial = self._sample.unreadable or losses.is_fetching
        if is_partial or (is_server and UNRESPONSIVE in failed):
            return Readability.PARTIAL
        return Readability.COMPLETE

    async def _read_sample(self) -> None:
        with suppress(OperatingError):
            self._sample = await read_sample(self._context)

    async def _server_devices(self) -> list[str]:
        """Returns the state of each device of a single server."""
        context, devices = self._context, self._context.devices
        if devices is None:
            return []
        # Another process may be the only one that is waiting for a device.
        hanging = {
            device.number
            for status in (await self._statuses()).values()
            for device in status.devices
            if device.state == UNRESPONSIVE
        }
        return [
            UNRESPONSIVE if number in hanging else await self._check_device(devices, number)
            for number in await context.tasks.run_blocking(devices.paths)
        ]

    async def _check_device(self, devices: Devices, number: int) -> str:
        tasks = self._context.tasks
        # The kernel may serve this call from its caches, so its success must not hide a stall.
        pending = tasks.run_cacheable_on_device(number, devices.check, number)
        try:
            return (await tasks.within(_DEVICE_WAIT_S, pending)).state
        except DeviceHungError:
            return UNRESPONSIVE
        except OperatingError, TimeoutError:
            return _UNKNOWN

    async def _cluster_devices(self) -> list[str]:
        """Returns the state of each device on the nodes that are up."""
        statuses = await self._statuses()
        states = [device.state for status in statuses.values() for device in status.devices]
        return states if statuses.keys() >= set(self._reachable_nodes()) else [*states, _UNKNOWN]

    async def _statuses(self) -> dict[str, NodeStatus]:
        context, monitoring = self._context, self._context.monitoring
        # A query would wake the server. The first request of a client does so instead.
        if monitoring is None or context.tasks.is_dormant():
            return {}
        found = await query_nodes(context, self._reachable_nodes(), monitoring.status)
        return {name: status for name, status in found.items() if is_fresh(status)}

    def _reachable_nodes(self) -> Sequence[str]:
        monitoring, down = self._context.monitoring, self._down_nodes()
        return [] if monitoring is None else [it for it in monitoring.nodes() if it not in down]

    def _down_nodes(self) -> set[str]:
        backlog = self._context.repair_backlog
        health = {} if backlog is None else backlog.health()
        return {name for name, state in health.items() if state == Health.FAILED.value}

    def _has_failed_member(self) -> bool:
        machine = self._context.machine
        disks = () if machine is None else machine.view().members
        return bool(self._down_nodes()) or not all(disk.state.is_working for disk in disks)


def _losses(snapshot: Snapshot, settings: ServiceSettings) -> _Losses:
    if not settings.other_regions:
        return _Losses()
    status = data_status(snapshot, settings, notes.DEVICES)
    request = notes.REQUESTS[notes.Check.PRESENCE][notes.DEVICES].read(snapshot)
    is_searching = request.hlc != status.presence.completed_hlc
    return _Losses(bool(status.lost_count), is_searching, status.is_fetching)
