"""Copies of blobs on several nodes, as everything above this layer may know them."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

from typing_extensions import override

from rucket.ports.blobs import Blobs, BlobWriter

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.cluster import NodeReport, NodeWork
    from rucket.ports.disk import Buffer
    from rucket.ports.jobs import JobStatus
    from rucket.ports.log import LogEntry


class Room(NamedTuple):
    """How much the devices of a node have in use, and in all."""

    used_bytes: int
    size_bytes: int


class BlobHead(NamedTuple):
    """The size of a stored blob, and its first bytes, which identify a fragment."""

    size_bytes: int
    data: bytes


class CopyStore(Blobs, Protocol):
    """The blobs of a node, which keeps copies of others' as well. All calls block."""

    def take_copy(self, blob_id: BlobId, size_bytes: int | None) -> BlobWriter:
        """Starts a replica or fragment of a blob that already has an id.

        Stored blobs are immutable. If an intact file with this id exists when the writer finishes,
        that file is kept and the new bytes are discarded.

        Raises:
            StorageFullError: there is no room where it belongs.
            DeviceUnavailableError: what it belongs on takes no blobs.
        """
        ...

    def take_copies(self, copies: Sequence[tuple[BlobId, Buffer]]) -> None:
        """The same for whole blobs, which are durable on return."""
        ...

    def lost_devices(self) -> frozenset[int]:
        """Checks all devices, and returns the numbers of those that are gone."""
        ...

    def accepts_copies(self) -> bool:
        """Whether any device is writable, regardless of its free space."""
        ...

    @override
    def store_all(
        self,
        storage_class: str,
        bodies: Sequence[Buffer],
        device: int | None = None,
        named: Callable[[list[BlobId]], None] | None = None,
    ) -> list[BlobId]:
        """See `Blobs.store_all`. `named` is told the ids as soon as they are known, maybe before
        anything is durable; where it is told several times, the last one counts.
        """
        ...


class CopyUpload(Protocol):
    """A blob on its way to a member. Who began it is told how it ended, once."""

    def write(self, piece: bytes) -> None:
        """Sends `piece` when those before it are sent. Blocks while too much waits, and not for
        long where the member doesn't take it.
        """
        ...

    def finish(self) -> None:
        """Says that this was all. Doesn't block."""
        ...

    def abort(self) -> None:
        """Gives it up, as far as it isn't finished. Doesn't block."""
        ...


class PendingRead(Protocol):
    """Bytes that a member has been asked for."""

    def wait(self, seconds: float) -> bytes | None:
        """The bytes; None if they haven't come within so many seconds, and may yet. Raises as
        `Member.read`, after a bounded time at the latest.
        """
        ...


class Member(Protocol):
    """Another node of the cluster, and its replicas. On any thread. Calls that block do
    so for a bounded time, and not at all while the member is known to be away.
    """

    name: str

    @property
    def is_away(self) -> bool:
        """Whether it doesn't answer. Doesn't block."""
        ...

    @property
    def is_unwell(self) -> bool:
        """Whether another member is the better choice, if there is one: it is away, or answers
        slowly or irregularly. Doesn't block.
        """
        ...

    def send(
        self, blob_id: BlobId, size_bytes: int | None, ended: Callable[[bool], None]
    ) -> CopyUpload:
        """Begins to send a blob; `ended` is told, on any thread, whether the member has it durably.
        Doesn't block.
        """
        ...

    def send_batch(self, batch: bytes, ended: Callable[[bool], None]) -> None:
        """Sends small blobs (`rucket.model.copy_messages.encode_batch`); `ended` as for `send`.
        Blocks while too much waits.
        """
        ...

    def read(self, blob_id: BlobId, offset: int, size_bytes: int) -> bytes:
        """Exactly `size_bytes` bytes of its copy, verified; not more than
        `rucket.model.copy_messages.READ_SIZE_BYTES_MAX`.

        Raises:
            FileNotFoundError: it has none.
            DeviceUnavailableError: it doesn't answer.
            DeviceError: it can't read its copy.
        """
        ...

    def read_soon(self, blob_id: BlobId, offset: int, size_bytes: int) -> PendingRead:
        """Begins to `read`. Doesn't block."""
        ...

    def sizes(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        """How large its copies are; None for each that it lacks.

        Raises:
            DeviceUnavailableError: it doesn't answer.
            DeviceError: it can't say.
        """
        ...

    def heads(self, blob_ids: Sequence[BlobId]) -> list[BlobHead | None]:
        """Like `sizes`, with up to `rucket.model.copy_messages.HEAD_SIZE_BYTES` of each blob."""
        ...

    def delete_soon(self, blob_ids: Sequence[BlobId]) -> None:
        """Has it remove its copies, if it can be reached. Doesn't block."""
        ...

    def floor_hlc(self) -> int:
        """Down to where anybody reads there.

        Raises:
            DeviceUnavailableError: it doesn't answer.
            DeviceError: it can't say.
        """
        ...

    def work(self) -> NodeWork:
        """Its backlog, until all its replicas are in their place.

        Raises:
            DeviceUnavailableError: it doesn't answer.
            DeviceError: it can't say.
        """
        ...

    def report(self) -> NodeReport | None:
        """The node's report, or None if its release has no reports. Raises as `work`."""
        ...

    def room(self) -> Room:
        """How full its devices are. Raises as `work`."""
        ...

    def log(self, after: int) -> Sequence[LogEntry]:
        """Records of its log behind `after`, which all nodes have numbered alike: at least one.

        Raises:
            DeviceUnavailableError: it doesn't answer.
            DeviceError: it doesn't have them.
        """
        ...

    def jobs(self) -> tuple[JobStatus, ...]:
        """How its background jobs are. Raises as `work`; so does an older node, which can't say."""
        ...
