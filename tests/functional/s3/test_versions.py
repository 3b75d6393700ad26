"""Versions of objects, what is said of them, and how long they are locked."""

from datetime import UTC, datetime, timedelta
from email.utils import format_datetime

import pytest
from botocore.exceptions import ClientError


def code_of(caught):
    """The S3 error code of what a client raised."""
    return caught.value.response["Error"]["Code"]


@pytest.fixture
def versioned(s3, bucket):
    """A bucket with versions."""
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    return bucket


def put(s3, bucket, *bodies, key="key"):
    """Writes versions; returns their ids."""
    return [s3.put_object(Bucket=bucket, Key=key, Body=body)["VersionId"] for body in bodies]


def body(s3, bucket, key="key", **version):
    """The bytes of an object, or of a version of it."""
    return s3.get_object(Bucket=bucket, Key=key, **version)["Body"].read()


def test_every_version_stays_until_it_is_removed(s3, versioned):
    """A deletion hides the newest one behind a marker, and removing the marker brings it back."""
    first, second = put(s3, versioned, b"1", b"2")

    marker = s3.delete_object(Bucket=versioned, Key="key")

    assert marker["DeleteMarker"]
    with pytest.raises(ClientError) as caught:
        s3.get_object(Bucket=versioned, Key="key")
    assert code_of(caught) == "NoSuchKey"
    assert caught.value.response["ResponseMetadata"]["HTTPHeaders"]["x-amz-delete-marker"] == "true"
    assert body(s3, versioned, VersionId=first) == b"1"
    s3.delete_object(Bucket=versioned, Key="key", VersionId=marker["VersionId"])
    assert body(s3, versioned) == b"2"
    s3.delete_object(Bucket=versioned, Key="key", VersionId=second)
    assert body(s3, versioned) == b"1"


def test_what_was_there_before_is_the_null_version(s3, bucket):
    """It is replaced while versioning is suspended, and only then."""
    s3.put_object(Bucket=bucket, Key="key", Body=b"before")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    put(s3, bucket, b"1")
    assert body(s3, bucket, VersionId="null") == b"before"

    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Suspended"})
    assert "VersionId" not in s3.put_object(Bucket=bucket, Key="key", Body=b"after")

    assert body(s3, bucket, VersionId="null") == b"after"
    assert s3.head_object(Bucket=bucket, Key="key")["VersionId"] == "null"
    assert len(s3.list_object_versions(Bucket=bucket)["Versions"]) == 2


@pytest.mark.parametrize("page_size", [1, 2, 1000])
def test_versions_are_listed_newest_first(s3, versioned, page_size):
    """On pages of any size, with markers among them and folders rolled up."""
    newest_first = {key: put(s3, versioned, b"1", b"2", b"3", key=key)[::-1] for key in "ab"}
    newest_first["a"].insert(0, s3.delete_object(Bucket=versioned, Key="a")["VersionId"])
    put(s3, versioned, b"1", b"2", key="c/d")

    pages = s3.get_paginator("list_object_versions").paginate(
        Bucket=versioned, Delimiter="/", PaginationConfig={"PageSize": page_size}
    )
    found, prefixes = {"a": [], "b": []}, []
    for page in pages:
        listed = page.get("Versions", []) + page.get("DeleteMarkers", [])
        for entry in sorted(listed, key=lambda entry: not entry["IsLatest"]):
            assert entry["IsLatest"] == (not found[entry["Key"]])
            found[entry["Key"]].append(entry["VersionId"])
        prefixes += [prefix["Prefix"] for prefix in page.get("CommonPrefixes", [])]

    assert (found, prefixes) == (newest_first, ["c/"])


@pytest.mark.parametrize("status", ["Enabled", "Suspended"])
def test_a_bucket_is_emptied_page_by_page(s3, versioned, status):
    """As force_destroy and many scripts do it: what is on a page has gone when the next one is
    asked for, and an older version is current then.
    """
    put(s3, versioned, b"1", b"2", b"3", b"4", b"5", key="a")
    put(s3, versioned, b"1", key="b")
    s3.put_bucket_versioning(Bucket=versioned, VersioningConfiguration={"Status": status})
    s3.put_object(Bucket=versioned, Key="a", Body=b"6")

    pages = s3.get_paginator("list_object_versions").paginate(
        Bucket=versioned, PaginationConfig={"PageSize": 1 if status == "Suspended" else 3}
    )
    for page in pages:
        assert page["Versions"][0]["IsLatest"]
        for version in page["Versions"]:
            s3.delete_object(Bucket=versioned, Key=version["Key"], VersionId=version["VersionId"])

    assert "Versions" not in s3.list_object_versions(Bucket=versioned)


def test_many_objects_are_deleted_by_version(s3, versioned):
    """Each answer says what became of its object."""
    first, _ = put(s3, versioned, b"1", b"2")

    answer = s3.delete_objects(
        Bucket=versioned,
        Delete={"Objects": [{"Key": "key", "VersionId": first}, {"Key": "key"}]},
    )

    gone, hidden = answer["Deleted"]
    assert gone == {"Key": "key", "VersionId": first}
    assert hidden["DeleteMarker"]
    assert hidden["DeleteMarkerVersionId"]


def test_a_copy_says_which_version_it_is_of(s3, versioned):
    """And which one it is, also where versioning is suspended."""
    first, _ = put(s3, versioned, b"1", b"2")
    source = {"Bucket": versioned, "Key": "key", "VersionId": first}
    s3.put_bucket_versioning(Bucket=versioned, VersioningConfiguration={"Status": "Suspended"})

    copied = s3.copy_object(Bucket=versioned, Key="copy", CopySource=source)

    assert (copied["CopySourceVersionId"], copied["VersionId"]) == (first, "null")


def test_a_delete_marker_says_when_it_was_made(s3, versioned):
    """Though it can't be read."""
    marker = s3.delete_object(Bucket=versioned, Key="key")["VersionId"]
    listed = s3.list_object_versions(Bucket=versioned)["DeleteMarkers"][0]["LastModified"]

    with pytest.raises(ClientError) as caught:
        s3.head_object(Bucket=versioned, Key="key", VersionId=marker)

    answer = caught.value.response["ResponseMetadata"]
    assert answer["HTTPStatusCode"] == 405
    assert answer["HTTPHeaders"]["last-modified"] == format_datetime(
        listed.astimezone(UTC), usegmt=True
    )


@pytest.mark.parametrize("is_part", [False, True], ids=["object", "part"])
def test_a_delete_marker_is_no_source_of_a_copy(s3, versioned, is_part):
    """Named by its id it is a mistake in the request; without one, there is no object."""
    put(s3, versioned, b"x")
    marker = s3.delete_object(Bucket=versioned, Key="key")["VersionId"]
    target = {"Bucket": versioned, "Key": "copy"}
    copy = s3.copy_object
    if is_part:
        target |= {"UploadId": s3.create_multipart_upload(**target)["UploadId"], "PartNumber": 1}
        copy = s3.upload_part_copy

    with pytest.raises(ClientError) as by_id:
        copy(**target, CopySource=f"{versioned}/key?versionId={marker}")
    with pytest.raises(ClientError) as by_key:
        copy(**target, CopySource=f"{versioned}/key")

    assert (code_of(by_id), code_of(by_key)) == ("InvalidRequest", "NoSuchKey")


def test_tags_belong_to_a_version(s3, versioned):
    """They come with an object, are replaced and taken away; a copy has them."""
    first = s3.put_object(Bucket=versioned, Key="key", Body=b"", Tagging="a=1&b")["VersionId"]
    put(s3, versioned, b"")

    tags = s3.get_object_tagging(Bucket=versioned, Key="key", VersionId=first)["TagSet"]
    assert tags == [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": ""}]
    assert s3.get_object_tagging(Bucket=versioned, Key="key")["TagSet"] == []
    source = {"Bucket": versioned, "Key": "key", "VersionId": first}
    s3.copy_object(Bucket=versioned, Key="copy", CopySource=source)
    assert s3.get_object_tagging(Bucket=versioned, Key="copy")["TagSet"] == tags
    s3.delete_object_tagging(Bucket=versioned, Key="copy")
    assert s3.get_object_tagging(Bucket=versioned, Key="copy")["TagSet"] == []


def test_a_locked_version_can_not_be_removed(s3, new_bucket_name):
    """Unless its mode is governance, and who removes it means to."""
    bucket = new_bucket_name
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    days = {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}
    s3.put_object_lock_configuration(
        Bucket=bucket, ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": days}
    )
    (version,) = put(s3, bucket, b"locked")
    head = s3.head_object(Bucket=bucket, Key="key")
    tomorrow = datetime.now(UTC) + timedelta(days=1)  # noqa: TID251 - the server's clock is real
    assert head["ObjectLockMode"] == "GOVERNANCE"
    assert abs(head["ObjectLockRetainUntilDate"] - tomorrow) < timedelta(minutes=5)

    for hold in ("ON", "OFF"):
        s3.put_object_legal_hold(Bucket=bucket, Key="key", LegalHold={"Status": hold})
        with pytest.raises(ClientError) as caught:
            s3.delete_object(
                Bucket=bucket,
                Key="key",
                VersionId=version,
                BypassGovernanceRetention=hold == "ON",
            )
        assert code_of(caught) == "AccessDenied"
    s3.delete_object(Bucket=bucket, Key="key", VersionId=version, BypassGovernanceRetention=True)


def test_a_released_version_is_told_from_one_that_never_was_held(s3, new_bucket_name):
    """Tools compare what HEAD says with what they have set."""
    bucket = new_bucket_name
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    s3.put_object(Bucket=bucket, Key="never", Body=b"x")
    s3.put_object(Bucket=bucket, Key="released", Body=b"x")
    for hold in ("ON", "OFF"):
        s3.put_object_legal_hold(Bucket=bucket, Key="released", LegalHold={"Status": hold})
    s3.put_object(Bucket=bucket, Key="put so", Body=b"x", ObjectLockLegalHoldStatus="OFF")

    with pytest.raises(ClientError) as caught:
        s3.get_object_legal_hold(Bucket=bucket, Key="never")
    assert code_of(caught) == "NoSuchObjectLockConfiguration"
    assert "ObjectLockLegalHoldStatus" not in s3.head_object(Bucket=bucket, Key="never")
    for key in ("released", "put so"):
        assert s3.head_object(Bucket=bucket, Key=key)["ObjectLockLegalHoldStatus"] == "OFF"
        found = s3.get_object_legal_hold(Bucket=bucket, Key=key)
        assert found["LegalHold"] == {"Status": "OFF"}


def test_the_end_of_a_lock_is_said_to_the_millisecond(s3, new_bucket_name):
    """Whoever waits for it may remove the version then."""
    bucket = new_bucket_name
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    put(s3, bucket, b"locked")
    until = datetime(2038, 1, 19, 3, 14, 7, 987_000, tzinfo=UTC)

    s3.put_object_retention(
        Bucket=bucket, Key="key", Retention={"Mode": "GOVERNANCE", "RetainUntilDate": until}
    )

    answer = s3.get_object_retention(Bucket=bucket, Key="key")
    assert answer["Retention"]["RetainUntilDate"] == until


def test_attributes_say_what_an_object_is(s3, bucket):
    """Only those that are asked for."""
    s3.put_object(Bucket=bucket, Key="key", Body=b"12345")

    answer = s3.get_object_attributes(
        Bucket=bucket, Key="key", ObjectAttributes=["ObjectSize", "StorageClass"]
    )

    answer.pop("ResponseMetadata")
    answer.pop("LastModified")
    assert answer == {"ObjectSize": 5, "StorageClass": "STANDARD"}
