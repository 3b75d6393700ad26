"""Who may do what: policies, ACLs, ownership, the public access block, other origins, forms."""

import json
import os
import subprocess
import sys

import boto3
import httpx
import pytest
from botocore.exceptions import ClientError

from tests.support.clients import s3_client
from tests.support.server import ALICE, RucketProcess


@pytest.fixture
def object_(s3, bucket):
    """An object in a bucket that nobody else may use."""
    s3.put_object(Bucket=bucket, Key="key", Body=b"mine")
    return {"Bucket": bucket, "Key": "key"}


def is_refused(call, **arguments):
    """Whether somebody may not do this."""
    try:
        call(**arguments)
    except ClientError as error:
        if error.response["ResponseMetadata"]["HTTPStatusCode"] != 403:
            raise
        return True
    return False


def policy(bucket, *statements):
    """A bucket policy."""
    resources = {"Resource": [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]}
    documents = [{"Principal": "*", **resources, **statement} for statement in statements]
    return json.dumps({"Version": "2012-10-17", "Statement": documents})


def test_a_policy_lets_others_in_and_keeps_the_owner_out(s3, stranger_s3, bucket, object_):
    """From the next request on; a denial wins. The owner can always mend it."""
    assert is_refused(stranger_s3.get_object, **object_)
    denial = {"Effect": "Deny", "Action": ["s3:PutObject", "s3:*BucketPolicy"]}
    document = policy(bucket, {"Effect": "Allow", "Action": "s3:Get*"}, denial)

    s3.put_bucket_policy(Bucket=bucket, Policy=document)

    assert s3.get_bucket_policy(Bucket=bucket)["Policy"] == document
    assert not is_refused(stranger_s3.get_object, **object_)
    assert is_refused(stranger_s3.delete_object, **object_)
    assert is_refused(s3.put_object, **object_)
    s3.delete_bucket_policy(Bucket=bucket)
    assert not is_refused(s3.put_object, **object_)


def test_a_policy_can_keep_out_all_but_its_owner(s3, target, bucket, object_):
    """NodeRole conditions call what GetCallerIdentity says."""
    keys = {"aws_access_key_id": target.owner.access_key}
    keys["aws_secret_access_key"] = target.owner.secret_key
    sts = boto3.client("sts", endpoint_url=target.endpoint, region_name=target.region, **keys)
    me = sts.get_caller_identity()
    assert me["Arn"].endswith(":root")
    named = f"arn:aws:iam::{me['Account']}:user/{target.owner.user_name}"
    for condition, lets_in in (
        ({"StringNotEquals": {"aws:PrincipalArn": me["Arn"]}}, True),
        ({"ArnNotLike": {"aws:PrincipalArn": named}}, True),
        ({"StringNotLike": {"aws:userid": [me["UserId"], "AIDA*"]}}, True),
        ({"StringNotEquals": {"aws:PrincipalType": "Account"}}, True),
        ({"Null": {"aws:username": "false"}}, True),
        ({"StringNotEquals": {"aws:PrincipalArn": "arn:aws:iam::999999999999:root"}}, False),
    ):
        denial = {"Effect": "Deny", "Action": "s3:GetObject", "Condition": condition}
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(bucket, denial))
        assert is_refused(s3.get_object, **object_) != lets_in, condition


def test_a_policy_has_to_name_its_bucket(s3, bucket):
    """An asterisk alone is no resource of a bucket's policy."""
    for resource in ("*", [f"arn:aws:s3:::{bucket}", "*"]):
        statement = {"Effect": "Deny", "Action": "s3:PutObject", "Resource": resource}
        with pytest.raises(ClientError, match="MalformedPolicy"):
            s3.put_bucket_policy(Bucket=bucket, Policy=policy(bucket, statement))


def test_the_policy_status_accounts_for_the_policy_and_the_acl(s3, bucket):
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    with pytest.raises(ClientError, match="NoSuchBucketPolicy"):
        s3.get_bucket_policy_status(Bucket=bucket)
    cases = ("private", "Deny", False), ("private", "Allow", True), ("public-read", "Deny", True)
    for acl, effect, is_public in cases:
        s3.put_bucket_acl(Bucket=bucket, ACL=acl)
        statement = {"Effect": effect, "Action": "s3:GetObject"}
        s3.put_bucket_policy(Bucket=bucket, Policy=policy(bucket, statement))
        status = s3.get_bucket_policy_status(Bucket=bucket)["PolicyStatus"]
        assert status == {"IsPublic": is_public}


def test_a_policy_that_allows_everything_stays_its_owners(s3, stranger_s3, anonymous_s3, bucket):
    """Or whoever comes first could keep all others out, the owner included."""
    document = policy(bucket, {"Effect": "Allow", "Action": "s3:*"})
    s3.put_bucket_policy(Bucket=bucket, Policy=document)

    for client in (stranger_s3, anonymous_s3):
        assert not is_refused(client.list_objects_v2, Bucket=bucket)
        assert is_refused(client.get_bucket_policy, Bucket=bucket)
        assert is_refused(client.put_bucket_policy, Bucket=bucket, Policy=document)
        assert is_refused(client.delete_bucket_policy, Bucket=bucket)


def test_a_policy_keeps_all_from_writing_without_a_condition(s3, bucket):
    """As AWS documents it: an upload in parts says it when it ends, since it can't before."""
    unconditional = {
        "Null": {"s3:if-none-match": "true"},
        "Bool": {"s3:ObjectCreationOperation": "true"},
    }
    denial = {"Effect": "Deny", "Action": "s3:PutObject", "Condition": unconditional}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(bucket, denial))
    key = {"Bucket": bucket, "Key": "key"}

    assert is_refused(s3.put_object, **key)
    upload = {**key, "UploadId": s3.create_multipart_upload(**key)["UploadId"]}
    part = s3.upload_part(**upload, PartNumber=1, Body=b"x")
    parts = {"Parts": [{"PartNumber": 1, "ETag": part["ETag"]}]}
    assert is_refused(s3.complete_multipart_upload, **upload, MultipartUpload=parts)
    s3.complete_multipart_upload(**upload, MultipartUpload=parts, IfNoneMatch="*")
    copy = {"CopySource": f"{bucket}/key", "MetadataDirective": "REPLACE"}
    assert is_refused(s3.copy_object, **key, **copy)
    assert not is_refused(s3.put_object_tagging, **key, Tagging={"TagSet": []})


def test_who_may_not_list_is_not_told_what_is_missing(s3, stranger_s3, bucket):
    """404 would tell, so it is 403."""
    assert is_refused(stranger_s3.head_object, Bucket=bucket, Key="missing")
    s3.put_bucket_policy(
        Bucket=bucket, Policy=policy(bucket, {"Effect": "Allow", "Action": "s3:ListBucket"})
    )
    with pytest.raises(ClientError, match="404"):
        stranger_s3.head_object(Bucket=bucket, Key="missing")


def test_an_acl_grants_what_it_names(s3, stranger_s3, anonymous_s3, bucket, object_):
    """To everybody, or to one user; a public access block takes the former away."""
    stranger_id = stranger_s3.list_buckets()["Owner"]["ID"]
    s3.put_object_acl(**object_, GrantRead=f"id={stranger_id}")
    assert not is_refused(stranger_s3.get_object, **object_)
    assert is_refused(anonymous_s3.get_object, **object_)

    s3.put_object_acl(**object_, ACL="public-read")
    assert not is_refused(anonymous_s3.get_object, **object_)
    s3.put_public_access_block(
        Bucket=bucket, PublicAccessBlockConfiguration={"IgnorePublicAcls": True}
    )
    assert is_refused(anonymous_s3.get_object, **object_)


@pytest.mark.parametrize("ownership", ["ObjectWriter", "BucketOwnerEnforced"])
def test_what_a_stranger_writes_is_whose_the_bucket_says(s3, stranger_s3, bucket, ownership):
    """By default it is the writer's, and the bucket's owner can't read it."""
    s3.put_bucket_policy(
        Bucket=bucket, Policy=policy(bucket, {"Effect": "Allow", "Action": "s3:PutObject"})
    )
    s3.put_bucket_ownership_controls(
        Bucket=bucket, OwnershipControls={"Rules": [{"ObjectOwnership": ownership}]}
    )

    stranger_s3.put_object(Bucket=bucket, Key="key", Body=b"theirs")

    assert is_refused(s3.get_object, Bucket=bucket, Key="key") == (ownership == "ObjectWriter")


def test_who_may_list_is_told_what_isn_t_there(s3, stranger_s3, anonymous_s3, bucket):
    """And nobody else is: neither by a policy for some keys, nor by an ACL."""

    def answer_to(client, key):
        with pytest.raises(ClientError) as caught:
            client.get_object(Bucket=bucket, Key=key)
        return caught.value.response["Error"]["Code"]

    lists = {"Effect": "Allow", "Action": "s3:ListBucket"}
    only_public = {"Condition": {"StringLike": {"s3:prefix": "public/*"}}}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(bucket, {**lists, **only_public}))
    assert answer_to(stranger_s3, "public/a") == "NoSuchKey"
    assert answer_to(stranger_s3, "private/a") == "AccessDenied"

    s3.delete_bucket_policy(Bucket=bucket)
    assert answer_to(anonymous_s3, "a") == "AccessDenied"
    s3.put_bucket_acl(Bucket=bucket, ACL="public-read")
    assert answer_to(anonymous_s3, "a") == "NoSuchKey"


@pytest.mark.usefixtures("object_")
def test_pages_of_other_origins_are_told_what_they_may_send(s3, target, bucket):
    """In the answer to a browser's question, and in every other one, errors included."""
    rule = {"AllowedMethods": ["GET"], "AllowedOrigins": ["https://*.example.com"]}
    s3.put_bucket_cors(Bucket=bucket, CORSConfiguration={"CORSRules": [rule]})
    url = f"{target.endpoint}/{bucket}/key"
    origin = {"origin": "https://app.example.com"}

    asked = httpx.options(url, headers={**origin, "access-control-request-method": "GET"})
    refused = httpx.options(url, headers={**origin, "access-control-request-method": "PUT"})
    answer = httpx.get(url, headers=origin)

    assert (asked.status_code, refused.status_code, answer.status_code) == (200, 403, 403)
    for response in (asked, answer):
        assert response.headers["access-control-allow-origin"] == origin["origin"]


def test_a_form_uploads_what_its_policy_allows(s3, bucket):
    """Not more, and nothing that was changed since it was signed."""
    conditions = [["content-length-range", 1, 10], ["starts-with", "$key", "up/"]]
    form = s3.generate_presigned_post(bucket, "up/${filename}", Conditions=conditions)

    def post(data, **fields):
        return httpx.post(
            form["url"], data={**form["fields"], **fields}, files={"file": ("a.txt", data)}
        ).status_code

    assert post(b"12345") == 204
    assert s3.get_object(Bucket=bucket, Key="up/a.txt")["Body"].read() == b"12345"
    assert [post(b"x" * 11), post(b""), post(b"x", key="other"), post(b"x", policy="e30=")] == [
        400,
        400,
        403,
        403,
    ]


def test_a_form_makes_no_object_that_cannot_be_sent(s3, bucket):
    """Its fields become headers of the answer, and may have line ends, which headers can't."""
    form = s3.generate_presigned_post(
        bucket, "key", Conditions=[["starts-with", "$Content-Type", ""]]
    )
    fields = {**form["fields"], "Content-Type": "text/plain\r\nx: y"}

    answer = httpx.post(form["url"], data=fields, files={"file": b"content"})

    assert (answer.status_code, "InvalidArgument" in answer.text) == (400, True)
    with pytest.raises(ClientError, match="404"):
        s3.head_object(Bucket=bucket, Key="key")


def test_an_operator_is_told_what_decides(s3, target, root_credentials, bucket, object_):
    """By the command line, of a request that nobody has to send."""
    denial = {"Sid": "Nobody", "Effect": "Deny", "Action": "s3:GetObject"}
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(bucket, denial))

    ran = subprocess.run(
        [
            *(sys.executable, "-m", "rucket", "admin", "policy", "simulate", "-f", "json"),
            *("s3:GetObject", f"{bucket}/{object_['Key']}", "-e", target.endpoint),
        ],
        env={
            **os.environ,
            "RUCKET_ACCESS_KEY": root_credentials.access_key,
            "RUCKET_SECRET_KEY": root_credentials.secret_key,
        },
        stdout=subprocess.PIPE,
        check=True,
    )

    answer = json.loads(ran.stdout)
    assert (answer["allowed"], answer["object_exists"]) == (False, True)
    assert answer["statement"] == {"number": 1, "sid": "Nobody", "effect": "Deny"}


def test_new_buckets_can_be_as_those_of_aws(tmp_path):
    """Without ACLs and never public, unless the request or a later one says otherwise."""
    with RucketProcess(tmp_path, {"server": {"aws_bucket_defaults": True}}) as server:
        s3 = s3_client(server, ALICE)
        s3.create_bucket(Bucket="today")
        s3.create_bucket(Bucket="before", ObjectOwnership="ObjectWriter")

        block = s3.get_public_access_block(Bucket="today")["PublicAccessBlockConfiguration"]
        assert block == dict.fromkeys(block, True)
        assert len(block) == 4
        (rule,) = s3.get_bucket_ownership_controls(Bucket="today")["OwnershipControls"]["Rules"]
        assert rule == {"ObjectOwnership": "BucketOwnerEnforced"}
        with pytest.raises(ClientError, match="AccessControlListNotSupported"):
            s3.put_object(Bucket="today", Key="key", ACL="public-read")
        with pytest.raises(ClientError, match="InvalidBucketAclWithObjectOwnership"):
            s3.create_bucket(Bucket="open", ACL="public-read")
