"""Stops a cluster node whose data directory has died.

Without its data directory, a cluster node cannot serve any request. If the server kept running, DNS
and load balancers without health checks would keep sending clients to it. A single server keeps
running instead, because it may still serve reads and its clients have no other server.
"""

from __future__ import annotations

import logging
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final

from rucket.datadir.data_directory import LOCK_NAME
from rucket.disk.os_disk import check_pins
from rucket.model.errors import DataDirectoryError, DeviceError, StorageFullError
from rucket.ports.tasks import next_poll

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.tasks import Tasks

CHECK_INTERVAL_S: Final = 2.0

_logger = logging.getLogger(__name__)


def require_working(directory: DataDirectory) -> None:
    """Checks that the data directory can be read and written. A full disk passes.

    Raises:
        DataDirectoryError: The disk has failed or is gone, so the server must stop.
    """
    try:
        _open_lock_file(directory)
        with suppress(StorageFullError):
            directory.disk.create_unnamed(directory.root).close()
    except DeviceError as error:
        if not error.is_exhaustion:
            raise DataDirectoryError(
                f"the data directory {directory.root} has failed: {error}. This node is stopping "
                "so that clients use the other nodes. Repair or replace the disk, and start the "
                "node again"
            ) from error


async def watch_data_directory(
    tasks: Tasks, directory: DataDirectory, on_failure: Callable[[], None]
) -> None:
    """Calls `on_failure` when the data directory becomes unreadable, even if the node is idle."""
    while True:
        await next_poll(tasks, CHECK_INTERVAL_S)
        try:
            await tasks.run_blocking(_open_lock_file, directory)
        except DeviceError as error:
            if not error.is_exhaustion:
                _logger.error("cannot read the data directory: %s", error)  # noqa: TRY400
                on_failure()
                return


def _open_lock_file(directory: DataDirectory) -> None:
    """Opens a file that exists while the server runs. This fails after a file system shutdown."""
    path = f"{directory.root}/{LOCK_NAME}"
    check_pins(path)
    try:
        with closing(directory.disk.open(path)) as file:
            file.size_bytes()
    except FileNotFoundError as error:
        raise DeviceError(f"{path} is missing: is its disk mounted?") from error
