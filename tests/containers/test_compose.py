"""The Compose files of the documentation."""

from __future__ import annotations

import pytest

from rucket_platform.wait import wait_until
from tests.containers.compose import client_at, compose_up, is_responding
from tests.support.server import free_ports


@pytest.mark.parametrize(("name", "node_count"), [("single", 1), ("cluster", 3)])
def test_each_file_brings_up_a_store(image: str, name: str, node_count: int) -> None:
    """What is written by its first node is read by its last."""
    ports = free_ports(node_count)
    names = ["RUCKET_PORT"] if node_count == 1 else [f"RUCKET_PORT_{n}" for n in (1, 2, 3)]
    variables = {name: str(port) for name, port in zip(names, ports, strict=True)}
    secret = "a-secret-of-32-characters-for-tests"
    with compose_up(name, RUCKET_IMAGE=image, RUCKET_CLUSTER_SECRET=secret, **variables):
        clients = [client_at(port) for port in ports]
        for client in clients:
            wait_until(
                lambda client=client: is_responding(client), timeout_s=90, description="a node"
            )
        clients[0].create_bucket(Bucket="first")
        clients[0].put_object(Bucket="first", Key="a", Body=b"hello")
        assert clients[-1].get_object(Bucket="first", Key="a")["Body"].read() == b"hello"
