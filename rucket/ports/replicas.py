"""The ports for storing blob replicas locally and on peer nodes."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol, override

from rucket.ports.blob_streams import FragmentSource
from rucket.ports.blobs import Blobs, BlobWriter

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence
    from contextlib import AbstractContextManager

    from rucket.model.messages.group_messages import BulkRead, GroupDigest
    from rucket.model.names import BlobId
    from rucket.model.watermark import Watermark
    from rucket.ports.cluster import NodeReport
    from rucket.ports.disk import Buffer
    from rucket.ports.jobs import JobStatus
    from rucket.ports.log import LogEntry


class DiskUsage(NamedTuple):
    """The used and total capacity of a node's devices."""

    used_bytes: int
    size_bytes: int


class DiskCounts(NamedTuple):
    """The number of a node's independent disks, and how many of them accept new fragments."""

    total: int
    writable: int


class BlobHead(NamedTuple):
    """The size of a stored blob and a range of its bytes.

    For a fragment, the bytes at the start identify which fragment it is.
    """

    size_bytes: int
    data: bytes


class ReplicaStore(Blobs, Protocol):
    """A node's blob store, which also accepts replicas from peers. All methods block."""

    def create_replica(self, blob_id: BlobId, size_bytes: int | None) -> BlobWriter:
        """Starts writing a replica or fragment of a blob that already has an ID.

        Stored blobs are immutable. If an intact file with this ID exists when the writer finishes,
        that file is kept and the new bytes are discarded.

        Raises:
            StorageFullError: the target device is full.
            DeviceUnavailableError: the target device does not accept blobs.
        """
        ...

    def store_replicas(self, replicas: Sequence[tuple[BlobId, Buffer]]) -> None:
        """Like `create_replica`, but stores complete blobs, which are durable on return.

        Replicas from the same segment need only one sync, which concurrent callers share.
        """
        ...

    def own(self, file_ids: Sequence[BlobId]) -> AbstractContextManager[list[BlobId]]:
        """Excludes other jobs from the blobs of some files, without waiting for those jobs.

        Yields the files whose blobs the caller now owns (`rucket.store.blobs.ownership`).
        """
        ...

    def delete_fragment(self, file_id: BlobId, header: bytes) -> bool:
        """Deletes only those files with this ID that start with `header`.

        A disk that has returned may hold a different fragment under the same ID. Returns True if
        the fragment was found and no different fragment takes its place.
        """
        ...

    def has_disk_for(self, file_id: BlobId) -> bool:
        """Returns whether a slot's file fits on a disk that has no other slot of the blob.

        The result is True for the ID of a whole blob.
        """
        ...

    def device_for_replica(self, blob_id: BlobId) -> int:
        """Returns the device that is expected to store a new replica. Does not block."""
        ...

    def list_groups(self, groups: Iterable[int]) -> Iterator[tuple[int, list[BlobId]]]:
        """Yields each placement group in ascending order, with the sorted IDs of its local files.

        Each call reads the directories again, so pass all groups in a single call. The iterator
        blocks on I/O, but does not keep any files open between groups. Lost devices are skipped.
        """
        ...

    def read_bulk(self, blob_ids: Sequence[BlobId], size_bytes_max: int) -> list[bytes | None]:
        """Reads and verifies whole blobs in order, and stops before their total size would exceed
        `size_bytes_max`.

        The result has one entry for each blob that was processed, and always has at least one
        entry. An entry is None if the blob is missing, is unreadable or exceeds the size limit on
        its own.

        Raises:
            DeviceError: the process is out of file descriptors or memory.
        """
        ...

    def head_of(self, blob_id: BlobId, size_bytes: int) -> BlobHead | None:
        """Returns a blob's size and up to `size_bytes` bytes from the start of the blob.

        Returns None if the blob provides no redundancy: it is missing, unreadable or on a lost
        device.

        Raises:
            DeviceError: the process is out of file descriptors or memory, so the result is unknown.
        """
        ...

    def held_packed(self, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        """Returns the blobs that a segment or mirror on a healthy device holds.

        The result relies on summaries, and must not justify a deletion. `blob_ids` should be
        sorted, because each run of IDs from the same segment costs a few reads.
        """
        ...

    def lost_devices(self) -> frozenset[int]:
        """Checks all devices, and returns the device number of each one that is lost."""
        ...

    def return_count(self) -> int:
        """Returns how often a device had come back or been replaced when `lost_devices` last ran.

        Does not block.
        """
        ...

    def accepts_replicas(self) -> bool:
        """Whether any device is writable, regardless of its free space."""
        ...

    def disk_counts(self) -> DiskCounts:
        """Checks all devices. The total includes failed disks, and excludes draining disks."""
        ...

    def replica_space_bytes(self) -> int:
        """Returns the free space to advertise to peers (`rucket.model.messages.node_space`).

        The result is 0 if no device can store more replicas.
        """
        ...

    @override
    def store_all(
        self,
        storage_class: str,
        bodies: Sequence[Buffer],
        device: int | None = None,
        on_ids_assigned: Callable[[list[BlobId]], None] | None = None,
    ) -> list[BlobId]:
        """See `Blobs.store_all`.

        The `on_ids_assigned` callback receives the blob IDs as soon as they are assigned, possibly
        before the blobs are durable. If it is called more than once, the last call is
        authoritative.
        """
        ...


class ReplicaUpload(Protocol):
    """A blob that is being streamed to a peer.

    The result is reported to the caller exactly once.
    """

    def write(self, chunk: bytes) -> None:
        """Queues `chunk` for sending.

        Blocks while the send queue is full. If the peer stops reading, the call gives up after a
        short time.
        """
        ...

    def write_parts(self, parts: Sequence[Buffer]) -> None:
        """Like `write`, for a chunk in several buffers, which must not be modified afterwards."""
        self.write(b"".join(parts))

    def finish(self) -> None:
        """Marks the end of the blob. Does not block."""
        ...

    def abort(self) -> None:
        """Cancels the upload if it has not finished. Does not block."""
        ...


class PendingRead(Protocol):
    """An in-flight read request to a peer."""

    def wait(self, seconds: float) -> Buffer | None:
        """Returns the bytes, or None if they have not arrived within `seconds`.

        Raises the same errors as `BlobPeer.read`. The read itself succeeds or fails within a
        bounded time.
        """
        ...


def never_skip() -> bool:
    """Always returns False.

    Pass this function as `may_skip` if a write must wait for a slow peer.
    """
    return False


class SlotSource(Protocol):
    """Reads the one replica or fragment of a blob that a peer or a slot holds."""

    name: str

    def read_first(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobHead | None:
        """Returns the size of the peer's replica, or None if the peer has no usable replica.

        If the transport can return data in the same round trip, the result also contains the
        requested range, truncated at the end of the replica. Otherwise, the result contains no
        data. Raises the same errors as `BlobPeer.sizes`.
        """
        ...

    def read(self, blob_id: BlobId, offset: int, size_bytes: int) -> bytes:
        """Reads and verifies exactly `size_bytes` bytes of the peer's replica.

        The size limit is `rucket.model.messages.replica_messages.READ_SIZE_BYTES_MAX`.

        Raises:
            FileNotFoundError: the peer has no replica.
            DeviceUnavailableError: the peer is unreachable.
            DeviceError: the peer cannot read the replica.
        """
        ...

    def start_read(self, blob_id: BlobId, offset: int, size_bytes: int) -> PendingRead:
        """Starts a `read` without blocking."""
        ...


class BlobPeer(SlotSource, FragmentSource, Protocol):
    """A peer node and the replicas that it stores. Thread-safe.

    Blocking calls have a timeout, and they do not block at all while the peer is known to be down.
    `read_fragment` may be called only on the main event loop.

    Attributes:
        space_bytes: the free space that the peer last advertised
            (`rucket.model.messages.node_space`).
    """

    space_bytes: int

    @property
    def is_unreachable(self) -> bool:
        """Whether the peer is down. Does not block."""
        ...

    @property
    def is_unhealthy(self) -> bool:
        """Whether the peer is down, slow or erratic. If so, other peers should be preferred.

        Does not block.
        """
        ...

    @property
    def backlog_s(self) -> float:
        """The age of the oldest write that the peer has not confirmed.

        The value is 0 if there is no such write. Does not block.
        """
        ...

    def send(
        self,
        blob_id: BlobId,
        size_bytes: int | None,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool] = never_skip,
    ) -> ReplicaUpload:
        """Starts sending a blob. Does not block.

        Args:
            on_done: called on an arbitrary thread. Its argument is True if the peer stored the blob
                durably.
            may_skip: may be called while the writer waits for a peer with a long backlog. If it
                returns True, the upload fails and the writer continues without this peer.
        """
        ...

    def send_batch(
        self,
        batch: bytes,
        on_done: Callable[[bool], None],
        may_skip: Callable[[], bool] = never_skip,
    ) -> None:
        """Sends a batch of small blobs (`rucket.model.messages.replica_messages.encode_batch`).

        Blocks while the send queue is full. The callbacks have the same meaning as in `send`.
        """
        ...

    def sizes(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        """Returns the size of each replica on the peer, or None for a missing replica.

        Raises:
            DeviceUnavailableError: the peer is unreachable.
            DeviceError: the peer returned an error.
        """
        ...

    def heads(self, blob_ids: Sequence[BlobId]) -> list[BlobHead | None]:
        """Like `sizes`, but also returns the first bytes of each blob, up to
        `rucket.model.messages.replica_messages.HEAD_SIZE_BYTES`.
        """
        ...

    def read_bulk(self, blob_ids: Sequence[BlobId]) -> BulkRead:
        """Reads whole replicas with a single request.

        Args:
            blob_ids: 1 to `rucket.model.messages.replica_messages.IDS_PER_REQUEST_MAX` IDs in
                ascending order.

        Raises:
            DeviceError: the peer is unreachable or returned an error.
        """
        ...

    def held_packed(self, blob_ids: Sequence[BlobId]) -> list[BlobId]:
        """See `ReplicaStore.held_packed`.

        `rucket.model.messages.holding_messages` limits the number of IDs.

        Raises:
            DeviceError: the peer is unreachable or returned an error.
        """
        ...

    def confirm_groups(self, digests: Sequence[GroupDigest]) -> list[int | None]:
        """Checks whether the peer holds all blobs that each digest describes.

        The result has one value for each digest. If the peer holds the same fragment number for
        every blob, the value is that number. If the peer holds a replica of every blob, the value
        is -1. Otherwise, the value is None.

        Raises:
            DeviceError: the peer is unreachable or returned an error.
        """
        ...

    def queue_delete(self, blob_ids: Sequence[BlobId]) -> None:
        """Requests that the peer delete its replicas, if it is reachable. Does not block."""
        ...

    def watermark(self) -> Watermark:
        """Returns the peer's garbage collection watermark.

        Raises:
            DeviceUnavailableError: the peer is unreachable.
            DeviceError: the peer returned an error.
        """
        ...

    def report(self) -> NodeReport:
        """Returns the peer's status report, which includes its repair backlog.

        Raises:
            DeviceUnavailableError: the peer is unreachable.
            DeviceError: the peer returned an error.
        """
        ...

    def disk_usage(self) -> DiskUsage:
        """Returns the used and total capacity of the peer's devices.

        Raises the same errors as `report`.
        """
        ...

    def disk_counts(self) -> DiskCounts:
        """See `ReplicaStore.disk_counts`.

        Raises the same errors as `report`.
        """
        ...

    def read_log(self, after: int) -> Sequence[LogEntry]:
        """Returns one or more of the peer's log records, starting after the given sequence number.

        Sequence numbers are the same on all nodes.

        Raises:
            DeviceUnavailableError: the peer is unreachable.
            DeviceError: the peer does not have the records.
        """
        ...

    def monitoring(self, query: str) -> bytes | None:
        """Queries the peer's monitoring data and returns the JSON response.

        Returns None if the peer's release does not support the query. Raises the same errors as
        `report`.
        """
        ...

    def jobs(self) -> tuple[JobStatus, ...]:
        """Returns the status of the peer's background jobs.

        Raises the same errors as `report`.
        """
        ...
