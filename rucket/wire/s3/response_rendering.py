"""Serializes small responses for `rucket.wire.immediate_reads`, without the date and request ID.

The application's own functions render everything except the operation's headers, and those parts
are reused. The operation's headers are encoded as one string, which is cheaper than one at a time.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Final

from rucket.ports.asgi import HeaderPairs
from rucket.wire.s3.exchange import REQUEST_ID, add_content_length, encode_response_headers
from rucket.wire.s3.protocol.operation import S3Response

type RenderHead = Callable[[int, HeaderPairs, bytes], bytes]
"""Serializes a status, the headers and the date line, which directly follows the status line."""

_REQUEST_ID_LINE: Final = b"\r\n" + REQUEST_ID + b": "
_CACHED_FRAMES_MAX: Final = 32


class ResponseRenderer:
    """Renders the responses of one gateway."""

    def __init__(self, render_head: RenderHead, host_id: str, region: str) -> None:
        self._render_head = render_head
        self._host_id = host_id
        self._region = region.encode()
        self._frame = lru_cache(_CACHED_FRAMES_MAX)(self._render_frame)

    def render(self, response: S3Response, size_bytes: int) -> tuple[bytes, bytes, bytes]:
        """Returns the bytes before the date, before the request ID, and before the body.

        Raises:
            ValueError: a header contains a line break.
        """
        lines = "\r\n".join(["", *map(": ".join, response.headers)])
        if not lines.isascii() or not lines.count("\r") == lines.count("\n") == len(
            response.headers
        ):
            return self._render_fully(response, size_bytes)
        status_line, common, needs_length = self._frame(response.status)
        if needs_length and "\ncontent-length: " not in lines:
            tail = b"%s\r\ncontent-length: %d\r\n\r\n" % (common, size_bytes)
        else:
            tail = common + b"\r\n\r\n"
        return status_line, lines.encode() + _REQUEST_ID_LINE, tail

    def _render_frame(self, status: int) -> tuple[bytes, bytes, bool]:
        status_line, _, tail = self._render_fully(S3Response(status, []), 0)
        common, length, _ = tail.removesuffix(b"\r\n\r\n").partition(b"\r\ncontent-length: ")
        return status_line, common, bool(length)

    def _render_fully(self, response: S3Response, size_bytes: int) -> tuple[bytes, bytes, bytes]:
        headers = encode_response_headers(response, "", self._host_id, self._region)
        add_content_length(headers, response.status, size_bytes)
        head = self._render_head(response.status, headers, b"")
        date_at = head.index(b"\n") + 1
        request_id_at = head.rindex(_REQUEST_ID_LINE) + len(_REQUEST_ID_LINE)
        return head[:date_at], head[date_at:request_id_at], head[request_id_at:]
