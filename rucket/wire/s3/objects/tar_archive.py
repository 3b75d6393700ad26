"""Receives a tar archive into memory and lists its entries.

The request's signature and checksums cover the whole archive, so no entry can be trusted before the
last byte has arrived. The archive and its entries count toward the gateway's memory budget.
"""

from __future__ import annotations

import gzip
import io
import sys
import tarfile
import zlib
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple, override

from rucket.model.errors import EntityTooLarge, InvalidRequest
from rucket.service.overload.turns import Turns

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence

    from rucket.ports.disk import Buffer
    from rucket.service.context import ServiceContext
    from rucket.service.data.checksum_hashers import Hasher
    from rucket.service.data.upload_memory import MemoryCharge
    from rucket.wire.s3.protocol.operation import Body

ENTRIES_MAX: Final = 50_000
_HEADER_BYTES_MAX: Final = 16 * 1024
_RECORDS_MAX: Final = 64
_CHUNK_BYTES: Final = 1024 * 1024
_ENTRIES_PER_TURN: Final = 128
_BYTES_PER_ENTRY: Final = 400
_GZIP_MAGIC: Final = b"\x1f\x8b"


class Entry(NamedTuple):
    """An entry of an archive.

    Attributes:
        records: The entry's PAX records whose names start with ``minio.``.
        content: None for a link, a device or a sparse file.
    """

    name: str
    is_directory: bool
    records: Mapping[str, str]
    content: memoryview | None


async def receive_archive(body: Body, context: ServiceContext) -> list[Entry]:
    """Reads, verifies and parses a request body, which stays charged until the request ends.

    Raises:
        EntityTooLarge: The archive, compressed or not, or its list of entries exceeds half of the
            memory budget.
        SlowDown: Other requests are using the memory.
        InvalidRequest: See `read_entries`.
    """
    memory, tasks = body.memory, context.tasks
    _check_size(memory, body.size_bytes or 0)
    data = await _collect(memory, body.read, body.hashers())
    body.verify()
    if data.startswith(_GZIP_MAGIC):
        compressed_bytes = len(data)
        with gzip.GzipFile(fileobj=io.BytesIO(data)) as stream:
            data = await _collect(memory, partial(tasks.run_blocking, _expand, stream))
        del stream
        memory.add(-compressed_bytes)
    entries: list[Entry] = []
    remaining, entries_bytes = read_entries(data), 0
    while True:
        async with context.singleton(_parser_turns).turn(memory.user):
            batch = await tasks.run_blocking(_next_batch, remaining)
        if not batch:
            return entries
        batch_bytes = sum(map(_memory_bytes, batch))
        entries_bytes += batch_bytes
        _check_size(memory, entries_bytes, "The archive's list of entries", "in memory")
        memory.add(batch_bytes)
        entries += batch


def _parser_turns(context: ServiceContext) -> Turns:
    """Parsing holds the GIL, so concurrent parsers would only slow the event loop down."""
    return Turns(context.tasks)


def _next_batch(entries: Iterator[Entry]) -> list[Entry]:
    return list(islice(entries, _ENTRIES_PER_TURN))


def _memory_bytes(entry: Entry) -> int:
    """Estimates the memory for an entry and for its key."""
    texts = (entry.name, entry.name, *entry.records, *entry.records.values())
    return _BYTES_PER_ENTRY + sum(map(sys.getsizeof, texts))


async def _collect(
    memory: MemoryCharge, read: Callable[[], Awaitable[Buffer]], hashers: Sequence[Hasher] = ()
) -> bytes:
    collected = io.BytesIO()
    while chunk := await read():
        _check_size(memory, collected.tell() + len(chunk))
        memory.add(len(chunk))
        collected.write(chunk)
        for hasher in hashers:
            hasher.update(chunk)
    return collected.getvalue()


def _check_size(
    charge: MemoryCharge,
    size_bytes: int,
    subject: str = "The archive",
    form: str = "without compression",
) -> None:
    limit_bytes = charge.memory.size_bytes_max // 2
    if size_bytes > limit_bytes:
        raise EntityTooLarge(
            f"{subject} exceeds {limit_bytes} bytes {form}. Upload smaller batches, or raise the "
            "setting server.body_memory_bytes_max.",
            MaxSizeAllowed=str(limit_bytes),
        )


class _HeaderReader(io.BytesIO):
    """Limits the size of extended headers, which `tarfile` can take quadratic time to parse."""

    @override
    def read(self, size: int | None = -1, /) -> bytes:
        if size is None or not 0 <= size <= _HEADER_BYTES_MAX:
            raise _invalid(f"a header exceeds {_HEADER_BYTES_MAX} bytes")
        return super().read(size)


def read_entries(data: bytes) -> Iterator[Entry]:
    """Parses an uncompressed archive. The entries refer to `data` instead of copying it.

    Raises:
        InvalidRequest: The archive is damaged, has another format or exceeds a limit.
    """
    view = memoryview(data)
    try:
        with tarfile.TarFile(fileobj=_HeaderReader(data), encoding="utf-8") as archive:
            for count, member in enumerate(iter(archive.next, None)):
                if count == ENTRIES_MAX:
                    raise _invalid(f"it has more than {ENTRIES_MAX} entries")
                # `tarfile` would keep every member, each with a copy of the global PAX records.
                archive.members.clear()  # type: ignore[attr-defined]
                yield _entry(member, view)
            end = archive.offset
    except (tarfile.TarError, ValueError, IndexError, OverflowError, RecursionError) as error:
        raise _invalid("it is damaged or has an unsupported format") from error
    # `tarfile` mistakes a damaged header for the end of the archive.
    if data.count(0, end) != len(data) - end:
        raise _invalid(f"the header at byte {end} is damaged")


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
    used_records = {name: value for name, value in records.items() if name.startswith("minio.")}
    return Entry(member.name, member.isdir(), used_records, content)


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
