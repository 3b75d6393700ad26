"""Checkpoints of the index: the parts that the maintenance process has for them."""

from __future__ import annotations

import os
import threading
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.disk.os_disk import OsDisk
from rucket.jobs.checkpoints import Checkpointing
from rucket.jobs.throttle import pause_s
from rucket.model.errors import OperatingError
from rucket.observe.job_metrics import CheckpointMetrics
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock
from rucket.store.checkpoints.keeping import CheckpointKeeper
from rucket.store.wal.reader import log_bytes_after

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.jobs.runner import Job
    from rucket.jobs.throttle import Throttle
    from rucket.ports.commits import Commits

INDEX_WAL_BYTES_MAX: Final = 512 * 1024 * 1024
_WAL_SUFFIX: Final = "-wal"


class CheckpointEndedError(OperatingError):
    """The process ends; the checkpoint is made another time."""


def _file_size_bytes(path: str) -> int:
    """The size of a file; 0 where there is none."""
    try:
        return os.stat(path).st_size  # noqa: PTH116 -- as a string it came
    except OSError:
        return 0


class CheckpointPace:
    """Slows a thread down to a rate, and ends it when the process ends.

    SQLite's WAL can't begin anew while a checkpoint is made, and grows by all writes meanwhile.
    Beyond `INDEX_WAL_BYTES_MAX` the checkpoint no longer keeps to the rate.
    """

    def __init__(self, index_path: str, bytes_per_s_max: int, throttle: Throttle) -> None:
        self._wal_path = index_path + _WAL_SUFFIX
        self._bytes_per_s_max = bytes_per_s_max
        self._throttle = throttle
        self._ended = threading.Event()

    def end(self) -> None:
        """Has the thread raise at its next step. From any thread."""
        self._ended.set()

    def __call__(self, size_bytes: int) -> None:
        """Waits for as long as so many bytes may take.

        Raises:
            CheckpointEndedError: `end` was called.
        """
        is_late = _file_size_bytes(self._wal_path) > INDEX_WAL_BYTES_MAX
        waiting_s = 0.0 if is_late else pause_s(size_bytes, self._bytes_per_s_max, self._throttle)
        if self._ended.wait(waiting_s):
            raise CheckpointEndedError("the process ends")


def build_checkpoints(
    settings: Settings, commits: Commits, throttle: Throttle, resources: JobResources
) -> Job:
    """The job that makes checkpoints, with a thread of its own."""
    disk, wal, directory = OsDisk(), settings.storage.wal, resources.directory
    index, tasks = resources.open_index(), resources.keep(AsyncioTasks(1))
    pace = CheckpointPace(directory.index, wal.checkpoint_max_bytes_per_s, throttle)
    resources.callback(pace.end)  # of the checkpoint that is being made
    return Checkpointing(
        wal.checkpoint_log_bytes,
        CheckpointKeeper(disk, directory.checkpoints, index, pace),
        index,
        partial(log_bytes_after, disk, directory.log),
        partial(_file_size_bytes, directory.index),
        commits,
        tasks,
        SystemClock(),
        CheckpointMetrics(),
    ).job()
