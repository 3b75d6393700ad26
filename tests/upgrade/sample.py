"""The sample data in the archives, and everything that clients can observe of it."""

import hashlib
import json
import random
import re
import subprocess
from contextlib import contextmanager
from functools import partial

import botocore
from botocore.config import Config
from botocore.exceptions import ClientError

from tests.support.clients import SINGLE_ATTEMPT, boto_client
from tests.support.server import ALICE, BOB, ROOT, Credentials, rucket_command

CAROL = Credentials("carol", "CAROLACCESSKEY0001", "carol-secret-key-of-forty-characters-000")
"""A user from the admin API, whose secret is encrypted in the store."""

_UNSIGNED = Config(signature_version=botocore.UNSIGNED, s3={"addressing_style": "path"})
_CUSTOMER_KEY = {"SSECustomerAlgorithm": "AES256", "SSECustomerKey": "k" * 32}
_RETAINED = {"ObjectLockRetainUntilDate": "2100-01-01T00:00:00Z"}
_SETTINGS = (
    *("versioning", "policy", "acl", "tagging", "cors", "encryption", "lifecycle_configuration"),
    *("ownership_controls", "website"),
)
_PROBED = ("private", "for-bob", "for-carol", "for-all", "denied", "by-acl", "team/file")


def client(server, credentials=ALICE, service="s3"):
    patient = Config(retries={"total_max_attempts": 8, "mode": "standard"})
    if credentials is None:
        return boto_client(server, service, config=patient.merge(_UNSIGNED))
    return boto_client(server, service, credentials, config=SINGLE_ATTEMPT.merge(patient))


def body_of(size_bytes):
    """Returns bytes that take little space in an archive."""
    piece = random.Random(size_bytes).randbytes(251)
    return (piece * (size_bytes // len(piece) + 1))[:size_bytes]


def run_command(server, *words, **options):
    """Runs a command of the server's own release, and returns its output."""
    command = [*(server.command or rucket_command()), *map(str, words), "-c", server.config_path]
    environment = {"PATH": "/usr/bin:/bin", **server.environment}
    return subprocess.check_output(
        command, env=environment, cwd=server.directory, text=True, **options
    )


@contextmanager
def _if_supported(feature):
    try:
        yield
    except ClientError as error:
        if error.response["Error"]["Code"] != "NotImplemented":
            raise
        print(f"this release lacks {feature}")


def fill(server, *, has_iam, has_groups):
    """Stores the sample, and returns the access keys that the server has generated."""
    s3 = client(server)
    create = ("admin", "user", "create", "carol", "--access-key-id", CAROL.access_key)
    run_command(server, *create, "--secret-from-stdin", input=CAROL.secret_key)
    _store_objects(s3)
    s3.create_bucket(Bucket="shared")
    for key in _PROBED:
        s3.put_object(Bucket="shared", Key=key, Body=key.encode())
    for feature, store in (
        ("versioning", _store_versions),
        ("Object Lock", _store_locks),
        ("customer keys", _store_with_customer_key),
        ("bucket settings", _store_settings),
        ("permissions", partial(_store_permissions, server)),
    ):
        with _if_supported(feature):
            store(s3)
    return _store_identities(client(server, ALICE, "iam"), has_groups) if has_iam else {}


def _store_objects(s3):
    s3.create_bucket(Bucket="plain")
    for size_bytes in (0, 100, 20_000, 1_500_000):
        options = {"ContentType": "image/png", "Metadata": {"place": "Porto"}}
        s3.put_object(Bucket="plain", Key=f"ключ {size_bytes}", Body=body_of(size_bytes), **options)
    for size_bytes in (100, 9000):
        name = {"Bucket": "plain", "Key": f"encrypted {size_bytes}"}
        s3.put_object(**name, Body=body_of(size_bytes), ServerSideEncryption="AES256")
    s3.copy_object(Bucket="plain", Key="copy", CopySource="plain/ключ 20000")
    s3.put_object(Bucket="plain", Key="deleted", Body=body_of(20_000))
    s3.delete_object(Bucket="plain", Key="deleted")
    for key in ("in parts", "unfinished"):
        name = {"Bucket": "plain", "Key": key}
        name["UploadId"] = s3.create_multipart_upload(**name)["UploadId"]
        etag = s3.upload_part(**name, PartNumber=1, Body=body_of(30_000))["ETag"]
        if key == "in parts":
            parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
            s3.complete_multipart_upload(**name, MultipartUpload=parts)


def _store_versions(s3):
    name = {"Bucket": "versions", "Key": "key"}
    s3.create_bucket(Bucket="versions")
    s3.put_object(**name, Body=b"before versioning")
    s3.put_bucket_versioning(Bucket="versions", VersioningConfiguration={"Status": "Enabled"})
    removed, *_ = (s3.put_object(**name, Body=body_of(size)) for size in (1, 2, 20_001))
    s3.delete_object(**name, VersionId=removed["VersionId"])
    s3.put_object_tagging(**name, Tagging={"TagSet": [{"Key": "stage", "Value": "final"}]})
    s3.delete_object(**name)


def _store_locks(s3):
    s3.create_bucket(Bucket="locked", ObjectLockEnabledForBucket=True)
    for key, lock in {
        "compliance": {"ObjectLockMode": "COMPLIANCE", **_RETAINED},
        "governance": {"ObjectLockMode": "GOVERNANCE", **_RETAINED},
        "hold": {"ObjectLockLegalHoldStatus": "ON"},
    }.items():
        s3.put_object(Bucket="locked", Key=key, Body=key.encode(), **lock)


def _store_with_customer_key(s3):
    s3.put_object(Bucket="plain", Key="customer key", Body=body_of(9001), **_CUSTOMER_KEY)


def _store_settings(s3):
    name = {"Bucket": "plain"}
    s3.put_bucket_tagging(**name, Tagging={"TagSet": [{"Key": "team", "Value": "web"}]})
    rule = {"AllowedMethods": ["GET"], "AllowedOrigins": ["https://example.com"]}
    s3.put_bucket_cors(**name, CORSConfiguration={"CORSRules": [rule]})
    rule = {"ID": "logs", "Status": "Enabled", "Filter": {"Prefix": "logs/"}}
    rules = {"Rules": [{**rule, "Expiration": {"Days": 30}}]}
    s3.put_bucket_lifecycle_configuration(**name, LifecycleConfiguration=rules)


def _statement(effect, principal, *keys):
    resources = [f"arn:aws:s3:::shared/{key}" for key in keys]
    named = {"Principal": principal} if principal else {}
    return {"Effect": effect, **named, "Action": "s3:GetObject", "Resource": resources}


def _policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements})


def _store_permissions(server, s3):
    client(server, CAROL).create_bucket(Bucket="of-carol")
    bob_id, carol_id = (client(server, it).list_buckets()["Owner"]["ID"] for it in (BOB, CAROL))
    s3.put_object_acl(Bucket="shared", Key="by-acl", GrantRead=f"id={carol_id}")
    shown = run_command(server, "admin", "user", "show", "carol")
    (account,) = re.findall(r"^account +(\d{12})$", shown, re.MULTILINE)
    bob, carol = {"CanonicalUser": bob_id}, {"AWS": f"arn:aws:iam::{account}:user/carol"}
    policy = _policy(
        _statement("Allow", bob, "for-bob"),
        _statement("Allow", carol, "for-carol"),
        _statement("Allow", "*", "for-all", "denied"),
        _statement("Deny", bob, "denied"),
    )
    s3.put_bucket_policy(Bucket="shared", Policy=policy)


def _store_identities(iam, has_groups):
    policy = {"PolicyName": "read", "PolicyDocument": _policy(_statement("Allow", None, "team/*"))}
    if has_groups:
        iam.create_group(GroupName="team")
        iam.put_group_policy(GroupName="team", **policy)
    keys = {}
    for name in ("member", "disabled", "revoked", "outsider"):
        iam.create_user(UserName=name)
        if name != "outsider" and has_groups:
            iam.add_user_to_group(GroupName="team", UserName=name)
        elif name != "outsider":
            iam.put_user_policy(UserName=name, **policy)
        key = iam.create_access_key(UserName=name)["AccessKey"]
        keys[name] = key["AccessKeyId"], key["SecretAccessKey"]
    iam.update_access_key(UserName="disabled", AccessKeyId=keys["disabled"][0], Status="Inactive")
    iam.delete_access_key(UserName="revoked", AccessKeyId=keys["revoked"][0])
    return keys


def outcome(call, **arguments):
    """Returns a response as plain data, or its error code."""
    try:
        response = call(**arguments)
    except ClientError as error:
        return error.response["Error"]["Code"]
    del response["ResponseMetadata"]
    if "Body" in response:
        response["Body"] = hashlib.sha256(response["Body"].read()).hexdigest()
    return json.loads(json.dumps(response, default=str))


def observe(server, keys):
    """Returns all data, settings, identities and permissions, except for unsupported requests."""
    s3, found = client(server), {}
    for bucket in (each["Name"] for each in s3.list_buckets()["Buckets"]):
        for setting in _SETTINGS:
            call = getattr(s3, f"get_bucket_{setting}")
            found[f"{bucket}: {setting}"] = outcome(call, Bucket=bucket)
        found |= _observe_objects(s3, bucket)
    callers = {each.user_name: each for each in (ROOT, ALICE, BOB, CAROL)} | {"anonymous": None}
    callers |= {name: Credentials(name, *key) for name, key in keys.items()}
    for name, credentials in callers.items():
        caller = client(server, credentials)
        for key in _PROBED:
            result = outcome(caller.get_object, Bucket="shared", Key=key)
            found[f"{name} reads {key}"] = isinstance(result, dict) or result
    found["carol's buckets"] = outcome(client(server, CAROL).list_buckets)
    if keys:
        iam = client(server, ALICE, "iam")
        if isinstance(team := outcome(iam.get_group, GroupName="team"), dict):
            found["team"] = team
        for name in keys:
            found[f"keys of {name}"] = outcome(iam.list_access_keys, UserName=name)
    return {name: value for name, value in found.items() if value != "NotImplemented"}


def _observe_objects(s3, bucket):
    listed = s3.list_objects_v2(Bucket=bucket).get("Contents", [])
    found = {f"{bucket}: keys": [each["Key"] for each in listed]}
    names = [{"Key": each["Key"]} for each in listed]
    if bucket in ("versions", "locked"):
        versions = found[f"{bucket}: versions"] = outcome(s3.list_object_versions, Bucket=bucket)
        if isinstance(versions, dict):
            entries = versions.get("Versions", [])
            names = [{"Key": each["Key"], "VersionId": each["VersionId"]} for each in entries]
    for name in names:
        title = f"{bucket}/{' '.join(name.values())}"
        key = _CUSTOMER_KEY if name["Key"] == "customer key" else {}
        found[title] = outcome(s3.get_object, Bucket=bucket, **name, **key)
        found[f"{title}: tags"] = outcome(s3.get_object_tagging, Bucket=bucket, **name)
        if bucket == "locked":
            found[f"{title}: deletion"] = outcome(s3.delete_object, Bucket=bucket, **name)
    for upload in s3.list_multipart_uploads(Bucket=bucket).get("Uploads", []):
        name = {"Bucket": bucket, "Key": upload["Key"], "UploadId": upload["UploadId"]}
        found[f"{bucket}: upload of {upload['Key']}"] = outcome(s3.list_parts, **name)["Parts"]
    return found


def differences(expected, found, path=""):
    """Lists what has changed. A later release may add fields to a response."""
    if isinstance(expected, dict) and isinstance(found, dict):
        pairs = [(name, value, found.get(name)) for name, value in expected.items()]
    elif isinstance(expected, list) and isinstance(found, list) and len(expected) == len(found):
        pairs = list(zip(range(len(found)), expected, found, strict=True))
    else:
        return [] if expected == found else [f"{path}: was {expected!r}, is {found!r}"]
    return [each for name, *pair in pairs for each in differences(*pair, f"{path}/{name}")]
