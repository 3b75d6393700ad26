"""Objects under keys of clients (SSE-C) and of a key service (SSE-KMS): what answers tell."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Any

import pytest
from botocore.exceptions import ClientError

from tests.functional.bodies import MIB, content

if TYPE_CHECKING:
    from collections.abc import Callable

    from mypy_boto3_s3 import S3Client

ENCRYPTION = {
    "master_key": "5e" * 32,
    "kms_keys": [f"photos:{'6f' * 32}", f"other:{'70' * 32}"],
    "customer_keys_without_tls": True,
}
pytestmark = pytest.mark.parametrize(
    "target", [pytest.param({"storage": {"encryption": ENCRYPTION}}, id="keys")], indirect=True
)

KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
SOURCE_KEY = {f"CopySource{name}": value for name, value in KEY.items()}
KMS = {"ServerSideEncryption": "aws:kms"}
ARN = "arn:aws:kms:eu-central-1:123456789012:key/photos"


def refusal(ask: Callable[..., Any], **arguments: Any) -> tuple[int, str]:
    """Status and code that a request is refused with."""
    with pytest.raises(ClientError) as caught:
        ask(**arguments)
    answer = caught.value.response
    return answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"]


@pytest.mark.parametrize("method", [KEY, KMS], ids=["SSE-C", "SSE-KMS"])
def test_entity_tags_tell_nothing_of_what_a_key_protects(
    s3: Any, bucket: str, method: dict[str, str]
) -> None:
    """Who may list would know by the MD5 which known file it is; the same goes for parts."""
    body = content(5 * MIB)
    digest = hashlib.md5(body, usedforsecurity=False).hexdigest()
    put = s3.put_object(Bucket=bucket, Key="at once", Body=body, **method)["ETag"]
    again = s3.put_object(Bucket=bucket, Key="again", Body=body, **method)["ETag"]
    upload = {"Bucket": bucket, "Key": "in parts"}
    upload["UploadId"] = s3.create_multipart_upload(**upload, **method)["UploadId"]
    key = {name: value for name, value in method.items() if "Customer" in name}
    parts = [
        {"PartNumber": n, "ETag": s3.upload_part(**upload, PartNumber=n, Body=body, **key)["ETag"]}
        for n in (1, 2)
    ]
    whole = s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})["ETag"]

    tags = [put, again, *(part["ETag"] for part in parts)]
    assert len(set(tags)) == 4
    assert all(len(tag) == len(f'"{digest}"') and digest not in tag for tag in tags)
    digests = bytes.fromhex(digest) * 2
    assert hashlib.md5(digests, usedforsecurity=False).hexdigest() not in whole
    listed = {each["Key"]: each["ETag"] for each in s3.list_objects_v2(Bucket=bucket)["Contents"]}
    assert listed == {"at once": put, "again": again, "in parts": whole}
    found = s3.get_object(Bucket=bucket, Key="in parts", IfMatch=whole, **key)
    assert found["Body"].read() == body * 2


def test_a_copy_has_the_entity_tag_of_its_own_encryption(s3: Any, bucket: str) -> None:
    """The MD5 of the bytes where the copy's key hides nothing, and only there."""
    body = b"some bytes"
    digest = f'"{hashlib.md5(body, usedforsecurity=False).hexdigest()}"'
    s3.put_object(Bucket=bucket, Key="kms", Body=body, **KMS)
    s3.put_object(Bucket=bucket, Key="customer", Body=body, **KEY)
    s3.put_object(Bucket=bucket, Key="plain", Body=body)

    def copy(source: str, **options: str) -> str:
        place = {"Bucket": bucket, "Key": source}
        answer = s3.copy_object(Bucket=bucket, Key="copy", CopySource=place, **options)
        return answer["CopyObjectResult"]["ETag"]

    own = {"ServerSideEncryption": "AES256"}
    assert copy("kms", **own) == copy("customer", **own, **SOURCE_KEY) == digest
    assert copy("customer", **SOURCE_KEY) == digest
    hidden = [copy("kms", **KMS), copy("plain", **KMS), copy("plain", **KEY)]
    assert digest not in hidden
    assert len(set(hidden)) == 3


def test_a_key_of_the_key_service_has_an_arn(s3: Any, bucket: str) -> None:
    """However it was named; an ARN comes back as it was sent, since tools compare it."""
    tags = {}
    for key_id in (None, "photos", ARN, "other"):
        named = {} if key_id is None else {"SSEKMSKeyId": key_id}
        put = s3.put_object(Bucket=bucket, Key="key", Body=b"x", **KMS, **named)
        head = s3.head_object(Bucket=bucket, Key="key")
        assert put["SSEKMSKeyId"] == head["SSEKMSKeyId"]
        tags[key_id] = head["SSEKMSKeyId"]
    assert tags[ARN] == ARN
    assert tags[None] == tags["photos"]
    assert tags["photos"].startswith("arn:aws:kms:us-east-1:")
    assert tags["photos"].replace(":key/photos", ":key/other") == tags["other"]


def test_a_bucket_key_is_inherited(s3: Any, bucket: str) -> None:
    """By requests that name the method and say nothing of it."""
    method = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": "other"}
    rule = {"ApplyServerSideEncryptionByDefault": method, "BucketKeyEnabled": True}
    s3.put_bucket_encryption(Bucket=bucket, ServerSideEncryptionConfiguration={"Rules": [rule]})
    put = s3.put_object(Bucket=bucket, Key="key", Body=b"x", **KMS)
    assert put["BucketKeyEnabled"]
    assert put["SSEKMSKeyId"].endswith(":key/photos")
    without = s3.put_object(Bucket=bucket, Key="key", Body=b"x", **KMS, BucketKeyEnabled=False)
    assert "BucketKeyEnabled" not in without


def test_who_reads_needs_the_key_of_the_object(s3: S3Client, bucket: str) -> None:
    """Another one is no permission; none at all is a mistake in the request."""
    place: Any = {"Bucket": bucket, "Key": "key"}
    other: Any = {**KEY, "SSECustomerKey": "o" * 32}
    s3.put_object(**place, Body=b"x", **KEY)  # type: ignore[arg-type]
    for ask in (s3.get_object, s3.head_object):
        assert refusal(ask, **place, **other)[0] == 403
        assert refusal(ask, **place)[0] == 400
    assert refusal(s3.get_object, **place, **other) == (403, "AccessDenied")
    wrong = {**KEY, "SSECustomerAlgorithm": "KMS"}
    assert refusal(s3.get_object, **place, **wrong) == (400, "InvalidEncryptionAlgorithmError")


def test_a_copy_needs_the_key_of_its_source(s3: S3Client, bucket: str) -> None:
    """In the headers about the source, even where the copy is under the same one."""
    s3.put_object(Bucket=bucket, Key="key", Body=b"x", **KEY)  # type: ignore[arg-type]
    copy: Any = {"Bucket": bucket, "Key": "copy", "CopySource": {"Bucket": bucket, "Key": "key"}}
    assert refusal(s3.copy_object, **copy, **KEY) == (400, "InvalidRequest")
    assert s3.copy_object(**copy, **KEY, **SOURCE_KEY)["CopyObjectResult"]["ETag"]


def test_an_object_leaves_its_key_by_a_copy_onto_itself(s3: S3Client, bucket: str) -> None:
    """Where the bucket has no key of its own, that changes the encryption."""
    place = {"Bucket": bucket, "Key": "key"}
    s3.put_object(**place, Body=b"bytes", **KMS)  # type: ignore[arg-type]
    s3.copy_object(**place, CopySource=place)  # type: ignore[arg-type]
    assert "SSEKMSKeyId" not in s3.head_object(**place)
    assert s3.get_object(**place)["Body"].read() == b"bytes"
    assert refusal(s3.copy_object, **place, CopySource=place) == (400, "InvalidRequest")
