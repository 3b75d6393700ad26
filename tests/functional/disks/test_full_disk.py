"""A device without room, that can't be written, or that fails: what clients see, and how it ends.

The device is a small file system, which needs root: CI runs these tests there.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from rucket_platform.clients.health import Health, probe
from rucket_platform.faults.disks import fill, free
from tests.crash.workload import connect
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.server import ALICE, RucketProcess

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

    from tests.support.toml_text import Toml

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="only root mounts")

_RECOVERY_ATTEMPT_COUNT = 300
_OBJECT_COUNT_MAX = 5000
_BALLAST_SIZE_BYTES = 6 * 1024 * 1024


def _mount(*arguments: str) -> None:
    subprocess.run(["mount", *arguments], check=True)


@contextmanager
def _small_device(path: Path, size_mib: int, file_system: str = "tmpfs") -> Iterator[Path]:
    path.mkdir()
    if file_system == "tmpfs":
        _mount("-t", "tmpfs", "-o", f"size={size_mib}m", "tmpfs", str(path))
    else:
        image = path.with_suffix(".image")
        with image.open("wb") as file:
            file.truncate(size_mib * 1024 * 1024)
        subprocess.run([f"mkfs.{file_system}", "-q", str(image)], check=True)
        _mount("-o", "loop", str(image), str(path))
    try:
        yield path
    finally:
        subprocess.run(["umount", "--lazy", str(path)], check=True)


@contextmanager
def _server(tmp_path: Path, device: Path) -> Iterator[RucketProcess]:
    storage: dict[str, Toml] = {
        "data_dir": str(device / "data"),
        "wal": {"segment_size_bytes": 1024 * 1024},
    }
    with RucketProcess(tmp_path / "server", {"storage": storage}) as server:
        yield server


def _refusal(client: S3Client, key: str, body: bytes) -> ClientError | None:
    try:
        client.put_object(Bucket="bucket", Key=key, Body=body)
    except ClientError as error:
        return error
    return None


def _fill(client: S3Client, size_bytes: int) -> tuple[list[str], ClientError]:
    """Puts objects until one is refused; the keys of the others, and the refusal."""
    keys: list[str] = []
    for number in range(_OBJECT_COUNT_MAX):
        refusal = _refusal(client, f"k{number:05}", b"%05d" % number * (size_bytes // 5))
        if refusal is not None:
            return keys, refusal
        keys.append(f"k{number:05}")
    raise AssertionError("it never gets full")


def _becomes_writable(client: S3Client) -> None:
    wait_until(lambda: _refusal(client, "afterwards", b"x") is None, "writes resume", timeout_s=30)


def _becomes_full(client: S3Client) -> None:
    for _ in range(_RECOVERY_ATTEMPT_COUNT):
        if _refusal(client, "too much", bytes(200_000)) is not None:
            return
        client.delete_object(Bucket="bucket", Key="too much")
    raise AssertionError("it never gets full")


def _check_all(client: S3Client, keys: list[str], size_bytes: int) -> None:
    for key in keys:
        body = client.get_object(Bucket="bucket", Key=key)["Body"].read()
        assert body == key[1:].encode() * (size_bytes // 5)


@pytest.mark.parametrize("size_bytes", [5000, 200_000], ids=["inline", "blobs"])
def test_a_full_device_refuses_writes_and_serves_reads(tmp_path: Path, size_bytes: int) -> None:
    """With 503 ServiceUnavailable, by processes that live on; when there is room again, writes
    resume by themselves, and nothing that was acknowledged is missing.
    """
    with _small_device(tmp_path / "device", 32) as device:
        (device / "ballast").write_bytes(bytes(_BALLAST_SIZE_BYTES))
        with _server(tmp_path, device) as server:
            client = connect(server.endpoint, ALICE)
            client.create_bucket(Bucket="bucket")
            node = server.pids("node")

            keys, _ = _fill(client, size_bytes)
            refusal = _refusal(client, "too much", bytes(size_bytes))

            assert refusal is not None
            status = refusal.response["ResponseMetadata"]["HTTPStatusCode"]
            assert (status, refusal.response["Error"]["Code"]) == (503, "ServiceUnavailable")
            assert "There is not enough free space" in refusal.response["Error"]["Message"]
            _check_all(client, keys[-50:], size_bytes)
            assert len(client.list_objects_v2(Bucket="bucket")["Contents"]) == min(1000, len(keys))
            assert server.pids("node") == node
            (device / "ballast").unlink()
            _becomes_writable(client)
            _check_all(client, keys, size_bytes)
            assert server.pids("node") == node


@pytest.mark.slow
def test_a_server_that_was_killed_on_a_full_device_has_lost_nothing(tmp_path: Path) -> None:
    """It starts when there is room for a segment of the log."""
    with _small_device(tmp_path / "device", 32) as device:
        (device / "ballast").write_bytes(bytes(_BALLAST_SIZE_BYTES))
        with _server(tmp_path, device) as server:
            client = connect(server.endpoint, ALICE)
            client.create_bucket(Bucket="bucket")
            keys, _ = _fill(client, 5000)
            server.kill()
            (device / "ballast").unlink()
            server.start()

            _check_all(client, keys, 5000)
            _becomes_writable(client)


@pytest.mark.parametrize(
    ("file_system", "size_mib"),
    [
        pytest.param("tmpfs", 96, marks=pytest.mark.slow),
        ("ext4", 96),
        pytest.param("xfs", 320, marks=pytest.mark.slow),
    ],
)
def test_a_disk_that_others_have_filled_can_be_emptied(
    tmp_path: Path, file_system: str, size_mib: int
) -> None:
    """Not a byte is left: deletions, aborted uploads and lifecycle rules are taken all the same,
    before and after a start, and nothing else; with room again, all is as it was.
    """
    if file_system != "tmpfs" and shutil.which(f"mkfs.{file_system}") is None:
        pytest.skip(f"mkfs.{file_system} isn't installed")
    with (
        _small_device(tmp_path / "device", size_mib, file_system) as device,
        _server(tmp_path, device) as server,
    ):
        client = connect(server.endpoint, ALICE)
        client.create_bucket(Bucket="bucket")
        for number in range(120):
            client.put_object(Bucket="bucket", Key=f"k{number:05}", Body=bytes(5000))
        client.put_object(Bucket="bucket", Key="packed", Body=bytes(200_000))
        client.put_object(Bucket="bucket", Key="file", Body=bytes(2_000_000))
        uploads = [
            client.create_multipart_upload(Bucket="bucket", Key="parts")["UploadId"]
            for _ in range(2)
        ]

        fill(device)
        for upload, first in zip(uploads, (0, 50), strict=True):
            _becomes_full(client)
            for number in range(first, first + 10):
                client.delete_object(Bucket="bucket", Key=f"k{number:05}")
            keys = [{"Key": f"k{number:05}"} for number in range(first + 10, first + 50)]
            answer = client.delete_objects(Bucket="bucket", Delete={"Objects": keys})  # type: ignore[typeddict-item]
            assert len(answer["Deleted"]) == len(keys)
            client.abort_multipart_upload(Bucket="bucket", Key="parts", UploadId=upload)
            client.put_bucket_lifecycle_configuration(
                Bucket="bucket",
                LifecycleConfiguration={
                    "Rules": [
                        {"Status": "Enabled", "Filter": {}, "Expiration": {"Days": first + 1}}
                    ]
                },
            )
            server.stop()
            server.start()
        left = [each["Key"] for each in client.list_objects_v2(Bucket="bucket")["Contents"]]
        assert left == ["file", *(f"k{number:05}" for number in range(100, 120)), "packed"]
        client.delete_object(Bucket="bucket", Key="file")
        free(device)
        _becomes_writable(client)
        assert client.get_object(Bucket="bucket", Key="packed")["Body"].read() == bytes(200_000)


def test_a_full_node_sends_clients_to_the_others_while_these_have_room(tmp_path: Path) -> None:
    """Load balancers go by readiness, and a client's retry needs a new connection to get there.
    Where all are full, all stay ready: clients have to read and delete.
    """
    cluster = Cluster(tmp_path)

    def is_ready(name: str) -> bool:
        return probe(cluster.servers[name].endpoint, timeout_s=30) is Health.READY

    def fill_nearly(name: str) -> None:
        """The reserve is 8 MiB; the log has room for a while yet."""
        device = tmp_path / f"device-{name}"
        with (device / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(device).free - (7 << 20))

    with ExitStack() as stack:
        for name, server in cluster.servers.items():
            device = stack.enter_context(_small_device(tmp_path / f"device-{name}", 128))
            wal = {"segment_size_bytes": 1024 * 1024}
            server.config["storage"] = {"data_dir": str(device / "data"), "wal": wal}
        cluster.start(stack)
        cluster.client("two").create_bucket(Bucket="bucket")
        full = cluster.client("one", attempts=1)

        fill_nearly("one")

        wait_until(lambda: not is_ready("one"), "the full node isn't ready")

        def is_sent_away() -> bool:
            refusal = _refusal(full, "key", b"x")
            answer = {} if refusal is None else refusal.response["ResponseMetadata"]["HTTPHeaders"]
            return answer.get("connection") == "close"

        wait_until(is_sent_away, "a write is refused, and its connection closed")
        cluster.client("two").put_object(Bucket="bucket", Key="key", Body=b"x")
        fill_nearly("two")
        fill_nearly("three")
        wait_until(lambda: all(map(is_ready, cluster.servers)), "all nodes are ready")


def _packed_bytes(server, state):
    sizes = re.findall(rf"rucket_storage_packed_{state}_bytes{{.*}} (.+)", server.metrics())
    return sum(map(float, sizes))


@pytest.mark.slow
def test_a_restart_lets_compaction_free_a_disk_that_another_program_has_filled(tmp_path):
    with _small_device(tmp_path / "device", 256, "ext4") as device:
        # With this ratio, records are copied only when the disk is almost full.
        storage = {"data_dir": str(device / "data"), "packed": {"compaction_dead_ratio_min": 1.0}}
        with RucketProcess(tmp_path / "server", {"storage": storage}) as server:
            client = connect(server.endpoint, ALICE)
            client.create_bucket(Bucket="bucket")
            keys = [f"k{number:05}" for number in range(200)]
            for key in keys:
                client.put_object(Bucket="bucket", Key=key, Body=key[1:].encode() * 100_000)
            server.stop()  # This closes all segments.
            server.start()
            for key in keys[::2]:
                client.delete_object(Bucket="bucket", Key=key)
            wait_until(
                lambda: 0 < _packed_bytes(server, "live") < 101 * 500_000,
                "the deleted objects are collected",
                timeout_s=150,
            )

            fill(device)
            wait_until(
                lambda: "compaction: no space left" in server.log_tail(),
                "compaction fails",
                timeout_s=90,
            )
            assert (device / "data" / "reserve").exists(), "the other program may still be writing"
            server.stop()
            server.start()

            wait_until(
                lambda: shutil.disk_usage(device).free > 40_000_000, "space is freed", timeout_s=90
            )
            _becomes_writable(client)
            _check_all(client, keys[1::2], 500_000)


def _client_of(server, service, access_key, secret_key):
    return boto3.client(
        service,
        "us-east-1",
        endpoint_url=server.endpoint,
        aws_access_key_id=access_key,
        aws_secret_access_key=secret_key,
        config=Config(retries={"total_max_attempts": 1}),
    )


def test_access_can_be_revoked_while_the_disk_is_full(tmp_path):
    statement = {"Effect": "Allow", "Action": "s3:*", "Resource": "*"}
    allow = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    deny = allow.replace("Allow", "Deny")
    with _small_device(tmp_path / "device", 32) as device, _server(tmp_path, device) as server:
        s3, iam = (
            _client_of(server, service, ALICE.access_key, ALICE.secret_key)
            for service in ("s3", "iam")
        )
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="key", ACL="public-read")
        iam.create_user(UserName="app")
        iam.put_user_policy(UserName="app", PolicyName="own", PolicyDocument=allow)
        key = iam.create_access_key(UserName="app")["AccessKey"]
        app = _client_of(server, "s3", key["AccessKeyId"], key["SecretAccessKey"])
        _fill(s3, 2_000_000)
        _fill(s3, 8000)
        app.head_object(Bucket="bucket", Key="key")

        s3.put_object_acl(Bucket="bucket", Key="key", ACL="private")
        s3.put_public_access_block(
            Bucket="bucket", PublicAccessBlockConfiguration={"IgnorePublicAcls": True}
        )
        iam.put_user_policy(UserName="app", PolicyName="own", PolicyDocument=deny)
        with pytest.raises(ClientError, match="AccessDenied"):
            app.get_object(Bucket="bucket", Key="key")
        iam.delete_user_policy(UserName="app", PolicyName="own")
        iam.update_access_key(UserName="app", AccessKeyId=key["AccessKeyId"], Status="Inactive")
        with pytest.raises(ClientError, match="InvalidAccessKeyId"):
            app.get_object(Bucket="bucket", Key="key")


@pytest.mark.slow
def test_the_write_health_check_fails_while_the_disk_is_full(tmp_path):
    with _small_device(tmp_path / "device", 64) as device, _server(tmp_path, device) as server:
        assert server._is_healthy("cluster")

        with (device / "ballast").open("wb") as ballast:
            os.posix_fallocate(ballast.fileno(), 0, shutil.disk_usage(device).free - (6 << 20))
        assert not server._is_healthy("cluster")
        assert server._is_healthy("cluster/read")
        assert server.is_ready()

        (device / "ballast").unlink()
        assert server._is_healthy("cluster")
