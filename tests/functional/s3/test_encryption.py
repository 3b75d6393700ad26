"""Encryption at rest, by a real server: what lies on its disk, and with which keys it starts."""

from __future__ import annotations

import json
import os
import signal
import threading
from functools import partial
from typing import TYPE_CHECKING

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.functional.bodies import MIB, content
from tests.support.clients import boto_client
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ALICE, RucketProcess, ServerProcessError
from tests.support.vault_server import TOKEN, vault_server

if TYPE_CHECKING:
    from pathlib import Path

    from mypy_boto3_s3 import S3Client
    from mypy_boto3_s3.type_defs import ServerSideEncryptionConfigurationTypeDef

    from tests.support.toml_text import Toml

MARKER = b"a text that must not lie on any disk"
ENCRYPTED_BY_DEFAULT: ServerSideEncryptionConfigurationTypeDef = {
    "Rules": [
        {
            "ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"},
            "BucketKeyEnabled": True,
        }
    ]
}
FIRST, SECOND = "1a" * 32, "2b" * 32
_CONFIG = Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1})
_WAIT_S = 90.0


def _server(directory: Path, **encryption: Toml) -> RucketProcess:
    configured: dict[str, Toml] = {"storage": {"encryption": encryption}}
    return RucketProcess(directory, configured)


def _client(server: RucketProcess) -> S3Client:
    return boto_client(server, "s3", ALICE, config=_CONFIG)


def _files_with(directory: Path, marker: bytes) -> list[str]:
    files = [path for path in directory.rglob("*") if path.is_file()]
    assert files
    try:
        return [path.name for path in files if marker in path.read_bytes()]
    except FileNotFoundError:  # a segment that a running server has compacted meanwhile
        return _files_with(directory, marker)


def _listed_keys(server: RucketProcess) -> list[str]:
    document = json.loads((server.data_dir / "keys" / "encryption.json").read_text())
    return [key["id"] for key in document["keys"]]


def _verified(server: RucketProcess) -> dict[str, dict[str, int]]:
    """What `rucket verify` finds, without a key; it finds no damage."""
    ran = run_rucket("verify", "-d", str(server.data_dir), "-f", "json")
    report = json.loads(ran.stdout)
    assert not report["problems"]
    figures: dict[str, dict[str, int]] = report["figures"]
    return figures


def _put_all_ways(s3: S3Client, bucket: str) -> dict[str, bytes]:
    """Inline, in a blob, in parts, copied; every body is full of the marker."""
    s3.create_bucket(Bucket=bucket)
    objects = {
        "inline": MARKER * 10,
        "blob": MARKER * 40_000,
        "empty": b"",
    }
    for key, body in objects.items():
        s3.put_object(Bucket=bucket, Key=key, Body=body)
    upload_id = s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]
    bodies = [(MARKER * 150_000)[: 5 * MIB], MARKER * 20]
    parts = [
        s3.upload_part(
            Bucket=bucket, Key="parts", UploadId=upload_id, PartNumber=number, Body=body
        )["ETag"]
        for number, body in enumerate(bodies, 1)
    ]
    listed = [{"PartNumber": number, "ETag": etag} for number, etag in enumerate(parts, 1)]
    s3.complete_multipart_upload(
        Bucket=bucket,
        Key="parts",
        UploadId=upload_id,
        MultipartUpload={"Parts": listed},  # type: ignore[typeddict-item]
    )
    s3.copy_object(Bucket=bucket, Key="copy", CopySource={"Bucket": bucket, "Key": "blob"})
    return {**objects, "parts": b"".join(bodies), "copy": objects["blob"]}


def _check(s3: S3Client, bucket: str, objects: dict[str, bytes]) -> None:
    for key, body in objects.items():
        answer = s3.get_object(Bucket=bucket, Key=key)
        assert answer["Body"].read() == body
        assert answer["ServerSideEncryption"] == "AES256"


def test_no_file_of_the_data_directory_holds_plaintext(tmp_path: Path) -> None:
    """Log, index and blobs; the same search finds what a server without encryption stores. Verify
    needs no key.
    """
    with _server(tmp_path / "plain") as plain:
        _put_all_ways(_client(plain), "bucket")
        assert len(_files_with(plain.data_dir, MARKER)) >= 3

    with _server(tmp_path / "encrypted", enabled=True, master_key=FIRST) as server:
        objects = _put_all_ways(_client(server), "bucket")
        _check(_client(server), "bucket", objects)
        assert _files_with(server.data_dir, MARKER) == []
        (key_id,) = _listed_keys(server)
    assert _files_with(server.data_dir, MARKER) == []
    assert _files_with(server.data_dir, bytes.fromhex(FIRST)) == []
    assert _verified(server)["encryption"] == {f"under_{key_id}": 5}
    assert FIRST not in server.log_tail(10_000)


def test_without_the_right_key_a_server_does_not_start(tmp_path: Path) -> None:
    """No key, another key; the message says which is missing. With it, all is there."""
    with _server(tmp_path, enabled=True, master_key=FIRST) as server:
        objects = _put_all_ways(_client(server), "bucket")
        (key_id,) = _listed_keys(server)
    wrong_ones: list[dict[str, Toml]] = [{}, {"enabled": True, "master_key": SECOND}]
    for wrong in wrong_ones:
        with pytest.raises(ServerProcessError):
            _server(tmp_path, **wrong).start()
        assert f"encrypted under master key {key_id}" in server.log_tail()

    with _server(tmp_path, master_key=FIRST) as again:
        _check(_client(again), "bucket", objects)


def test_a_request_may_ask_for_encryption(tmp_path: Path) -> None:
    """Where not every object is encrypted; without any key that is refused."""
    with _server(tmp_path / "without") as server:
        s3 = _client(server)
        s3.create_bucket(Bucket="bucket")
        with pytest.raises(ClientError, match="NotImplemented"):
            s3.put_object(Bucket="bucket", Key="k", Body=b"x", ServerSideEncryption="AES256")
    with _server(tmp_path / "with", master_key=FIRST) as server:
        s3 = _client(server)
        s3.create_bucket(Bucket="bucket")
        asked = s3.put_object(
            Bucket="bucket", Key="asked", Body=MARKER, ServerSideEncryption="AES256"
        )
        other = s3.put_object(Bucket="bucket", Key="other", Body=b"plain")
        assert asked["ServerSideEncryption"] == "AES256"
        assert "ServerSideEncryption" not in dict(other)
        assert s3.head_object(Bucket="bucket", Key="asked")["ContentLength"] == len(MARKER)
        assert _files_with(server.data_dir, MARKER) == []


def test_a_bucket_may_ask_for_encryption(tmp_path: Path) -> None:
    """For all that is written to it, and through a restart; a server without a key refuses."""
    with _server(tmp_path / "without") as server:
        s3 = _client(server)
        s3.create_bucket(Bucket="bucket")
        with pytest.raises(ClientError, match="NotImplemented"):
            _encrypt_by_default(s3, "bucket")
    with _server(tmp_path / "with", master_key=FIRST) as server:
        s3 = _client(server)
        s3.create_bucket(Bucket="bucket")
        _encrypt_by_default(s3, "bucket")
        objects = _put_all_ways(s3, "bucket")
        _check(s3, "bucket", objects)
    with server:
        s3 = _client(server)
        found = s3.get_bucket_encryption(Bucket="bucket")["ServerSideEncryptionConfiguration"]
        assert found == ENCRYPTED_BY_DEFAULT
        written = s3.put_object(Bucket="bucket", Key="after the restart", Body=MARKER)
        assert written["ServerSideEncryption"] == "AES256"
        assert _files_with(server.data_dir, MARKER) == []
        s3.delete_bucket_encryption(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="plain", Body=MARKER)
        assert _files_with(server.data_dir, MARKER)
        _check(s3, "bucket", objects)


def _encrypt_by_default(s3: S3Client, bucket: str) -> None:
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration=ENCRYPTED_BY_DEFAULT)


def test_keys_are_rotated_under_load_and_through_kills(tmp_path: Path) -> None:
    """By a key file with a new first line. Maintenance and node are killed meanwhile; every
    acknowledged object is there; at the end the previous key isn't needed any more.
    """
    key_file = tmp_path / "keys"
    key_file.touch(mode=0o600)
    key_file.write_text(FIRST)
    server = _server(tmp_path, enabled=True, key_file=str(key_file))
    with server:
        s3 = _client(server)
        objects = _put_all_ways(s3, "bucket")
        for number in range(300):
            key = f"small-{number:04}"
            objects[key] = content(100 + number)
            s3.put_object(Bucket="bucket", Key=key, Body=objects[key])
        (first_id,) = _listed_keys(server)
    key_file.write_text(f"{SECOND}\n{FIRST}\n")
    with server:
        written: dict[str, bytes] = {}
        stop = threading.Event()
        writer = threading.Thread(target=_write_until, args=(_client(server), written, stop))
        writer.start()
        for role in ("maintenance", "node", "maintenance"):
            os.kill(server.pids(role)[0], signal.SIGKILL)
            count = len(written)
            wait_until(partial(_has_grown, written, count + 5), timeout_s=_WAIT_S)
        wait_until(lambda: first_id not in _listed_keys(server), timeout_s=_WAIT_S)
        stop.set()
        writer.join()
        (second_id,) = _listed_keys(server)
        said = f"Master key {first_id} is no longer in use"
        wait_until(lambda: said in server.log_tail(100_000), timeout_s=_WAIT_S)
    key_file.write_text(SECOND)
    with server:
        _check(_client(server), "bucket", {**objects, **written})
    figures = _verified(server)["encryption"]
    assert figures == {f"under_{second_id}": len(objects) + len(written)}


def _has_grown(written: dict[str, bytes], count: int) -> bool:
    return len(written) > count


def _write_until(s3: S3Client, written: dict[str, bytes], stop: threading.Event) -> None:
    number = 0
    while not stop.is_set():
        number += 1
        key, body = f"written-{number:05}", content(200 + number % 20_000)
        try:
            s3.put_object(Bucket="bucket", Key=key, Body=body)
            s3.copy_object(
                Bucket="bucket", Key=f"a-{key}", CopySource={"Bucket": "bucket", "Key": "inline"}
            )
        except ClientError:
            continue
        written[key] = body
        written[f"a-{key}"] = MARKER * 10


@pytest.mark.slow
def test_vault_keeps_the_keys_of_objects(tmp_path: Path) -> None:
    """While it is sealed, what is under them waits; everything else goes on."""
    with vault_server("photos", "other") as vault:
        of_vault = {"url": vault.url, "keys": ["photos", "other"], "token": TOKEN}
        server = _server(tmp_path, vault=of_vault)
        with server:
            s3 = _client(server)
            s3.create_bucket(Bucket="bucket")
            s3.put_object(Bucket="bucket", Key="plain", Body=MARKER)
            made = s3.put_object(
                Bucket="bucket", Key="key", Body=MARKER, ServerSideEncryption="aws:kms"
            )
            assert made["SSEKMSKeyId"].endswith(":key/photos")
            with pytest.raises(ClientError, match=r"KMS\.NotFoundException"):
                s3.put_object(
                    Bucket="bucket",
                    Key="a",
                    ServerSideEncryption="aws:kms",
                    SSEKMSKeyId="none",
                )
        vault.rotate("photos")
        vault.is_sealed = True
        with server:
            s3 = _client(server)
            assert s3.get_object(Bucket="bucket", Key="plain")["Body"].read() == MARKER
            with pytest.raises(ClientError, match="ServiceUnavailable"):
                s3.get_object(Bucket="bucket", Key="key")
            vault.is_sealed = False
            assert s3.get_object(Bucket="bucket", Key="key")["Body"].read() == MARKER
    assert "unseal it" in server.log_path.read_text()
    assert TOKEN not in server.log_path.read_text()
