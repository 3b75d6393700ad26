"""The image with the commands, variables and health checks of Compose files for MinIO."""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING, Any

import httpx
import pytest

from rucket_platform.wait import wait_until
from tests.containers.compose import client_at, compose_up, is_responding
from tests.support.server import free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from docker import DockerClient

_VARIABLES = {
    "MINIO_ACCESS_KEY": "minioadmin",
    "MINIO_SECRET_KEY": "minioadmin",
    "RUCKET__SERVER__WORKERS": "1",
}


@contextmanager
def _running(engine: DockerClient, image: str, **options: Any) -> Iterator[Any]:
    container = engine.containers.run(
        image, detach=True, environment=_VARIABLES, network_mode="none", **options
    )
    try:
        yield container
    finally:
        container.remove(force=True, v=True)


def _await_success(container: Any, command: str) -> None:
    def succeeds() -> bool:
        container.reload()
        assert container.status != "exited", container.logs().decode()
        return container.exec_run(["sh", "-c", command]).exit_code == 0

    wait_until(succeeds, timeout_s=180, description=command)


def test_the_example_serves_its_buckets_and_the_console(image: str) -> None:
    port, console_port = free_ports(2)
    ports = {"RUCKET_PORT": str(port), "RUCKET_CONSOLE_PORT": str(console_port)}

    def shows_console() -> bool:
        try:
            page = httpx.get(f"http://127.0.0.1:{console_port}/", follow_redirects=True)
        except httpx.TransportError:
            return False
        return page.is_success and "text/html" in page.headers["content-type"]

    with compose_up("minio", RUCKET_IMAGE=image, **ports):
        client = client_at(port)
        wait_until(
            lambda: is_responding(client), timeout_s=180, description="the server to respond"
        )
        assert [each["Name"] for each in client.list_buckets()["Buckets"]] == ["site", "uploads"]
        wait_until(shows_console, timeout_s=180, description="the console to respond")


@pytest.mark.timeout(600)
def test_three_of_four_nodes_serve_after_they_return_with_other_addresses(image: str) -> None:
    (port, console_port), body = free_ports(2), bytes(range(256)) * 8192
    ports = {"RUCKET_PORT": str(port), "RUCKET_CONSOLE_PORT": str(console_port)}
    client = client_at(port)
    with compose_up("minio-cluster", RUCKET_IMAGE=image, **ports) as compose:
        wait_until(lambda: is_responding(client), timeout_s=240, description="the cluster to form")
        client.create_bucket(Bucket="photos")
        client.put_object(Bucket="photos", Key="cat", Body=body)

        compose("down")
        for name in ("minio3", "minio1", "minio2"):  # Docker assigns addresses in this order.
            compose("up", "-d", name)

        wait_until(lambda: is_responding(client), timeout_s=240, description="a majority")
        assert client.get_object(Bucket="photos", Key="cat")["Body"].read() == body


def test_a_shell_entrypoint_passes_the_usual_health_checks(
    engine: DockerClient, image: str, volume: str
) -> None:
    script = "mkdir -p /export/photos && /usr/bin/docker-entrypoint.sh minio server /export"
    entrypoint = ["sh", "-c", f"{script} --address :9100"]
    with _running(engine, image, entrypoint=entrypoint, volumes=[f"{volume}:/export"]) as container:
        _await_success(container, "curl -f http://localhost:9100/minio/health/live")
        _await_success(container, "mc ready local")
        _await_success(container, "python3 /opt/rucket/app/healthcheck.py")
        _await_success(container, "rucket admin bucket list -e http://localhost:9100 | grep photos")


def test_the_default_command_uses_bitnamis_volume_and_explains_a_directory_of_root(
    engine: DockerClient, image: str, tmp_path: Path
) -> None:
    tmp_path.chmod(0o555)
    with _running(engine, image, volumes=[f"{tmp_path}:/bitnami/minio/data"]) as container:
        assert container.wait(timeout=180)["StatusCode"] == 1
        log = container.logs().decode()

    assert "cannot write to /bitnami/minio/data" in log
    assert "chown -R 10001:10001" in log
