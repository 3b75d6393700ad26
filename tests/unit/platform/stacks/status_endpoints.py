"""Endpoints that report a scripted cluster status, or refuse connections."""

import json
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any

import pytest

from tests.support.server import free_ports


class Region(BaseHTTPRequestHandler):
    members: list[dict[str, Any]] | None = None

    def do_GET(self) -> None:
        is_known = self.path == "/_cluster/status" and self.members is not None
        self.send_response(200 if is_known else 404)
        self.end_headers()
        self.wfile.write(
            json.dumps({"members": self.members}).encode() if is_known else b"<Error/>"
        )

    def log_message(self, *_: object) -> None:
        return


@pytest.fixture
def endpoint() -> Iterator[str]:
    with ThreadingHTTPServer(("127.0.0.1", 0), Region) as server:
        Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def nobody() -> str:
    """An endpoint where nothing answers."""
    (port,) = free_ports(1)
    return f"http://127.0.0.1:{port}"
