"""Garbage and slow readers, in a real server: nothing is removed under a reader, and nothing stays
for one that is gone.
"""

from __future__ import annotations

import hashlib
import os
import signal
import socket
import time
from typing import TYPE_CHECKING
from urllib.parse import urlsplit

import pytest

from tests.support.clients import s3_client
from tests.support.polling import wait_until
from tests.support.server import ALICE, RucketProcess

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from mypy_boto3_s3 import S3Client

WAIT_S = 30.0
GARBAGE_INTERVAL_S = 0.5
COLLECTED_WITHIN_S = 4.0  # several rounds of the collector, were nobody reading
PART_SIZE_BYTES = 12 * 1024 * 1024
PARTS = 3


class SlowReader:
    """A GET of which only the first bytes are taken, until `rest`."""

    def __init__(self, server: RucketProcess, s3: S3Client, key: str) -> None:
        url = urlsplit(
            s3.generate_presigned_url("get_object", Params={"Bucket": "bucket", "Key": key})
        )
        self._socket = socket.socket()
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 64 * 1024)
        self._socket.settimeout(WAIT_S)
        self._socket.connect(server.address)
        target = f"{url.path}?{url.query}"
        request = f"GET {target} HTTP/1.1\r\nhost: {url.netloc}\r\nconnection: close\r\n\r\n"
        self._socket.sendall(request.encode())
        self._taken = self._socket.recv(16 * 1024)
        assert self._taken.startswith(b"HTTP/1.1 200")

    def rest(self) -> bytes:
        """The whole body."""
        pieces = [self._taken]
        while piece := self._socket.recv(1 << 20):
            pieces.append(piece)
        return b"".join(pieces).partition(b"\r\n\r\n")[2]

    def close(self) -> None:
        self._socket.close()


@pytest.fixture
def server(tmp_path: Path) -> Iterator[RucketProcess]:
    """With one gateway."""
    server = RucketProcess(tmp_path, {"server": {"workers": 1}})
    server.timers = {"rucket.jobs.reclaiming.garbage.garbage_job.interval_s": GARBAGE_INTERVAL_S}
    with server:
        s3_client(server, ALICE).create_bucket(Bucket="bucket")
        yield server


def _put_parts(s3: S3Client, key: str) -> bytes:
    upload = s3.create_multipart_upload(Bucket="bucket", Key=key)["UploadId"]
    data = [
        hashlib.sha256(f"{key} {number}".encode()).digest() * (PART_SIZE_BYTES // 32)
        for number in range(PARTS)
    ]
    parts = [
        s3.upload_part(Bucket="bucket", Key=key, UploadId=upload, PartNumber=number, Body=part)
        for number, part in enumerate(data, start=1)
    ]
    s3.complete_multipart_upload(
        Bucket="bucket",
        Key=key,
        UploadId=upload,
        MultipartUpload={
            "Parts": [
                {"PartNumber": number, "ETag": part["ETag"]}
                for number, part in enumerate(parts, start=1)
            ]
        },
    )
    return b"".join(data)


def _blob_count(server: RucketProcess) -> int:
    return sum(1 for _ in (server.data_dir / "blobs/files").glob("*/*"))


def test_an_object_is_sent_whole_whatever_happens_to_it_meanwhile(server: RucketProcess) -> None:
    """One deleted, one overwritten, each in the middle of a slow read of its three parts; garbage
    that is older goes on being removed, and theirs goes when they are through.
    """
    s3 = s3_client(server, ALICE)
    s3.put_object(Bucket="bucket", Key="old", Body=bytes(100_000))
    deleted, overwritten = _put_parts(s3, "deleted"), _put_parts(s3, "overwritten")
    s3.delete_object(Bucket="bucket", Key="old")
    wait_until(lambda: _blob_count(server) == 2 * PARTS, timeout_s=WAIT_S)
    readers = [SlowReader(server, s3, "deleted"), SlowReader(server, s3, "overwritten")]

    s3.delete_object(Bucket="bucket", Key="deleted")
    s3.put_object(Bucket="bucket", Key="overwritten", Body=b"something else")
    for _ in range(round(COLLECTED_WITHIN_S / 0.1)):
        assert _blob_count(server) == 2 * PARTS
        time.sleep(0.1)
    bodies = [reader.rest() for reader in readers]
    for reader in readers:
        reader.close()

    assert bodies == [deleted, overwritten]
    wait_until(lambda: _blob_count(server) == 0, timeout_s=WAIT_S)


def test_a_reader_whose_process_was_killed_keeps_nothing(server: RucketProcess) -> None:
    """The kernel gives its lease up for it; so it does for a client that hangs up."""
    s3 = s3_client(server, ALICE)
    _put_parts(s3, "killed")
    _put_parts(s3, "hung up")
    readers = [SlowReader(server, s3, "killed"), SlowReader(server, s3, "hung up")]
    s3.delete_object(Bucket="bucket", Key="hung up")
    s3.delete_object(Bucket="bucket", Key="killed")

    readers[1].close()
    (gateway,) = server.pids("gateway")
    os.kill(gateway, signal.SIGKILL)

    wait_until(lambda: _blob_count(server) == 0, timeout_s=WAIT_S)
    readers[0].close()
    leases = server.data_dir / "run/leases"
    wait_until(lambda: len(list(leases.iterdir())) == 1, timeout_s=WAIT_S)
