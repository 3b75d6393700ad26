"""Removing a bucket with all that is in it, as the Pulumi provider does for `force_destroy`."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

import pytest
from botocore.exceptions import ClientError

from rucket_platform.clients.connection import Connection
from rucket_platform.clients.s3 import Buckets
from rucket_platform.errors import ResourceRefused

if TYPE_CHECKING:
    from collections.abc import Iterator

    from mypy_boto3_s3 import S3Client

    from tests.support.target import Target

KEYS = {
    "beyond-xml": ("x\x01y", "\x01", "\x0b/\x0c", "a\ufffe", "\uffff", "\x1f\x7f", "\x01/../y"),
    "line-ends": ("a\rb", "a\nb", "a\r\nb", "\r", "\n", "\t", " ", " a "),
    "paths": (".", "..", "./a", "a/../b", "a/.", "/", "//", "a//b", "/a/"),
    "encoded": ("%", "%2F", "a%00b", "+", "a+b", "?versionId=x", "#a", "&amp;<>\"'", "é😀"),
}


@pytest.fixture
def buckets(target: Target) -> Iterator[Buckets]:
    owner = target.owner
    connection = Connection(target.endpoint, target.region, owner.access_key, owner.secret_key)
    with Buckets(connection) as found:
        yield found


@pytest.mark.parametrize("keys", KEYS.values(), ids=KEYS)
def test_a_bucket_with_any_keys_can_be_destroyed(
    s3: S3Client, bucket: str, buckets: Buckets, keys: tuple[str, ...]
) -> None:
    """Objects and unfinished uploads; DeleteObjects alone can't name all of them."""
    for key in ("plain", *keys):
        s3.put_object(Bucket=bucket, Key=key, Body=b"1")
        with suppress(ClientError):  # boto3 can't read an answer that names a key beyond XML
            s3.create_multipart_upload(Bucket=bucket, Key=key)

    buckets.delete(bucket, force=True)

    assert not buckets.exists(bucket)


@pytest.mark.parametrize("keys", KEYS.values(), ids=KEYS)
def test_all_versions_of_all_keys_go(
    s3: S3Client, bucket: str, buckets: Buckets, keys: tuple[str, ...]
) -> None:
    """Noncurrent ones, delete markers, and those that governance mode protects."""
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    retention = {"Mode": "GOVERNANCE", "Days": 1}
    lock = {"ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": retention}}
    for key in ("plain", *keys):
        s3.put_object(Bucket=bucket, Key=key, Body=b"1")
    s3.put_object_lock_configuration(Bucket=bucket, ObjectLockConfiguration=lock)  # type: ignore[arg-type]
    for key in ("plain", *keys):
        s3.put_object(Bucket=bucket, Key=key, Body=b"2")
        s3.delete_object(Bucket=bucket, Key=key)

    buckets.delete(bucket, force=True)

    assert not buckets.exists(bucket)


@pytest.mark.parametrize("key", ["held", "held\x01"])
def test_what_nobody_may_delete_is_named(
    s3: S3Client, new_bucket_name: str, buckets: Buckets, key: str
) -> None:
    """A legal hold keeps the bucket; once it is lifted, the bucket goes."""
    bucket = new_bucket_name
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket=bucket, Key="free", Body=b"1")
    version = s3.put_object(Bucket=bucket, Key=key, Body=b"1", ObjectLockLegalHoldStatus="ON")[
        "VersionId"
    ]

    with pytest.raises(ResourceRefused) as refused:
        buckets.delete(bucket, force=True)
    s3.put_object_legal_hold(Bucket=bucket, Key=key, VersionId=version, LegalHold={"Status": "OFF"})
    buckets.delete(bucket, force=True)

    assert f"bucket {bucket}: cannot delete 1 version" in str(refused.value)
    assert repr(key) in str(refused.value)
    assert "legal hold" in str(refused.value)
    assert "Any other versions were deleted" in str(refused.value)
    assert not buckets.exists(bucket)
