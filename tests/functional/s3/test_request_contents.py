"""What requests that write bytes have to bring, and mustn't."""

from __future__ import annotations

import base64
import hashlib
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError

from tests.functional.bodies import MIB, content

if TYPE_CHECKING:
    from collections.abc import Callable

    from mypy_boto3_s3 import S3Client

    from tests.support.raw_http import RawClient

FRAMED = b"5\r\nhello\r\n0\r\n\r\n"


def refusal(ask: Callable[..., Any], **arguments: Any) -> str:
    """The code that a request is refused with."""
    with pytest.raises(ClientError) as caught:
        ask(**arguments)
    assert caught.value.response["ResponseMetadata"]["HTTPStatusCode"] == 400
    return caught.value.response["Error"]["Code"]


def test_framing_never_becomes_part_of_an_object(s3: S3Client, raw: RawClient, bucket: str) -> None:
    """Where a body says that it has one, and the signature that it hasn't."""
    upload = s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]
    for place in ("key", f"parts?partNumber=1&uploadId={upload}"):
        headers = {
            "content-encoding": "gzip, aws-chunked",
            "x-amz-decoded-content-length": "5",
            "x-amz-content-sha256": "UNSIGNED-PAYLOAD",
        }
        answer = raw.request("PUT", f"/{bucket}/{place}", headers, FRAMED)
        assert (answer.status, answer.code) == (400, "InvalidArgument")
        del headers["x-amz-content-sha256"]
        assert raw.request("PUT", f"/{bucket}/{place}", headers, FRAMED).status == 400
    assert "Contents" not in s3.list_objects_v2(Bucket=bucket)
    answer = raw.request("PUT", f"/{bucket}/key", {"content-encoding": "aws-chunked"}, b"plain")
    assert answer.status == 200


def test_a_copy_has_no_body(s3: S3Client, raw: RawClient, bucket: str) -> None:
    """Who sends one wants it written; an empty one is fine."""
    s3.put_object(Bucket=bucket, Key="source", Body=b"x")
    upload = s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]
    headers = {"x-amz-copy-source": f"/{bucket}/source"}
    for place in ("key", f"parts?partNumber=1&uploadId={upload}"):
        answer = raw.request("PUT", f"/{bucket}/{place}", headers, b"other bytes")
        assert (answer.status, answer.code) == (400, "InvalidRequest")
        assert raw.request("PUT", f"/{bucket}/{place}", headers).status == 200


def test_what_is_locked_needs_a_checksum(
    s3: S3Client, raw: RawClient, new_bucket_name: str
) -> None:
    """Nobody can replace it if it has arrived as something else."""
    bucket, body = new_bucket_name, b"bytes"
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    until = datetime.now(UTC) + timedelta(days=1)  # noqa: TID251 - the server's clock is real
    locked = {
        "x-amz-object-lock-mode": "GOVERNANCE",
        "x-amz-object-lock-retain-until-date": f"{until:%Y-%m-%dT%H:%M:%SZ}",
    }
    digest = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()

    def put(**headers: str) -> int:
        names = {name.replace("_", "-"): value for name, value in headers.items()}
        return raw.request("PUT", f"/{bucket}/key", names, body).status

    assert put() == 200
    assert put(**locked) == put(x_amz_object_lock_legal_hold="OFF") == 400
    assert put(**locked, content_md5=digest) == 200
    days = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    s3.put_object_lock_configuration(
        Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": days}
    )
    assert put() == 400
    assert put(content_md5=digest) == 200
    upload = s3.create_multipart_upload(Bucket=bucket, Key="parts")["UploadId"]
    part = f"/{bucket}/parts?partNumber=1&uploadId={upload}"
    assert raw.request("PUT", part, {}, body).status == 400
    assert raw.request("PUT", part, {"content-md5": digest}, body).status == 200


def test_parts_have_the_checksum_that_their_upload_wants(
    s3: Any, raw: RawClient, bucket: str
) -> None:
    """When they are sent, and again when it is completed."""
    upload = {"Bucket": bucket, "Key": "key"}
    made = s3.create_multipart_upload(**upload, ChecksumAlgorithm="SHA256")
    upload["UploadId"] = made["UploadId"]
    part = f"/{bucket}/key?partNumber=1&uploadId={upload['UploadId']}"
    assert raw.request("PUT", part, {}, b"x").code == "InvalidRequest"
    assert refusal(s3.upload_part, **upload, PartNumber=1, Body=b"x") == "InvalidRequest"
    sent = s3.upload_part(**upload, PartNumber=1, Body=b"x", ChecksumAlgorithm="SHA256")
    named = {"PartNumber": 1, "ETag": sent["ETag"]}

    def complete(**checksums: str) -> str:
        parts = {"Parts": [{**named, **checksums}]}
        return refusal(s3.complete_multipart_upload, **upload, MultipartUpload=parts)

    assert complete() == "InvalidRequest"
    assert complete(ChecksumCRC32="AAAAAA==") == "BadDigest"
    assert complete(ChecksumSHA256=base64.b64encode(bytes(32)).decode()) == "InvalidPart"
    right = {**named, "ChecksumSHA256": sent["ChecksumSHA256"]}
    done = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [right]})
    assert done["ChecksumSHA256"].endswith("-1")


def test_parts_of_an_upload_without_an_algorithm_have_no_checksum(s3: Any, bucket: str) -> None:
    """One that is named at the end would be compared with nothing, even a right one."""
    upload = {"Bucket": bucket, "Key": "key"}
    upload["UploadId"] = s3.create_multipart_upload(**upload)["UploadId"]
    body = content(MIB)
    sent = s3.upload_part(**upload, PartNumber=1, Body=body, ChecksumAlgorithm="SHA256")
    named = {"PartNumber": 1, "ETag": sent["ETag"]}
    for value in (sent["ChecksumSHA256"], base64.b64encode(bytes(32)).decode()):
        parts = {"Parts": [{**named, "ChecksumSHA256": value}]}
        code = refusal(s3.complete_multipart_upload, **upload, MultipartUpload=parts)
        assert code == "InvalidPart"
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [named]})
    assert s3.get_object(Bucket=bucket, Key="key")["Body"].read() == body
