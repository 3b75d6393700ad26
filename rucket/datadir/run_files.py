"""Status files under ``run/``.

The maintenance process writes them, and the gateways serve them to operators and peers. The files
do not outlive the server.
"""

from __future__ import annotations

import posixpath
import time
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, override

import msgspec

from rucket.disk.os_disk import OsDisk
from rucket.model.algorithms.health import Health
from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import DeviceError, StorageFullError
from rucket.model.records import UNDECODABLE
from rucket.observe.metrics.metric_directory import DIRECTORY
from rucket.ports.cluster import NodeReport
from rucket.ports.jobs import Jobs, JobStatus
from rucket.runtime.activity import ACTIVITY
from rucket.runtime.system import SystemClock
from rucket.store.small_documents import read_small_file, replace_small_file

if TYPE_CHECKING:
    from rucket.cluster.members import Members
    from rucket.datadir.data_directory import DataDirectory
    from rucket.ports.disk import Disk


JOBS_INTERVAL_S: Final = 1.0

_REFRESH_S_MAX: Final = 3.0
_REFRESH_POLL_S: Final = 0.01


class RunFile[T]:
    """A file that holds a single value. All methods block.

    Args:
        default: the value to return if the file has not been written.
        is_durable: whether the value must survive a power failure.
    """

    def __init__(
        self,
        path: str,
        kind: type[T],
        default: T,
        disk: Disk | None = None,
        *,
        is_durable: bool = False,
    ) -> None:
        self._is_durable = is_durable
        self._disk = disk or OsDisk()
        self._path = path
        self._kind = kind
        self._default = default
        self._written = b""

    def write(self, value: T) -> None:
        """Replaces the file if the value has changed. Write errors are ignored."""
        data = msgspec.json.encode(value)
        if data == self._written:
            return
        disk, temporary_path = self._disk, self._path + ".new"
        with suppress(DeviceError, StorageFullError, FileNotFoundError):
            disk.make_directory(posixpath.dirname(self._path))
            if self._is_durable:
                replace_small_file(disk, self._path, data)
            else:
                with suppress(FileNotFoundError):
                    disk.remove(temporary_path)
                with closing(disk.create(temporary_path)) as file:
                    file.write_at(0, [data])
                disk.rename(temporary_path, self._path)
            self._written = data

    def expire(self) -> None:
        """Makes the next `write` replace the file even if the value is unchanged."""
        self._written = b""

    def await_refresh(self, interval_s: float) -> None:
        """Waits briefly for the next write if the server has just stopped being idle.

        A dormant server is woken, because its file can be arbitrarily old.

        Args:
            interval_s: the time between writes while the server is active.
        """
        if ACTIVITY.is_dormant():
            ACTIVITY.note()
        with suppress(DeviceError, FileNotFoundError):
            while (awake_s := ACTIVITY.awake_s()) < _REFRESH_S_MAX and not ACTIVITY.is_idle():
                age_s = (SystemClock().wall_ms() - self._disk.modified_ms(self._path)) / 1000
                if age_s <= awake_s + interval_s:
                    return
                time.sleep(_REFRESH_POLL_S)

    def read(self) -> T:
        """Returns the most recently written value."""
        with suppress(DeviceError, FileNotFoundError, *UNDECODABLE):
            return json_decoder(self._kind).decode(read_small_file(self._disk, self._path))
        return self._default


def repair_work_file(directory: DataDirectory) -> RunFile[NodeReport]:
    """Returns the file that holds this node's status report, including its repair backlog."""
    return RunFile(directory.repair_work, NodeReport, NodeReport(), directory.disk)


def bucket_savings_file(directory: DataDirectory) -> RunFile[dict[int, int]]:
    """Returns the file that holds the bytes that compression saves, by bucket ID."""
    path = posixpath.join(directory.root, DIRECTORY, "bucket-savings.json")
    return RunFile(path, dict[int, int], {}, directory.disk)


def absent_replicas_file(directory: DataDirectory) -> RunFile[dict[str, int]]:
    """Returns the file that records, for each node that is down, how many replicas and fragments
    are unavailable.
    """
    return RunFile(directory.absent_replicas, dict[str, int], {}, directory.disk)


def missed_deletions_file(directory: DataDirectory) -> RunFile[int]:
    """Returns the file with the log position up to which this node has repeated deletions."""
    return RunFile(directory.missed_deletions, int, 0, directory.disk)


def peer_health_file(directory: DataDirectory) -> RunFile[dict[str, Health]]:
    """Returns the file with the health of the other nodes, as derived from their heartbeats."""
    return RunFile(directory.peer_health, dict[str, Health], {}, directory.disk)


def peer_space_file(directory: DataDirectory) -> RunFile[dict[str, int]]:
    """Returns the file with the free space that the other nodes report in their heartbeats."""
    return RunFile(directory.peer_space, dict[str, int], {}, directory.disk)


def jobs_file(directory: DataDirectory) -> RunFile[tuple[JobStatus, ...]]:
    """Returns the file with the status of this node's jobs."""
    return RunFile(directory.jobs, tuple[JobStatus, ...], (), directory.disk)


def current_jobs(file: RunFile[tuple[JobStatus, ...]]) -> tuple[JobStatus, ...]:
    """Reads the status of this node's jobs, which is refreshed first after an idle period."""
    file.await_refresh(JOBS_INTERVAL_S)
    return file.read()


class ClusterJobs(Jobs):
    """Implements the `Jobs` port.

    Args:
        members: the peer nodes, or None on a standalone server.
    """

    def __init__(
        self, node: str, file: RunFile[tuple[JobStatus, ...]], members: Members | None
    ) -> None:
        self._node = node
        self._file = file
        self._members = members

    @override
    def status(self) -> dict[str, tuple[JobStatus, ...] | None]:
        found: dict[str, tuple[JobStatus, ...] | None] = {self._node: current_jobs(self._file)}
        for peer in () if self._members is None else self._members.peers:
            try:
                found[peer.name] = peer.jobs()
            except DeviceError:
                found[peer.name] = None
        return found
