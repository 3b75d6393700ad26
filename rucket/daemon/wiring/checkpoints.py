"""Builds the index checkpoint job for the maintenance process."""

from __future__ import annotations

import os
import threading
from functools import partial
from typing import TYPE_CHECKING, Final

from rucket.jobs.checkpoints import CheckpointJob
from rucket.jobs.pacing.throttle import Pacer
from rucket.model.errors import OperatingError
from rucket.observe.metrics.job_metrics import CheckpointMetrics
from rucket.runtime.system import SystemClock
from rucket.runtime.system_threads import SystemThreads
from rucket.store.checkpoints.held_space import adjust_placeholders
from rucket.store.checkpoints.metadata_space import MetadataSpace
from rucket.store.checkpoints.retention import CheckpointManager
from rucket.store.index.sqlite_index import SqliteIndexReader
from rucket.store.space_budget import Purpose, SpaceBudget

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.datadir.data_directory import DataDirectory
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.jobs.runner import Job
    from rucket.ports.commits import Commits
    from rucket.ports.disk import Disk

INDEX_WAL_BYTES_MAX: Final = 512 * 1024 * 1024
_WAL_SUFFIX: Final = "-wal"


class CheckpointCancelledError(OperatingError):
    """The checkpoint was abandoned because the process is stopping. It will be retried later."""


def file_size_bytes(path: str) -> int:
    """Returns the size of a file, or 0 if it does not exist."""
    try:
        return os.stat(path).st_size  # noqa: PTH116 -- the path is already a string
    except OSError:
        return 0


class IndexSize:
    """Measures an index through a connection that stays open.

    If SQLite runs as root, each new connection sets the owner of the WAL file. That write would
    keep the disk of an idle server awake.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._lock = SystemThreads().lock()
        self._index: SqliteIndexReader | None = None

    def rows_bytes(self) -> int:
        """Returns the size without free pages. Thread-safe and blocking."""
        with self._lock:
            self._index = self._index or SqliteIndexReader(self._path)
            return self._index.disk_usage().rows_bytes

    def close(self) -> None:
        """Closes the connection."""
        with self._lock:
            if self._index is not None:
                self._index.close()
                self._index = None


def metadata_space(
    disk: Disk, directory: DataDirectory, rows_bytes: Callable[[], int]
) -> MetadataSpace:
    """Builds the space budget of a data directory."""
    return MetadataSpace(disk, directory.root, directory.log, directory.checkpoints, rows_bytes)


def data_directory_budget(
    settings: Settings, disk: Disk, rows_bytes: Callable[[], int]
) -> Callable[[], SpaceBudget]:
    """Returns the blocking function that measures the budget of the data directory."""
    directory = settings.storage.directory
    if settings.database.is_enabled:  # The node writes no checkpoints.
        return partial(SpaceBudget.measure, disk, directory.root)
    return metadata_space(disk, directory, rows_bytes).budget


def hold_checkpoint_space(
    settings: Settings,
    resources: JobResources,
    device: SpaceBudget,
    local_devices: Callable[[], Mapping[int, SpaceBudget]] = dict,
) -> SpaceBudget:
    """Returns a device's budget with the space that the next checkpoint needs. This call blocks.

    For the total of a node, pass `local_devices` (`SpaceBudget.beside`).
    """
    if device.allows(Purpose.BACKGROUND, device.capacity_bytes // 2):
        return device  # An index that is stored on this disk is smaller than the free space.
    measure = data_directory_budget(settings, resources.disk, resources.index_size_bytes)
    try:
        return device.beside(measure(), local_devices().values())
    except OperatingError, FileNotFoundError:
        return device  # The node reports a failed data directory.


class CheckpointThrottle:
    """Throttles the checkpoint thread and interrupts it when the process stops.

    SQLite cannot reset its WAL during a checkpoint, so the WAL grows with every write. Throttling
    is suspended once the WAL exceeds `INDEX_WAL_BYTES_MAX`.
    """

    def __init__(self, index_path: str, bytes_per_s_max: int, throttle: Throttle) -> None:
        self._wal_path = index_path + _WAL_SUFFIX
        self._pacer = Pacer(SystemClock(), bytes_per_s_max, throttle)
        self._cancelled = threading.Event()

    def cancel(self) -> None:
        """Makes the checkpoint thread raise at its next step. Thread-safe."""
        self._cancelled.set()

    def __call__(self, size_bytes: int) -> None:
        """Sleeps for as long as it takes to transfer `size_bytes` at the rate limit.

        Raises:
            CheckpointCancelledError: `cancel` was called.
        """
        is_wal_too_large = file_size_bytes(self._wal_path) > INDEX_WAL_BYTES_MAX
        delay_s = 0.0 if is_wal_too_large else self._pacer.pause_s(size_bytes)
        if self._cancelled.wait(delay_s):
            raise CheckpointCancelledError("the process is stopping")


def build_checkpoints(
    settings: Settings, commits: Commits, throttle: Throttle, resources: JobResources
) -> Job:
    """Builds the checkpoint job, which has a dedicated thread."""
    disk, wal, directory = resources.disk, settings.storage.wal, resources.directory
    index, tasks = resources.open_index(), resources.create_tasks(1)
    pace = resources.pace_checkpoints(throttle)
    space = metadata_space(disk, directory, resources.index_size_bytes)
    # A cluster node that loses the space can rely on the indexes of the other nodes.
    hold_space = None if settings.cluster.is_enabled else partial(adjust_placeholders, space, pace)
    return CheckpointJob(
        wal.checkpoint_log_bytes,
        CheckpointManager(disk, directory.checkpoints, index, pace),
        index,
        space,
        commits,
        tasks,
        resources.host.clock,
        CheckpointMetrics(),
        hold_space=hold_space,
    ).job()
