"""Derives the settings of each node from the settings of its machine."""

from __future__ import annotations

import os
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, override

from pydantic import PrivateAttr

from rucket.cluster.erasure import Profile  # noqa: TC001 -- pydantic evaluates the annotation
from rucket.cluster.placement import FragmentsPer
from rucket.config.default_sizes import MemoryShare, default_workers
from rucket.config.root_key import machine_secret
from rucket.config.tables.cluster import ClusterSettings
from rucket.config.tables.storage import DeviceSettings
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.machine_records import DATA_NAME
from rucket.disk.os_disk import OsDisk
from rucket.model import layout
from rucket.model.errors import DataDirectoryError
from rucket.store.blobs.device_records import IDENTITY_NAME, DeviceUse
from rucket.store.blobs.devices.device_preparation import read_registry, record_forgotten

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.cluster.blobs.replicated_blobs import Redundancy
    from rucket.config.settings import Settings
    from rucket.datadir.machine_records import DiskRecord, Store
    from rucket.model.encoding.bind_address import BindAddress


class MachineCluster(ClusterSettings):
    """The ``[cluster]`` settings of a machine's node.

    Three disks use a single parity fragment, which `cluster.fragments` does not accept.
    """

    _profile: Profile | None = PrivateAttr(None)

    @classmethod
    def of(
        cls, configured: ClusterSettings, store: Store, name: str, peers: Mapping[str, BindAddress]
    ) -> MachineCluster:
        """Returns the settings of a node. Configured values take precedence over the layout."""
        plan = store.layout
        given = {key: getattr(configured, key) for key in configured.model_fields_set}
        identity = {
            "node_id": name,
            "peers": tuple(f"{peer}={address}" for peer, address in peers.items()),
            "secret": store.secret,
        }
        defaults = {
            "level": plan.level,
            "fragments_per": FragmentsPer.DISK,
            "accepted_tolerance": 1,  # The machine's layout provides its tolerance.
            "weight": len(plan.nodes[name]),
        }
        cluster = cls.model_validate({**defaults, **given, **identity})
        cluster._profile = None if "fragments" in given else plan.profile  # noqa: SLF001
        return cluster

    @property
    @override
    def redundancy(self) -> Redundancy:
        configured = super().redundancy
        return replace(configured, fragments=self._profile or configured.fragments)


@dataclass(frozen=True, slots=True)
class NodePlan:
    """What a node runs with. A running node is restarted when its plan changes.

    Attributes:
        devices: the blob directory on each of the node's disks that is present.
        absent: the name of the blob directory on each of its other disks.
        old: the directories that may hold blobs of the node's previous devices.
        device_changes: see `Rebuilding.device_changes`. 0 for all nodes but the first.
        previous_data_dir: the data directory on the disk that the node's first disk has replaced.
    """

    name: str
    data_dir: Path
    devices: tuple[Path, ...]
    absent: tuple[str, ...]
    old: tuple[Path, ...] = ()
    device_changes: int = 0
    previous_data_dir: Path | None = None


def plan_node(
    store: Store,
    name: str,
    paths: Mapping[int, Path],
    sources: Mapping[Path, DiskRecord] | None = None,
    device_changes: int = 0,
) -> NodePlan | None:
    """Returns the plan for a node, or None if the disk with its metadata is not in `paths`.

    Args:
        sources: the old disks from which the nodes should read.
    """
    numbers, sources = store.layout.nodes[name], sources or {}
    if numbers[0] not in paths:
        return None
    old = [it.store.device(it.number, path) for path, it in sources.items() if it.number in numbers]
    if store.is_converting and numbers[0] == 0:
        # The devices of the single server belong to the first node, on whichever disk they are.
        roots = [*sources, *(paths.values() if store.disks[0].first_generation > 1 else ())]
        old += [each for root in roots for each in (root, root / "blobs")]
    previous = (
        path / DATA_NAME
        for path, it in sources.items()
        if (it.number, it.generation + 1) == (numbers[0], store.disks[numbers[0]].generation)
        and not it.has_missed_recovery(store)
    )
    return NodePlan(
        name,
        store.data_dir(numbers[0], paths[numbers[0]]),
        tuple(store.device(each, paths[each]) for each in numbers if each in paths),
        tuple(store.device(each, Path()).name for each in numbers if each not in paths),
        tuple(sorted(set(old))),
        0 if numbers[0] else device_changes,
        next(previous, None),
    )


def worker_count(settings: Settings, store: Store, name: str) -> int:
    """Returns a node's share of the gateway processes. Every node needs at least one."""
    names = list(store.layout.nodes)
    total = settings.server.workers
    if "workers" not in settings.server.model_fields_set:
        total = default_workers(len(names))
    return max(1, len(range(names.index(name), total, len(names))))


def memory_share(settings: Settings, store: Store) -> MemoryShare:
    """Returns the processes of all nodes of the machine."""
    names = store.layout.nodes
    workers = sum(worker_count(settings, store, name) for name in names)
    return MemoryShare(workers, len(names), settings.server.memory_share.peer_region_count)


def node_settings(
    settings: Settings,
    store: Store,
    plan: NodePlan,
    peers: Mapping[str, BindAddress],
    metrics: BindAddress,
) -> Settings:
    """Returns the settings of a node. This call reads the node's data directory.

    Raises:
        OperatingError: the node cannot start with these disks.
    """
    devices = _devices(plan)
    old = tuple(
        path
        for path in plan.old
        if os.path.lexists(path / IDENTITY_NAME) and all(each.path != path for each in devices)
    )
    storage = {"data_dir": plan.data_dir, "devices": devices, "old_devices": old}
    workers = worker_count(settings, store, plan.name)
    auth = settings.auth.with_generated_secret(machine_secret(store))
    return settings.model_copy(
        update={
            "server": settings.server.for_node(workers, memory_share(settings, store)),
            "storage": settings.storage.model_copy(update=storage),
            "auth": auth.with_generated_sealing_key(store.sealing_key),
            "metrics": settings.metrics.model_copy(
                update={"bind": metrics.host, "port": metrics.port}
            ),
            "cluster": MachineCluster.of(settings.cluster, store, plan.name, peers),
        }
    )


def _devices(plan: NodePlan) -> tuple[DeviceSettings, ...]:
    directory = DataDirectory(str(plan.data_dir), OsDisk())
    known = {
        Path(each.path): each
        for each in read_registry(directory.disk, directory.devices)
        if each.device_id and each.use is not DeviceUse.REMOVED
    }
    # A registered device counts as lost. Any other path would be initialized, even if unmounted.
    lost = [path for path in known if path.name in plan.absent]
    if plan.absent and not known:
        raise DataDirectoryError(
            f"{plan.name} has a new disk for its metadata, but another of its disks is missing. "
            "Mount or replace that disk too"
        )
    unconverted = [
        path
        for path, each in known.items()
        if not _is_machine_device(path)
        and path not in plan.devices
        and each.use is not DeviceUse.DRAINED
    ]
    return (
        *(DeviceSettings(path=path) for path in (*plan.devices, *lost)),
        *(DeviceSettings(path=path, draining=True) for path in unconverted),
    )


def forget_replaced_devices(store: Store, plan: NodePlan) -> None:
    """Writes off the devices whose disks have been replaced, so that the node rebuilds their blobs.

    This includes the devices of a converted server that were still being drained.

    Raises:
        OperatingError: the device registry cannot be read or written.
    """
    directory = DataDirectory(str(plan.data_dir), OsDisk())
    current = {*plan.absent, *(path.name for path in plan.devices)}
    replaced = [each.path for each in store.disks if each.first_generation > 1]
    for device in read_registry(directory.disk, directory.devices):
        path = Path(device.path)
        if _is_machine_device(path):
            is_gone = path.name not in current
        else:
            is_gone = (
                device.use is DeviceUse.DRAINING
                and any(map(path.is_relative_to, replaced))
                and not os.path.lexists(path / IDENTITY_NAME)
            )
        if is_gone and not device.is_forgotten:
            record_forgotten(directory.disk, directory.devices, device.number)


def _is_machine_device(path: Path) -> bool:
    return layout.MACHINE_DISK.subdirectory(path.name) is layout.DEVICE
