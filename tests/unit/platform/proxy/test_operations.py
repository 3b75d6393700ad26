"""Tests the classification of requests."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from rucket_platform.proxy.operations import bucket_in_host, identify


@pytest.mark.parametrize(
    "case",
    [
        "ListBuckets GET /",
        "ListObjects GET /b/?prefix=acl",
        "ListObjectsV2 GET /b?list-type=2",
        "GetBucketLifecycleConfiguration GET /b?lifecycle",
        "GetObject GET /b//?x-id=GetObject&partNumber=1",
        "CopyObject PUT /b/k x-amz-copy-source",
        "UploadPart PUT /b/k?partNumber=1&uploadId=u",
        "UploadPartCopy PUT /b/k?partNumber=1&uploadId=u x-amz-copy-source",
        "CreateMultipartUpload POST /b/k?uploads=",
        "CompleteMultipartUpload POST /b/k?uploadId=u",
        "DeleteObjects POST /b?delete",
        "PostObject POST /b",
        "Unknown POST /",
        "Unknown GET /minio/health/ready",
    ],
)
def test_operations_are_identified(case):
    operation, method, target, *headers = case.split()

    assert identify(method, target, dict.fromkeys(headers), "").operation == operation


@pytest.mark.parametrize(
    ("host", "bucket", "key"),
    [
        ("127.0.0.1:9900", "a", "b+ c"),
        ("s3.localhost:9900", "a", "b+ c"),
        ("my.photos.S3.localhost:9900", "my.photos", "a/b+ c"),
    ],
)
def test_the_bucket_comes_from_the_host_or_the_path(host, bucket, key):
    call = identify("GET", "/a/b+%20c", {}, bucket_in_host(host, ["localhost", "s3.localhost"]))

    assert (call.bucket, call.key) == (bucket, key)


@given(st.text("/?&=%;afF0\udc80"))
def test_any_target_gives_a_key_that_can_be_encoded(suffix):
    assert identify("GET", "/b/k" + suffix, {}, "").key.encode().startswith(b"k")
