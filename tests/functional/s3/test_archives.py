"""Archived objects: read only once they are restored. By a server with a device for them."""

import time

import pytest
from botocore.exceptions import ClientError

from tests.support.clients import s3_client
from tests.support.server import ALICE, BOB, RucketProcess
from tests.support.target import Target

LARGE = b"x" * 2_000_000
DAYS = {"Days": 2, "GlacierJobParameters": {"Tier": "Standard"}}


@pytest.fixture(scope="module")
def archive_s3(tmp_path_factory):
    """A client of a server whose restores take a while."""
    path = tmp_path_factory.mktemp("server")
    devices = [
        {"path": str(path / "fast")},
        {"path": str(path / "archive"), "storage_classes": ["GLACIER"]},
    ]
    storage = {
        "devices": devices,
        "archive": {"restore_s": 2},
        "lifecycle": {"day_s": 1, "interval_s": 0.2},
    }
    with RucketProcess(path, {"storage": storage}) as server:
        client = s3_client(Target(server.endpoint, "us-east-1", ALICE, BOB), ALICE)
        client.create_bucket(Bucket="bucket")
        yield client


def code_of(call, **arguments):
    """The code of the error that a call ends with."""
    with pytest.raises(ClientError) as caught:
        call(**arguments)
    return caught.value.response["Error"]["Code"]


@pytest.mark.parametrize("body", [b"small", LARGE], ids=["small", "large"])
def test_an_archived_object_is_read_once_it_is_restored(archive_s3, body):
    """Until then there is all but its bytes; the restore is over some midnight."""
    s3, name = archive_s3, {"Bucket": "bucket", "Key": f"key-{len(body)}"}
    source, copy = dict(name), {"Bucket": "bucket", "Key": "copy"}
    s3.put_object(**name, Body=body, StorageClass="GLACIER")
    assert s3.head_object(**name)["StorageClass"] == "GLACIER"
    assert "Restore" not in s3.head_object(**name)
    assert code_of(s3.get_object, **name) == "InvalidObjectState"
    assert code_of(s3.copy_object, **copy, CopySource=source) == "InvalidObjectState"

    answer = s3.restore_object(**name, RestoreRequest=DAYS)

    assert answer["ResponseMetadata"]["HTTPStatusCode"] == 202
    assert s3.head_object(**name)["Restore"] == 'ongoing-request="true"'
    assert code_of(s3.get_object, **name) == "InvalidObjectState"
    assert code_of(s3.restore_object, **name, RestoreRequest=DAYS) == "RestoreAlreadyInProgress"
    for _ in range(300):
        if "expiry-date" in s3.head_object(**name)["Restore"]:
            break
        time.sleep(0.1)
    asked = {"Bucket": "bucket", "OptionalObjectAttributes": ["RestoreStatus"]}
    for listing, entries in (
        (s3.list_objects, "Contents"),
        (s3.list_objects_v2, "Contents"),
        (s3.list_object_versions, "Versions"),
    ):
        (listed,) = [each for each in listing(**asked)[entries] if each["Key"] == name["Key"]]
        assert not listed["RestoreStatus"]["IsRestoreInProgress"]
        assert listed["RestoreStatus"]["RestoreExpiryDate"].hour == 0
        assert "RestoreStatus" not in str(listing(Bucket="bucket")[entries])
    got = s3.get_object(**name)
    assert got["Body"].read() == body
    assert got["Restore"].startswith('ongoing-request="false", expiry-date="')
    assert got["Restore"].endswith(' 00:00:00 GMT"')
    again = s3.restore_object(**name, RestoreRequest=DAYS)
    assert again["ResponseMetadata"]["HTTPStatusCode"] == 200
    s3.copy_object(**copy, CopySource=source)
    assert s3.get_object(**copy)["Body"].read() == body
    assert code_of(s3.restore_object, **copy, RestoreRequest=DAYS) == "InvalidObjectState"


def test_rules_archive_objects(archive_s3):
    """With their bytes; afterwards they are restored like others."""
    s3, name = archive_s3, {"Bucket": "aging", "Key": "key"}
    s3.create_bucket(Bucket="aging")
    s3.put_object(**name, Body=LARGE)
    transition = {"Days": 1, "StorageClass": "GLACIER"}
    rule = {"Status": "Enabled", "Filter": {}, "Transitions": [transition]}
    s3.put_bucket_lifecycle_configuration(Bucket="aging", LifecycleConfiguration={"Rules": [rule]})
    for _ in range(300):
        if s3.head_object(**name).get("StorageClass") == "GLACIER":
            break
        time.sleep(0.1)
    assert code_of(s3.get_object, **name) == "InvalidObjectState"

    s3.restore_object(**name, RestoreRequest=DAYS)

    for _ in range(300):
        if "expiry-date" in s3.head_object(**name)["Restore"]:
            break
        time.sleep(0.1)
    assert s3.get_object(**name)["Body"].read() == LARGE


def test_a_restore_request_says_for_how_long(archive_s3):
    """And asks nothing of the bytes."""
    s3, name = archive_s3, {"Bucket": "bucket", "Key": "asked"}
    s3.put_object(**name, Body=b"x", StorageClass="GLACIER")
    for request, code in (
        ({"Days": 0}, "InvalidArgument"),
        ({}, "MalformedXML"),
        ({"Days": 1, "Tier": "Soon"}, "MalformedXML"),
        ({"Type": "SELECT"}, "NotImplemented"),
    ):
        assert code_of(s3.restore_object, **name, RestoreRequest=request) == code


def test_there_are_archives_only_where_a_device_is_one(archive_s3, s3, bucket):
    """Neither uploads nor lifecycle rules get what isn't there."""
    assert (
        code_of(archive_s3.put_object, Bucket="bucket", Key="k", StorageClass="DEEP_ARCHIVE")
        == "InvalidStorageClass"
    )
    assert (
        code_of(s3.put_object, Bucket=bucket, Key="k", StorageClass="GLACIER")
        == "InvalidStorageClass"
    )
    transition = {"Days": 1, "StorageClass": "GLACIER"}
    rule = {"Status": "Enabled", "Filter": {}, "Transitions": [transition]}
    rules = {"LifecycleConfiguration": {"Rules": [rule]}}
    assert code_of(s3.put_bucket_lifecycle_configuration, Bucket=bucket, **rules) == "MalformedXML"
    archive_s3.put_bucket_lifecycle_configuration(Bucket="bucket", **rules)
