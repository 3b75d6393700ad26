"""Presents stored data as a request body, so that the data can be ingested again."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING

from rucket.service.data.reading import ContentStream

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.service.data.reading import Piece
    from rucket.service.s3.ingest import Hasher


class StoredPayload:
    """A `Payload` that reads stored object data, and closes the stream when the context exits."""

    def __init__(
        self,
        body: Piece | ContentStream,
        size_bytes: int,
        hashers: Sequence[Hasher],
        pace: Callable[[int], Awaitable[None]] | None = None,
    ) -> None:
        self._pace = pace
        self._body = body
        self.md5 = hashlib.md5(usedforsecurity=False)
        self._hashers = (self.md5, *hashers)
        self.size_bytes: int | None = size_bytes

    async def __aenter__(self) -> None:
        return

    async def __aexit__(self, *_: object) -> None:
        if isinstance(self._body, ContentStream):
            await self._body.aclose()

    async def read(self) -> Piece:
        """Returns the next piece, or empty bytes at the end."""
        if isinstance(self._body, ContentStream):
            piece = await anext(self._body, b"")
        else:
            piece, self._body = self._body, b""
        if self._pace is not None:
            await self._pace(len(piece))
        return piece

    def hashers(self) -> Sequence[Hasher]:
        """Returns the hashers for the ETag and for any checksum."""
        return self._hashers

    def verify(self) -> None:
        """Does nothing, because stored data is verified as it is read."""
