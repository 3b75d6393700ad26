"""Objects get other names, by one command and without a copy."""

from datetime import UTC, datetime

import pytest
from botocore.exceptions import ClientError


def rename(s3, bucket, source, key, **conditions):
    s3.rename_object(Bucket=bucket, Key=key, RenameSource=f"{bucket}/{source}", **conditions)


def test_a_renamed_object_is_the_same(s3, bucket):
    """With its metadata, tags and date; the old name is free."""
    s3.put_object(Bucket=bucket, Key="old", Body=b"x" * 20_000, Metadata={"a": "b"}, Tagging="c=d")
    before = s3.head_object(Bucket=bucket, Key="old")

    rename(s3, bucket, "old", "new/\u00fc name")

    got = s3.get_object(Bucket=bucket, Key="new/\u00fc name")
    assert got["Body"].read() == b"x" * 20_000
    for name in ("LastModified", "ETag", "Metadata", "ContentType", "TagCount"):
        assert got[name] == before[name]
    listed = s3.list_objects_v2(Bucket=bucket)["Contents"]
    assert [entry["Key"] for entry in listed] == ["new/\u00fc name"]
    with pytest.raises(ClientError, match="NoSuchKey"):
        rename(s3, bucket, "old", "again")


def test_a_renaming_replaces_unless_a_condition_says_otherwise(s3, bucket):
    """About the object that has the name, or about the one that shall have it."""
    for key in ("a", "b"):
        s3.put_object(Bucket=bucket, Key=key, Body=key.encode())
    etags = {key: s3.head_object(Bucket=bucket, Key=key)["ETag"] for key in ("a", "b")}
    for condition in (
        {"DestinationIfNoneMatch": "*"},
        {"DestinationIfMatch": etags["a"]},
        {"SourceIfMatch": etags["b"]},
        {"SourceIfNoneMatch": etags["a"]},
        {"DestinationIfUnmodifiedSince": datetime(2020, 1, 1, tzinfo=UTC)},
    ):
        with pytest.raises(ClientError, match="PreconditionFailed"):
            rename(s3, bucket, "a", "b", **condition)

    rename(s3, bucket, "a", "b", DestinationIfMatch=etags["b"], SourceIfMatch=etags["a"])

    assert s3.get_object(Bucket=bucket, Key="b")["Body"].read() == b"a"


def test_a_repeated_request_is_carried_out_once(s3, bucket):
    """A client whose answer was lost sends it again, with the same token."""
    s3.put_object(Bucket=bucket, Key="old", Body=b"x")
    rename(s3, bucket, "old", "new", ClientToken="token")

    rename(s3, bucket, "old", "new", ClientToken="token")
    with pytest.raises(ClientError, match="NoSuchKey"):
        rename(s3, bucket, "old", "new", ClientToken="another")


def test_what_cannot_be_renamed(s3, stranger_s3, bucket):
    """Somebody else's object, one of another bucket, and one with versions."""
    s3.put_object(Bucket=bucket, Key="old", Body=b"x")
    with pytest.raises(ClientError, match="AccessDenied"):
        rename(stranger_s3, bucket, "old", "new")
    with pytest.raises(ClientError, match="InvalidArgument"):
        s3.rename_object(Bucket=bucket, Key="new", RenameSource="another/old")
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    with pytest.raises(ClientError, match="InvalidBucketState"):
        rename(s3, bucket, "old", "new")


@pytest.mark.parametrize(
    ("new_key", "condition", "header"),
    [
        ("b", {"DestinationIfMatch": '"other"'}, "If-Match"),
        ("b", {"DestinationIfNoneMatch": "*"}, "If-None-Match"),
        ("b", {"DestinationIfUnmodifiedSince": "2020-01-01"}, "If-Unmodified-Since"),
        ("missing", {"DestinationIfMatch": "*"}, "If-Match"),
        ("missing", {"DestinationIfModifiedSince": "2020-01-01"}, "If-Modified-Since"),
        ("b", {"SourceIfNoneMatch": "*"}, "x-amz-rename-source-If-None-Match"),
    ],
)
def test_a_refused_rename_names_the_failed_condition(s3, bucket, new_key, condition, header):
    for key in ("a", "b"):
        s3.put_object(Bucket=bucket, Key=key, Body=b"x")

    with pytest.raises(ClientError, match="PreconditionFailed") as refused:
        rename(s3, bucket, "a", new_key, **condition)

    assert refused.value.response["Error"]["Condition"] == header
