"""Fixtures for the real `mc` and a real MinIO server."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.minio.programs import Mc, Minio, running_minio
from tests.support.server import RucketProcess, free_ports


@pytest.fixture
def mc(tmp_path: Path) -> Mc:
    """The client, without any aliases."""
    return Mc(tmp_path)


@pytest.fixture(scope="module")
def minio(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Minio]:
    """A MinIO server that the tests of a module share."""
    with running_minio(tmp_path_factory.mktemp("minio")) as server:
        yield server


@pytest.fixture
def rucket(tmp_path: Path) -> Iterator[RucketProcess]:
    """A server with a notification target, to which no test sends events."""
    target = {"name": "PRIMARY", "url": f"http://127.0.0.1:{free_ports(1)[0]}/"}
    settings: dict[str, Any] = {"server": {"workers": 1}, "notifications": {"webhook": [target]}}
    with RucketProcess(tmp_path / "rucket", settings) as server:
        yield server
