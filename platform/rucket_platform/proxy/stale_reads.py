"""Keeps recent contents of small objects, and serves them as stale reads.

The proxy sends no requests of its own, so it knows only the contents that have passed through it.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from email.utils import formatdate
from http import HTTPStatus
from typing import TYPE_CHECKING

from aiohttp import web

from rucket_platform.proxy.responses import error_response

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket_platform.proxy.operations import S3Call

BODY_BYTES_MAX = (1024 + 64) * 1024
"""Enough for an object of 1 MiB with aws-chunked framing."""
CACHE_BYTES_MAX = 32 * 1024 * 1024

_OVERHEAD_BYTES = 2048
_OPERATIONS = frozenset({"GetObject", "HeadObject", "PutObject", "DeleteObject"})
_OBJECT_HEADERS = (
    *("cache-control", "content-disposition", "content-encoding", "content-language"),
    *("content-type", "etag", "expires", "last-modified", "x-amz-meta-", "x-amz-version-id"),
)


@dataclass(frozen=True, slots=True)
class ObjectState:
    """The headers and data of an object at some time. A missing object has no ETag."""

    headers: Mapping[str, str]
    data: bytes = b""

    @classmethod
    def from_message(cls, headers: Mapping[str, str], data: bytes) -> ObjectState:
        """Create a state from the headers of an upload or a download."""
        kept = {"last-modified": formatdate(usegmt=True)} | {
            name.lower(): value
            for name, value in headers.items()
            if name.lower().startswith(_OBJECT_HEADERS)
        }
        if encoding := kept.pop("content-encoding", "").replace("aws-chunked", "").strip(", "):
            kept["content-encoding"] = encoding
        return cls(kept, data)

    @property
    def etag(self) -> str | None:
        """The ETag, or None if the object was missing."""
        return self.headers.get("etag")

    @property
    def size_bytes(self) -> int:
        """An estimate of the memory that the state and its cache entry use."""
        return _OVERHEAD_BYTES + len(self.data) + len(str(self.headers))

    def respond(self, request: web.BaseRequest) -> web.Response:
        """Respond to a GET or HEAD request as a replica in this state would."""
        if self.etag is None:
            return error_response("NoSuchKey")
        etag = self.etag.strip('"')
        if request.headers.get("If-Match", "*").strip('"') not in {"*", etag}:
            return error_response("PreconditionFailed")
        if request.headers.get("If-None-Match", "").strip('"') in {"*", etag}:
            return web.Response(status=HTTPStatus.NOT_MODIFIED, headers=self.headers)
        try:
            wanted = request.http_range
        except ValueError:
            wanted = slice(None)  # S3 ignores an invalid Range header.
        data = self.data[wanted]
        headers = {**self.headers, "Content-Length": str(len(data))}
        if wanted.start is None:
            return web.Response(body=data, headers=headers)
        if not data:
            return error_response("InvalidRange")
        start, end, _ = wanted.indices(len(self.data))
        headers["Content-Range"] = f"bytes {start}-{end - 1}/{len(self.data)}"
        return web.Response(status=HTTPStatus.PARTIAL_CONTENT, body=data, headers=headers)


MISSING = ObjectState({})


def is_cacheable(call: S3Call, headers: Mapping[str, str]) -> bool:
    """Return whether a request addresses an entire current object that does not use SSE-C."""
    return (
        call.operation in _OPERATIONS
        and call.query.keys().isdisjoint({"versionId", "partNumber"})
        and "x-amz-server-side-encryption-customer-key" not in headers
        and "x-amz-write-offset-bytes" not in headers
    )


class StaleCache:
    """The last two states of the most recently used keys."""

    def __init__(self) -> None:
        self._states: OrderedDict[tuple[str, str], list[ObjectState]] = OrderedDict()
        self._size_bytes = 0

    def observe(self, call: S3Call, state: ObjectState) -> None:
        """Store the current state of a key."""
        previous = self.stale_state(call, state.etag)
        self._evict((call.bucket, call.key))
        states = self._states[call.bucket, call.key] = [state, previous] if previous else [state]
        self._size_bytes += sum(kept.size_bytes for kept in states)
        while self._size_bytes > CACHE_BYTES_MAX:
            self._evict(next(iter(self._states)))

    def stale_state(self, call: S3Call, current_etag: str | None) -> ObjectState | None:
        """Return the newest known state that differs from the current state."""
        states = self._states.get((call.bucket, call.key), ())
        return next((state for state in states if state.etag != current_etag), None)

    def _evict(self, name: tuple[str, str]) -> None:
        self._size_bytes -= sum(state.size_bytes for state in self._states.pop(name, ()))
