"""A disk that the kernel takes read-only under a running server, as it does after an I/O error.

The disk is a file system in a file, which needs root: CI runs this test there.
"""

from __future__ import annotations

import os
import signal
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError

from rucket_platform.faults.loop_disks import can_use_loop_disk, loop_disk
from tests.crash.workload import connect
from tests.support.server import ALICE, RucketProcess

if TYPE_CHECKING:
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

DISK_SIZE_BYTES = 256 * 1024 * 1024
BODIES = {"inline": b"i" * 3000, "packed": b"p" * 100_000, "file": b"f" * 3_000_000}


def _check_reads(client: S3Client) -> None:
    listed = client.list_objects_v2(Bucket="bucket")["Contents"]
    assert [(entry["Key"], entry["Size"]) for entry in listed] == sorted(
        (key, len(body)) for key, body in BODIES.items()
    )
    for key, body in BODIES.items():
        assert client.get_object(Bucket="bucket", Key=key)["Body"].read() == body


def _refused_status(client: S3Client) -> int:
    with pytest.raises(ClientError) as refused:
        client.put_object(Bucket="bucket", Key="too late", Body=b"x")
    return int(refused.value.response["ResponseMetadata"]["HTTPStatusCode"])


@pytest.mark.skipif(not can_use_loop_disk(), reason="mounting a disk in a file takes root and ext4")
def test_a_disk_that_becomes_read_only_refuses_writes_and_serves_reads(tmp_path: Path) -> None:
    """All reads are right, before and after refused writes, and by new processes; no write waits
    for a node that can't come back; metrics are still served; once the disk is repaired, a new
    start has all that was acknowledged and takes writes again.
    """
    with (
        loop_disk(DISK_SIZE_BYTES) as disk,
        RucketProcess(
            tmp_path / "server", {"storage": {"data_dir": str(disk.directory / "data")}}
        ) as server,
    ):
        client = connect(server.endpoint, ALICE)
        client.create_bucket(Bucket="bucket")
        for key, body in BODIES.items():
            client.put_object(Bucket="bucket", Key=key, Body=body)
        # What a process makes when it first needs it may be missing then.
        (disk.directory / "data/state/garbage.lock").unlink(missing_ok=True)

        disk.fail()

        _check_reads(client)
        impatient = connect(server.endpoint, ALICE, read_timeout_s=15)
        assert [_refused_status(impatient) for _ in range(10)] == [503] * 10
        _check_reads(client)
        for pid in server.pids("gateway") + server.pids("maintenance"):
            os.kill(pid, signal.SIGKILL)
        server.wait_live()
        _check_reads(client)
        assert "rucket_objects_total 3.0" in server.metrics()
        assert "an unexpected error" not in server.log_path.read_text()
        server.kill()
        disk.repair()
        server.start()
        _check_reads(client)
        client.put_object(Bucket="bucket", Key="late", Body=b"x")
