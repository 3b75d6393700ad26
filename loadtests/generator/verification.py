"""Compares responses with the contents that were written, and names each kind of wrong data."""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING, NoReturn

from loadtests.contents import CONTENT_TYPE, LABEL_NAME, ObjectContent, plain_etag
from loadtests.generator.client import check_for_embedded_error
from loadtests.generator.transport import S3Error

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from loadtests.generator.client import Listed, S3Client
    from loadtests.generator.transport import Response

type Allowed = Callable[[], Sequence[ObjectContent | None]]
"""Returns the valid results of a read so far, with the acknowledged content first.

None stands for a deleted object.
"""

MISSING = "missing object: the write was acknowledged, but the server returns 404"
_UNDELETED = "stale read or dropped delete: the delete was acknowledged, but the object exists"
_LABEL_HEADER = f"x-amz-meta-{LABEL_NAME}".encode()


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
            response = client.get(self._key, self._consume, version_id, self._span)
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
        _verify_metadata(self._key, response, self._candidates())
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
        if offset == self._start:
            check_for_embedded_error(piece)
        text = expected.describe_mismatch(key, offset, piece)
        is_in_range = self._span and text.startswith("corrupt")
        request = f" of the range {self._start}-{self._end - 1}" if is_in_range else ""
        raise WrongBytesError(f"{key}: {text}{request}")


def verify_head(client: S3Client, key: str, allowed: Allowed) -> None:
    """Send a HEAD request, and raise `WrongBytesError` if the response is wrong."""
    try:
        size_bytes = client.head(key)
    except S3Error as error:
        _check_absence(key, allowed, error)
        return
    sizes = [content.size_bytes for content in allowed() if content]
    if size_bytes not in sizes:
        reason = f"wrong size: {size_bytes} bytes instead of {sizes[0]}" if sizes else _UNDELETED
        raise WrongBytesError(f"{key}: {reason}")
    _verify_metadata(key, client.response, list(filter(None, allowed())))


def verify_etag(key: str, found: str, acknowledged: str, request: str) -> None:
    """Raise `WrongBytesError` if a response has another ETag than the write had."""
    if found and acknowledged and plain_etag(found) != plain_etag(acknowledged):
        raise WrongBytesError(
            f"{key}: wrong ETag: {request} returns {found}, but the write returned {acknowledged}"
        )


def verify_listed_size(entry: Listed, contents: Sequence[ObjectContent | None]) -> None:
    """Raise `WrongBytesError` if a listing has a size that none of the contents has."""
    sizes = [content.size_bytes for content in contents if content]
    if sizes and entry.size_bytes is not None and entry.size_bytes not in sizes:
        raise WrongBytesError(
            f"{entry.name}: wrong size: {entry.size_bytes} bytes in a listing, not {sizes[0]}"
        )


def _verify_metadata(key: str, response: Response, contents: Sequence[ObjectContent]) -> None:
    # A minimal server that stores only bodies, and not even a date, can still be measured.
    if not response.header(b"last-modified"):
        return
    label, content_type = response.header(_LABEL_HEADER), response.header(b"content-type")
    if not any(content.label(key) == label for content in contents):
        problem = f"{_LABEL_HEADER.decode()} is {label!r} instead of {contents[0].label(key)!r}"
    elif content_type != CONTENT_TYPE:
        problem = f"Content-Type is {content_type!r} instead of {CONTENT_TYPE!r}"
    else:
        return
    raise WrongBytesError(f"{key}: wrong metadata: {problem}")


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
