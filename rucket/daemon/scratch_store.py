"""A temporary store that consists of a node without gateways or a maintenance process.

Only gateways accept clients. Only the maintenance process applies lifecycle rules, sends events and
replicas, and creates backups. Whatever is restored into this store therefore stays inert.
"""

from __future__ import annotations

import asyncio
import os
import tempfile
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path
from typing import TYPE_CHECKING

from rucket.config.settings import Settings
from rucket.daemon.children.process_control import raise_open_files_limit
from rucket.daemon.roles import node
from rucket.daemon.wiring.store_access import access_store
from rucket.datadir.access import prepare_data_directory
from rucket.devices.node_devices import prepare_node_devices
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions

if TYPE_CHECKING:
    from collections.abc import AsyncIterator

    from rucket.service.context import ServiceContext


@asynccontextmanager
async def scratch_store(
    original: Settings, parent: Path
) -> AsyncIterator[tuple[Settings, ServiceContext]]:
    """Runs an empty store in this process, in a private directory that is removed afterwards.

    Args:
        original: provides only the region's name, the keys, and the access to backups.
    """
    raise_open_files_limit()
    async with AsyncExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="rucket-", dir=parent))
        data_dir = Path(directory, "data")
        settings = Settings.model_validate(
            {
                "server": {"region": original.server.region},
                "storage": {"data_dir": data_dir, "encryption": original.storage.encryption},
                "auth": {"sealing_key": original.auth.sealing_key},
                "backup": original.backup,
            }
        )
        stack.callback(os.close, prepare_data_directory(data_dir))
        prepare_node_devices(settings.storage)
        stop, started = asyncio.Event(), asyncio.Event()
        row_versions = RowVersions(bytearray(SIZE_BYTES))
        running = asyncio.create_task(node.main(settings, row_versions, stop, started.set))
        running.add_done_callback(lambda _: started.set())
        try:
            await started.wait()
            async with access_store(settings) as access:
                yield access
        finally:
            stop.set()
            await running  # If the node has failed, its error explains any other error.
