"""Real servers that are started like MinIO, or with declarations."""

from __future__ import annotations

import os
import subprocess
from contextlib import ExitStack
from typing import TYPE_CHECKING, Any

import boto3
import httpx

from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.server import free_ports, rucket_command

if TYPE_CHECKING:
    from pathlib import Path


def _client(url: str, access_key: str, secret_key: str, region: str = "us-east-1") -> Any:
    return boto3.client(
        "s3",
        endpoint_url=url,
        aws_access_key_id=access_key,
        aws_secret_access_key=secret_key,
        region_name=region,
    )


def _is_live(url: str) -> bool:
    try:
        return httpx.get(f"{url}/minio/health/live", timeout=30).is_success
    except httpx.TransportError:
        return False


def test_a_server_that_is_started_like_minio_has_its_buckets_once_it_is_live(
    tmp_path: Path,
) -> None:
    port, console_port, metrics_port = free_ports(3)
    url, user, password = f"http://127.0.0.1:{port}", "me@example.com", "pä$$ wort/+"
    (tmp_path / "data1" / "made-by-mkdir").mkdir(parents=True)
    variables = {
        "HOME": str(tmp_path),
        "MINIO_ROOT_USER": user,
        "MINIO_ROOT_PASSWORD": password,
        "MINIO_DEFAULT_BUCKETS": "private,site:download",
        "MINIO_PROMETHEUS_AUTH_TYPE": "public",
        "RUCKET__SERVER__WORKERS": "1",
        "RUCKET__METRICS__PORT": str(metrics_port),
    }
    (tmp_path / "rucket.toml").touch()
    command = [*rucket_command(), "minio", "server", "data{1...2}", f"--address=127.0.0.1:{port}"]
    command += ["--console-address", f"127.0.0.1:{console_port}"]
    with (tmp_path / "log").open("wb") as log:
        server = subprocess.Popen(
            command, cwd=tmp_path, env=os.environ | variables, stdout=log, stderr=log
        )
    try:
        wait_until(lambda: server.poll() is not None or _is_live(url), "the server is live", 120)
        assert server.poll() is None, (tmp_path / "log").read_text()
        s3 = _client(url, user, password, "eu-west-1")
        names = [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]]
        assert names == ["made-by-mkdir", "private", "site"]
        s3.put_object(Bucket="site", Key="page", Body=b"x" * 20_000)
        origin = {"origin": "https://app.example.com"}
        page = httpx.get(f"{url}/site/page", headers=origin, timeout=60)
        assert page.content == b"x" * 20_000
        assert page.headers["access-control-allow-origin"] == origin["origin"]
        assert httpx.get(f"{url}/private", timeout=60).status_code == 403
    finally:
        server.terminate()
        server.wait(120)

    text = (tmp_path / "log").read_text()
    assert "ignored: MINIO_PROMETHEUS_AUTH_TYPE" in text
    assert password not in text


def test_each_ready_node_of_a_new_cluster_has_the_declared_user_and_bucket(tmp_path: Path) -> None:
    (tmp_path / "secret").write_text("the-secret-of-app\n")
    user = {"name": "app", "secret_key_file": str(tmp_path / "secret"), "groups": ["apps"]}
    cluster = Cluster(tmp_path)
    for server in cluster.servers.values():
        server.config["declare"] = {
            "buckets": [{"name": "photos", "versioning": True}],
            "groups": [{"name": "apps", "policies": ["AmazonS3FullAccess"]}],
            "users": [user],
        }
    with ExitStack() as stack:
        cluster.start(stack)
        for server in cluster.servers.values():
            s3 = _client(server.endpoint, "app", "the-secret-of-app")
            assert s3.get_bucket_versioning(Bucket="photos")["Status"] == "Enabled"

    for server in cluster.servers.values():
        text = server.log_path.read_text()
        assert "the-secret-of-app" not in text
        assert "could not be fully created" not in text
