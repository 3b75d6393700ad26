"""Recognizes the devices of a cluster node that has lost its data directory.

This is the first of two checks, and runs before the server starts. It relies on ``owner.json``,
which names the node and its cluster. Earlier releases did not write that file, and two clusters may
share a secret. The devices therefore stay unused until `rucket.devices.rejoining` has also compared
them with the cluster's index.
"""

from __future__ import annotations

import os
import posixpath
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from rucket.datadir.declared_mounts import location_in_file_system, mount_point_of
from rucket.datadir.disk_adoption import CONFIRMATION_NAME, Adoption, judge_empty_directory
from rucket.model.errors import DataDirectoryError, DeviceError
from rucket.store.blobs.device_records import (
    IDENTITY_NAME,
    OWNER_NAME,
    DeviceUse,
    KnownDevice,
)
from rucket.store.blobs.devices.device_preparation import read_identity, read_owner

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.datadir.data_directory import DataDirectory
    from rucket.store.blobs.device_records import DeviceIdentity, OwnerRecord


@dataclass(frozen=True, slots=True)
class ClusterMember:
    """A cluster node, as its settings identify it.

    Attributes:
        cluster: a fingerprint of `cluster.secret`.
        uses_raft: False if the metadata is in a database.
        adopts_disks: False for a node of one machine, whose supervisor adopts new disks.
        other_clusters: the fingerprints of the other secrets that the node accepts.
    """

    name: str
    cluster: str
    uses_raft: bool = True
    adopts_disks: bool = True
    other_clusters: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class PreviousNode:
    """The node ID and the device registry of a lost data directory. Both are empty if the devices
    are new.
    """

    node_id: str = ""
    registry: tuple[KnownDevice, ...] = ()


def find_previous_node(
    directory: DataDirectory, paths: Sequence[str], member: ClusterMember
) -> PreviousNode:
    """Reconstructs what a lost data directory knew about its devices, without writing anything.

    `check_devices` then refuses the devices whose node ID differs from the returned ID.

    Raises:
        DataDirectoryError: a device belongs to another node or to another cluster, or the disk
            of the data directory is not mounted.
        CorruptionError, UnknownFormatError: an identity file cannot be decoded.
    """
    identities: dict[str, DeviceIdentity] = {}
    owners: list[OwnerRecord] = []
    for path in paths:
        with suppress(FileNotFoundError, DeviceError):
            identities[path] = read_identity(directory.disk, posixpath.join(path, IDENTITY_NAME))
            if (owner := read_owner(directory.disk, path)) is not None:
                _require_owner(path, owner, member)
                owners.append(owner)
    if not identities:
        return PreviousNode()
    # The copy of the registry keeps the numbers of absent devices reserved.
    newest = max(owners, key=lambda each: (len(each.devices), each.written_ms), default=None)
    if newest is not None and member.adopts_disks:
        _require_new_disk(directory, newest)
    known = {
        each.number: each if each.path in paths else _removed(each)
        for each in (() if newest is None else newest.devices)
        if each.number
    }
    node_id = next(iter(identities.values())).node_id
    for path, identity in identities.items():
        if identity.node_id == node_id:
            entry = known.get(identity.number, KnownDevice(identity.number, "", path))
            known[identity.number] = replace(entry, device_id=identity.device_id)
    registry = tuple(replace(known[number], is_unconfirmed=True) for number in sorted(known))
    return PreviousNode(node_id, registry)


def _require_new_disk(directory: DataDirectory, owner: OwnerRecord) -> None:
    """Refuses an empty data directory that is only the mount point of the node's previous disk."""
    root, resolved = directory.root, os.path.realpath(directory.root)
    before = owner.data_location if owner.data_dir == root else ""
    location = location_in_file_system(directory.disk, resolved)
    # An unmounted path gains a prefix. Any other location is that of another volume.
    if not before or not location.endswith(before.rstrip("/")):
        return
    adoption = judge_empty_directory(
        is_mounted_as_before=location == before,
        is_mount_point=mount_point_of(directory.disk, root, os.path.realpath) == resolved,
        lacks_mount=False,  # `check_mounts` reports this with the name of the mount.
        is_confirmed=os.path.lexists(posixpath.join(root, CONFIRMATION_NAME)),
    )
    if adoption is Adoption.UNMOUNTED:
        raise DataDirectoryError(
            f"the data directory {root} is empty, and the disk that held it is not mounted. The "
            "node would rebuild its metadata on the disk below. Mount the old disk or an empty "
            "disk, or set storage.data_dir to another path"
        )
    if adoption is Adoption.UNCONFIRMED:
        raise DataDirectoryError(
            f"the data directory {root} is empty, but may not be on a new disk, because it is "
            "mounted differently than before. Mount the old disk. If the directory is on a new "
            f"disk, run `touch {root}/{CONFIRMATION_NAME}`"
        )


def _removed(device: KnownDevice) -> KnownDevice:
    return replace(device, use=DeviceUse.REMOVED, was_drained=True)


def _require_owner(path: str, owner: OwnerRecord, member: ClusterMember) -> None:
    if owner.cluster not in (member.cluster, *member.other_clusters):
        raise DataDirectoryError(
            f"the device {path} belongs to another cluster, which has a different cluster.secret. "
            "Mount this node's device or an empty disk at that path. If you have changed the "
            f"secret since the device was last used, delete {posixpath.join(path, OWNER_NAME)}"
        )
    if owner.node_name != member.name:
        raise DataDirectoryError(
            f"the device {path} belongs to the node {owner.node_name}, but cluster.node_id is "
            f"{member.name}. Mount this node's device or an empty disk at that path, or correct "
            "cluster.node_id"
        )
