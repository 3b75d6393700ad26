"""What users store, written by a released version and kept: every later one has to open it whole.

    python -m tests.golden.released_data COMMIT

fills a server, kills it, and puts its data directory and a backup of it into `released/COMMIT`, and
what clients saw. The server is the `rucket` of this environment: to have it be the released one,
put a checkout of that commit into `PYTHONPATH`. Once made, the files stay as they are.
"""

from __future__ import annotations

import hashlib
import json
import random
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from botocore.config import Config
from botocore.exceptions import ClientError

from tests.support.clients import boto_client
from tests.support.polling import wait_until
from tests.support.server import ALICE, Credentials, RucketProcess, rucket_command

if TYPE_CHECKING:
    from mypy_boto3_s3 import S3Client

    from tests.support.toml_text import Toml

RELEASED = Path(__file__).parent / "released"
CAROL = Credentials("carol", "CAROLACCESSKEY0001", "carol-secret-key-of-forty-characters-000")
"""Made by the admin API, so that her secret is sealed in the data directory."""

SETTINGS: dict[str, Toml] = {
    "storage": {
        "encryption": {"master_key": "7c" * 32},
        "wal": {"segment_size_bytes": 1 << 20, "checkpoint_log_bytes": 1 << 20},
        "packed": {"segment_size_bytes": 1 << 20},
    }
}
_BUCKETS = ("plain", "encrypted")
_OVERWRITES = 300


def client(server: RucketProcess, credentials: Credentials = ALICE) -> S3Client:
    """A client of a user."""
    return boto_client(
        server,
        "s3",
        credentials,
        config=Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}),
    )


def seen(s3: S3Client) -> dict[str, Any]:
    """All that a client can find out of its buckets."""
    found: dict[str, Any] = {}
    for bucket in (each["Name"] for each in s3.list_buckets()["Buckets"]):
        for item in s3.list_objects_v2(Bucket=bucket).get("Contents", []):
            got = s3.get_object(Bucket=bucket, Key=item["Key"], ChecksumMode="ENABLED")
            body = got.pop("Body").read()  # type: ignore[misc]
            described = {
                name: str(value) for name, value in got.items() if name != "ResponseMetadata"
            }
            found[f"{bucket}/{item['Key']}"] = {
                **described,
                "sha256": hashlib.sha256(body).hexdigest(),
                "listed class": item["StorageClass"],
            }
        for upload in s3.list_multipart_uploads(Bucket=bucket).get("Uploads", []):
            parts = s3.list_parts(Bucket=bucket, Key=upload["Key"], UploadId=upload["UploadId"])
            found[f"{bucket}, upload of {upload['Key']}"] = [
                [part["PartNumber"], part["Size"], part["ETag"]] for part in parts["Parts"]
            ]
        try:
            rules = s3.get_bucket_encryption(Bucket=bucket)["ServerSideEncryptionConfiguration"]
            found[f"{bucket}, encryption"] = rules["Rules"]
        except ClientError as error:
            found[f"{bucket}, encryption"] = error.response["Error"]["Code"]
    return found


def _body(size_bytes: int) -> bytes:
    """Bytes that compress well."""
    piece = random.Random(size_bytes).randbytes(251)
    return (piece * (size_bytes // len(piece) + 1))[:size_bytes]


def _fill(s3: S3Client, bucket: str) -> None:
    s3.create_bucket(Bucket=bucket)
    is_encrypted = bucket == "encrypted"
    if is_encrypted:
        rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}
        s3.put_bucket_encryption(
            Bucket=bucket,
            ServerSideEncryptionConfiguration={"Rules": [rule]},  # type: ignore[list-item]
        )
    sizes = (0, 1, 8192, 8193) if is_encrypted else (0, 1, 8192, 8193, 131_073, 1_500_000)
    for size_bytes in sizes:
        s3.put_object(
            Bucket=bucket,
            Key=f"{size_bytes} bytes",
            Body=_body(size_bytes),
            ContentType="image/png",
            CacheControl="max-age=60",
            Metadata={"place": "Porto"},
            ChecksumAlgorithm="SHA256",
            StorageClass="STANDARD_IA" if size_bytes == 1 else "STANDARD",
        )
    for key in ("ключ/日本 +%.txt", "a b/c//d/", "x" * 1024, "deleted"):
        s3.put_object(Bucket=bucket, Key=key, Body=_body(300))
    s3.delete_object(Bucket=bucket, Key="deleted")
    s3.copy_object(Bucket=bucket, Key="copy", CopySource=f"{bucket}/8193 bytes")
    for key in ("in parts", "unfinished"):
        upload_id = s3.create_multipart_upload(Bucket=bucket, Key=key)["UploadId"]
        sizes = (9000, 10) if is_encrypted or key == "unfinished" else (5 << 20, 10)
        if key == "in parts" and is_encrypted:
            sizes = (9000,)
        parts = [
            {
                "PartNumber": number,
                "ETag": s3.upload_part(
                    Bucket=bucket,
                    Key=key,
                    UploadId=upload_id,
                    PartNumber=number,
                    Body=_body(size_bytes),
                )["ETag"],
            }
            for number, size_bytes in enumerate(sizes, start=1)
        ]
        if key == "in parts":
            s3.complete_multipart_upload(
                Bucket=bucket,
                Key=key,
                UploadId=upload_id,
                MultipartUpload={"Parts": parts},  # type: ignore[typeddict-item]
            )


def write(target: Path) -> None:
    """Makes the files of the version whose `rucket` this environment has."""
    with tempfile.TemporaryDirectory() as scratch:
        directory = Path(scratch)
        with RucketProcess(directory, SETTINGS) as server:
            s3 = client(server)
            for bucket in _BUCKETS:
                _fill(s3, bucket)
            # So that the log is cut, and a packed blob is moved out of a segment full of dead ones.
            for number in range(_OVERWRITES):
                s3.put_object(Bucket="plain", Key="inline", Body=_body(8000 + number % 100))
                s3.put_object(Bucket="plain", Key="packed", Body=_body(16_000 + number % 100))
            wait_until(
                lambda: list(server.data_dir.glob("checkpoints/*.ckpt")), "checkpoints/*.ckpt"
            )
            wait_until(
                lambda: list(server.data_dir.glob("blobs/packed/moved/*")), "blobs/packed/moved/*"
            )
            create = ["admin", "user", "create", CAROL.user_name]
            create += ["--access-key-id", CAROL.access_key, "--secret-from-stdin"]
            create += ["-c", str(server.config_path)]
            backup = ["backup", "-c", str(server.config_path), str(directory / "backup")]
            subprocess.run(
                [*rucket_command(), *create], input=CAROL.secret_key, text=True, check=True
            )
            client(server, CAROL).create_bucket(Bucket="of-carol")
            subprocess.run([*rucket_command(), *backup], check=True)
            manifest = {ALICE.user_name: seen(s3), CAROL.user_name: seen(client(server, CAROL))}
            server.kill()
        target.mkdir(parents=True, exist_ok=True)
        text = json.dumps(manifest, indent=1, ensure_ascii=False, sort_keys=True)
        (target / "manifest.json").write_text(text + "\n")
        with tarfile.open(target / "data.tar.xz", "w:xz") as packed:
            for name in ("data", "backup"):
                packed.add(directory / name, name, filter=_without_sockets)


def _without_sockets(member: tarfile.TarInfo) -> tarfile.TarInfo | None:
    return None if member.name.startswith("data/run/") else member


def unpack(release: str, target: Path) -> dict[str, Any]:
    """Lays out `data` and `backup` below `target`; returns what clients saw, by user."""
    with tarfile.open(RELEASED / release / "data.tar.xz") as packed:
        # The default from Python 3.14 on; the oldest ones have no filters.
        packed.extraction_filter = getattr(tarfile, "data_filter", None)
        packed.extractall(target)
    manifest: dict[str, Any] = json.loads((RELEASED / release / "manifest.json").read_text())
    return manifest


if __name__ == "__main__":
    write(RELEASED / sys.argv[1])
