"""The server that the tests import into."""

import asyncio
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.unit.importer.exports import Server


@pytest.fixture
def server(tmp_path: Path) -> Iterator[Server]:
    """An in-memory server with the bucket ``data``."""
    with asyncio.Runner() as runner:
        server = Server(runner, tmp_path)
        server.request("root", "PUT", "/data")
        yield server
