"""Receives a tar archive into memory and lists its entries.

The request's signature and checksums cover the whole archive, so no entry can be trusted before the
last byte has arrived. The archive counts toward the gateway's memory for request bodies.
"""

from __future__ import annotations

import gzip
import io
import tarfile
import zlib
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from typing_extensions import override

from rucket.model.errors import EntityTooLarge, InvalidRequest, SlowDown

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from rucket.ports.disk import Buffer
    from rucket.ports.tasks import Tasks
    from rucket.service.upload_memory import UploadMemory
    from rucket.wire.s3.protocol.checksums import Hasher
    from rucket.wire.s3.protocol.operation import Body

ENTRIES_MAX: Final = 50_000
_HEADER_BYTES_MAX: Final = 16 * 1024
_RECORDS_MAX: Final = 64
_CHUNK_BYTES: Final = 1024 * 1024
_GZIP_MAGIC: Final = b"\x1f\x8b"


class Entry(NamedTuple):
    """An entry of an archive.

    Attributes:
        records: The entry's PAX records.
        content: None for a link, a device or a sparse file.
    """

    name: str
    is_directory: bool
    records: Mapping[str, str]
    content: memoryview | None


class BufferedArchive:
    """Holds the memory for one archive until it is closed."""

    def __init__(self, memory: UploadMemory, tasks: Tasks) -> None:
        self._memory = memory
        self._tasks = tasks
        self._held_bytes = 0

    async def receive(self, body: Body) -> list[Entry]:
        """Reads, verifies and parses a request body.

        Raises:
            EntityTooLarge: The archive, compressed or not, exceeds half of the memory budget.
            SlowDown: Other requests are using the memory.
            InvalidRequest: See `read_entries`.
        """
        self._check_size(body.size_bytes or 0)
        data = await self._collect(body.read, body.hashers())
        body.verify()
        if data.startswith(_GZIP_MAGIC):
            with gzip.GzipFile(fileobj=io.BytesIO(data)) as stream:
                data = await self._collect(partial(self._tasks.run_blocking, _expand, stream))
        return await self._tasks.run_blocking(read_entries, data)

    def close(self) -> None:
        """Returns the memory to the budget."""
        self._memory.release(self._held_bytes)

    async def _collect(
        self, read: Callable[[], Awaitable[Buffer]], hashers: Sequence[Hasher] = ()
    ) -> bytes:
        collected = io.BytesIO()
        while chunk := await read():
            self._check_size(collected.tell() + len(chunk))
            held_bytes = self._held_bytes + len(chunk)
            if not self._memory.acquire_for_document(self._held_bytes, held_bytes):
                raise SlowDown
            self._held_bytes = held_bytes
            collected.write(chunk)
            for hasher in hashers:
                hasher.update(chunk)
        return collected.getvalue()

    def _check_size(self, size_bytes: int) -> None:
        limit_bytes = self._memory.size_bytes_max // 2
        if size_bytes > limit_bytes:
            raise EntityTooLarge(
                f"The archive exceeds {limit_bytes} bytes without compression. Upload smaller "
                "batches, or raise the setting server.body_memory_bytes_max.",
                MaxSizeAllowed=str(limit_bytes),
            )


class _HeaderReader(io.BytesIO):
    """Limits the size of extended headers, which `tarfile` can take quadratic time to parse."""

    @override
    def read(self, size: int | None = -1, /) -> bytes:
        if size is None or not 0 <= size <= _HEADER_BYTES_MAX:
            raise _invalid(f"a header exceeds {_HEADER_BYTES_MAX} bytes")
        return super().read(size)


def read_entries(data: bytes) -> list[Entry]:
    """Parses an uncompressed archive. The entries refer to `data` instead of copying it.

    Raises:
        InvalidRequest: The archive is damaged, has another format or exceeds a limit.
    """
    entries: list[Entry] = []
    view = memoryview(data)
    try:
        with tarfile.TarFile(fileobj=_HeaderReader(data), encoding="utf-8") as archive:
            for member in archive:
                if len(entries) == ENTRIES_MAX:
                    raise _invalid(f"it has more than {ENTRIES_MAX} entries")
                entries.append(_entry(member, view))
            end = archive.offset
    except (tarfile.TarError, ValueError, IndexError, OverflowError, RecursionError) as error:
        raise _invalid("it is damaged or has an unsupported format") from error
    # `tarfile` mistakes a damaged header for the end of the archive.
    if data.count(0, end) != len(data) - end:
        raise _invalid(f"the header at byte {end} is damaged")
    return entries


def _entry(member: tarfile.TarInfo, archive: memoryview) -> Entry:
    records = member.pax_headers
    if len(records) > _RECORDS_MAX:
        raise _invalid(f"an entry has more than {_RECORDS_MAX} PAX records")
    if member.size < 0:
        raise _invalid("an entry has a negative size")
    member.name.encode()  # Fails if the name is not UTF-8.
    content = None
    if member.isdir():
        content = archive[:0]
    elif member.isreg() and not member.issparse():
        content = archive[member.offset_data : member.offset_data + member.size]
        if len(content) != member.size:
            raise _invalid("it is truncated")
    return Entry(member.name, member.isdir(), records, content)


def _expand(stream: gzip.GzipFile) -> bytes:
    try:
        return stream.read(_CHUNK_BYTES)
    except (gzip.BadGzipFile, EOFError, zlib.error) as error:
        raise _invalid("its compressed data is damaged") from error


def _invalid(reason: str) -> InvalidRequest:
    return InvalidRequest(
        f"The archive cannot be extracted, because {reason}. Rucket accepts tar archives that are "
        "uncompressed or compressed with gzip."
    )
