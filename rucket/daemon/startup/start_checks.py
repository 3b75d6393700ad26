"""Checks whether the server can start. All of the checks run before anything is written.

When the server starts successfully, it stores information that must match on every later startup:
the identity and format of the data directory and its devices, the required master keys, and the
cluster's nodes. If a check fails, nothing has changed yet, so the operator can try again with
different settings or with the previous release.
"""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

from rucket.config.declarations import read_declarations
from rucket.config.tables.section import INITIAL_SECRET
from rucket.daemon.membership.discovery import build_finder
from rucket.daemon.monitors.device_monitor import member_of
from rucket.daemon.startup.preflight import (
    check_addresses,
    check_encryption_keys,
    check_member_addresses,
    check_open_files,
    check_tls,
    warn_about_memory,
)
from rucket.daemon.wiring.database import check_metadata_mode
from rucket.daemon.wiring.notification_sinks import check_targets
from rucket.daemon.wiring.replicated_log import shared_sealing_key
from rucket.datadir.access import check_mounts, is_in_use, refuse_minio_data
from rucket.datadir.cluster_membership import check_standalone
from rucket.datadir.data_directory import LOCK_NAME
from rucket.datadir.empty_mount_points import refuse_empty_mount_points
from rucket.datadir.machine_disks import refuse_machine_disk
from rucket.datadir.ownership import check_ownership
from rucket.datadir.remembered_mounts import refuse_forgotten_mounts
from rucket.devices.node_devices import check_node_devices
from rucket.disk.file_system_probe import check_file_system
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.config.tables.storage import StorageSettings


def check_machine(settings: Settings) -> Settings:
    """Checks the location of the data directory and the settings that do not depend on its
    contents.

    Returns:
        The settings, with the keys loaded from `storage.encryption.key_file`.

    Raises:
        OperatingError: the server cannot start.
    """
    settings = settings.with_encryption_keys()
    check_tls(settings)
    check_targets(settings.notifications)
    check_open_files(settings)
    if not settings.is_one_machine:  # A machine checks the sum of its nodes.
        warn_about_memory(settings.server.memory_share)
    if settings.cluster.is_enabled:
        from rucket.cluster.consensus.engine import check_engine

        check_engine()
    if not os.path.lexists(settings.storage.data_dir / LOCK_NAME):
        for path in (settings.storage.data_dir, *(each.path for each in settings.storage.devices)):
            refuse_minio_data(path)
    if not (settings.is_one_machine or settings.cluster.is_enabled):
        refuse_machine_disk(settings.storage.data_dir)
    check_mounts(settings.storage.data_dir, [str(each.path) for each in settings.storage.devices])
    check_file_system(str(settings.storage.data_dir), holds_index=True)
    for device in settings.storage.devices:
        check_file_system(str(device.path), holds_index=False)
    return settings


def check_data(settings: Settings) -> None:
    """Checks the data directory, its devices and the keys that it needs.

    Raises:
        OperatingError: the server cannot start.
    """
    check_ownership(
        settings.storage.data_dir, [str(each.path) for each in settings.storage.devices]
    )
    check_node_devices(settings.storage, member_of(settings))
    if not settings.is_one_machine:  # A machine's supervisor follows its disks.
        _check_disks_are_mounted(settings.storage)
    check_metadata_mode(settings)
    if not settings.cluster.is_enabled:
        check_standalone(settings.storage.directory, OsDisk())
    check_encryption_keys(settings)
    for issuer in settings.auth.issuers:
        issuer.to_issuer()
    if settings.auth.sealing_key is None:
        settings.storage.directory.check_sealing_key(shared_sealing_key(settings.cluster))
    _check_active_secrets(settings)


def _check_disks_are_mounted(storage: StorageSettings) -> None:
    identity = storage.directory.check()
    refuse_forgotten_mounts([storage.data_dir], "" if identity is None else identity.node_id)
    # A first start creates the data directory and its lock, and then repeats the checks.
    is_new = identity is None and not os.path.lexists(storage.data_dir / LOCK_NAME)
    if is_new and not storage.assume_separate_disks:
        refuse_empty_mount_points([storage.data_dir, *(each.path for each in storage.devices)])


def _check_active_secrets(settings: Settings) -> None:
    cluster = settings.cluster
    if cluster.active_secrets == (INITIAL_SECRET,):
        return
    if not cluster.is_enabled and not settings.is_one_machine:
        raise ConfigurationError(
            "cluster.active_secrets is set, but a single server has no cluster secret. Remove the "
            "setting"
        )


def check_start(settings: Settings) -> bool:
    """Runs all checks without waiting for other nodes or locking the data directory.

    Returns:
        Whether a server is running on the data directory. If so, the ports are not checked.

    Raises:
        OperatingError: the server cannot start.
    """
    settings.outbound.activate()
    settings = check_machine(settings)
    read_declarations(settings)
    check_data(settings)
    if settings.cluster.discover:
        build_finder(settings.cluster)
    if is_in_use(settings.storage.data_dir):
        return True
    if not settings.is_one_machine:  # The machine's supervisor checks the shared ports.
        check_addresses(settings)
    if not settings.cluster.discover:
        check_member_addresses(settings)
    return False
