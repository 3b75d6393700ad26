"""Lets a gateway read the fragments of its machine's other nodes directly from their disks.

A fragment's file is immutable, names its blob, and has checksums and its own fragment number. A
direct read is therefore verified exactly as the owning node would verify it. This module never
writes, and draws no conclusion from a failure. It repeats each failed read through the owner.

All gateways of the machine read each disk, so only that disk's threads may touch it. Even a read
from the page cache can start read-ahead, and would then block the event loop if the disk hangs.
"""

from __future__ import annotations

import posixpath
from functools import lru_cache
from typing import TYPE_CHECKING, Final, NamedTuple, override

from rucket.cluster.fragments.open_fragments import OpenFragments
from rucket.model.errors import CorruptionError
from rucket.model.identifiers.slot_ids import slot_of
from rucket.observe.metrics.device_metrics import DirectRead
from rucket.ports.blob_streams import FragmentSource
from rucket.store.blobs.devices.device_table import STALL_S_MAX
from rucket.store.blobs.placement import DeviceShare, ReplicaSpread

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.blob_streams import StoredBytes
    from rucket.ports.blobs import BlobReader, BlobSource
    from rucket.ports.machine import Machine, SharedDevice
    from rucket.ports.replicas import BlobPeer
    from rucket.ports.tasks import Tasks

THREADS_PER_DISK: Final = 4
QUEUED_PER_DISK_MAX: Final = 128
OPEN_PER_DISK_MAX: Final = 8
OPEN_S_MAX: Final = 1.0
"""Open files prevent an unmount, and this process is not restarted when the disk is withdrawn."""


class _PooledFiles(NamedTuple):
    """The files of one disk, and the number of its thread pool."""

    files: BlobSource
    pool: int

    def open(self, blob_id: BlobId) -> BlobReader:
        return self.files.open(blob_id)

    def device_of(self, _blob_id: BlobId) -> int:
        return self.pool


class _Disk(NamedTuple):
    fragments: OpenFragments
    is_stalled: Callable[[], bool]


class _Read(NamedTuple):
    file_id: BlobId
    offset: int
    size_bytes: int
    on_done: Callable[[StoredBytes | Exception], None]


class SiblingDisks:
    """The disks of the other nodes on this machine. Use this object only on the event loop.

    Args:
        open_device: Returns the files of a device without any I/O.
        tasks: Has bounded device pools that nothing else uses.
        stalled_s: Returns how long the pool with a given number has made no progress.
        record: Counts the result of each read.
    """

    def __init__(
        self,
        machine: Machine,
        open_device: Callable[[SharedDevice], BlobSource],
        tasks: Tasks,
        stalled_s: Callable[[int], float],
        record: Callable[[DirectRead], None],
    ) -> None:
        self._machine = machine
        self._open_device = open_device
        self._tasks = tasks
        self._stalled_s = stalled_s
        self._record = record
        self._disks: dict[tuple[str, int], _Disk] = {}

    def sources(self, peers: Iterable[BlobPeer]) -> dict[str, SiblingNode]:
        """Returns a source for each reachable peer that runs on this machine.

        A blob that lacks a fragment may also need the remaining disks of a stopped node.
        """
        view = self._machine.view()
        nodes = {each.node for each in view.disks}
        return {
            peer.name: SiblingNode(self, peer, self._record)
            for peer in peers
            if peer.name in nodes
            and (
                not peer.is_unreachable or peer.name in view.stopped_nodes or view.may_lack_majority
            )
        }

    def candidates(self, node: str, file_id: BlobId) -> list[_Disk]:
        """Returns a node's working disks, starting with the disk that should have the file."""
        devices = self._machine.devices_of(node)
        working = {each.path for each in self._machine.view().disks if each.state.is_working}
        usable = {each.number: each for each in devices if posixpath.dirname(each.path) in working}
        # This is the home of the slot (`rucket.store.blobs.slot_disks`) if no disks are shared.
        ranked, home = _spread_over(devices).ranked(file_id), slot_of(file_id) or 0
        numbers = (*ranked[home:], *ranked[:home])
        return [self._disk(usable[number]) for number in numbers if number in usable]

    def _disk(self, device: SharedDevice) -> _Disk:
        """A replacement has another path, so it does not inherit the threads of a hung disk."""
        key, pool = (device.path, device.number), len(self._disks)
        if key not in self._disks:
            files = _PooledFiles(self._open_device(device), pool)
            fragments = OpenFragments(
                files, self._tasks, OPEN_PER_DISK_MAX, OPEN_S_MAX, reads_on_loop=False
            )
            self._disks[key] = _Disk(fragments, lambda: self._stalled_s(pool) >= STALL_S_MAX)
        return self._disks[key]


@lru_cache(maxsize=16)
def _spread_over(devices: tuple[SharedDevice, ...]) -> ReplicaSpread:
    return ReplicaSpread([DeviceShare(each.number, each.share, frozenset()) for each in devices])


class SiblingNode(FragmentSource):
    """The fragments of another node on this machine."""

    def __init__(
        self, disks: SiblingDisks, owner: BlobPeer, record: Callable[[DirectRead], None]
    ) -> None:
        self._disks = disks
        self._owner = owner
        self._record = record

    def is_stalled(self, file_id: BlobId) -> bool:
        """Returns whether the disk that should have a file has stopped responding."""
        disks = self._disks.candidates(self._owner.name, file_id)
        return bool(disks) and disks[0].is_stalled()

    @override
    def read_fragment(
        self,
        blob_id: BlobId,
        offset: int,
        size_bytes: int,
        on_done: Callable[[StoredBytes | Exception], None],
    ) -> None:
        disks = self._disks.candidates(self._owner.name, blob_id)
        self._read(disks, _Read(blob_id, offset, size_bytes, on_done))

    def _read(self, disks: Sequence[_Disk], read: _Read) -> None:
        def receive(outcome: StoredBytes | Exception) -> None:
            if not isinstance(outcome, Exception):
                self._record(DirectRead.OK)
                read.on_done(outcome)
            elif isinstance(outcome, CorruptionError):
                self._fall_back(DirectRead.DAMAGED, read)
            elif not isinstance(outcome, FileNotFoundError):
                self._fall_back(DirectRead.FAILED, read)
            elif len(disks) > 1:
                self._read(disks[1:], read)
            else:
                self._fall_back(DirectRead.MISSING, read)

        if not disks:
            self._fall_back(DirectRead.NO_DISK, read)
        elif disks[0].is_stalled():
            self._fall_back(DirectRead.STALLED, read)
        else:
            disks[0].fragments.read_fragment(read.file_id, read.offset, read.size_bytes, receive)

    def _fall_back(self, reason: DirectRead, read: _Read) -> None:
        self._record(reason)
        self._owner.read_fragment(*read)
