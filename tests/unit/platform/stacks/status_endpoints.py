"""Endpoints that report a scripted cluster status, or refuse connections."""

from collections.abc import Iterator
from typing import Any

import pytest

from tests.support.server import free_ports
from tests.support.stub_server import StubHandler, StubServer


class Region(StubHandler):
    members: list[dict[str, Any]] | None = None

    def do_GET(self) -> None:
        if self.path == "/_cluster/status" and self.members is not None:
            self.respond_json(200, {"members": self.members})
        else:
            self.respond(404, b"<Error/>")


@pytest.fixture
def endpoint() -> Iterator[str]:
    with StubServer(Region) as server:
        yield server.url


def nobody() -> str:
    """An endpoint where nothing answers."""
    (port,) = free_ports(1)
    return f"http://127.0.0.1:{port}"
