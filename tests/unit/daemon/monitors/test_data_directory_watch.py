"""A cluster node notices that its data directory has died."""

from __future__ import annotations

import errno
import os
from contextlib import closing

import pytest

from rucket.daemon.children.handshake import FINAL_EXIT_CODES, exit_code_of
from rucket.daemon.monitors import data_directory_watch
from rucket.daemon.monitors.data_directory_watch import require_working, watch_data_directory
from rucket.datadir.data_directory import LOCK_NAME, DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DataDirectoryError
from rucket.runtime.asyncio_tasks import AsyncioTasks


@pytest.fixture
def directory(tmp_path):
    (tmp_path / LOCK_NAME).touch()
    return DataDirectory(str(tmp_path), OsDisk())


@pytest.mark.parametrize(
    ("number", "stops"),
    [(errno.EIO, True), (errno.EROFS, True), (errno.ENOSPC, False), (errno.EMFILE, False)],
)
def test_only_a_failed_disk_stops_the_server(directory, monkeypatch, number, stops):
    real_open = os.open

    def refuse_writes(path, flags, *arguments, **options):
        if flags & (os.O_RDWR | os.O_WRONLY):
            raise OSError(number, os.strerror(number))
        return real_open(path, flags, *arguments, **options)

    has_stopped = False
    with monkeypatch.context() as patch:
        patch.setattr(os, "open", refuse_writes)
        try:
            require_working(directory)
        except DataDirectoryError as error:
            has_stopped = exit_code_of(error) in FINAL_EXIT_CODES

    assert has_stopped == stops


async def test_an_idle_node_notices_that_its_disk_is_gone(directory, tmp_path, monkeypatch):
    monkeypatch.setattr(data_directory_watch, "CHECK_INTERVAL_S", 0.0)
    require_working(directory)
    (tmp_path / LOCK_NAME).unlink()
    failures = []

    with closing(AsyncioTasks(1)) as tasks:
        await watch_data_directory(tasks, directory, lambda: failures.append(True))

    assert failures
    with pytest.raises(DataDirectoryError, match="is its disk mounted"):
        require_working(directory)
