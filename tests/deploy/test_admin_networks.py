"""The admin API behind the stack's endpoint, with the real engine, server and front."""

from contextlib import closing
from http.client import HTTPConnection

import pytest

from tests.deploy.project import LOOPBACK, Project, region
from tests.support.server import free_ports

STRANGER = "127.0.9.1"


@pytest.mark.long
def test_the_endpoint_lets_no_stranger_reach_the_admin_api(project: Project) -> None:
    """Though the front itself connects from a network that may, and S3 stays open to all."""
    (port,) = free_ports(1)
    settings = {"server": {"workers": 1, "admin_networks": [LOOPBACK]}}
    regions = [region(name, settings=settings) for name in ("eu", "us")]
    stack = {"data": "delete", "replicate": True, "endpoint": {"port": port}}
    project.declare({**stack, "regions": regions})

    project.run("up")

    def get(source: str, path: str) -> str:
        with closing(HTTPConnection(LOOPBACK, port, 60, (source, 0))) as connection:
            connection.request("GET", path)
            answer = connection.getresponse()
            return f"{answer.status} {answer.read().decode()}"

    assert f"does not accept requests from {STRANGER}" in get(STRANGER, "/_admin/v1/users")
    assert "You do not have permission to use" in get(LOOPBACK, "/_admin/v1/users")
    assert get(STRANGER, "/minio/health/live").startswith("200")
    assert "is already up" in project.run("up").out
