"""Tests each fault between boto3 and a real server, through the plugin's fixtures."""

import hashlib
import time

import httpx
import pytest
from botocore import exceptions

from tests.support.clients import code_of
from tests.support.polling import wait_until

NO_RETRIES = {"total_max_attempts": 1}


@pytest.fixture
def s3(rucket_bucket):
    return rucket_bucket.new_client(retries=NO_RETRIES)


@pytest.fixture
def item(rucket_bucket, s3):
    """The bucket and key of an object with the content `original`."""
    location = {"Bucket": rucket_bucket.name, "Key": "a//../é +%?#&"}
    s3.put_object(**location, Body=b"original", Metadata={"color": "red"})
    return location


def read(s3, item, **options):
    return s3.get_object(**item, **options)["Body"].read()


def test_an_error_replaces_the_request(rucket_faults, s3, item):
    rucket_faults.error("SlowDown", key="a/*é*", count=1)

    assert code_of(s3.put_object, **item, Body=bytes(3_000_000)) == "SlowDown"
    assert read(s3, item) == b"original"
    assert [request.status for request in rucket_faults.requests("PutObject")] == [200, 503]


def test_a_delay_combines_with_another_fault(rucket_faults, s3, item):
    rucket_faults.error("Custom", 418)
    rucket_faults.delay(0.2)
    started_s = time.perf_counter()

    assert code_of(s3.get_object, **item) == "Custom"
    assert time.perf_counter() - started_s > 0.19


def test_a_hang_lasts_until_the_client_gives_up(rucket_faults, rucket_bucket, s3, item):
    rule = rucket_faults.hang(operation="DeleteObject")

    with pytest.raises(exceptions.ReadTimeoutError):
        rucket_bucket.new_client(retries=NO_RETRIES, read_timeout=0.5).delete_object(**item)
    wait_until(lambda: rule.fired and rucket_faults.requests()[-1].duration_ms, "the hang ends")
    assert read(s3, item) == b"original"


def test_downloads_are_damaged(rucket_faults, s3, item):
    rucket_faults.truncate(count=1)
    rucket_faults.corrupt()

    with pytest.raises(exceptions.ResponseStreamingError, match="4 bytes read"):
        read(s3, item)
    with pytest.raises(exceptions.FlexibleChecksumError):
        read(s3, item)
    assert read(s3, item, Range="bytes=0-3") == b"orhg"


def test_uploads_are_damaged(rucket_faults, s3, item):
    rucket_faults.truncate(operation="PutObject", count=1)
    rucket_faults.corrupt(operation="PutObject")

    with pytest.raises(exceptions.ConnectionClosedError):
        s3.put_object(**item, Body=b"changed")
    assert code_of(s3.put_object, **item, Body=b"changed") == "XAmzContentSHA256Mismatch"
    assert read(s3, item) == b"original"


def test_dropped_writes_look_successful(rucket_faults, s3, item):
    rucket_faults.drop_write()
    keys = [{"Key": item["Key"]}]

    assert s3.put_object(**item, Body=b"new")["ETag"] == f'"{hashlib.md5(b"new").hexdigest()}"'
    assert s3.copy_object(**item, CopySource=item)["CopyObjectResult"]["ETag"]
    assert s3.complete_multipart_upload(**item, UploadId="1")["Key"] == item["Key"]
    assert s3.delete_objects(Bucket=item["Bucket"], Delete={"Objects": keys})["Deleted"] == keys
    assert code_of(s3.delete_object, **item) == "ok"
    assert read(s3, item) == b"original"


def test_stale_reads_lag_one_write_behind(rucket_faults, s3, item):
    rule = rucket_faults.stale_read()
    assert (read(s3, item), rule.fired) == (b"original", 0)

    etag = s3.put_object(**item, Body=b"second")["ETag"]
    head = s3.head_object(**item)
    assert (head["ContentLength"], head["Metadata"]) == (8, {"color": "red"})
    assert read(s3, item) == b"original"
    assert read(s3, item, Range="bytes=-3") == b"nal"
    assert code_of(s3.get_object, **item, IfMatch=etag) == "PreconditionFailed"
    assert code_of(s3.get_object, **item, IfNoneMatch=head["ETag"]) == "304"
    s3.delete_object(**item)
    assert read(s3, item) == b"second"
    s3.put_object(**item, Body=b"third")
    assert code_of(s3.get_object, **item) == "NoSuchKey"


def test_a_stale_read_needs_permission(rucket_faults, rucket_server, rucket_bucket, s3):
    item = {"Bucket": rucket_bucket.name, "Key": "key"}
    rucket_faults.stale_read()
    for body in (b"first", b"second"):
        rucket_server.client.put_object(**item, Body=body)
        assert read(s3, item) == b"first"

    url = f"{rucket_faults.endpoint}/{rucket_bucket.name}/key"
    assert httpx.get(url, trust_env=False).status_code == 403


def test_a_copy_fails_inside_a_200_response(rucket_faults, s3, item):
    rucket_faults.error_in_200()
    copy = {**item, "Key": "copy"}

    assert code_of(s3.copy_object, **copy, CopySource=item) == "InternalError"
    assert rucket_faults.requests("CopyObject")[0].status == 200
    assert code_of(s3.get_object, **copy) == "NoSuchKey"


def test_only_a_successful_write_loses_its_response(rucket_faults, s3, item):
    rucket_faults.lose_response(count=1)

    assert code_of(s3.put_object, **item, Body=b"new", IfNoneMatch="*") == "PreconditionFailed"
    with pytest.raises(exceptions.ConnectionClosedError):
        s3.put_object(**item, Body=b"new")
    record = str(rucket_faults.requests()[-1])
    assert record.endswith("no response (lose_response, the store returned 200)")
    assert read(s3, item) == b"new"
