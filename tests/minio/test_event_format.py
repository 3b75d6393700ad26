"""Compares the events of Rucket and a real MinIO server, field by field."""

import base64
import hashlib
import json
import urllib.request
from contextlib import closing
from datetime import UTC, datetime

import boto3
from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.config import Config
from botocore.credentials import Credentials

from tests.minio.programs import running_minio
from tests.support.notification_receiver import Receiver
from tests.support.polling import WAIT_S_MAX, wait_until
from tests.support.server import ROOT, RucketProcess

EVENTS = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
VARYING = {
    *("eventTime", "sequencer", "versionId", "principalId", "x-amz-id-2", "x-amz-request-id"),
    *("x-minio-deployment-id", "x-minio-origin-endpoint"),
}
"""The fields that are compared only by whether they are empty."""


def changes(s3):
    """Makes one change at a time, and yields its name."""
    plain, locked = {"Bucket": "plain", "Key": "a/b c+é~*.txt"}, {"Bucket": "locked", "Key": "k"}
    metadata = {"room-id": "7", "a_b1c": "x"}
    s3.put_object(
        **plain,
        Body=b"abc",
        ContentType="text/plain",
        Metadata=metadata,
        CacheControl="no-cache",
        Tagging="a=b",
    )
    yield "put"
    s3.put_object_tagging(**plain, Tagging={"TagSet": [{"Key": "c", "Value": "d e"}]})
    yield "tag"
    s3.delete_object_tagging(**plain)
    yield "untag"
    s3.copy_object(Bucket="plain", Key="copy", CopySource=plain)
    yield "copy"
    s3.put_object(Bucket="plain", Key="empty")
    yield "empty"
    upload = {
        **plain,
        "UploadId": s3.create_multipart_upload(**plain, ContentType="a/b", Metadata=metadata)[
            "UploadId"
        ],
    }
    part = {"PartNumber": 1, "ETag": s3.upload_part(**upload, PartNumber=1, Body=b"x")["ETag"]}
    s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    yield "multipart"
    s3.delete_object(**plain)
    yield "delete"
    version = s3.put_object(**locked, Body=b"x", ContentType="a/b")["VersionId"]
    yield "version"
    retention = {"Mode": "GOVERNANCE", "RetainUntilDate": datetime(2090, 1, 1, tzinfo=UTC)}
    s3.put_object_retention(**locked, Retention=retention)
    yield "retention"
    for status in ("ON", "OFF"):
        s3.put_object_legal_hold(**locked, LegalHold={"Status": status})
        yield f"hold {status}"
    s3.delete_object(**locked)
    yield "marker"
    s3.delete_object(**locked, VersionId=version, BypassGovernanceRetention=True)
    yield "delete version"
    s3.delete_objects(Bucket="plain", Delete={"Objects": [{"Key": "empty"}]})
    yield "delete several"
    expiration = {"Date": datetime(2020, 1, 1, tzinfo=UTC)}
    rule = {"Status": "Enabled", "Filter": {"Prefix": "copy"}, "Expiration": expiration}
    s3.put_bucket_lifecycle_configuration(Bucket="plain", LifecycleConfiguration={"Rules": [rule]})
    s3.list_objects_v2(Bucket="plain")  # MinIO expires the objects that a listing finds.
    yield "expire"


def flattened(value, path):
    if isinstance(value, list):
        value = dict(enumerate(value))
    if not isinstance(value, dict):
        return {path: bool(value) if path[-1] in VARYING else value}
    return dict(pair for name in value for pair in flattened(value[name], (*path, name)).items())


def observed(endpoint, user, hook):
    """Returns the fields that a webhook and a listener receive."""
    keys = {"aws_access_key_id": user.access_key, "aws_secret_access_key": user.secret_key}
    config = Config(user_agent="app", proxies={}, request_checksum_calculation="when_required")
    s3 = boto3.client("s3", "us-east-1", endpoint_url=endpoint, config=config, **keys)
    s3.meta.events.register("before-sign.s3", add_content_md5)
    names = [*EVENTS, "s3:BucketCreated:*", "s3:BucketRemoved:*"]
    request = AWSRequest("GET", f"{endpoint}/", params=[("events", each) for each in sorted(names)])
    S3SigV4Auth(Credentials(*keys.values()), "s3", "us-east-1").add_auth(request)
    listening = urllib.request.Request(request.prepare().url, headers=dict(request.headers))
    opener, fields = urllib.request.build_opener(urllib.request.ProxyHandler({})), {}
    with closing(s3), opener.open(listening, timeout=WAIT_S_MAX) as stream:
        rules = {
            "QueueConfigurations": [
                {"QueueArn": "arn:minio:sqs:us-east-1:APP:webhook", "Events": EVENTS}
            ]
        }
        for bucket in ("plain", "locked", "unused"):
            s3.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=bucket == "locked")
            fields |= flattened(json.loads(stream.readline()), ("create bucket", "listener"))
            s3.put_bucket_notification_configuration(Bucket=bucket, NotificationConfiguration=rules)
        s3.delete_bucket(Bucket="unused")
        fields |= flattened(json.loads(stream.readline()), ("delete bucket", "listener"))
        for name in changes(s3):
            wait_until(lambda: hook.messages, f"the event for {name!r} from {endpoint}")
            fields |= flattened(hook.messages.pop(0), (name, "webhook"))
            fields |= flattened(json.loads(stream.readline()), (name, "listener"))
    return fields


def add_content_md5(request, **_):
    """Adds the header that MinIO requires for some requests."""
    if isinstance(request.body, bytes):
        digest = hashlib.md5(request.body, usedforsecurity=False).digest()
        request.headers["Content-MD5"] = base64.b64encode(digest).decode()


def is_documented(path):
    """Whether the manual lists a difference."""
    if path[0].endswith(" bucket") and path[-1] in {
        "principalId",
        "sourceIPAddress",
        "host",
        "userAgent",
    }:
        return True
    request = {"awsRegion", "requestParameters", "x-amz-id-2", "x-amz-request-id", "host"}
    return path[-1] == "content-length" or (path[0] == "expire" and not request.isdisjoint(path))


def test_every_field_matches_minio_or_is_documented(tmp_path):
    with (
        Receiver() as hook,
        running_minio(
            tmp_path,
            MINIO_SITE_REGION="us-east-1",
            MINIO_NOTIFY_WEBHOOK_ENABLE_APP="on",
            MINIO_NOTIFY_WEBHOOK_ENDPOINT_APP=hook.url,
        ) as minio,
    ):
        theirs = observed(minio.endpoint, minio, hook)
    with Receiver() as hook:
        settings = {
            "server": {"workers": 1, "region": "us-east-1"},
            "storage": {"lifecycle": {"interval_s": 1}},
            "notifications": {"webhook": [{"name": "APP", "url": hook.url, "format": "minio"}]},
        }
        with RucketProcess(tmp_path / "rucket", settings) as server:
            ours = observed(server.endpoint, ROOT, hook)

    compared = [(path, theirs.get(path), ours.get(path)) for path in theirs | ours]
    differences = [each for each in compared if each[1] != each[2] and not is_documented(each[0])]
    assert not differences, "\n".join(map(str, differences))
