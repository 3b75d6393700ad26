"""The static files, which are read and compressed once."""

from __future__ import annotations

import gzip
import hashlib
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from starlette.responses import Response

if TYPE_CHECKING:
    from starlette.requests import Request

_DIRECTORY: Final = Path(__file__).parent / "static"
_TYPES: Final = {
    ".css": "text/css",
    ".js": "text/javascript",
    ".svg": "image/svg+xml",
    ".txt": "text/plain",
    ".woff2": "font/woff2",
}


class _Asset(NamedTuple):
    content_type: str
    body: bytes
    compressed: bytes


class Assets:
    """Serves the files in the ``static`` directory.

    Attributes:
        version: a hash of all files. It is part of their URLs, so browsers may cache them forever.
    """

    def __init__(self) -> None:
        self._assets: dict[str, _Asset] = {}
        digest = hashlib.sha256()
        for path in sorted(_DIRECTORY.rglob("*")):
            if path.suffix in _TYPES:
                body = path.read_bytes()
                digest.update(body)
                asset = _Asset(_TYPES[path.suffix], body, gzip.compress(body, mtime=0))
                self._assets[path.relative_to(_DIRECTORY).as_posix()] = asset
        self.version = digest.hexdigest()[:10]

    def path_of(self, name: str) -> str:
        """Returns the path at which a file is served."""
        assert name in self._assets, f"there is no static file {name}"
        return f"/static/{self.version}/{name}"

    async def serve(self, request: Request) -> Response:
        """Responds with a file."""
        asset = self._assets.get(request.path_params["name"])
        if asset is None:
            return Response(status_code=HTTPStatus.NOT_FOUND)
        # During a rolling upgrade, a page and its files may come from different releases.
        is_current = request.path_params["version"] == self.version
        caching = "public, max-age=31536000, immutable" if is_current else "no-store"
        headers = {"cache-control": caching, "vary": "accept-encoding"}
        if accepts_gzip(request) and len(asset.compressed) < len(asset.body):
            headers["content-encoding"] = "gzip"
            return Response(asset.compressed, headers=headers, media_type=asset.content_type)
        return Response(asset.body, headers=headers, media_type=asset.content_type)


def accepts_gzip(request: Request) -> bool:
    """Returns whether the browser accepts a compressed response."""
    return "gzip" in request.headers.get("accept-encoding", "")
