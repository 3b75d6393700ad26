"""Changes the disks of a node without losing data.

| change                         | procedure                                                     |
|--------------------------------|---------------------------------------------------------------|
| a blob device is added         | A rolling restart.                                            |
| a blob device is removed       | Restart, drain it to the other devices, and restart again.    |
| a node with parity gains disks | One restart. The server re-encodes its objects by itself.     |
| the data directory is replaced | The node starts empty, and the cluster backfills it.          |

Each step is derived from the node's current `rucket.toml` and the content of its directories, so an
interrupted change continues where it stopped.
"""

from __future__ import annotations

import logging
import posixpath
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import TYPE_CHECKING, Any, Protocol

from rucket_platform.errors import AdminApiError, ServerUnreachable, SubstrateError
from rucket_platform.settings_file.cluster_section import member_addresses
from rucket_platform.substrates.blockers import Blocker, wait_until_unblocked, when_unblocked
from rucket_platform.substrates.cluster_checks import RedundancyCheck
from rucket_platform.substrates.data_directories import (
    EMPTY,
    RETIRED,
    UNREADABLE,
    USED,
    configured_data_dir,
    machine_disks,
)
from rucket_platform.substrates.rolling_restarts import is_down

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket_platform.clients.admin import DeviceRecord
    from rucket_platform.substrates.peers import Peers
    from rucket_platform.substrates.substrate import NodePlan

MANUAL_MOVE_ADVICE = (
    "To move a single server's data, run `down` with `data: keep`, move the directory yourself, "
    "change `devices`, and run `up`."
)

_logger = logging.getLogger(__name__)


class NodeDisks(Protocol):
    """Controls a node and its directories.

    See `data_directories` for details of `contents`, `retire` and `erase`.
    """

    def is_running(self) -> bool:
        """Whether the server is running, even if it is not ready."""

    def stop(self) -> None:
        """Stop the server, and keep its settings and data."""

    def run(self, plan: NodePlan) -> None:
        """Start the server as planned, or restart it as part of a rolling restart."""

    def contents(self, paths: Sequence[str]) -> dict[str, str]:
        """Report whether each directory is empty, used, retired or unreadable."""

    def retire(self, paths: Sequence[str]) -> None:
        """Mark the directories as no longer needed."""

    def erase(self, paths: Sequence[str], keep: Sequence[str]) -> None:
        """Empty the retired directories, except those that contain a path listed in `keep`."""


@dataclass(frozen=True, slots=True)
class DiskLayout:
    """Where a node stores data.

    Attributes:
        devices: The tables of `storage.devices`. Empty if all blobs are in the data directory.
        disks: The directories of `machine.disks`, which replace both other fields.
    """

    data_dir: str
    devices: tuple[Mapping[str, Any], ...] = ()
    disks: tuple[str, ...] = ()

    @classmethod
    def from_settings(cls, data_dir: str, sections: Mapping[str, Any]) -> DiskLayout:
        """Read the layout from a node's settings."""
        devices = sections.get("storage", {}).get("devices", ())
        disks = tuple(map(posixpath.normpath, machine_disks(sections)))
        return cls(posixpath.normpath(data_dir), tuple(devices), disks)

    @property
    def blob_devices(self) -> dict[str, Mapping[str, Any]]:
        """The blob devices by path, including the implicit device in the data directory."""
        tables = self.devices or ({"path": posixpath.join(self.data_dir, "blobs")},)
        return {posixpath.normpath(table["path"]): table for table in tables}

    @property
    def directories(self) -> tuple[str, ...]:
        """The data directory and the devices outside it."""
        root = PurePosixPath(self.data_dir)
        outside = (entry for entry in self.blob_devices if root not in PurePosixPath(entry).parents)
        return self.disks or (self.data_dir, *outside)


def change_disks(plan: NodePlan, disks: NodeDisks, peers: Peers) -> None:
    """Move the node's data to the planned disks.

    Raises:
        SubstrateError: The change would put data at risk. The node keeps its data.
    """
    settings = peers.settings(plan.name)
    data_dir = configured_data_dir(settings)
    if data_dir is None:
        return
    current, members = (
        DiskLayout.from_settings(data_dir, settings),
        list(member_addresses(settings)),
    )
    if current.disks != _layout(plan).disks:
        _require_growth(plan, current.disks)
        return
    is_changed = current.directories != _layout(plan).directories
    if is_changed or _was_interrupted(current, members, disks):
        _DiskChange(plan, current, members, disks, peers).run()


def _require_growth(plan: NodePlan, current: tuple[str, ...]) -> None:
    """Accept only a confirmed growth. `rucket serve --check` then checks the new disks."""
    planned, refusal = _layout(plan).disks, f"Node {plan.region}/{plan.name} was not changed"
    if not current or planned[: len(current)] != current:
        raise SubstrateError(
            f"{refusal}, because `parity` and the existing devices of a node with parity cannot "
            "change. Restore their previous values, and append any new devices. To replace a "
            "disk, mount an empty disk at the same path. For another layout, deploy a new region "
            "and replicate or copy the objects to it."
        )
    if plan.settings.sections["machine"].get("grow_to") != len(planned):
        raise SubstrateError(
            f"{refusal}, because adding {', '.join(planned[len(current) :])} cannot be undone. To "
            f"confirm, add `machine: {{grow_to: {len(planned)}}}` to the node's `settings`."
        )


def finish_disk_change(plan: NodePlan, disks: NodeDisks, peers: Peers) -> None:
    """Wait for full redundancy, and then release the directories that the node no longer uses.

    Raises:
        SubstrateError: Repair has stopped making progress.
    """
    planned = _layout(plan).directories
    released = [path for path in plan.former_directories if path not in planned]
    if not released:
        return
    members = list(member_addresses(plan.settings.sections))
    if members:
        _wait_for_backfill(plan, members, peers)
    try:
        for device in _devices(plan, peers):
            if device.state == "lost" and posixpath.normpath(device.path) in released:
                admin = peers.admin(plan.name)
                if admin is not None:
                    admin.forget_device(device.number)
    except (AdminApiError, ServerUnreachable) as error:
        raise SubstrateError(
            f"Node {plan.region}/{plan.name} is running on its new disks, but its old disks could "
            f"not be checked: {error}. Run `up` again."
        ) from error
    if plan.deletes_data:
        _erase(plan, disks, released, keep=planned)


def _erase(plan: NodePlan, disks: NodeDisks, paths: Sequence[str], keep: Sequence[str]) -> None:
    """Empty the retired directories among `paths`, and report those that were emptied."""
    retired = [path for path, content in disks.contents(paths).items() if content == RETIRED]
    if retired:
        disks.erase(retired, keep)
        for path, content in disks.contents(retired).items():
            if content != RETIRED:
                _logger.warning("Erased the former data of node %s in %s.", plan.name, path)


class _DiskChange:
    def __init__(
        self,
        plan: NodePlan,
        current: DiskLayout,
        members: list[str],
        disks: NodeDisks,
        peers: Peers,
    ) -> None:
        self._plan, self._current, self._planned = plan, current, _layout(plan)
        self._members, self._disks, self._peers = members, disks, peers
        self._added = [
            entry for entry in self._planned.directories if entry not in current.directories
        ]
        self._removed = [
            entry for entry in current.directories if entry not in self._planned.directories
        ]
        self._contents = disks.contents([*current.directories, *self._added])

    def run(self) -> None:
        if self._was_moved_manually():
            return
        self._require_usable_directories()
        keeps_data_dir = self._planned.data_dir == self._current.data_dir
        if keeps_data_dir and not _was_interrupted(self._current, self._members, self._disks):
            _erase(self._plan, self._disks, self._added, keep=self._current.directories)
            self._drain()
        elif self._members and not self._is_declared_lost():
            self._require_consent_to_erase()
            self._rebuild()
        elif not self._plan.may_start_empty:
            raise self._refusal(
                f"The region is a single server, so {self._current.data_dir} holds the only copy "
                f"of its data. {MANUAL_MOVE_ADVICE} To discard the data and start with an empty "
                f"region, set RUCKET_LOST_REGIONS={self._plan.region}."
            )

    def _was_moved_manually(self) -> bool:
        """Whether the operator has stopped the node and moved its data to the new directories."""
        is_filled = all(self._contents[path] == USED for path in self._added)
        is_complete = len(self._added) >= len(self._removed) > 0
        if not is_filled or not is_complete or self._disks.is_running():
            return False
        # The server would create an empty store beside unrelated files.
        index = posixpath.join(self._planned.data_dir, "index")
        return self._disks.contents([index])[index] == USED

    def _is_declared_lost(self) -> bool:
        return self._plan.may_start_empty and is_down(self._peers, self._members)

    def _require_usable_directories(self) -> None:
        for path in self._added:
            for other in self._current.directories:
                new, old = PurePosixPath(path), PurePosixPath(other)
                if new in old.parents or old in new.parents:
                    raise self._refusal(
                        f"The new directory {path} overlaps {other}, which is in use. Choose a "
                        "separate directory."
                    )
            if self._contents[path] not in (EMPTY, RETIRED):
                problem = "cannot be read" if self._contents[path] == UNREADABLE else "is not empty"
                raise self._refusal(
                    f"The new directory {path} cannot be used, because it {problem}. Choose an "
                    "empty directory."
                )

    def _drain(self) -> None:
        readable = [path for path in self._removed if self._contents[path] in (USED, RETIRED)]
        lost = [path for path in self._removed if path not in readable]
        if lost and not self._members and not self._plan.may_start_empty:
            self._require_forgotten(lost)
        if not readable:
            return
        tables = self._current.blob_devices
        draining = [{**tables[path], "draining": True} for path in readable]
        devices = (*self._planned.blob_devices.values(), *draining)
        self._disks.run(_with_layout(self._plan, replace(self._planned, devices=devices)))
        wait_until_unblocked(
            lambda: self._drain_blocker(readable),
            title=f"Draining a disk on node {self._plan.name}",
            wait_timeout_s=self._plan.start_timeout_s,
            refuse=self._refusal,
        )
        self._disks.run(self._plan)
        self._disks.retire(readable)

    def _require_forgotten(self, lost: Sequence[str]) -> None:
        try:
            known = {posixpath.normpath(entry.path) for entry in _devices(self._plan, self._peers)}
        except AdminApiError, ServerUnreachable:
            known = set(lost)
        for path in known.intersection(lost):
            raise self._refusal(
                f"The device {path} cannot be read, and this standalone server has no other copy "
                "of its blobs. Mount the device, or accept the loss of its data with `rucket "
                f"admin device forget {path} --yes`."
            )

    def _drain_blocker(self, paths: Sequence[str]) -> Blocker | None:
        try:
            devices = _devices(self._plan, self._peers)
        except (AdminApiError, ServerUnreachable) as error:
            return Blocker(f"Cannot list the node's devices: {error}.")
        waiting = [
            entry
            for entry in devices
            if posixpath.normpath(entry.path) in paths and entry.state != "drained"
        ]
        if not waiting:
            return None
        states = ", ".join(f"{entry.path} ({entry.state})" for entry in waiting)
        return Blocker(
            f"Some blobs have not been moved off {states}. See the node's log for the reason.",
            sum(entry.used_bytes for entry in waiting),
        )

    def _require_consent_to_erase(self) -> None:
        """Refuse a rebuild that would empty a blob device whose data the stack keeps."""
        erased = [path for path in self._planned.directories if self._contents[path] == USED]
        is_under_way = self._contents[self._current.data_dir] == RETIRED
        if erased and not self._plan.deletes_data and not is_under_way:
            raise self._refusal(
                f"A device belongs to its data directory, so a new first device would erase "
                f"{', '.join(erased)}, but the stack keeps its data. Give every "
                "device a new, empty directory, which can be on the same disk. Alternatively, keep "
                "the first path, and mount the new disk there. With `data: delete`, `up --yes` "
                "erases those directories."
            )

    def _rebuild(self) -> None:
        plan, disks = self._plan, self._disks
        find_blocker = RedundancyCheck(plan.name, self._members, self._peers).erase_blocker
        title = f"Waiting to rebuild node {plan.name}"
        with when_unblocked(
            find_blocker,
            title=title,
            wait_timeout_s=plan.start_timeout_s,
            refuse=self._refusal,
            lock=self._peers.region_lock,
        ):
            was_running = disks.is_running()
            disks.stop()
            try:
                # The node may have acknowledged writes between the first check and its stop.
                wait_until_unblocked(
                    find_blocker,
                    title=title,
                    wait_timeout_s=plan.start_timeout_s,
                    refuse=self._refusal,
                )
            except SubstrateError:
                if was_running:
                    disks.run(_with_layout(plan, self._current))
                raise
            disks.retire(self._current.directories)
            # A device belongs to its data directory, so the devices that stay start empty too.
            _erase(plan, disks, self._planned.directories, keep=self._removed)
            disks.run(plan)
            _wait_for_backfill(plan, self._members, self._peers)

    def _refusal(self, reason: str) -> SubstrateError:
        return SubstrateError(
            f"The disk change on node {self._plan.region}/{self._plan.name} was stopped. No data "
            f"was deleted. {reason} Then run `up` again. To cancel the change instead, restore "
            "the previous value of `devices`."
        )


def _was_interrupted(current: DiskLayout, members: Sequence[str], disks: NodeDisks) -> bool:
    """Whether a rebuild was interrupted after it marked the node's directories as retired.

    Some of the directories may already have been erased.
    """
    return bool(members) and disks.contents([current.data_dir])[current.data_dir] == RETIRED


def _wait_for_backfill(plan: NodePlan, members: Sequence[str], peers: Peers) -> None:
    def refuse(reason: str) -> SubstrateError:
        return SubstrateError(
            f"Node {plan.region}/{plan.name} is running on its new disks, but the cluster has not "
            f"regained full redundancy. {reason} Run `up` again to continue."
        )

    wait_until_unblocked(
        RedundancyCheck(plan.name, members, peers).backfill_blocker,
        title=f"Backfilling node {plan.name}",
        wait_timeout_s=plan.start_timeout_s,
        refuse=refuse,
    )


def _devices(plan: NodePlan, peers: Peers) -> tuple[DeviceRecord, ...]:
    admin = peers.admin(plan.name)
    if admin is None:
        raise ServerUnreachable("the node's settings cannot be read")
    return admin.devices()


def _layout(plan: NodePlan) -> DiskLayout:
    return DiskLayout.from_settings(plan.settings.data_dir, plan.settings.sections)


def _with_layout(plan: NodePlan, layout: DiskLayout) -> NodePlan:
    sections = dict(plan.settings.sections)
    storage = {key: value for key, value in sections.get("storage", {}).items() if key != "devices"}
    if layout.devices:
        storage["devices"] = [dict(table) for table in layout.devices]
    sections["storage"] = storage
    return replace(
        plan, settings=replace(plan.settings, data_dir=layout.data_dir, sections=sections)
    )
