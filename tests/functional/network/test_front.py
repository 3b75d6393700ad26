"""One endpoint before two regions: a client goes on while a whole region dies."""

from __future__ import annotations

import signal
import subprocess
import sys
from typing import TYPE_CHECKING

import boto3
import pytest
from botocore.config import Config

from rucket_platform.clients.health import Health, probe
from tests.support.polling import wait_until
from tests.support.server import ROOT, RucketProcess, free_ports

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

_BUCKET = "everywhere"


def client_of(endpoint: str) -> S3Client:
    """As applications have it: it tries again what had no answer."""
    return boto3.client(
        "s3",
        endpoint_url=endpoint,
        region_name="us-east-1",
        aws_access_key_id=ROOT.access_key,
        aws_secret_access_key=ROOT.secret_key,
        config=Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 5}),
    )


@pytest.fixture
def regions(tmp_path: Path) -> Iterator[tuple[RucketProcess, RucketProcess]]:
    """Two that have the same bucket."""
    with RucketProcess(tmp_path / "near") as near, RucketProcess(tmp_path / "far") as far:
        for region in (near, far):
            client_of(region.endpoint).create_bucket(Bucket=_BUCKET)
        yield near, far


@pytest.fixture
def front(regions: tuple[RucketProcess, RucketProcess]) -> Iterator[str]:
    """Where both are reached."""
    (port,) = free_ports(1)
    endpoint = f"http://127.0.0.1:{port}"
    near, far = (region.endpoint for region in regions)
    command = (sys.executable, "-m", "rucket_platform.front", "--bind", f"127.0.0.1:{port}")
    choice = ("--region", f"near={near}", "--region", f"far={far}", "--check-interval-s", "0.1")
    process = subprocess.Popen((*command, *choice, "--return-after-s", "0"))
    try:
        wait_until(
            lambda: probe(endpoint, timeout_s=1) is Health.READY,
            timeout_s=30,
            description="the front",
        )
        yield endpoint
    finally:
        process.send_signal(signal.SIGTERM)
        code = process.wait(30)
    assert code == 0


def keys_of(region: RucketProcess) -> set[str]:
    listed = client_of(region.endpoint).list_objects_v2(Bucket=_BUCKET)
    return {item["Key"] for item in listed.get("Contents", [])}


def test_clients_go_on_while_a_region_dies(
    regions: tuple[RucketProcess, RucketProcess], front: str
) -> None:
    """No call fails, and who connects after the near region is back goes there again."""
    near, far = regions
    client = client_of(front)

    for number in range(10):
        client.put_object(Bucket=_BUCKET, Key=f"before-{number}", Body=b"x" * 100_000)
    near.kill()
    for number in range(10):
        client.put_object(Bucket=_BUCKET, Key=f"after-{number}", Body=b"x" * 100_000)
        assert client.get_object(Bucket=_BUCKET, Key=f"after-{number}")["Body"].read(1) == b"x"
    near.start()

    assert keys_of(near) == {f"before-{number}" for number in range(10)}
    assert keys_of(far) == {f"after-{number}" for number in range(10)}

    def is_near_again() -> bool:
        client_of(front).put_object(Bucket=_BUCKET, Key="back", Body=b"")
        return "back" in keys_of(near)

    wait_until(is_near_again, timeout_s=30, description="new clients to go to the near region")
