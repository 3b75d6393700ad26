"""Plans a new store with parity, or the conversion of a single server. Writes nothing."""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING

from rucket.cluster.machine_layout import layout_for
from rucket.config.from_minio.parity import paths_on_shared_disks
from rucket.daemon.machine.space_plans import plan_conversion
from rucket.datadir.access import is_in_use, refuse_minio_data
from rucket.datadir.cluster_membership import check_standalone
from rucket.datadir.data_directory import DataDirectory
from rucket.datadir.declared_mounts import refuse_missing_mount
from rucket.datadir.machine_disks import format_paths
from rucket.datadir.machine_records import KnownDisk, Store
from rucket.datadir.remembered_mounts import refuse_forgotten_mounts
from rucket.datadir.root_secret import read_root_secret
from rucket.disk.os_disk import OsDisk
from rucket.disk.physical_disks import is_container_layer
from rucket.model.errors import DataDirectoryError
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.devices.device_preparation import read_registry

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence
    from pathlib import Path

    from rucket.config.settings import Settings
    from rucket.datadir.machine_disks import DiskState
    from rucket.store.space_budget import SpaceBudget


def plan_store(
    settings: Settings,
    states: Mapping[Path, DiskState],
    preview: Callable[[str], None] = lambda _: None,
) -> Store:
    """Returns the identity for a store on disks that do not belong to one yet.

    Args:
        preview: receives the plan of a conversion.

    Raises:
        DataDirectoryError: a directory cannot be used, or a conversion does not fit.
    """
    paths, disk, random = settings.machine.disks, OsDisk(), SystemRandom()
    for path, state in states.items():
        if state.failure:
            raise DataDirectoryError(
                f"cannot create a store on {path}: {state.failure}. A new store needs all of its "
                "disks, so repair or replace this disk"
            )
    check_new_disks(settings, paths, paths)
    data_dir = settings.storage.data_dir
    if data_dir != paths[0] and os.path.lexists(data_dir / "rucket.json"):
        raise DataDirectoryError(
            f"storage.data_dir ({data_dir}) holds a store, which a new store on machine.disks "
            "would hide. To convert that store, list its directory first in machine.disks. "
            "Otherwise, point storage.data_dir to an unused path"
        )
    server = DataDirectory(str(paths[0]), disk)
    is_converted = "rucket.json" in states[paths[0]].content
    in_use = _check_conversion(settings, server) if is_converted else set()
    for path, state in states.items():
        if state.content and not any(each.startswith(f"{path}/") for each in in_use):
            raise DataDirectoryError(
                f"cannot create a store on {path}, because it contains {state.content[0]!r}. Use "
                "an empty directory on each disk. To convert a single server, list its data "
                "directory first"
            )
    if is_converted:
        _check_space(settings, server, states, preview)
    else:
        refuse_forgotten_mounts(paths)
    sealing_key = b""
    if is_converted and settings.auth.sealing_key is None:
        with suppress(FileNotFoundError):
            sealing_key = server.read_sealing_key()
    keeps_root_key = is_converted and not settings.auth.has_configured_secret
    return Store(
        random.token_bytes(8).hex(),
        random.token_bytes(32).hex(),
        tuple(KnownDisk(1, str(path), states[path].location) for path in paths),
        is_converted,
        sealing_key.hex(),
        is_converting=is_converted,
        root_secret=read_root_secret(paths[0]) if keeps_root_key else "",
    )


def check_new_disks(settings: Settings, added: Sequence[Path], paths: Sequence[Path]) -> None:
    """Checks that each directory in `added` is on a disk that no other of the `paths` uses.

    Raises:
        DataDirectoryError: a directory cannot be used.
    """
    for path in added:
        refuse_minio_data(path)
        refuse_missing_mount(OsDisk(), "machine.disks", str(path), os.path.realpath)
    if settings.storage.assume_separate_disks:
        return
    if layers := [path for path in added if is_container_layer(str(path))]:
        raise DataDirectoryError(
            f"{layers[0]} is in the container's own file system, so parity would not protect it. "
            "Mount a separate disk there"
        )
    if not set(added).isdisjoint(shared := paths_on_shared_disks(paths)):
        raise DataDirectoryError(
            f"{format_paths(shared)} are not on separate disks, so parity would not protect them. "
            "Check that all disks are mounted, and list only one directory on each disk"
        )


def budgets_of(paths: Sequence[Path], states: Mapping[Path, DiskState]) -> dict[str, SpaceBudget]:
    """Returns the budget of each working disk, by its path."""
    return {str(path): space for path in paths if (space := states[path].space) is not None}


def _check_space(
    settings: Settings,
    server: DataDirectory,
    states: Mapping[Path, DiskState],
    preview: Callable[[str], None],
) -> None:
    paths, layout = settings.machine.disks, layout_for(len(settings.machine.disks))
    devices = [each.path for each in read_registry(server.disk, server.devices)]
    from_bytes = settings.cluster.fragments_from_bytes
    plan = plan_conversion(
        server, devices or [server.root], layout, budgets_of(paths, states), from_bytes
    )
    preview(f"The conversion to {layout.profile} cannot be undone.\n{plan.describe()}")
    if plan.shortage:
        raise DataDirectoryError(
            f"cannot convert {server.root} to {layout.profile}, because {plan.shortage}. Nothing "
            "was changed. Start it as a single server and delete objects, or list more disks"
        )


def _check_conversion(settings: Settings, server: DataDirectory) -> set[str]:
    """Returns the directories that the single server uses, each with a trailing slash."""
    if not settings.machine.convert:
        raise DataDirectoryError(
            f"{server.root} is the data directory of a single server. To keep its layout, use "
            "storage.data_dir instead of machine.disks. To give it parity, set machine.convert, "
            "as described in docs/guides/one-machine.md"
        )
    if is_in_use(settings.machine.disks[0]):
        raise DataDirectoryError(
            f"cannot convert {server.root}, because a server is using it. Stop that server first"
        )
    check_standalone(server, server.disk)
    devices = read_registry(server.disk, server.devices)
    return {f"{path}/" for path in (server.root, *(each.path for each in devices))}
