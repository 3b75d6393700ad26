"""Keeps this node's recently read fragments open, and reads them for gateways on any node.

Opening a fragment needs a worker thread. Further reads run directly on the event loop if their
data is in the page cache. Every read is verified against the fragment's block checksums.
"""

from __future__ import annotations

import logging
from collections import deque
from contextlib import closing, suppress
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol, override

from rucket.cluster.erasure import HEADER_SIZE_BYTES, Coder, Profile, coder_for
from rucket.model.errors import (
    CorruptionError,
    DeviceHungError,
    DeviceUnavailableError,
    OperatingError,
    OverloadedError,
)
from rucket.ports.blob_streams import FragmentSource, StoredBytes
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader
    from rucket.ports.disk import Buffer
    from rucket.ports.tasks import Promise, Tasks

OPEN_COUNT_MAX: Final = 256
OPEN_S_MAX: Final = 10.0
"""All fragments are closed at this interval, so that deleted files release their disk space."""

READ_S_MAX: Final = 10.0
"""The timeout for a read. Readers bypass a slow device much earlier if they can."""

_logger = logging.getLogger(__name__)


class FragmentFiles(Protocol):
    """The part of `Blobs` that reading fragments needs."""

    def open(self, blob_id: BlobId, /) -> BlobReader:
        """See `Blobs.open`."""
        ...

    def device_of(self, blob_id: BlobId, /) -> int:
        """See `Blobs.device_of`."""
        ...


class OpenFragment(NamedTuple):
    """An open fragment, with its number and the size of the whole blob."""

    reader: BlobReader
    coder: Coder
    number: int
    blob_size_bytes: int

    def read(self, offset: int, size_bytes: int) -> StoredBytes:
        """Reads a range, which is truncated at the end of the fragment. This call blocks."""
        size_bytes = min(size_bytes, self.reader.size_bytes - offset)
        return self._label(offset, self.reader.read(offset, size_bytes) if size_bytes > 0 else b"")

    def read_cached(self, offset: int, size_bytes: int) -> StoredBytes | None:
        """Like `read`, but returns None instead of blocking or failing."""
        size_bytes = min(size_bytes, self.reader.size_bytes - offset)
        try:
            data = self.reader.read_cached(offset, size_bytes) if size_bytes > 0 else b""
        except OperatingError, OSError:
            return None
        return None if data is None else self._label(offset, data)

    def _label(self, offset: int, data: Buffer) -> StoredBytes:
        stripe = offset // self.coder.full_piece_size_bytes
        piece = self.number, self.coder.size_of_stripe(stripe, self.blob_size_bytes)
        return StoredBytes(self.reader.size_bytes, data, piece)


def open_fragment(local: FragmentFiles, blob_id: BlobId) -> OpenFragment:
    """Opens a local fragment. Blocks, and raises the same errors as `Blobs.open`."""
    coding = coding_of(blob_id)
    if coding is None:
        raise FileNotFoundError(f"blob {blob_id.hex()} is not erasure-coded")
    reader = local.open(blob_id)
    try:
        coder = coder_for(Profile(*coding))
        header = reader.read(coder.last_piece(reader.size_bytes)[0], HEADER_SIZE_BYTES)
        size_bytes = coder.blob_size_bytes(reader.size_bytes, header)
        return OpenFragment(reader, coder, coder.parse_header(header).number, size_bytes)
    except BaseException:
        reader.close()
        raise


def _read_unlabeled(
    local: FragmentFiles, blob_id: BlobId, offset: int, size_bytes: int
) -> StoredBytes:
    """Reads a fragment whose last header is damaged. The other pieces have their own headers."""
    with closing(local.open(blob_id)) as reader:
        size_bytes = min(size_bytes, reader.size_bytes - offset)
        data = reader.read(offset, size_bytes) if size_bytes > 0 else b""
        return StoredBytes(reader.size_bytes, data)


class _Read(NamedTuple):
    """A read that needs a worker thread, or waits for the thread that is using its fragment."""

    offset: int
    size_bytes: int
    result: Promise[StoredBytes | Exception]


class OpenFragments(FragmentSource):
    """The local fragments. Use this object only on the event loop.

    A worker thread has exclusive use of the fragment that it reads, so no file is closed during a
    read. Other reads of that fragment wait, which also keeps the reads of a stream sequential.

    Args:
        open_count_max, open_s_max: Replace `OPEN_COUNT_MAX` and `OPEN_S_MAX`.
        reads_on_loop: Whether data in the page cache is read without a worker thread.
    """

    def __init__(
        self,
        local: FragmentFiles,
        tasks: Tasks,
        open_count_max: int | None = None,
        open_s_max: float | None = None,
        *,
        reads_on_loop: bool = True,
    ) -> None:
        self._open_count_max = open_count_max
        self._open_s_max = open_s_max
        self._reads_on_loop = reads_on_loop
        self._local = local
        self._tasks = tasks
        self._idle: dict[BlobId, OpenFragment] = {}  # The oldest comes first.
        self._queues: dict[BlobId, deque[_Read]] = {}
        self._is_expiring = False

    @override
    def read_fragment(
        self,
        blob_id: BlobId,
        offset: int,
        size_bytes: int,
        on_done: Callable[[StoredBytes | Exception], None],
    ) -> None:
        fragment = self._idle.get(blob_id) if self._reads_on_loop else None
        if fragment is not None and (found := fragment.read_cached(offset, size_bytes)):
            on_done(found)
            return
        if blob_id not in self._queues:
            self._queues[blob_id] = deque()
            self._tasks.spawn(self._serve(blob_id, self._idle.pop(blob_id, None)), "read fragment")
        queue, result = self._queues[blob_id], self._tasks.promise()
        while queue and queue[0].result.done():  # These reads have timed out.
            queue.popleft()
        queue.append(_Read(offset, size_bytes, result))
        self._tasks.spawn(self._report(blob_id, result, on_done), "await fragment")

    async def _report(
        self,
        blob_id: BlobId,
        result: Promise[StoredBytes | Exception],
        on_done: Callable[[StoredBytes | Exception], None],
    ) -> None:
        try:
            outcome = await self._tasks.within(READ_S_MAX, result)
        except TimeoutError:
            device = self._local.device_of(blob_id)
            outcome = DeviceUnavailableError(
                f"device {device} has not responded for {READ_S_MAX:g} s"
            )
        on_done(outcome)

    async def _serve(self, blob_id: BlobId, fragment: OpenFragment | None) -> None:
        queue = self._queues[blob_id]
        while queue:
            read = queue.popleft()
            if not read.result.done():
                fragment = await self._read_from_device(blob_id, fragment, *read)
            cached = fragment if self._reads_on_loop else None
            while cached and queue and (found := cached.read_cached(*queue[0][:2])):
                queue.popleft().result.set_result(found)
        del self._queues[blob_id]
        if fragment is not None:
            self._keep(blob_id, fragment)

    async def _read_from_device(
        self,
        blob_id: BlobId,
        fragment: OpenFragment | None,
        offset: int,
        size_bytes: int,
        result: Promise[StoredBytes | Exception],
    ) -> OpenFragment | None:
        """Sets the result, and returns the fragment that is open afterwards."""

        def read_from(opened: OpenFragment) -> StoredBytes:
            # A cached read copies the data only once.
            found = None if self._reads_on_loop else opened.read_cached(offset, size_bytes)
            return found or opened.read(offset, size_bytes)

        def read() -> StoredBytes:
            nonlocal fragment
            if fragment is not None:
                with suppress(OperatingError):
                    return read_from(fragment)
                damaged, fragment = fragment, None  # Repair may have replaced the file.
                damaged.reader.close()
            try:
                fragment = open_fragment(self._local, blob_id)
            except CorruptionError:
                return _read_unlabeled(self._local, blob_id, offset, size_bytes)
            return read_from(fragment)

        try:
            device = self._local.device_of(blob_id)
            result.set_result(await self._tasks.run_cacheable_on_device(device, read))
        except OverloadedError as error:
            result.set_result(DeviceUnavailableError(str(error)))
        except (OperatingError, OSError) as error:
            result.set_result(error)
        except Exception as error:
            _logger.exception("failed to read the fragment of blob %s", blob_id.hex())
            result.set_result(error)
        return fragment

    def _keep(self, blob_id: BlobId, fragment: OpenFragment) -> None:
        if len(self._idle) >= (self._open_count_max or OPEN_COUNT_MAX):
            self._evict(next(iter(self._idle)))
        self._idle[blob_id] = fragment
        if not self._is_expiring:
            self._is_expiring = True
            self._tasks.spawn(self._expire(), "expire fragments")

    async def _expire(self) -> None:
        await self._tasks.sleep(self._open_s_max or OPEN_S_MAX)
        self._is_expiring = False
        for blob_id in list(self._idle):
            self._evict(blob_id)

    def _evict(self, blob_id: BlobId) -> None:
        closing = self._close(self._local.device_of(blob_id), self._idle.pop(blob_id).reader)
        self._tasks.spawn(closing, "close fragment")

    async def _close(self, device: int, reader: BlobReader) -> None:
        """Closes a file in a worker thread, because closing a deleted file waits for the device."""
        while True:
            try:
                return await self._tasks.run_cacheable_on_device(device, reader.close)
            except DeviceHungError, OverloadedError:
                await self._tasks.sleep(OPEN_S_MAX)
