"""Attributes of new objects, the switch for bucket tags, namespaces and annotations."""

import json
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from boto3.s3.transfer import TransferConfig

from tests.support.clients import boto_client, code_of

_TAGS = {"TagSet": [{"Key": "team", "Value": "red"}]}
_TAG_FORM = "<Tagging><TagSet><Tag><Key>approved</Key><Value>yes</Value></Tag></TagSet></Tagging>"


def _allow(s3, bucket, *actions, **more):
    statement = {"Effect": "Allow", "Principal": "*", "Resource": f"arn:aws:s3:::{bucket}/*"}
    statement |= {"Action": [f"s3:{each}" for each in actions], **more}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [statement]}))


def _write_in_every_way(client, bucket, parameter, value, field, text):
    """Returns whether each way of writing an object with an attribute was allowed."""
    new, source = {"Bucket": bucket, "Key": "new", parameter: value}, f"{bucket}/source"
    form = client.generate_presigned_post(bucket, "new", {field: text}, [{field: text}])
    posted = httpx.post(form["url"], data=form["fields"], files={"file": b""}, trust_env=False)
    codes = [
        code_of(client.put_object, **new),
        code_of(client.create_multipart_upload, **new),
        code_of(client.copy_object, **new, CopySource=source, TaggingDirective="REPLACE"),
        "ok" if posted.is_success else "AccessDenied",
    ]
    return set(codes)


@pytest.mark.parametrize(
    ("action", "attribute"),
    [
        ("PutObjectTagging", ("Tagging", "approved=yes", "tagging", _TAG_FORM)),
        ("PutObjectAcl", ("ACL", "public-read", "acl", "public-read")),
    ],
)
def test_a_writer_needs_the_action_for_each_attribute(s3, stranger_s3, bucket, action, attribute):
    s3.put_object(Bucket=bucket, Key="source")

    _allow(s3, bucket, "GetObject", "PutObject")
    assert _write_in_every_way(stranger_s3, bucket, *attribute) == {"AccessDenied"}
    _allow(s3, bucket, "GetObject", "PutObject", action)
    assert _write_in_every_way(stranger_s3, bucket, *attribute) == {"ok"}
    _allow(s3, bucket, "GetObject")
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read-write")
    assert _write_in_every_way(stranger_s3, bucket, *attribute) == {"ok"}


def test_a_writer_may_grant_access_only_to_the_buckets_owner(s3, stranger_s3, bucket):
    _allow(s3, bucket, "PutObject")
    owner = f"id={s3.get_bucket_acl(Bucket=bucket)['Owner']['ID']}"
    everyone = "uri=http://acs.amazonaws.com/groups/global/AllUsers"

    codes = [
        code_of(stranger_s3.put_object, Bucket=bucket, Key="new", GrantRead=each)
        for each in (owner, f"{owner}, {everyone}")
    ]

    assert codes == ["ok", "AccessDenied"]


def test_policies_see_a_buckets_tags_unless_the_switch_is_off(s3, stranger_s3, bucket):
    s3.put_object(Bucket=bucket, Key="key")
    s3.put_bucket_tagging(Bucket=bucket, Tagging=_TAGS)
    _allow(s3, bucket, "GetObject", Condition={"StringEquals": {"aws:ResourceTag/team": "red"}})

    def state():
        status = s3.get_bucket_abac(Bucket=bucket)["AbacStatus"]["Status"]
        retagged = code_of(s3.put_bucket_tagging, Bucket=bucket, Tagging=_TAGS)
        return status, retagged, code_of(stranger_s3.get_object, Bucket=bucket, Key="key")

    assert state() == ("Enabled", "ok", "ok")
    s3.put_bucket_abac(Bucket=bucket, AbacStatus={"Status": "Disabled"})
    assert state() == ("Disabled", "ok", "AccessDenied")
    s3.delete_bucket_tagging(Bucket=bucket)
    assert code_of(s3.get_bucket_tagging, Bucket=bucket) == "NoSuchTagSet"
    assert state() == ("Disabled", "ok", "AccessDenied")
    s3.put_bucket_abac(Bucket=bucket, AbacStatus={"Status": "Enabled"})
    assert state() == ("Enabled", "BadRequest", "ok")


def test_concurrent_changes_of_the_tags_and_the_switch_are_both_kept(s3, bucket):
    with ThreadPoolExecutor(2) as pool:
        for number in range(10):
            name = f"{bucket}-{number}"
            s3.create_bucket(Bucket=name)
            tagged = pool.submit(s3.put_bucket_tagging, Bucket=name, Tagging=_TAGS)
            s3.put_bucket_abac(Bucket=name, AbacStatus={"Status": "Disabled"})
            tagged.result()

            assert s3.get_bucket_abac(Bucket=name)["AbacStatus"] == {"Status": "Disabled"}
            assert s3.get_bucket_tagging(Bucket=name)["TagSet"] == _TAGS["TagSet"]
            s3.delete_bucket(Bucket=name)


def test_an_account_regional_name_is_reserved_for_its_account(s3, stranger_s3, target):
    account = boto_client(target, "sts", target.owner).get_caller_identity()["Account"]
    name, own = f"logs-{account}-{target.region}-an", {"BucketNamespace": "account-regional"}

    assert code_of(s3.create_bucket, Bucket="logs", **own) == "InvalidBucketNamespace"
    assert code_of(stranger_s3.create_bucket, Bucket=name, **own) == "InvalidBucketNamespace"
    assert code_of(stranger_s3.create_bucket, Bucket=name) == "InvalidBucketNamespace"
    s3.create_bucket(Bucket=name, **own)
    s3.delete_bucket(Bucket=name)


def test_a_managed_copy_finds_no_annotations(s3, stranger_s3, bucket):
    s3.put_object(**(source := {"Bucket": bucket, "Key": "key"}), Body=b"data")

    s3.copy(source, bucket, "copy", {"AnnotationDirective": "COPY"}, Config=TransferConfig(1))

    assert s3.list_object_annotations(**source)["AnnotationCount"] == 0
    assert code_of(s3.list_object_annotations, Bucket=bucket, Key="none") == "NoSuchKey"
    assert code_of(stranger_s3.list_object_annotations, **source) == "AccessDenied"
    assert code_of(s3.get_object_annotation, **source, AnnotationName="a") == "NotImplemented"
