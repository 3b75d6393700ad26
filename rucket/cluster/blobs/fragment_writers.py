"""Writes erasure-coded blobs (`rucket.cluster.erasure`).

A write streams runs (`rucket.cluster.fragment_runs`) to each holder, possibly including this node.
The write is acknowledged when the number of durable fragments exceeds the number needed for a read.
Each node stores its fragment as an ordinary blob, under the ID of the whole blob.

`SlotWriters` does the same for a blob of which a node may store several fragments.
"""

from __future__ import annotations

from contextlib import AbstractContextManager, nullcontext, suppress
from functools import partial
from typing import TYPE_CHECKING, Final, override

from rucket import blob_deletion
from rucket.cluster.blobs.write_quorum import SlotQuorum, WriteQuorum
from rucket.cluster.fragment_runs import RunEncoder
from rucket.cluster.slots import file_in, node_of
from rucket.model.errors import DeviceError, OperatingError, StorageFullError, WriteQuorumError
from rucket.ports.blobs import BlobWriter

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.cluster.erasure import Coder
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.blob_streams import TransferBudget
    from rucket.ports.disk import Buffer
    from rucket.ports.replicas import BlobPeer, ReplicaStore, ReplicaUpload
    from rucket.ports.threads import Threads

_DEVICE_FAILURES: Final = (DeviceError, StorageFullError)


class FragmentWriters(BlobWriter):
    """Writes an erasure-coded blob. Call `start` first.

    Args:
        size_bytes: The exact size of the blob.
        local: The local blob store.
        budget: Limits the memory for collecting runs. None means no limit.
    """

    def __init__(
        self,
        blob_id: BlobId,
        size_bytes: int,
        coder: Coder,
        local: ReplicaStore,
        threads: Threads,
        budget: TransferBudget | None = None,
    ) -> None:
        self._id = blob_id
        self._size_bytes = size_bytes
        self._coder = coder
        self._local = local
        self._threads = threads
        self._encoder = RunEncoder(coder, size_bytes, budget)
        self._local_writers: dict[int, BlobWriter] = {}
        self._uploads: dict[int, ReplicaUpload] = {}
        self._needed_count = 0
        self._peers: Sequence[BlobPeer] = ()
        self._quorum: WriteQuorum
        self._is_finished = False
        self._away: Callable[[], AbstractContextManager[None]] = nullcontext

    def _follow_disks(self, members: Members) -> None:
        """A node with several disks may write to other disks than that of the thread's pool."""
        if any(it.name == members.local_name and it.disk_count > 1 for it in members.map.nodes):
            self._away = self._threads.away_from_device

    def start(self, members: Members, holders: Sequence[str], needed_count: int) -> FragmentWriters:
        """Starts the write. The position of a node in `holders` is its fragment number.

        Raises:
            StorageFullError, DeviceError: The local fragment cannot be written.
        """
        size_bytes = self._coder.fragment_size_bytes(self._size_bytes)
        self._needed_count, self._peers = needed_count, members.peers
        self._follow_disks(members)
        if members.local_name in holders:
            number = holders.index(members.local_name)
            with self._away():
                self._local_writers[number] = self._local.create_replica(self._id, size_bytes)
        peers_by_number = {
            number: members.peers_named([name]) for number, name in enumerate(holders)
        }
        known_peers = {number: found[0] for number, found in peers_by_number.items() if found}
        names = [name for number, name in enumerate(holders) if number in known_peers]
        if self._local_writers:
            names.append(members.local_name)
        quorum = self._quorum = WriteQuorum(self._threads, [self._id], members, names, needed_count)
        self._uploads = {
            number: peer.send(
                self._id, size_bytes, quorum.callback_for(peer), quorum.may_skip(peer)
            )
            for number, peer in known_peers.items()
        }
        return self

    @property
    @override
    def blob_id(self) -> BlobId:
        return self._id

    @override
    def reserve(self) -> BlobId:
        return self._id

    @override
    def write(self, data: Buffer) -> None:
        self._encoder.write(data, self._send)

    def _send(self, runs: Sequence[memoryview]) -> None:
        """Sends the next run of every fragment."""
        with self._away():
            for number, upload in self._uploads.items():
                upload.write_parts([runs[number]])
            for number in list(self._local_writers):
                self._write_local(number, runs[number])
        if self._quorum.is_impossible:
            raise self._quorum_error()

    def _quorum_error(self) -> WriteQuorumError:
        spaces = [peer.space_bytes for peer in self._peers if not peer.is_unreachable]
        lacks_space = min([*spaces, self._local.replica_space_bytes()]) <= self._size_bytes
        count = self._coder.profile.fragment_count
        return WriteQuorumError(self._needed_count, count, lacks_space=lacks_space)

    def _write_local(self, number: int, run: memoryview) -> None:
        self._local_writers[number].write(run)

    def _finish_local(self) -> None:
        for writer in self._local_writers.values():
            writer.finish()

    @override
    def finish(self) -> BlobId:
        if remaining_bytes := self._encoder.remaining_bytes:
            raise OperatingError(
                f"blob {self._id.hex()} was announced with {self._size_bytes} bytes, but "
                f"{self._size_bytes - remaining_bytes} bytes were written"
            )
        for upload in self._uploads.values():
            upload.finish()
        with self._away():
            self._finish_local()
            if not self._quorum.wait():
                self._quorum.abort()
                blob_deletion.remove_unpublished(self._local, [self._id])
                raise self._quorum_error()
        self._is_finished = True
        self._encoder.close()
        return self._id

    @override
    def abort(self) -> None:
        if self._is_finished:
            return
        self._encoder.close()
        for upload in self._uploads.values():
            upload.abort()
        self._quorum.abort()
        with self._away():
            for writer in self._local_writers.values():
                writer.abort()


class SlotWriters(FragmentWriters):
    """Writes a blob with several slots per node. A local disk may fail like any other holder."""

    _quorum: SlotQuorum
    _slots: Sequence[str]

    @override
    def start(
        self,
        members: Members,
        holders: Sequence[str],
        needed_count: int,
        *,
        survives_node: bool = True,
    ) -> SlotWriters:
        """Starts the write. The position of a slot in `holders` is its fragment number.

        Args:
            survives_node: Whether the write must survive the loss of any node (`SlotQuorum`).
        """
        size_bytes = self._coder.fragment_size_bytes(self._size_bytes)
        self._needed_count, self._peers, self._slots = needed_count, members.peers, holders
        self._follow_disks(members)
        peers = {
            number: peer
            for number, slot in enumerate(holders)
            for peer in members.peers_named([node_of(slot)])
        }
        for number, slot in enumerate(holders):
            if node_of(slot) == members.local_name:
                with suppress(*_DEVICE_FAILURES), self._away():
                    file_id = file_in(slot, self._id)
                    self._local_writers[number] = self._local.create_replica(file_id, size_bytes)
        slots = [holders[number] for number in (*peers, *self._local_writers)]
        data_count = self._coder.profile.data_count if survives_node else 0
        quorum = SlotQuorum(self._threads, self._id, members, slots, needed_count, data_count)
        self._quorum = quorum
        if quorum.is_impossible:
            self.abort()
            raise self._quorum_error()
        for number, peer in peers.items():
            file_id, slot = file_in(holders[number], self._id), holders[number]
            on_done, may_skip = quorum.callback_for(peer, slot), quorum.may_skip(peer)
            self._uploads[number] = peer.send(file_id, size_bytes, on_done, may_skip)
        return self

    @override
    def _write_local(self, number: int, run: memoryview) -> None:
        try:
            super()._write_local(number, run)
        except _DEVICE_FAILURES:
            self._local_writers.pop(number).abort()
            self._quorum.record_local(self._slots[number], is_stored=False)

    @override
    def _finish_local(self) -> None:
        """Syncs the local disks at the same time, because each sync of a hard disk needs seeks."""
        unclaimed = {number: self._threads.signal() for number in self._local_writers}
        signals = dict(unclaimed)

        def finish(number: int) -> None:
            if (signal := unclaimed.pop(number, None)) is not None:
                self._finish_slot(number, signal.set)

        for number in list(signals)[1:]:
            self._threads.start(partial(finish, number), "sync-fragment")
        # This thread does not wait for a thread that has not started yet.
        for number in signals:
            finish(number)
        for signal in signals.values():
            signal.wait()

    def _finish_slot(self, number: int, on_done: Callable[[], None]) -> None:
        writer, is_stored = self._local_writers[number], False
        try:
            with self._away():
                with suppress(*_DEVICE_FAILURES):
                    writer.finish()
                    is_stored = True
                writer.abort()  # This does nothing to a finished blob.
        finally:
            self._quorum.record_local(self._slots[number], is_stored=is_stored)
            on_done()
