"""Serves object content so that scripts in it can never run with the viewer's permissions."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Final
from urllib.parse import quote

from starlette.responses import StreamingResponse

if TYPE_CHECKING:
    from collections.abc import AsyncIterable, Mapping

_SANDBOX: Final = (
    "sandbox; default-src 'none'; style-src 'unsafe-inline'; img-src data:; media-src 'self'; "
    "frame-ancestors 'none'"
)
"""A Content Security Policy that gives a document its own origin and disables scripts and forms."""

_MEDIA: Final = re.compile(
    r"image/(png|jpeg|gif|webp|avif|bmp|x-icon|svg\+xml)|(video|audio)/[a-z0-9.-]+"
)
_ENCODING_SUFFIXES: Final = {
    "gzip": (".gz", ".tgz", ".svgz", ".gzip"),
    "br": (".br",),
    "zstd": (".zst", ".tzst", ".zstd"),
    "deflate": (".zz",),
    "compress": (".Z", ".z"),
}
"""The file extension for each content encoding, followed by others that imply the encoding."""


def stored_file_name(name: str, headers: Mapping[str, str]) -> str:
    """Adds the extension for an object's content encoding, such as ``.gz``.

    Downloads contain the stored bytes, so that they can be resumed and match their checksums.
    """
    for encoding in headers.get("content-encoding", "").lower().split(","):
        suffixes = _ENCODING_SUFFIXES.get(encoding.strip().removeprefix("x-"))
        if suffixes and not name.lower().endswith(suffixes):
            name += suffixes[0]
    return name


def untrusted_response(
    chunks: AsyncIterable[bytes],
    *,
    filename: str,
    content_type: str = "",
    inline: bool = False,
    status: int = HTTPStatus.OK,
    headers: Mapping[str, str] | None = None,
) -> StreamingResponse:
    """Streams content that a user has uploaded.

    Args:
        inline: whether the browser should display the content instead of saving it. Images, video
            and audio keep their type. Everything else is displayed as plain text.
        headers: additional headers, such as Content-Length and Content-Range.
    """
    media_type = content_type.partition(";")[0].strip().lower()
    if not inline:
        media_type = "application/zip" if media_type == "application/zip" else ""
    elif _MEDIA.fullmatch(media_type) is None:
        media_type = "text/plain; charset=utf-8"
    disposition = "inline" if inline else "attachment"
    name = quote(filename, safe="", errors="replace")
    return StreamingResponse(
        chunks,
        status,
        {
            **{name.lower(): value for name, value in (headers or {}).items()},
            "content-type": media_type or "application/octet-stream",
            "content-disposition": f"{disposition}; filename*=UTF-8''{name}",
            "content-security-policy": _SANDBOX,
            "x-accel-buffering": "no",  # nginx would otherwise copy the download to its disk
        },
    )
