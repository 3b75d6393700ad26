"""The ports for reading erasure-coded blobs on the event loop. None of their methods block."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.names import BlobId
    from rucket.ports.disk import Buffer


class StoredBytes(NamedTuple):
    """A verified range of a replica or fragment.

    Attributes:
        size_bytes: The size of the whole replica or fragment.
        piece: The fragment's number, and the size of the stripe in which the range starts. None for
            a replica, or if the last header is damaged.
    """

    size_bytes: int
    data: Buffer
    piece: tuple[int, int] | None = None


class FragmentSource(Protocol):
    """The fragments on a single node."""

    def read_fragment(
        self,
        blob_id: BlobId,
        offset: int,
        size_bytes: int,
        on_done: Callable[[StoredBytes | Exception], None],
    ) -> None:
        """Starts reading a range, which is truncated at the end of the fragment.

        The node keeps the fragment open for further reads. A successful read therefore does not
        prove that the node still stores the fragment.

        Args:
            on_done: Called once on the event loop, within a bounded time and possibly before this
                method returns.
        """
        ...


class BlobRange(NamedTuple):
    """A non-empty byte range of a blob.

    Attributes:
        blob_size_bytes_min: A lower bound for the blob's size. An exact value can save a request.
    """

    blob_id: BlobId
    offset: int
    size_bytes: int
    blob_size_bytes_min: int = 0


class BlobStream(Protocol):
    """The bytes of consecutive blob ranges. The caller must close the stream."""

    async def read(self) -> Buffer:
        """Returns the next verified bytes, which all belong to one range.

        The stream must not be at its end.

        Raises:
            FileNotFoundError: No node has the blob.
            DeviceUnavailableError: Too few fragments are readable, and a node is unreachable.
            CorruptionError: Too few fragments are readable, or the blob is too short.
        """
        ...

    def close(self) -> None:
        """Releases the buffers. Closing twice is harmless."""
        ...


class BlobStreams(Protocol):
    """Opens streams."""

    def supports(self, blob_id: BlobId) -> bool:
        """Returns whether a blob can be streamed. Other blobs need `Blobs.open`."""
        ...

    def open(self, ranges: Sequence[BlobRange]) -> BlobStream:
        """Returns a stream of the given ranges."""
        ...


class TransferBudget(Protocol):
    """The memory budget for the buffers of fragment transfers. Thread-safe."""

    def reserve(self, size_bytes: int, share: float) -> bool:
        """Reserves memory, unless more than `share` of the budget would then be in use."""
        ...

    def release(self, size_bytes: int) -> None:
        """Releases reserved memory."""
        ...
