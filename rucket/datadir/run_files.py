"""Files below ``run/``, by which the maintenance process tells gateway processes of its work; these
answer operators and other nodes. They are gone with the server.
"""

from __future__ import annotations

import posixpath
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Generic, TypeVar

import msgspec
from typing_extensions import override

from rucket.disk.os_disk import OsDisk
from rucket.model.errors import DeviceError, StorageFullError
from rucket.model.records import UNDECODABLE
from rucket.ports.cluster import NodeReport
from rucket.ports.jobs import Jobs, JobStatus
from rucket.store.small_documents import read_small_file

if TYPE_CHECKING:
    from rucket.cluster.members import Members
    from rucket.datadir.data_directory import DataDirectory

T = TypeVar("T")


class RunFile(Generic[T]):
    """A file with one value. All calls block.

    Args:
        nothing: the value where none was written.
    """

    def __init__(self, path: str, kind: type[T], nothing: T) -> None:
        self._path = path
        self._kind = kind
        self._nothing = nothing
        self._written = b""

    def write(self, value: T) -> None:
        """Replaces the file, if anything has changed. It needn't outlast a power cut, and so isn't
        synced. A failed write is ignored.
        """
        data = msgspec.json.encode(value)
        if data == self._written:
            return
        disk, unfinished = OsDisk(), self._path + ".new"
        with suppress(DeviceError, StorageFullError, FileNotFoundError):
            disk.make_directory(posixpath.dirname(self._path))
            with suppress(FileNotFoundError):
                disk.remove(unfinished)
            with closing(disk.create(unfinished)) as file:
                file.write_at(0, [data])
            disk.rename(unfinished, self._path)
            self._written = data

    def read(self) -> T:
        """The value that was written last."""
        with suppress(DeviceError, FileNotFoundError, *UNDECODABLE):
            return msgspec.json.decode(read_small_file(OsDisk(), self._path), type=self._kind)
        return self._nothing


def repair_work_file(directory: DataDirectory) -> RunFile[NodeReport]:
    """The report of this node, which includes its repair backlog."""
    return RunFile(directory.repair_work, NodeReport, NodeReport())


def absent_copies_file(directory: DataDirectory) -> RunFile[dict[str, int]]:
    """Missing replicas and fragments of nodes that are away, counted by name."""
    return RunFile(directory.absent_copies, dict[str, int], {})


def jobs_file(directory: DataDirectory) -> RunFile[tuple[JobStatus, ...]]:
    """How the jobs of this node are."""
    return RunFile(directory.jobs, tuple[JobStatus, ...], ())


class JobsOfNodes(Jobs):
    """The `Jobs` port.

    Args:
        members: the other nodes; None for a server on its own.
    """

    def __init__(
        self, node: str, file: RunFile[tuple[JobStatus, ...]], members: Members | None
    ) -> None:
        self._node = node
        self._file = file
        self._members = members

    @override
    def status(self) -> dict[str, tuple[JobStatus, ...] | None]:
        found: dict[str, tuple[JobStatus, ...] | None] = {self._node: self._file.read()}
        for member in () if self._members is None else self._members.others:
            try:
                found[member.name] = member.jobs()
            except DeviceError:
                found[member.name] = None
        return found
