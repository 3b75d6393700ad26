"""Compares the decisions of a real MinIO server with Rucket's decisions after translation."""

import json
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import ClientError

from rucket.service.minio.policy_translation import translate_policy
from tests.minio.programs import Mc, Minio
from tests.support.server import ROOT, RucketProcess

_BUCKET = {"Bucket": "vault"}
_OBJECT = {**_BUCKET, "Key": "carol/file"}


def _statement(effect: str, action: str, resource: str = "*", **more: Any) -> dict[str, Any]:
    return {"Effect": effect, "Action": action, "Resource": f"arn:aws:s3:::{resource}", **more}


_EVERYTHING = _statement("Allow", "s3:*")
_ACTIONS = """
    GetObject GetObjectVersion GetObjectTagging GetObjectVersionTagging DeleteObject
    DeleteObjectVersion ListBucket ListBucketVersions PutObject
""".split()
_POLICIES = {
    **{f"allow {each}": [_statement("Allow", f"s3:{each}")] for each in _ACTIONS},
    **{
        f"deny {each}": [_EVERYTHING, _statement("Deny", f"s3:{each}")]
        for each in (*_ACTIONS, "PutBucketPolicy", "GetBucketPolicy")
        if each != "GetObjectVersionTagging"
    },
    **{
        f"allow all on {each}": [_statement("Allow", "s3:*", each)]
        for each in ("vault/*", "vault/", "vault/${aws:username}/*", "vault/${aws:userid}/*")
    },
    "deny all on vault/*": [_EVERYTHING, _statement("Deny", "s3:*", "vault/*")],
    "deny the policy of vault": [_EVERYTHING, _statement("Deny", "s3:PutBucketPolicy", "vault")],
    "allow by wildcard": [_statement("Allow", "s3:PutObject*")],
    "allow another principal": [_statement("Allow", "s3:GetObject", Principal={"AWS": ["x"]})],
    "allow other actions": [
        {"Effect": "Allow", "NotAction": "s3:GetObject", "Resource": "arn:aws:s3:::*"}
    ],
    "allow other resources": [
        {"Effect": "Allow", "Action": "s3:*", "NotResource": "arn:aws:s3:::vault/*"}
    ],
}


def _client(service: Any, endpoint: str, access_key: str, secret_key: str) -> Any:
    return boto3.client(
        service,
        endpoint_url=endpoint,
        region_name="us-east-1",
        aws_access_key_id=access_key,
        aws_secret_access_key=secret_key,
        config=Config(proxies={}),
    )


def _versioned_bucket(root: Any) -> Any:
    root.create_bucket(**_BUCKET)
    root.put_bucket_versioning(**_BUCKET, VersioningConfiguration={"Status": "Enabled"})
    return root


def _read(response: Any) -> Any:
    return response["Body"].read()


def _allowed(root: Any, user: Any) -> set[str]:
    version = {**_OBJECT, "VersionId": root.put_object(**_OBJECT, Body=b"x")["VersionId"]}
    requests = {
        "get": lambda: _read(user.get_object(**_OBJECT)),
        "get version": lambda: _read(user.get_object(**version)),
        "get version tags": lambda: user.get_object_tagging(**version),
        "list": lambda: user.list_objects_v2(**_BUCKET, MaxKeys=1),
        "list versions": lambda: user.list_object_versions(**_BUCKET, MaxKeys=1),
        "put": lambda: user.put_object(**_OBJECT, Body=b"x"),
        "get ACL": lambda: user.get_object_acl(**_OBJECT),
        "get bucket ACL": lambda: user.get_bucket_acl(**_BUCKET),
        "put ACL": lambda: user.put_object_acl(**_OBJECT, ACL="private"),
        "delete version": lambda: user.delete_object(**version),
        "delete": lambda: user.delete_object(**_OBJECT),
    }
    allowed = set()
    for name, request in requests.items():
        try:
            request()
            allowed.add(name)
        except ClientError as error:
            if error.response["Error"]["Code"] != "AccessDenied":
                raise
    return allowed


def test_a_translated_policy_allows_the_same_requests_as_on_minio(
    mc: Mc, minio: Minio, rucket: RucketProcess
) -> None:
    mc.alias("m", *minio)
    mc("admin", "user", "add", "m", "carol", "carol-secret")
    on_minio = (
        _versioned_bucket(_client("s3", *minio)),
        _client("s3", minio.endpoint, "carol", "carol-secret"),
    )
    root = rucket.endpoint, ROOT.access_key, ROOT.secret_key
    iam = _client("iam", *root)
    iam.create_user(UserName="carol")
    key = iam.create_access_key(UserName="carol")["AccessKey"]
    on_rucket = (
        _versioned_bucket(_client("s3", *root)),
        _client("s3", rucket.endpoint, key["AccessKeyId"], key["SecretAccessKey"]),
    )
    expected, actual = {}, {}
    for name, statements in _POLICIES.items():
        document = json.dumps({"Version": "2012-10-17", "Statement": statements})
        (mc.directory / "policy.json").write_text(document)
        mc("admin", "policy", "create", "m", "tested", "policy.json")
        if not expected:
            mc("admin", "policy", "attach", "m", "tested", "--user", "carol")
        translated = translate_policy(document.encode()).document.decode()
        iam.put_user_policy(UserName="carol", PolicyName="tested", PolicyDocument=translated)
        expected[name], actual[name] = _allowed(*on_minio), _allowed(*on_rucket)
    # Rucket is stricter in these two cases.
    expected["allow all on vault/"] -= {"put ACL", "get ACL"}
    expected["deny ListBucketVersions"].remove("list versions")
    assert actual == expected
