"""A device that hangs holds up those who need it, and nobody else.

It hangs for real: the files of its blobs are FIFOs, which nobody can open before somebody writes.
"""

from __future__ import annotations

import os
import time
from concurrent.futures import ThreadPoolExecutor, as_completed, wait
from contextlib import contextmanager
from itertools import islice
from typing import TYPE_CHECKING

import pytest
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from rucket.runtime.system import SystemClock
from tests.support.clients import boto_client
from tests.support.server import ALICE, RucketProcess

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

OBJECT_COUNT = 60
NOTICED_S_MAX = 60.0
CLOCK = SystemClock()
WAIT_S_MAX = 15.0
DEVICE_TIMEOUT_S = 8.0  # for 30 s; still longer than a refusal "at once" may take


def _client(server: RucketProcess, read_timeout_s: float = WAIT_S_MAX) -> S3Client:
    return boto_client(
        server,
        "s3",
        ALICE,
        config=Config(
            max_pool_connections=OBJECT_COUNT,
            read_timeout=read_timeout_s,
            retries={"total_max_attempts": 1},
        ),
    )


@contextmanager
def _hanging(device: Path) -> Iterator[int]:
    """Nothing that is on a device can be opened meanwhile; says how much there is."""
    files = list(device.glob("files/??/*"))
    for file in files:
        file.rename(file.with_suffix(".kept"))
        os.mkfifo(file)
    try:
        yield len(files)
    finally:
        # Open for both, they can be opened by all who wait, or are about to.
        descriptors = [os.open(file, os.O_RDWR | os.O_NONBLOCK) for file in files]
        for file in files:
            file.with_suffix(".kept").rename(file)
        for descriptor in descriptors:
            os.close(descriptor)


def test_what_is_on_other_devices_is_read_and_written(tmp_path: Path) -> None:
    """However many wait for the one that hangs; when it answers again, all is there."""
    one, two = tmp_path / "one", tmp_path / "two"
    config = {
        "server": {"workers": 1},
        "storage": {
            "devices": [{"path": str(one)}, {"path": str(two)}],
            "packed": {"blob_size_bytes_max": 0},
        },
    }
    with RucketProcess(tmp_path / "server", config) as server, ThreadPoolExecutor(99) as threads:
        client = _client(server)
        client.create_bucket(Bucket="bucket")

        def put(key: str) -> None:
            client.put_object(Bucket="bucket", Key=key, Body=key.encode() * 10_000)

        def read(key: str) -> bool:
            try:
                body = client.get_object(Bucket="bucket", Key=key)["Body"].read()
            except BotoCoreError, ClientError:
                return False
            return body == key.encode() * 10_000

        keys = [f"key-{number}" for number in range(OBJECT_COUNT)]
        list(threads.map(put, keys))
        with _hanging(one) as hanging_count:
            reads = [threads.submit(read, key) for key in keys]
            served = islice(as_completed(reads, WAIT_S_MAX), OBJECT_COUNT - hanging_count)
            assert all(each.result() for each in served)
            # The other reads wait, and meanwhile the server sees that their device is behind.
            _, waiting = wait(reads, timeout=WAIT_S_MAX / 3)
            assert len(waiting) == hanging_count

            new = [threads.submit(put, f"new-{number}") for number in range(OBJECT_COUNT)]
            done, late = wait(new, timeout=WAIT_S_MAX)
            assert not late
            assert [each.exception() for each in done] == [None] * OBJECT_COUNT
        assert all(threads.map(read, keys))


@pytest.mark.slow
def test_a_device_that_hangs_is_noticed(tmp_path: Path) -> None:
    """By one read that waits, whatever else is done with what is in memory: then metrics say so,
    and who needs the device is refused at once, with 503.
    """
    one = tmp_path / "one"
    config = {
        "server": {"workers": 1},
        "storage": {"devices": [{"path": str(one)}]},
    }
    server = RucketProcess(tmp_path / "server", config)
    server.timers = {
        "rucket.runtime.asyncio_tasks.AsyncioTasks.__init__.device_timeout_s": DEVICE_TIMEOUT_S,
        "rucket.devices.node_devices.DEVICE_TIMEOUT_S": DEVICE_TIMEOUT_S,
    }
    with server, ThreadPoolExecutor(1) as threads:
        client = _client(server, NOTICED_S_MAX)
        client.create_bucket(Bucket="bucket")
        client.put_object(Bucket="bucket", Key="large", Body=bytes(2_000_000))
        client.put_object(Bucket="bucket", Key="packed", Body=bytes(200_000))
        with _hanging(one):
            waiting = threads.submit(_refusal, client, "large")
            deadline_s = CLOCK.monotonic_s() + NOTICED_S_MAX
            while not _says_that_a_device_hangs(server):
                assert CLOCK.monotonic_s() < deadline_s, "nobody notices"
                time.sleep(0.5)  # between two looks, as Prometheus would
            assert waiting.result() == (503, "ServiceUnavailable")
            started_s = CLOCK.monotonic_s()
            assert _refusal(client, "large") == (503, "ServiceUnavailable")
            assert CLOCK.monotonic_s() - started_s < WAIT_S_MAX / 3
        while _refusal(client, "large") is not None:
            assert CLOCK.monotonic_s() < deadline_s + WAIT_S_MAX, "it doesn't answer again"


def _refusal(client: S3Client, key: str) -> tuple[int, str] | None:
    try:
        client.get_object(Bucket="bucket", Key=key)["Body"].read()
    except ClientError as error:
        answer = error.response
        return answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"]
    return None


def _says_that_a_device_hangs(server: RucketProcess) -> bool:
    return any(
        line.startswith("rucket_storage_device_hanging") and float(line.split()[-1]) > 0
        for line in server.metrics().splitlines()
    )
