"""Real servers that are started with MinIO's distributed command line."""

from __future__ import annotations

import os
import shutil
import signal
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

import boto3
import httpx
import pytest

from rucket.datadir.member_registry import MemberRegistry
from rucket.disk.os_disk import OsDisk
from tests.support.forked_rucket import ForkedRucket, run_rucket
from tests.support.polling import wait_until
from tests.support.server import free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

_HOSTS = ("127.0.71.1", "127.0.71.2", "127.0.71.3")
_FIRST, _NEW, _OTHER = "first-password", "new-password", "other-password"


def _stop(server: ForkedRucket) -> None:
    server.send_signal(signal.SIGTERM)
    server.wait()


def _urls(directory: Path) -> list[str]:
    return [f"http://{host}{directory}/{host}/data{{1...2}}" for host in _HOSTS]


def _registry(directory: Path) -> Path:
    return directory / _HOSTS[0] / "data1/state/members.json"


def _variables(directory: Path, password: str) -> dict[str, str]:
    return {
        "HOME": str(directory),
        "MINIO_ROOT_USER": "minio",
        "MINIO_ROOT_PASSWORD": password,
        "RUCKET__SERVER__WORKERS": "1",
        "RUCKET__METRICS__ENABLED": "false",
    }


def _run_on_node(directory: Path, port: int, password: str, *arguments: str) -> None:
    variables = _variables(directory, password) | {
        "MINIO_VOLUMES": " ".join(_urls(directory)),
        "MINIO_ADDRESS": f"{_HOSTS[1]}:{port}",
    }
    result = run_rucket(*arguments, environment=variables, cwd=directory)
    assert result.returncode == 0, result.stderr


@contextmanager
def _running(
    directory: Path,
    port: int,
    password: str,
    hosts=_HOSTS,
    order=(0, 1, 2),
    *,
    has_head_start=False,
    **variables: str,
) -> Iterator[list[Any]]:
    """Starts the nodes, and yields an S3 client for each. The drives keep their first paths."""
    urls = [_urls(directory)[each].replace(_HOSTS[each], hosts[each], 1) for each in order]
    variables |= _variables(directory, password)
    (directory / "rucket.toml").touch()
    with (directory / "log").open("ab") as log, ExitStack() as stack:
        servers = []
        for host in hosts:
            arguments = ["server", "--address", f"{host}:{port}", *urls]
            servers.append(
                ForkedRucket(
                    arguments, log.fileno(), log.fileno(), cwd=directory, environment=variables
                )
            )
            stack.callback(_stop, servers[-1])
            if has_head_start:
                wait_until(_registry(directory).exists, "the first node has started", 120)

        def are_ready() -> bool:
            assert all(each.poll() is None for each in servers), (directory / "log").read_text()
            try:
                return all(
                    httpx.get(
                        f"http://{host}:{port}/minio/health/cluster", trust_env=False
                    ).is_success
                    for host in hosts
                )
            except httpx.TransportError:
                return False

        wait_until(are_ready, "all nodes are ready", 120)
        keys = {"aws_access_key_id": "minio", "aws_secret_access_key": password}
        yield [
            boto3.client("s3", "us-east-1", endpoint_url=f"http://{host}:{port}", **keys)
            for host in hosts
        ]


@pytest.mark.slow
def test_the_nodes_form_a_cluster_that_survives_a_new_root_password_and_is_backed_up(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("no_proxy", ",".join(_HOSTS))
    (port,), body = free_ports(1), os.urandom(2 << 20)
    with _running(tmp_path, port, _FIRST, MINIO_DEFAULT_BUCKETS="photos") as clients:
        clients[0].get_waiter("bucket_exists").wait(Bucket="photos")
        clients[0].put_object(Bucket="photos", Key="cat", Body=body)
        _run_on_node(tmp_path, port, _FIRST, "backup", str(tmp_path / "backup"))

    with _running(tmp_path, port, _NEW, MINIO_ROOT_PASSWORD_OLD=_FIRST) as clients:
        assert clients[2].get_object(Bucket="photos", Key="cat")["Body"].read() == body

    (other := tmp_path / "other").mkdir()
    with _running(other, port, _OTHER) as clients:
        _run_on_node(other, port, _OTHER, "restore", str(tmp_path / "backup"))
        assert clients[0].get_object(Bucket="photos", Key="cat")["Body"].read() == body


@pytest.mark.slow
def test_the_nodes_keep_their_names_when_their_urls_change(tmp_path, monkeypatch) -> None:
    moved = ("127.0.72.30", "127.0.72.4", "127.0.72.9")
    monkeypatch.setenv("no_proxy", ",".join(_HOSTS + moved))
    (port,), body = free_ports(1), os.urandom(2 << 20)
    with _running(tmp_path, port, _FIRST, MINIO_DEFAULT_BUCKETS="photos") as clients:
        clients[0].get_waiter("bucket_exists").wait(Bucket="photos")
        clients[0].put_object(Bucket="photos", Key="cat", Body=body)

    shifted, swapped = (*moved[1:], _HOSTS[0]), (_HOSTS[1], _HOSTS[0], _HOSTS[2])
    for hosts, order in ((moved, (1, 2, 0)), (shifted, (0, 1, 2)), (swapped, (1, 0, 2))):
        with _running(tmp_path, port, _FIRST, hosts, order) as clients:
            for client in clients:
                assert client.get_object(Bucket="photos", Key="cat")["Body"].read() == body


@pytest.mark.slow
def test_a_moved_node_that_has_lost_files_rejoins_although_it_starts_first(tmp_path, monkeypatch):
    moved = ("127.0.73.1", "127.0.73.2", "127.0.73.3")
    monkeypatch.setenv("no_proxy", ",".join(_HOSTS + moved))
    (port,), body = free_ports(1), os.urandom(2 << 20)
    registry = MemberRegistry(OsDisk(), str(_registry(tmp_path)))
    with _running(tmp_path, port, _FIRST, MINIO_DEFAULT_BUCKETS="photos") as clients:
        clients[0].get_waiter("bucket_exists").wait(Bucket="photos")
        clients[0].put_object(Bucket="photos", Key="cat", Body=body)
        wait_until((tmp_path / _HOSTS[0] / "data2/owner.json").exists, "the drive has its owner")
    names = registry.read().keys()

    for lose in (_registry(tmp_path).unlink, lambda: shutil.rmtree(_registry(tmp_path).parents[1])):
        lose()
        with _running(tmp_path, port, _FIRST, moved, has_head_start=True) as clients:
            wait_until(lambda: registry.read().keys() == names, "the names are correct", 60)
            assert clients[0].get_object(Bucket="photos", Key="cat")["Body"].read() == body


@pytest.mark.slow
def test_a_copy_of_a_running_node_is_refused(tmp_path, monkeypatch) -> None:
    monkeypatch.setenv("no_proxy", ",".join(_HOSTS))
    (port,), host = free_ports(1), "127.0.71.4"
    with _running(tmp_path, port, _FIRST):
        shutil.copytree(_registry(tmp_path).parent, tmp_path / "copy/state")
        urls = [*_urls(tmp_path), f"http://{host}{tmp_path}/copy"]
        variables = _variables(tmp_path, _FIRST)
        result = run_rucket(
            "server", "--address", f"{host}:{port}", *urls, environment=variables, cwd=tmp_path
        )

    assert result.returncode
    assert f"node at {_HOSTS[0]} already has this node's name" in result.stderr
