"""Compares responses with the contents that were written, and names each kind of wrong data."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, NoReturn, TypeAlias

from loadtests.contents import ObjectContent
from loadtests.generator.client import check_for_embedded_error
from loadtests.generator.transport import S3Error

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from loadtests.generator.client import S3Client

Allowed: TypeAlias = "Callable[[], Sequence[ObjectContent | None]]"
"""Returns the valid results of a read so far, with the acknowledged content first.

None stands for a deleted object.
"""

MISSING = "missing object: the write was acknowledged, but the server returns 404"
_UNDELETED = "stale read or dropped delete: the delete was acknowledged, but the object exists"
_EARLIER_WRITES_MAX = 1000
_IDENTIFYING_BYTES_MIN = 8


class WrongBytesError(Exception):
    """A response contradicts an acknowledged write. The message names the key and the fault."""


class VerifiedRead:
    """A GET whose body is verified as it arrives."""

    __slots__ = ("_allowed", "_end", "_key", "_matching", "_offset", "_span", "_start")

    def __init__(self, key: str, allowed: Allowed, span: range | None = None) -> None:
        self._key = key
        self._allowed = allowed
        self._span = span
        self._start, self._end = (span.start, span.stop) if span else (0, sys.maxsize)
        self._offset = self._start
        self._matching: list[ObjectContent] = []

    def run(self, client: S3Client, version_id: str = "") -> int | None:
        """Return the number of bytes read, or None if the object or range is rightly absent.

        Raises:
            WrongBytesError: The response matches none of the allowed contents.
            S3Error: The request failed.
        """
        try:
            client.get(self._key, self._consume, version_id, self._span)
        except S3Error as error:
            if error.status != 416:
                _check_absence(self._key, self._allowed, error)
            elif all(content.size_bytes > self._start for content in self._candidates()):
                raise WrongBytesError(
                    f"{self._key}: wrong size: the server reports no byte {self._start}"
                ) from error
            return None
        ends = [min(content.size_bytes, self._end) for content in self._candidates()]
        if self._offset not in ends:
            kind = "truncated" if self._offset < ends[0] else "oversized"
            raise WrongBytesError(
                f"{self._key}: {kind} body: it ends at byte {self._offset} instead of {ends[0]}"
            )
        return self._offset - self._start

    def _candidates(self) -> list[ObjectContent]:
        found = self._matching or list(filter(None, self._allowed()))
        if not found:
            raise WrongBytesError(f"{self._key}: {_UNDELETED}")
        return found

    def _consume(self, piece: bytes) -> None:
        candidates, key, offset = self._candidates(), self._key, self._offset
        self._matching = [content for content in candidates if content.contains(key, offset, piece)]
        if not self._matching:
            self._diagnose(candidates[0], piece)
        self._offset += len(piece)

    def _diagnose(self, expected: ObjectContent, piece: bytes) -> NoReturn:
        key, offset = self._key, self._offset
        if offset == self._start and len(piece) >= _IDENTIFYING_BYTES_MIN:
            check_for_embedded_error(piece)
            for write in range(expected.write - 1, 0, -1)[:_EARLIER_WRITES_MAX]:
                if ObjectContent(write, sys.maxsize).contains(key, offset, piece):
                    raise WrongBytesError(
                        f"{key}: stale read or dropped write: the server returns write {write} "
                        f"instead of write {expected.write}"
                    )
        written = b"".join(expected.pieces(key, offset, offset + len(piece)))
        index = next((n for n, byte in enumerate(written) if byte != piece[n]), len(written))
        request = f" of the range {self._start}-{self._end - 1}" if self._span else ""
        raise WrongBytesError(
            f"{key}: corrupt body: the first difference is at byte {offset + index}{request}"
        )


def verify_head(client: S3Client, key: str, allowed: Allowed) -> None:
    """Send a HEAD request, and raise `WrongBytesError` if the size or existence is wrong."""
    try:
        size_bytes = client.head(key)
    except S3Error as error:
        _check_absence(key, allowed, error)
        return
    sizes = [content.size_bytes for content in allowed() if content]
    if size_bytes not in sizes:
        reason = f"wrong size: {size_bytes} bytes instead of {sizes[0]}" if sizes else _UNDELETED
        raise WrongBytesError(f"{key}: {reason}")


def verify_listing(prefix: str, listed: list[str], required: set[str], allowed: set[str]) -> None:
    """Raise `WrongBytesError` unless a listing is complete, sorted and free of other entries."""
    names = set(listed)
    if missing := required - names:
        reason = f"missing object: {min(missing)} is not listed"
    elif extra := names - allowed:
        reason = f"{min(extra)!r} is listed, but was deleted or never written"
    elif listed != sorted(names):
        reason = "the entries are repeated or out of order"
    else:
        return
    raise WrongBytesError(f"listing of {prefix}: {reason}")


def _check_absence(key: str, allowed: Allowed, error: S3Error) -> None:
    if error.status != 404:
        raise error
    if None not in allowed():
        raise WrongBytesError(f"{key}: {MISSING}") from error
