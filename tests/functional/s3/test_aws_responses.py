"""Answers that clients compare with those of AWS, as recorded there."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import httpx
import pytest
from botocore.exceptions import ClientError

from tests.functional.bodies import content

if TYPE_CHECKING:
    from collections.abc import Callable

    from mypy_boto3_s3 import S3Client

    from tests.support.raw_http import RawClient
    from tests.support.target import Target


def refusal(ask: Callable[..., Any], **arguments: Any) -> tuple[int, str]:
    """Status and code that a request is refused with."""
    with pytest.raises(ClientError) as caught:
        ask(**arguments)
    answer = caught.value.response
    return answer["ResponseMetadata"]["HTTPStatusCode"], answer["Error"]["Code"]


def test_attributes_have_the_digest_of_a_composite_checksum(s3: S3Client, bucket: str) -> None:
    """Of how many parts it is made is said apart; HEAD has both in one."""
    place: Any = {"Bucket": bucket, "Key": "key"}
    upload = s3.create_multipart_upload(**place, ChecksumAlgorithm="SHA256")["UploadId"]
    part = s3.upload_part(
        **place, UploadId=upload, PartNumber=1, Body=b"x", ChecksumAlgorithm="SHA256"
    )
    named: Any = {name: part[name] for name in ("ETag", "ChecksumSHA256")}  # type: ignore[literal-required]
    s3.complete_multipart_upload(
        **place, UploadId=upload, MultipartUpload={"Parts": [{**named, "PartNumber": 1}]}
    )

    head = s3.head_object(**place, ChecksumMode="ENABLED")["ChecksumSHA256"]
    found = s3.get_object_attributes(**place, ObjectAttributes=["Checksum", "ObjectParts"])
    assert head == f"{found['Checksum']['ChecksumSHA256']}-1"
    assert found["ObjectParts"]["TotalPartsCount"] == 1


def test_who_lists_without_a_name_is_told_none(
    s3: S3Client, anonymous_s3: S3Client, bucket: str
) -> None:
    """Neither of owners of objects nor of those who upload."""
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    s3.put_object(Bucket=bucket, Key="key", Body=b"x")
    s3.create_multipart_upload(Bucket=bucket, Key="key")

    def shown(client: S3Client) -> list[bool]:
        listings: list[Any] = [
            client.list_objects(Bucket=bucket)["Contents"],
            client.list_objects_v2(Bucket=bucket, FetchOwner=True)["Contents"],
            client.list_object_versions(Bucket=bucket)["Versions"],
            client.list_multipart_uploads(Bucket=bucket)["Uploads"],
        ]
        return ["Owner" in listing[0] or "Initiator" in listing[0] for listing in listings]

    assert shown(s3) == [True] * 4
    assert shown(anonymous_s3) == [False] * 4


def test_the_owner_comes_first_in_acls(s3: S3Client, bucket: str) -> None:
    """Some clients look at no other grant."""
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    s3.put_object(Bucket=bucket, Key="key", ACL="public-read")
    for grants in (
        s3.get_bucket_acl(Bucket=bucket)["Grants"],
        s3.get_object_acl(Bucket=bucket, Key="key")["Grants"],
    ):
        assert [grant["Permission"] for grant in grants] == ["FULL_CONTROL", "READ"]


def test_tags_go_with_their_set(s3: S3Client, raw: RawClient, bucket: str) -> None:
    """A document without one has none."""
    tags: Any = {"TagSet": [{"Key": "a", "Value": "b"}]}
    s3.put_object(Bucket=bucket, Key="key")
    s3.put_bucket_tagging(Bucket=bucket, Tagging=tags)
    s3.put_object_tagging(Bucket=bucket, Key="key", Tagging=tags)
    assert raw.request("PUT", f"/{bucket}?tagging", {}, b"<Tagging/>").status == 204
    assert raw.request("PUT", f"/{bucket}/key?tagging", {}, b"<Tagging/>").status == 200
    assert refusal(s3.get_bucket_tagging, Bucket=bucket) == (404, "NoSuchTagSet")
    assert s3.get_object_tagging(Bucket=bucket, Key="key")["TagSet"] == []


def test_tags_that_no_query_says_are_no_argument(s3: S3Client, bucket: str) -> None:
    """A key twice, or commas between them."""
    for tags in ("a=1&a=2", "a=1,b=2"):
        arguments = {"Bucket": bucket, "Key": "key", "Tagging": tags}
        assert refusal(s3.put_object, **arguments) == (400, "InvalidArgument")


def test_a_copy_source_may_be_an_address(
    s3: S3Client, raw: RawClient, target: Target, bucket: str
) -> None:
    """As links name it."""
    s3.put_object(Bucket=bucket, Key="a b", Body=b"bytes")
    headers = {"x-amz-copy-source": f"{target.endpoint}/{bucket}/a%20b"}
    assert raw.request("PUT", f"/{bucket}/copy", headers).status == 200
    assert s3.get_object(Bucket=bucket, Key="copy")["Body"].read() == b"bytes"


def test_a_delete_marker_takes_no_tags(s3: S3Client, raw: RawClient, bucket: str) -> None:
    """The error says what was tried, and what is possible."""
    s3.put_bucket_versioning(Bucket=bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(Bucket=bucket, Key="key")
    marker = s3.delete_object(Bucket=bucket, Key="key")["VersionId"]
    place = {"Bucket": bucket, "Key": "key"}
    for ask, more in (
        (s3.get_object_tagging, {}),
        (s3.put_object_tagging, {"Tagging": {"TagSet": []}}),
        (s3.delete_object_tagging, {}),
        (s3.put_object_acl, {"ACL": "private"}),
    ):
        assert refusal(ask, **place, **more) == (405, "MethodNotAllowed")
    assert refusal(s3.get_object_acl, **place) == (404, "NoSuchKey")
    answer = raw.request("PUT", f"/{bucket}/key?tagging&versionId={marker}", {}, b"<Tagging/>")
    assert (answer.status, answer.headers["allow"]) == (405, "DELETE")
    assert answer.error.findtext("Method") == "PUT"


def test_a_range_of_everything_has_the_checksum(s3: S3Client, bucket: str) -> None:
    """It is that of the bytes that are sent."""
    s3.put_object(Bucket=bucket, Key="key", Body=content(10))
    whole = s3.get_object(Bucket=bucket, Key="key", Range="bytes=0-100", ChecksumMode="ENABLED")
    part = s3.get_object(Bucket=bucket, Key="key", Range="bytes=0-8", ChecksumMode="ENABLED")
    assert whole["ChecksumCRC32"]
    assert "ChecksumCRC32" not in part


def test_a_loop_that_forgets_its_token_ends(s3: S3Client, bucket: str) -> None:
    """With an empty one it would begin again for ever."""
    arguments = {"Bucket": bucket, "ContinuationToken": ""}
    assert refusal(s3.list_objects_v2, **arguments) == (400, "InvalidArgument")


def test_a_part_is_copied_from_within_its_source(s3: S3Client, bucket: str) -> None:
    """A range that ends beyond it is another mistake than one that begins there."""
    s3.put_object(Bucket=bucket, Key="source", Body=content(10))
    upload = s3.create_multipart_upload(Bucket=bucket, Key="key")["UploadId"]
    arguments = {"Bucket": bucket, "Key": "key", "UploadId": upload, "PartNumber": 1}
    arguments["CopySource"] = f"{bucket}/source"
    for wanted, code in (("bytes=0-10", "InvalidArgument"), ("bytes=10-11", "InvalidRequest")):
        found = refusal(s3.upload_part_copy, **arguments, CopySourceRange=wanted)
        assert found == (400, code)


def test_an_owner_is_expected_by_an_account(s3: S3Client, bucket: str) -> None:
    """What can't be one is a mistake, and no refusal."""
    for owner, expected in (
        ("abcd", (400, "InvalidBucketOwnerAWSAccountID")),
        ("999999999999", (403, "AccessDenied")),
    ):
        found = refusal(s3.get_bucket_acl, Bucket=bucket, ExpectedBucketOwner=owner)
        assert found == expected


def test_forms_and_browsers_are_refused_as_by_aws(target: Target, bucket: str) -> None:
    """By status, and by code."""
    address = f"{target.endpoint}/{bucket}"
    unsigned = httpx.post(address, data={"key": "a", "policy": "e30="}, files={"file": b"x"})
    assert (unsigned.status_code, "<Code>AccessDenied<" in unsigned.text) == (403, True)
    other = httpx.post(address, content=b"x", headers={"content-type": "text/plain"})
    assert (other.status_code, "<Code>PreconditionFailed<" in other.text) == (412, True)
    assert "<Code>BadRequest<" in httpx.options(address).text
    asked = {"origin": "http://a.example", "access-control-request-method": "PUT"}
    assert "<Code>AccessForbidden<" in httpx.options(address, headers=asked).text
