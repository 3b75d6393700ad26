"""Lifecycle rules and further kinds of encryption, by a server of their own."""

import base64
import hashlib
import os

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.support.clients import boto_client
from tests.support.polling import wait_until
from tests.support.server import ALICE, RucketProcess


@pytest.fixture(scope="module")
def s3(tmp_path_factory):
    """A client of a server whose days have a second."""
    storage = {
        "lifecycle": {"day_s": 1, "interval_s": 0.2},
        "encryption": {
            "master_key": "5e" * 32,
            "kms_keys": [f"payroll:{'6f' * 32}"],
            "customer_keys_without_tls": True,
        },
    }
    with RucketProcess(tmp_path_factory.mktemp("server"), {"storage": storage}) as server:
        yield boto_client(
            server,
            "s3",
            ALICE,
            region_name="us-east-1",
            config=Config(s3={"addressing_style": "path"}, retries={"total_max_attempts": 1}),
        )


def test_objects_expire_and_change_their_class(s3):
    """Those that a rule is about, and no others."""
    s3.create_bucket(Bucket="rules")
    for key in ("old/a", "cold/a", "kept"):
        s3.put_object(Bucket="rules", Key=key, Body=b"x" * 128 * 1024)
    expiring = {"Filter": {"Prefix": "old/"}, "Expiration": {"Days": 1}}
    transition = {"Days": 1, "StorageClass": "STANDARD_IA"}
    cooling = {"Filter": {"Prefix": "cold/"}, "Transitions": [transition]}

    s3.put_bucket_lifecycle_configuration(
        Bucket="rules",
        LifecycleConfiguration={
            "Rules": [{"Status": "Enabled", **rule} for rule in (expiring, cooling)]
        },
    )

    expected = {"cold/a": "STANDARD_IA", "kept": "STANDARD"}
    wait_until(
        lambda: (
            expected
            == {e["Key"]: e["StorageClass"] for e in s3.list_objects_v2(Bucket="rules")["Contents"]}
        )
    )


def test_all_that_a_filter_says_has_to_hold(s3):
    """Whether it stands together in ``And`` or, as other servers take it, side by side."""
    s3.create_bucket(Bucket="filters")
    tags = {"a/small": "a=b", "a/large": "a=b", "a/untagged": "", "b/large": "a=b"}
    for key, tagging in tags.items():
        size_bytes = 1 if "small" in key else 5000
        s3.put_object(Bucket="filters", Key=key, Body=b"x" * size_bytes, Tagging=tagging)
    tag = {"Key": "a", "Value": "b"}
    both = {"Prefix": "a/", "Tags": [tag]}

    for found in ({"Prefix": "a/", "Tag": tag}, {"And": both}):
        rule = {"Status": "Enabled", "Expiration": {"Days": 1}}
        rule["Filter"] = {"ObjectSizeGreaterThan": 1000, **found}
        s3.put_object(Bucket="filters", Key="a/large", Body=b"x" * 5000, Tagging="a=b")
        s3.put_bucket_lifecycle_configuration(
            Bucket="filters", LifecycleConfiguration={"Rules": [rule]}
        )

        wait_until(
            lambda: (
                {entry["Key"] for entry in s3.list_objects_v2(Bucket="filters")["Contents"]}
                == tags.keys() - {"a/large"}
            )
        )


def test_small_objects_keep_their_class(s3):
    """Unless the rule names a size itself, or the bucket says otherwise."""
    s3.create_bucket(Bucket="sizes")
    sizes = {"a/small": 1, "b/large": 128 * 1024, "c/small": 1}
    for key, size_bytes in sizes.items():
        s3.put_object(Bucket="sizes", Key=key, Body=b"x" * size_bytes)
    moving = {"Status": "Enabled", "Transitions": [{"Days": 0, "StorageClass": "STANDARD_IA"}]}
    sized = {"And": {"Prefix": "c/", "ObjectSizeGreaterThan": 0}}
    filters = ({"Prefix": "a/"}, {"Prefix": "b/"}, sized)

    s3.put_bucket_lifecycle_configuration(
        Bucket="sizes",
        LifecycleConfiguration={"Rules": [{**moving, "Filter": found} for found in filters]},
    )

    def classes():
        listed = s3.list_objects_v2(Bucket="sizes")["Contents"]
        return [entry["StorageClass"] for entry in listed]

    wait_until(lambda: classes()[2] == "STANDARD_IA")
    assert classes() == ["STANDARD", "STANDARD_IA", "STANDARD_IA"]


def test_old_versions_go_and_the_newest_stays(s3):
    """So many noncurrent ones are kept as the rule says, whatever their age."""
    s3.create_bucket(Bucket="versions")
    s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration={"Status": "Enabled"})
    ids = [s3.put_object(Bucket="versions", Key="key", Body=b"x")["VersionId"] for _ in range(5)]
    kept = {"NoncurrentDays": 1, "NewerNoncurrentVersions": 2}
    rule = {"Status": "Enabled", "Filter": {}, "NoncurrentVersionExpiration": kept}

    s3.put_bucket_lifecycle_configuration(
        Bucket="versions", LifecycleConfiguration={"Rules": [rule]}
    )

    def listed():
        return [v["VersionId"] for v in s3.list_object_versions(Bucket="versions")["Versions"]]

    wait_until(lambda: listed() == ids[:1:-1])


KEY, OTHER_KEY = os.urandom(32), os.urandom(32)
METHODS = {
    "none": {},
    "the server's key": {"ServerSideEncryption": "AES256"},
    "a named key": {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": "payroll"},
    "a customer's key": {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": KEY},
    "another key": {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": OTHER_KEY},
}


def _to_read(method):
    return method if "SSECustomerKey" in method else {}


@pytest.mark.parametrize("target", METHODS)
@pytest.mark.parametrize("source", METHODS)
def test_a_copy_is_encrypted_as_it_is_asked_to_be(s3, source, target):
    """Whatever its source is; who reads it brings the key that it takes."""
    bucket = "copies"
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="source", Body=b"x" * 200_000, **METHODS[source])
    source_keys = {f"CopySource{n}": v for n, v in _to_read(METHODS[source]).items()}

    s3.copy_object(
        Bucket=bucket, Key="copy", CopySource=f"{bucket}/source", **source_keys, **METHODS[target]
    )

    answer = s3.get_object(Bucket=bucket, Key="copy", **_to_read(METHODS[target]))
    assert answer["Body"].read() == b"x" * 200_000
    key_id = answer.get("SSEKMSKeyId")
    assert (key_id and key_id.rpartition("key/")[2]) == METHODS[target].get("SSEKMSKeyId")


def test_nobody_reads_without_the_key_of_the_customer(s3):
    """Neither the bytes nor what is said of them; and nothing else takes one."""
    s3.create_bucket(Bucket="secrets")
    s3.put_object(Bucket="secrets", Key="key", Body=b"x", **METHODS["a customer's key"])
    s3.put_object(Bucket="secrets", Key="open", Body=b"x")

    def get_attributes(**request):
        if key := request.get("SSECustomerKey"):  # which botocore encodes for other calls alone
            request["SSECustomerKey"] = base64.b64encode(key).decode()
            request["SSECustomerKeyMD5"] = base64.b64encode(hashlib.md5(key).digest()).decode()
        return s3.get_object_attributes(ObjectAttributes=["ETag"], **request)

    for key, method, refusal in (
        ("key", "none", "400|InvalidRequest"),
        ("key", "another key", "403|AccessDenied"),
        ("open", "another key", "400|InvalidRequest"),
    ):
        for call in (s3.get_object, s3.head_object, get_attributes):
            with pytest.raises(ClientError, match=refusal):
                call(Bucket="secrets", Key=key, **METHODS[method])
    of_another_key = {
        "SSECustomerAlgorithm": "AES256",
        "SSECustomerKey": base64.b64encode(KEY).decode(),
        "SSECustomerKeyMD5": base64.b64encode(bytes(16)).decode(),
    }
    assert get_attributes(Bucket="secrets", Key="key", **METHODS["a customer's key"])["ETag"]
    with pytest.raises(ClientError, match="InvalidArgument"):
        s3.put_object(Bucket="secrets", Key="z", **of_another_key)
