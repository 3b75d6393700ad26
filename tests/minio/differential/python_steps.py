"""Calls MinIO's Python SDK and prints the result of each step as JSON.

This program runs in the SDK's own environment. Later steps depend on earlier steps.
"""

import io
import json
import os
import sys
import time
from datetime import UTC, datetime
from functools import partial

from minio import Minio, MinioAdmin, select
from minio.commonconfig import ComposeSource, CopySource, Filter, SnowballObject, Tags
from minio.credentials import AssumeRoleProvider, StaticProvider
from minio.datatypes import Part
from minio.deleteobjects import DeleteObject
from minio.error import MinioAdminException, S3Error
from minio.lifecycleconfig import Expiration, LifecycleConfig, Rule
from minio.notificationconfig import NotificationConfig, QueueConfig
from minio.objectlockconfig import ObjectLockConfig
from minio.retention import Retention
from minio.sseconfig import Rule as EncryptionRule
from minio.sseconfig import SSEConfig
from minio.versioningconfig import VersioningConfig

ENDPOINT, ROOT = os.environ["ENDPOINT"], (os.environ["ACCESS_KEY"], os.environ["SECRET_KEY"])
HOST = ENDPOINT.removeprefix("http://")
ADA = ("py-ada", "user-secret")
FILES, KEYS, BATCH, VAULT = "py-files", "py-keys", "py-batch", "py-vault"
TWICE = "cleaned-twice"
FUTURE, DAY_S = datetime(2099, 1, 1, tzinfo=UTC), 86_400


def admin_client(keys):
    return MinioAdmin(endpoint=HOST, credentials=StaticProvider(*keys), secure=False)


root, ada = (Minio(HOST, *keys, secure=False, region="us-east-1") for keys in (ROOT, ADA))
admin = admin_client(ROOT)


def put(bucket, key, data=b"data", client=root, **options):
    return client.put_object(bucket, key, io.BytesIO(data), len(data), **options)


def read(bucket, key, **options):
    return root.get_object(bucket, key, **options).data.decode()


def names(bucket, prefix=None, **options):
    return [
        each.object_name for each in root.list_objects(bucket, prefix, recursive=True, **options)
    ]


def listed_metadata(client, **options):
    listing = client.list_objects(FILES, "note", include_user_meta=True, **options)
    return [(each.metadata, each.tags) for each in listing]


def tags(**values):
    result = Tags.new_object_tags()
    result.update(values)
    return result


def batch(*keys, **options):
    old = datetime(2001, 1, 1, tzinfo=UTC)
    files = [SnowballObject(key, data=io.BytesIO(b"one"), length=3, mod_time=old) for key in keys]
    root.upload_snowball_objects(BATCH, files, **options)
    return {key: read(BATCH, key) for key in names(BATCH)}


def policy(*actions, effect="Allow", bucket=FILES):
    statement = {"Effect": effect, "Action": actions, "Resource": [f"arn:aws:s3:::{bucket}*"]}
    return {"Version": "2012-10-17", "Statement": [statement]}


def visible_buckets(document):
    admin.policy_add("py-policy", policy=document)
    return [bucket.name for bucket in ada.list_buckets()]


def session(duration_s=3600, role=None):
    provider = AssumeRoleProvider(
        sts_endpoint=ENDPOINT,
        access_key=ADA[0],
        secret_key=ADA[1],
        duration_seconds=duration_s,
        role_arn=role,
        role_session_name="py",
    )
    lifetime_s = provider.retrieve().expiration.replace(tzinfo=UTC).timestamp() - time.time()  # noqa: TID251
    buckets = Minio(HOST, credentials=provider, secure=False).list_buckets()
    return round(lifetime_s / 3600), [bucket.name for bucket in buckets]


def fields(text, *wanted):
    return {name: json.loads(text).get(name) for name in wanted}


def account(keys):
    info = json.loads(admin_client(keys).account_info())
    buckets = {
        each["name"]: (sorted(each), each["access"], each["details"])
        for each in info["Buckets"]
        if each["name"].startswith("py-")
    }
    return info["AccountName"] == keys[0], sorted(info), buckets


def service_account(owner):
    created = json.loads(owner.add_service_account(name="job"))["credentials"]
    key = created["accessKey"]
    works = Minio(HOST, key, created["secretKey"], secure=False).bucket_exists(FILES)
    admin.update_service_account(access_key=key, description="nightly", status="off")
    info = fields(admin.get_service_account(key), "name", "description", "accountStatus")
    return works, info, admin.delete_service_account(key)


def query():
    formats = select.CSVInputSerialization(), select.CSVOutputSerialization()
    request = select.SelectRequest("select * from S3Object", *formats)
    return b"".join(root.select_object_content(FILES, "note", request).stream()).decode()


def lifecycle(rule_filter):
    rule = Rule(
        status="Enabled", rule_filter=rule_filter, rule_id="old", expiration=Expiration(days=3)
    )
    root.set_bucket_lifecycle(FILES, LifecycleConfig([rule]))
    return repr(root.get_bucket_lifecycle(FILES)), root.delete_bucket_lifecycle(FILES)


def stored(kind, value, bucket=BATCH):
    getattr(root, f"set_{kind}")(bucket, value)
    return repr(getattr(root, f"get_{kind}")(bucket))


def notification_rule():
    rule = QueueConfig(
        queue="arn:minio:sqs::hook:webhook", events=["s3:ObjectRemoved:*"], config_id="removals"
    )
    return stored("bucket_notification", NotificationConfig(queue_config_list=[rule]))


def unconfigured():
    kinds = ("tags", "lifecycle", "replication", "encryption", "versioning", "notification")
    return [repr(getattr(root, f"get_bucket_{kind}")(FILES)) for kind in kinds]


def twice(step):
    return [result_of(lambda: step() and None) for _ in range(2)]


def abort_twice(*, is_completed):
    upload_id = root._create_multipart_upload(BATCH, "parts", {})
    etag = root._upload_part(BATCH, "parts", b"x", {}, upload_id, 1)
    if is_completed:
        root._complete_multipart_upload(BATCH, "parts", upload_id, [Part(1, etag)])
    return twice(lambda: root._abort_multipart_upload(BATCH, "parts", upload_id))


def delete_version_twice():
    version_id = put(VAULT, "twice").version_id
    return twice(lambda: root.remove_object(VAULT, "twice", version_id))


def delete_settings_twice():
    # MinIO refuses to delete replication rules unless the bucket has a remote target.
    kinds = ("tags", "lifecycle", "policy", "encryption", "notification")
    root.make_bucket(TWICE)
    return {kind: twice(partial(getattr(root, f"delete_bucket_{kind}"), TWICE)) for kind in kinds}


OBJECTS = {
    "create buckets": lambda: [
        root.make_bucket(name, object_lock=name == VAULT) for name in (FILES, KEYS, BATCH, VAULT)
    ],
    "create an existing bucket": lambda: root.make_bucket(FILES),
    "missing configurations": unconfigured,
    "missing policy": lambda: root.get_bucket_policy(FILES),
    "bucket tags": lambda: (root.set_bucket_tags(FILES, tags(a="b")), root.get_bucket_tags(FILES)),
    "lifecycle": lambda: lifecycle(Filter(prefix="t/")),
    "lifecycle without a filter": lambda: lifecycle(None),
    "upload": lambda: (
        put(
            FILES,
            "note",
            metadata={"owner-id2x": "<7>", "Cache-Control": "no-cache"},
            tags=tags(a="b c"),
        ).etag
    ),
    "metadata": lambda: root.stat_object(FILES, "note").metadata["x-amz-meta-owner-id2x"],
    "range": lambda: read(FILES, "note", offset=1, length=2),
    "missing object": lambda: read(FILES, "missing"),
    "multipart upload": lambda: put(FILES, "large", bytes(6 << 20), part_size=5 << 20).etag,
    "compose": lambda: (
        root.compose_object(
            FILES, "joined", [ComposeSource(FILES, key) for key in ("large", "note")]
        ).etag
    ),
    "listings": lambda: (names(FILES, use_api_v1=True), names(FILES, start_after="joined")),
    "listed metadata": lambda: listed_metadata(root),
    "listed metadata of versions": lambda: listed_metadata(root, include_version=True),
    "delete a used bucket": lambda: root.remove_bucket(FILES),
    "select": query,
    "append": lambda: root.append_object(FILES, "joined", io.BytesIO(b"x"), 1).etag,
    "lambda": lambda: read(FILES, "note", extra_query_params={"lambdaArn": "arn:minio:none"}),
    "retention": lambda: put(VAULT, "a", retention=Retention("GOVERNANCE", FUTURE)).etag,
    "legal hold": lambda: (
        put(VAULT, "b").etag,
        root.enable_object_legal_hold(VAULT, "b"),
        root.is_object_legal_hold_enabled(VAULT, "b"),
    ),
    "delete a locked version": lambda: root.remove_object(
        VAULT, "b", root.stat_object(VAULT, "b").version_id
    ),
    "version ID length": lambda: len(put(VAULT, "c").version_id),
}
SLASHES = {
    "write with slashes": lambda: ([put(KEYS, key).etag for key in ("/a/1", "/a/2")], names(KEYS)),
    "read with a slash": lambda: read(KEYS, "/a/1"),
    "read with two slashes": lambda: read(KEYS, "//a//1"),
    "copy with slashes": lambda: (
        root.copy_object(KEYS, "/b", CopySource(KEYS, "/a/1")).etag,
        names(KEYS),
    ),
    "parts with a slash": lambda: (put(KEYS, "/c", bytes(6 << 20)).etag, names(KEYS)),
    "list with a slash": lambda: (names(KEYS, "/a/"), names(KEYS, "/")),
    "delete with slashes": lambda: (
        root.remove_object(KEYS, "/a/1"),
        list(root.remove_objects(KEYS, [DeleteObject("/a/2")])),
        names(KEYS),
    ),
    "empty segment": lambda: put(KEYS, "a//3").object_name,
}
ARCHIVES = {
    "archive": lambda: batch("one", "/two", "./ü/" + "x" * 150),
    "compressed archive": lambda: batch("three", compression=True),
    "archive with a prefix": lambda: batch("four", metadata={"Minio-Snowball-Prefix": "in"}),
    "archive with tags": lambda: (
        batch("five", tags=tags(a="b")) and root.get_object_tags(BATCH, "five")
    ),
    "dates in an archive": lambda: root.stat_object(BATCH, "one").last_modified.year == 2001,
}
CLEANUPS = {
    "abort twice": lambda: abort_twice(is_completed=False),
    "abort a completed upload twice": lambda: abort_twice(is_completed=True),
    "delete tags twice": lambda: twice(lambda: root.delete_object_tags(BATCH, "five")),
    "delete an object twice": lambda: twice(lambda: root.remove_object(BATCH, "one")),
    "delete objects twice": lambda: [
        [error.code for error in root.remove_objects(BATCH, [DeleteObject("two")])]
        for _ in range(2)
    ],
    "delete a version twice": delete_version_twice,
    "delete settings twice": delete_settings_twice,
    "clear a quota twice": lambda: twice(lambda: admin.bucket_quota_clear(TWICE)),
    "delete a bucket twice": lambda: twice(lambda: root.remove_bucket(TWICE)),
    "remove a user twice": lambda: (
        admin.user_add("py-twice", ADA[1]),
        twice(lambda: admin.user_remove("py-twice")),
    ),
    "remove a group twice": lambda: (
        admin.group_add("py-twice", None),
        twice(lambda: admin.group_remove("py-twice")),
    ),
    "remove a policy twice": lambda: (
        admin.policy_add("py-twice", policy=policy("s3:ListBucket")),
        twice(lambda: admin.policy_remove("py-twice")),
    ),
    "remove a service account twice": lambda: (
        bool(admin.add_service_account(access_key="py-twice-key", secret_key=ADA[1])),
        twice(lambda: admin.delete_service_account("py-twice-key")),
    ),
}
IDENTITIES = {
    "add a user": lambda: (admin.user_add(*ADA), fields(admin.user_info(ADA[0]), "status")),
    "no visible bucket": lambda: [bucket.name for bucket in ada.list_buckets()],
    "add a policy": lambda: admin.policy_add("py-policy", policy=policy("s3:ListBucket")),
    "read a policy": lambda: json.loads(admin.policy_info("py-policy")),
    "attach a policy": lambda: fields(
        admin.attach_policy(["py-policy"], ADA[0]), "policiesAttached"
    ),
    "policy holders": lambda: fields(admin.get_policy_entities([ADA[0]], [], []), "userMappings"),
    "own policy": lambda: fields(admin_client(ADA).account_info(), "Policy"),
    "listed metadata without access": lambda: listed_metadata(ada),
    "buckets of a writer": lambda: visible_buckets(policy("s3:PutObject")),
    "tags without permission": lambda: put(FILES, "tagged", client=ada, tags=tags(a="b")).etag,
    "buckets by location": lambda: visible_buckets(policy("s3:GetBucketLocation")),
    "buckets by listing": lambda: visible_buckets(policy("s3:ListBucket")),
    "buckets with full access": lambda: visible_buckets(policy("s3:*")),
    "buckets despite a denial": lambda: (
        admin.policy_add("py-deny", policy=policy("s3:ListAllMyBuckets", effect="Deny", bucket="")),
        admin.policy_set("py-policy,py-deny", ADA[0]),
        visible_buckets(policy("s3:*")),
    ),
    "long sessions": lambda: [session(days * DAY_S) for days in (1, 7, 365)],
    "placeholder roles": lambda: [
        session(role=arn)
        for arn in ("arn:aws:iam::123456789012:role/dummy", "arn:aws:s3:::uploads/*", "any")
    ],
    "account of a user": lambda: account(ADA),
    "account of the root user": lambda: account(ROOT),
    "quota": lambda: (
        admin.bucket_quota_set(KEYS, 1 << 30),
        fields(admin.bucket_quota_get(KEYS), "quota", "quotatype"),
        admin.bucket_quota_clear(KEYS),
    ),
    "prefix usage": lambda: bool(admin.account_info(prefix_usage=True)),
    "service account": lambda: service_account(admin),
    "own service account": lambda: service_account(admin_client(ADA)),
    "own chosen keys": lambda: bool(
        admin_client(ADA).add_service_account(access_key="py-chosen", secret_key=ADA[1])
    ),
    "own secret": lambda: admin_client(ADA).user_add(ADA[0], "another-secret"),
    "groups": lambda: (
        admin.group_add("py-team", None),
        admin.group_add("py-team", [ADA[0]]),
        admin.group_disable("py-team"),
        fields(admin.group_info("py-team"), "name", "status", "members"),
        admin.group_remove("py-team", [ADA[0]]),
        admin.group_remove("py-team"),
    ),
    "disable a user": lambda: (
        admin.user_disable(ADA[0]),
        json.loads(admin.user_list())[ADA[0]]["status"],
    ),
    "remove a user": lambda: (admin.user_remove(ADA[0]), admin.policy_remove("py-policy")),
    "missing user": lambda: admin.user_info(ADA[0]),
    "server": lambda: fields(admin.info(), "mode"),
    "server configuration": lambda: admin.config_set("api", {"list_quorum": "strict"}),
    "excluded prefixes": lambda: root.set_bucket_versioning(
        KEYS, VersioningConfig("Enabled", excluded_prefixes=["tmp/"])
    ),
}


DOCUMENTS = {
    "notification rule": notification_rule,
    "encryption": lambda: stored(
        "bucket_encryption", SSEConfig(EncryptionRule.new_sse_kms_rule("test-key"))
    ),
    "no default retention": lambda: stored(
        "object_lock_config", ObjectLockConfig(None, None, None), VAULT
    ),
    "versioning without MFA": lambda: root.set_bucket_versioning(
        BATCH, VersioningConfig("Enabled", mfa_delete="Disabled")
    ),
}


def result_of(step):
    try:
        return step()
    except S3Error as error:
        return f"error: {error.code}"
    except MinioAdminException as error:
        return f"error: {json.loads(error._body)['Code']}"
    except ValueError as error:
        return f"error: {error}"


if __name__ == "__main__":
    steps = OBJECTS | SLASHES | ARCHIVES | CLEANUPS | IDENTITIES | DOCUMENTS
    json.dump({name: result_of(step) for name, step in steps.items()}, sys.stdout)
