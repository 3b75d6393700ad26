"""What Terraform, OpenTofu, Pulumi and Crossplane ask of buckets and objects.

The calls and what is made of their answers are those of terraform-provider-aws 6
(`internal/service/s3`), on which all of them rest.
"""

from __future__ import annotations

import json
import socket
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.support.clients import remove_bucket

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from mypy_boto3_s3 import S3Client

    from tests.support.raw_http import RawClient
    from tests.support.target import Target

KEYS = {"master_key": "5e" * 32, "kms_keys": [f"photos:{'6f' * 32}"]}
pytestmark = pytest.mark.parametrize(
    "target", [pytest.param({"storage": {"encryption": KEYS}}, id="with-keys")], indirect=True
)
TEAM = {"Key": "team", "Value": "web"}
KEY_ARN = "arn:aws:kms:eu-central-1:123456789012:key/photos"
UNTIL = datetime(2040, 1, 2, tzinfo=UTC)


def code_of(ask: Callable[..., Any], **arguments: Any) -> str:
    """The code that a request is refused with; empty where it isn't."""
    try:
        ask(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return ""


@pytest.fixture(scope="module")
def account_id(target: Target) -> str:
    """The owner's account."""
    sts = boto3.client("sts", **connection(target))
    return sts.get_caller_identity()["Account"]


def connection(target: Target) -> dict[str, Any]:
    """How a client of the owner's connects."""
    return {
        "endpoint_url": target.endpoint,
        "region_name": target.region,
        "aws_access_key_id": target.owner.access_key,
        "aws_secret_access_key": target.owner.secret_key,
        "config": Config(retries={"total_max_attempts": 1}, signature_version="s3v4"),
    }


@pytest.fixture(scope="module")
def control(target: Target) -> Iterator[Any]:
    """A client of the S3 Control API, which puts the account in front of the host's name."""
    options = connection(target)
    address = target.endpoint.rpartition("//")[2]
    host, _, port = address.rpartition(":")
    options["endpoint_url"] = f"http://localhost:{port}"
    look_up = socket.getaddrinfo

    def find(name: str, *rest: Any, **more: Any) -> Any:
        return look_up(host if str(name).endswith("localhost") else name, *rest, **more)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(socket, "getaddrinfo", find)
        yield boto3.client("s3control", **options)


def test_tags_of_a_bucket_are_the_same_by_both_apis(
    s3: S3Client, control: Any, bucket: str, account_id: str
) -> None:
    """TagResource adds to them, UntagResource takes some away."""
    resource = {"AccountId": account_id, "ResourceArn": f"arn:aws:s3:::{bucket}"}
    assert control.list_tags_for_resource(**resource)["Tags"] == []

    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [TEAM]})
    assert control.list_tags_for_resource(**resource)["Tags"] == [TEAM]
    more = [{"Key": "team", "Value": "data"}, {"Key": "cost centre", "Value": ""}]
    control.tag_resource(**resource, Tags=more)
    assert s3.get_bucket_tagging(Bucket=bucket)["TagSet"] == more
    control.untag_resource(**resource, TagKeys=["team", "never there"])
    assert control.list_tags_for_resource(**resource)["Tags"] == more[1:]
    control.untag_resource(**resource, TagKeys=["cost centre"])
    assert code_of(s3.get_bucket_tagging, Bucket=bucket) == "NoSuchTagSet"


def test_refusals_of_the_control_api_have_its_form(
    control: Any, bucket: str, account_id: str, raw: RawClient
) -> None:
    """Providers tell by the code whether to go on with GetBucketTagging."""
    found = {
        arn: code_of(control.list_tags_for_resource, AccountId=account, ResourceArn=arn)
        for account, arn in (
            (account_id, "arn:aws:s3:::nobody-has-this-one"),
            ("999999999999", f"arn:aws:s3:::{bucket}"),
            (account_id, f"arn:aws:s3:us-east-1:{account_id}:accesspoint/some"),
            (account_id, bucket),
        )
    }
    assert list(found.values()) == [
        "NoSuchBucket",
        "AccessDenied",
        "NotImplemented",
        "InvalidRequest",
    ]
    assert code_of(control.get_public_access_block, AccountId=account_id) == "NotImplemented"
    too_many = [{"Key": str(number), "Value": ""} for number in range(51)]
    resource = {"AccountId": account_id, "ResourceArn": f"arn:aws:s3:::{bucket}"}
    assert code_of(control.tag_resource, **resource, Tags=too_many) == "InvalidTag"

    path = f"/v20180820/tags/{quote('arn:aws:s3:::nobody-has-this-one', safe='')}"
    answer = raw.request("GET", path, {"x-amz-account-id": account_id})
    assert answer.status == 404
    assert b"<ErrorResponse><Error><Code>NoSuchBucket</Code>" in answer.body


def test_tags_by_the_control_api_take_any_host(
    s3: S3Client, raw: RawClient, bucket: str, account_id: str
) -> None:
    """An address has no account in front; strangers may read nothing."""
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [TEAM]})
    path = f"/v20180820/tags/{quote(f'arn:aws:s3:::{bucket}', safe='')}"
    for headers in ({"x-amz-account-id": account_id}, {}):
        answer = raw.request("GET", path, headers)
        assert answer.status == 200
        assert b"<Tags><Tag><Key>team</Key><Value>web</Value></Tag></Tags>" in answer.body
    assert raw.request("GET", path, is_signed=False).status == 403


NOT_CONFIGURED = {
    "get_bucket_policy": "NoSuchBucketPolicy",
    "get_bucket_cors": "NoSuchCORSConfiguration",
    "get_bucket_website": "NoSuchWebsiteConfiguration",
    "get_bucket_lifecycle_configuration": "NoSuchLifecycleConfiguration",
    "get_bucket_replication": "ReplicationConfigurationNotFoundError",
    "get_bucket_encryption": "ServerSideEncryptionConfigurationNotFoundError",
    "get_object_lock_configuration": "ObjectLockConfigurationNotFoundError",
    "get_public_access_block": "NoSuchPublicAccessBlockConfiguration",
    "get_bucket_ownership_controls": "OwnershipControlsNotFoundError",
    "get_bucket_acl": "",
    "get_bucket_versioning": "",
    "get_bucket_accelerate_configuration": "",
    "get_bucket_request_payment": "",
    "get_bucket_logging": "",
    "get_bucket_notification_configuration": "",
    "get_bucket_location": "",
}
"""What the provider reads of every bucket, and the codes that it takes for "none"."""


def state_of(s3: Any, control: Any, bucket: str, account_id: str) -> dict[str, Any]:
    """A refresh: all that the provider reads of a bucket."""
    s3.head_bucket(Bucket=bucket)
    resource = {"AccountId": account_id, "ResourceArn": f"arn:aws:s3:::{bucket}"}
    state: dict[str, Any] = {"tags": control.list_tags_for_resource(**resource)["Tags"]}
    for name, absence in NOT_CONFIGURED.items():
        code = code_of(getattr(s3, name), Bucket=bucket)
        assert code in ("", absence), name
        if not code:
            answer = getattr(s3, name)(Bucket=bucket)
            state[name.removeprefix("get_")] = {**answer, "ResponseMetadata": None}
    return state


def settings_of(bucket: str, other: str) -> dict[str, dict[str, Any]]:
    """Every setting that there is, in an order in which nothing is there before it is needed: as a
    tool that makes all at once may come to them.
    """
    everything = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
    tls = {"Bool": {"aws:SecureTransport": "false"}}
    deny = {"Effect": "Deny", "Principal": "*", "Action": "s3:DeleteBucketWebsite"}
    kms = {"SSEAlgorithm": "aws:kms", "KMSMasterKeyID": KEY_ARN}
    return {
        "logging": {
            "BucketLoggingStatus": {
                "LoggingEnabled": {"TargetBucket": other, "TargetPrefix": "log/"}
            }
        },
        "ownership_controls": {
            "OwnershipControls": {"Rules": [{"ObjectOwnership": "BucketOwnerPreferred"}]}
        },
        "public_access_block": {
            "PublicAccessBlockConfiguration": {
                "BlockPublicAcls": True,
                "BlockPublicPolicy": True,
                "IgnorePublicAcls": False,
                "RestrictPublicBuckets": False,
            }
        },
        "policy": {
            "Policy": json.dumps(
                {
                    "Version": "2012-10-17",
                    "Statement": [{**deny, "Resource": everything, "Condition": tls}],
                }
            )
        },
        "versioning": {"VersioningConfiguration": {"Status": "Enabled"}},
        "encryption": {
            "ServerSideEncryptionConfiguration": {
                "Rules": [{"ApplyServerSideEncryptionByDefault": kms, "BucketKeyEnabled": True}]
            }
        },
        "object_lock_configuration": {
            "ObjectLockConfiguration": {
                "ObjectLockEnabled": "Enabled",
                "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}},
            }
        },
        "cors": {
            "CORSConfiguration": {
                "CORSRules": [{"AllowedMethods": ["GET"], "AllowedOrigins": ["https://a.example"]}]
            }
        },
        "website": {
            "WebsiteConfiguration": {
                "IndexDocument": {"Suffix": "index.html"},
                "ErrorDocument": {"Key": "404.html"},
            }
        },
        "lifecycle_configuration": {
            "LifecycleConfiguration": {
                "Rules": [
                    {
                        "ID": "old",
                        "Status": "Enabled",
                        "Filter": {"Prefix": "tmp/"},
                        "Expiration": {"Days": 7},
                        "NoncurrentVersionExpiration": {"NoncurrentDays": 3},
                    },
                ]
            },
            "TransitionDefaultMinimumObjectSize": "varies_by_storage_class",
        },
        "replication": {
            "ReplicationConfiguration": {
                "Role": "arn:aws:iam::123456789012:role/replication",
                "Rules": [
                    {
                        "ID": "all",
                        "Priority": 1,
                        "Status": "Enabled",
                        "Filter": {"Prefix": ""},
                        "DeleteMarkerReplication": {"Status": "Disabled"},
                        "Destination": {"Bucket": f"arn:aws:s3:::{other}"},
                    }
                ],
            }
        },
        "request_payment": {"RequestPaymentConfiguration": {"Payer": "BucketOwner"}},
        "notification_configuration": {"NotificationConfiguration": {}},
    }


def sent_and_read(sent: Any, read: Any) -> bool:
    """Whether all that was sent is there again; what is more are the provider's computed values."""
    if isinstance(sent, dict):
        return all(
            name in read and sent_and_read(value, read[name]) for name, value in sent.items()
        )
    if isinstance(sent, list):
        return len(sent) == len(read) and all(map(sent_and_read, sent, read, strict=False))
    return bool(sent == read)


def test_a_second_apply_changes_nothing_of_a_bucket(
    s3: Any, control: Any, new_bucket_name: str, account_id: str
) -> None:
    """Each setting is read as it was written, and a refresh shows what the one before did."""
    made, other = new_bucket_name, f"{new_bucket_name}-other"
    try:
        s3.create_bucket(Bucket=other)
        enabled = {"VersioningConfiguration": {"Status": "Enabled"}}
        s3.put_bucket_versioning(Bucket=other, **enabled)
        assert code_of(s3.head_bucket, Bucket=made) == "404"
        s3.create_bucket(
            Bucket=made,
            CreateBucketConfiguration={"Tags": [TEAM]},
            ObjectLockEnabledForBucket=True,
        )
        assert state_of(s3, control, made, account_id)["tags"] == [TEAM]

        for name, arguments in settings_of(made, other).items():
            is_short = name in ("object_lock_configuration", "public_access_block")
            operation = name if is_short else f"bucket_{name}"
            getattr(s3, f"put_{operation}")(Bucket=made, **arguments)
            read = getattr(s3, f"get_{operation}")(Bucket=made)
            # The provider waits until it reads what it has written.
            inner = next(iter(arguments.values()))
            found = read if name not in _WRAPPED else read[_WRAPPED[name]]
            wanted = arguments if name == "policy" else inner
            assert sent_and_read(wanted, found), name
        first = state_of(s3, control, made, account_id)
        assert first["bucket_lifecycle_configuration"]["TransitionDefaultMinimumObjectSize"] == (
            "varies_by_storage_class"
        )
        assert state_of(s3, control, made, account_id) == first
    finally:
        remove_bucket(s3, other)


_WRAPPED = {
    "ownership_controls": "OwnershipControls",
    "public_access_block": "PublicAccessBlockConfiguration",
    "encryption": "ServerSideEncryptionConfiguration",
    "object_lock_configuration": "ObjectLockConfiguration",
    "replication": "ReplicationConfiguration",
}
"""Where the answer has what was sent, one level down."""


def test_a_second_apply_changes_nothing_of_an_object(s3: Any, new_bucket_name: str) -> None:
    """HEAD has each header as it was sent."""
    bucket = new_bucket_name
    s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    sent = {
        "CacheControl": "max-age=60",
        "ContentDisposition": 'attachment; filename="r\u00e9sum\u00e9.pdf"',
        "ContentEncoding": "gzip",
        "ContentLanguage": "de",
        "ContentType": "application/pdf",
        "Metadata": {"owner": "web"},
        "ObjectLockLegalHoldStatus": "OFF",
        "ObjectLockMode": "GOVERNANCE",
        "ObjectLockRetainUntilDate": UNTIL,
        "SSEKMSKeyId": KEY_ARN,
        "ServerSideEncryption": "aws:kms",
        "StorageClass": "STANDARD_IA",
        "WebsiteRedirectLocation": "/other",
    }
    put = s3.put_object(Bucket=bucket, Key="key", Body=b"x", Tagging="team=web", **sent)

    head = s3.head_object(Bucket=bucket, Key="key")
    head["ContentDisposition"] = head["ContentDisposition"].encode("latin-1").decode()
    assert {name: head[name] for name in sent} == sent
    assert (head["ETag"], head["VersionId"]) == (put["ETag"], put["VersionId"])
    assert s3.get_object_tagging(Bucket=bucket, Key="key")["TagSet"] == [TEAM]


def test_the_error_for_too_many_bucket_tags_refers_to_the_bucket(s3, bucket):
    tags = [{"Key": str(number), "Value": ""} for number in range(51)]

    with pytest.raises(ClientError, match="Bucket tag count cannot be greater than 50"):
        s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags})
