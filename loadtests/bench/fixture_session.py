"""The pytest session that `loadtests.bench.fixtures` times. It writes timings.json.

The fixtures import boto3 themselves, so that the import counts as startup time for both servers.
"""

import json
import os
import secrets
import socket
import subprocess
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import closing, suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

Lap = Callable[[str], None]

pytestmark = pytest.mark.parametrize("number", range(21))


@pytest.fixture(scope="session", autouse=True)
def lap() -> Iterator[Lap]:
    """A function that records the milliseconds since its previous call under a name."""
    timings = defaultdict(list)
    previous_s = time.perf_counter()

    def record(name: str) -> None:
        nonlocal previous_s
        started_s, previous_s = previous_s, time.perf_counter()
        timings[name].append((previous_s - started_s) * 1000)

    yield record
    Path("timings.json").write_text(json.dumps(timings))


@pytest.fixture(autouse=True)
def _mark_setup(lap: Lap, number: int) -> None:
    if number:
        lap("Teardown")


@pytest.fixture(scope="session")
def moto_client() -> Iterator[Any]:
    """A client of moto's server. As in Rucket's plugin, it is created while the server starts."""
    port = os.environ["MOTO_PORT"]
    command = [os.environ["MOTO_PROGRAM"], "-H", "127.0.0.1", "-p", port]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
        try:
            import boto3  # noqa: PLC0415

            session = boto3.Session("bench", "bench", region_name="us-east-1")
            with closing(session.client("s3", endpoint_url=f"http://127.0.0.1:{port}")) as client:
                while server.poll() is None:
                    with suppress(OSError), socket.create_connection(("127.0.0.1", int(port))):
                        break
                    time.sleep(0.005)
                yield client
        finally:
            server.kill()


@pytest.fixture
def moto_bucket(moto_client: Any) -> Iterator[SimpleNamespace]:
    """An empty bucket. Unlike Rucket's fixture, this fixture reuses one client."""
    name = secrets.token_hex(8)
    moto_client.create_bucket(Bucket=name)
    yield SimpleNamespace(name=name, client=moto_client)
    for entry in moto_client.list_objects_v2(Bucket=name)["Contents"]:
        moto_client.delete_object(Bucket=name, Key=entry["Key"])
    moto_client.delete_bucket(Bucket=name)


def test_moto(moto_bucket: Any, lap: Lap, number: int) -> None:
    """Time moto's server."""
    _exercise(moto_bucket, lap, number)


def test_direct(rucket_bucket: Any, lap: Lap, number: int) -> None:
    """Time Rucket without the proxy."""
    _exercise(rucket_bucket, lap, number)


@pytest.mark.usefixtures("rucket_faults")
def test_proxied(rucket_bucket: Any, lap: Lap, number: int) -> None:
    """Time Rucket behind the proxy."""
    _exercise(rucket_bucket, lap, number)


def _exercise(bucket: Any, lap: Lap, number: int) -> None:
    s3, body = bucket.client, bytes(4096)
    lap("Setup" if number else "Startup")
    for _ in range(5):
        s3.put_object(Bucket=bucket.name, Key="key", Body=body)
        lap("PUT")
        assert s3.get_object(Bucket=bucket.name, Key="key")["Body"].read() == body
        lap("GET")
        assert s3.list_objects_v2(Bucket=bucket.name)["KeyCount"] == 1
        lap("LIST")
