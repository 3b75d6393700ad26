"""Lets a CLI command access a running store as if it were a server process."""

from __future__ import annotations

import os
import time
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING, Final

from rucket.daemon.membership.cluster_nodes import follow_nodes
from rucket.daemon.membership.discovery import with_members
from rucket.daemon.wiring.build import build_maintenance
from rucket.daemon.wiring.database import check_metadata_mode
from rucket.datadir.access import is_in_use
from rucket.datadir.cluster_membership import is_cluster_node
from rucket.datadir.data_directory import LOCK_NAME
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import ConfigurationError
from rucket.runtime.system import SystemClock
from rucket.service.health.upgrade_gate import WAIT_S_MAX
from rucket.upgrade.completion import await_upgrade

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from rucket.config.settings import Settings
    from rucket.daemon.wiring.build import GatewayParts
    from rucket.ports.machine import StrandedDevices
    from rucket.service.context import ServiceContext

_THREAD_COUNT: Final = 66
"""Backups and restores need many concurrent requests to fill a distant link."""


@asynccontextmanager
async def access_store(
    settings: Settings, stranded: StrandedDevices | None = None
) -> AsyncIterator[tuple[Settings, ServiceContext]]:
    """Connects to the server on the configured data directory. Yields the server's effective
    settings and a `ServiceContext` for its store.

    Args:
        stranded: further devices to read, if the server is a node of a machine.

    Raises:
        ConfigurationError: no server is running on the directory, or it runs as another user,
            or it is a cluster node and the settings describe a single server.
    """
    data_dir = settings.storage.data_dir
    if not is_in_use(data_dir):
        raise ConfigurationError(
            f"no server is running on the data directory {data_dir}. Start the server, or pass "
            "the correct configuration file with -c"
        )
    owner_id = (data_dir / LOCK_NAME).stat().st_uid
    if os.geteuid() != owner_id:
        raise ConfigurationError(
            f"the server on {data_dir} runs as a different user and would be unable to delete "
            "the files that this command creates. Run the command as the server's user (sudo -u "
            f"'#{owner_id}')"
        )
    if not settings.cluster.is_enabled and is_cluster_node(settings.storage.directory, OsDisk()):
        raise ConfigurationError(
            f"the server on {data_dir} is a cluster node, but the settings have no [cluster] "
            "section. Pass the node's configuration file with -c"
        )
    check_metadata_mode(settings)
    settings = with_members(settings.with_encryption_keys(), SystemClock(), time.sleep)
    parts = build_maintenance(settings, None, _THREAD_COUNT, stranded=stranded)
    parts.commits.start()
    cluster = parts.cluster
    node_watcher = None
    if cluster is not None:
        node_watcher = parts.tasks.spawn(
            follow_nodes(parts.tasks, parts.index, cluster.settings, cluster.update), "nodes"
        )
    try:
        await _require_upgrade(parts)
        yield settings, parts.context
    finally:
        if node_watcher is not None:
            node_watcher.cancel()
        parts.commits.close()
        parts.tasks.close()
        if cluster is not None:
            cluster.close()
        parts.index.close()


async def _require_upgrade(parts: GatewayParts[ServiceContext]) -> None:
    try:
        await parts.tasks.within(WAIT_S_MAX, await_upgrade(parts.tasks, parts.index))
    except TimeoutError:
        raise ConfigurationError(
            "the server has not joined a cluster yet, or its metadata is still that of an older "
            "release. Start this release on all nodes, wait until the server is ready, and try "
            "again"
        ) from None
