"""The Compose files of the documentation."""

from __future__ import annotations

import os
import subprocess
from contextlib import contextmanager
from pathlib import Path
from typing import TYPE_CHECKING, Any

import boto3
import pytest
from botocore.exceptions import BotoCoreError, ClientError

from rucket_platform.wait import wait_until
from tests.server_process import free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator

EXAMPLES = Path(__file__).parents[2] / "docs" / "examples" / "compose"


def _compose() -> list[str]:
    """The plugin of newer engines, or the program that came before it."""
    plugin = ["docker", "compose"]
    has_plugin = subprocess.run([*plugin, "version"], capture_output=True, check=False)
    return plugin if has_plugin.returncode == 0 else ["docker-compose"]


@contextmanager
def _up(name: str, **variables: str) -> Iterator[None]:
    project = f"rucket-{name}-{os.getpid()}"
    command = [*_compose(), "-p", project, "-f", str(EXAMPLES / f"{name}.yaml")]
    environment = {**os.environ, "RUCKET_SECRET_KEY": "a-secret-for-tests", **variables}
    try:
        subprocess.run([*command, "up", "-d"], env=environment, check=True)
        yield
    finally:
        subprocess.run([*command, "down", "--volumes"], env=environment, check=True)


def _client(port: int) -> Any:
    return boto3.client(
        "s3",
        endpoint_url=f"http://127.0.0.1:{port}",
        aws_access_key_id="admin",
        aws_secret_access_key="a-secret-for-tests",
        region_name="us-east-1",
    )


def _answers(client: Any) -> bool:
    try:
        client.list_buckets()
    except (BotoCoreError, ClientError):
        return False
    return True


@pytest.mark.parametrize(("name", "node_count"), [("single", 1), ("cluster", 3)])
def test_each_file_brings_up_a_store(image: str, name: str, node_count: int) -> None:
    """What is written by its first node is read by its last."""
    ports = free_ports(node_count)
    names = ["RUCKET_PORT"] if node_count == 1 else [f"RUCKET_PORT_{n}" for n in (1, 2, 3)]
    variables = {name: str(port) for name, port in zip(names, ports, strict=True)}
    secret = "a-secret-of-32-characters-for-tests"
    with _up(name, RUCKET_IMAGE=image, RUCKET_CLUSTER_SECRET=secret, **variables):
        clients = [_client(port) for port in ports]
        for client in clients:
            wait_until(lambda client=client: _answers(client), timeout_s=90, description="a node")
        clients[0].create_bucket(Bucket="first")
        clients[0].put_object(Bucket="first", Key="a", Body=b"hello")
        assert clients[-1].get_object(Bucket="first", Key="a")["Body"].read() == b"hello"
