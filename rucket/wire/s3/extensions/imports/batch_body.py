"""Splits the body of an import request into its manifest and the data of each version."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.encoding.decoders import json_decoder
from rucket.model.errors import IncompleteBody, InvalidRequest
from rucket.model.objects.imports import (
    BATCH_BYTES_MAX,
    CHANGES_MAX,
    MANIFEST_BYTES_MAX,
    MANIFEST_LENGTH,
    Change,
    PutVersion,
)
from rucket.service.s3.ingest import SMALL_SIZE_BYTES_MAX
from rucket.wire.s3.extensions.imports.validation import decode_document
from rucket.wire.s3.extensions.imports.verification import SectionHasher, verify_sections

if TYPE_CHECKING:
    from rucket.service.data.checksum_hashers import Hasher
    from rucket.wire.s3.extensions.imports.verification import Verified
    from rucket.wire.s3.protocol.operation import Body

_MANIFEST: Final = json_decoder(list[Change])


class BatchBody:
    """Reads an import request. The caller must call `close` to release its memory.

    Attributes:
        unread: The rest of the body, if the request streams a single large version.
    """

    def __init__(self, body: Body) -> None:
        self._body = body
        self._hashers = body.hashers()
        self._buffer = bytearray()
        self.unread: Body | None = None

    async def read(self) -> list[tuple[Change, bytearray]]:
        """Returns each change with its data. The request is verified unless `unread` is set.

        Raises:
            S3Error: The body is malformed, incomplete or too large.
        """
        (size_bytes,) = MANIFEST_LENGTH.unpack(await self._take(MANIFEST_LENGTH.size))
        if size_bytes > MANIFEST_BYTES_MAX:
            raise InvalidRequest(f"The manifest must not exceed {MANIFEST_BYTES_MAX} bytes.")
        manifest = await self._take(size_bytes)
        self._body.memory.add_parsed(manifest)
        changes = decode_document(_MANIFEST, manifest)
        sizes = [
            each.size_bytes if isinstance(each, PutVersion) and not each.upload_id else 0
            for each in changes
        ]
        if len(changes) == 1 and sizes[0] > SMALL_SIZE_BYTES_MAX:
            self.unread = self._body
            return [(changes[0], self._buffer)]
        if len(changes) > CHANGES_MAX or sum(sizes) > BATCH_BYTES_MAX:
            raise InvalidRequest(
                f"A batch is limited to {CHANGES_MAX} changes and {BATCH_BYTES_MAX} bytes of data."
            )
        data = [await self._take(each) for each in sizes]
        if self._buffer or await self._body.read():
            raise InvalidRequest("The request has more data than its manifest describes.")
        self._body.verify()
        return list(zip(changes, data, strict=True))

    def close(self) -> None:
        """Returns the buffered bytes to the gateway's memory budget."""
        self._body.memory.release()

    async def _take(self, size_bytes: int) -> bytearray:
        self._body.memory.add(size_bytes)
        while len(self._buffer) < size_bytes:
            if not (chunk := await self._body.read()):
                raise IncompleteBody("The request has less data than its manifest describes.")
            self._buffer += chunk
        taken = self._buffer[:size_bytes]
        del self._buffer[:size_bytes]
        for hasher in self._hashers:
            hasher.update(taken)
        return taken


class VersionPayload:
    """The data of a version as a `Payload`, which consists of `start` and the unread body.

    Attributes:
        verified: The result of `verify`.
    """

    verified: Verified

    def __init__(self, change: PutVersion, start: bytearray, unread: Body | None) -> None:
        self.md5 = SectionHasher(change)
        self.size_bytes = change.size_bytes
        self._change = change
        self._start = start
        self._unread = unread

    async def read(self) -> bytes | bytearray | memoryview:
        """See `Payload.read`."""
        start, self._start = self._start, bytearray()
        return start if start or self._unread is None else await self._unread.read()

    def hashers(self) -> list[Hasher]:
        """See `Payload.hashers`."""
        return [self.md5] if self._unread is None else [self.md5, *self._unread.hashers()]

    def verify(self) -> None:
        """See `Payload.verify`."""
        if self._unread is not None:
            self._unread.verify()
        self.verified = verify_sections(self._change, self.md5.sections())
