"""Fails if the server gains a bucket setting that a stack neither declares nor excludes."""

from rucket.model.buckets.compression import BucketCompression
from rucket.model.buckets.configurations import BucketPlacement
from rucket.model.buckets.quotas import BucketQuota
from rucket.model.buckets.rate_limits import RateLimits
from rucket.wire.admin.api import ROUTES
from rucket.wire.s3.routing import _TABLE, Level
from rucket_platform import Bucket
from rucket_platform.topology.model import (
    BUCKET_SETTINGS,
    COMPRESSION_FIELDS,
    PLACEMENT_FIELDS,
    QUOTA_LIMITS,
    RATES,
    ROUTING_SETTINGS,
)

DECLARED = {
    "PutBucketAcl": ["acl"],
    "PutBucketCors": ["cors"],
    "PutBucketEncryption": ["encryption"],
    "PutBucketLifecycleConfiguration": ["lifecycle"],
    "PutBucketLogging": ["logging"],
    "PutBucketNotificationConfiguration": ["notifications"],
    "PutBucketOwnershipControls": ["ownership"],
    "PutBucketPolicy": ["policy"],
    "PutBucketReplication": ["replication"],
    "PutBucketTagging": ["tags"],
    "PutBucketVersioning": ["versioning"],
    "PutBucketWebsite": ["website"],
    "PutObjectLockConfiguration": ["object_lock"],
    "PutPublicAccessBlock": ["public_access_block"],
    "PUT /_admin/v1/buckets/{name}/quota": QUOTA_LIMITS,
    "PUT /_admin/v1/buckets/{name}/rate-limits": ["rate_limits"],
    "PUT /_admin/v1/buckets/{name}/compression": COMPRESSION_FIELDS,
    "PUT /_geo/buckets/{name}": PLACEMENT_FIELDS,
}
EXCLUDED = {
    "CreateBucket": "This operation is not a setting.",
    "PutBucketAccelerateConfiguration": "The server accepts only the default.",
    "PutBucketRequestPayment": "The server accepts only the default.",
    "PutBucketAbac": "Policies see tags by default, and enabling ABAC would block `tags`.",
    "PUT /_admin/v1/buckets/{name}/owner": "The root account owns all buckets of a stack.",
    "POST /_admin/v1/buckets/{name}/ignore-acls": "This is a step of a migration.",
    "PATCH /_admin/v1/buckets/{name}/compatibility": "This is a step of a migration.",
    "POST /_admin/v1/replication/{bucket}/retry": "This operation is not a setting.",
}


def test_every_operation_that_configures_a_bucket_is_declarable_or_excluded():
    operations = {route.name for route in _TABLE[Level.BUCKET, "PUT"].values()} | {
        f"{route.method} {route.path}"
        for route in ROUTES
        if route.method in ("PUT", "POST", "PATCH") and "bucket" in route.path
    }

    assert operations == DECLARED.keys() | EXCLUDED.keys()


def test_every_declarable_setting_is_a_stack_field_that_the_provider_applies():
    fields = {name for names in DECLARED.values() for name in names}

    assert fields == {*BUCKET_SETTINGS, *ROUTING_SETTINGS}
    assert fields <= Bucket.model_fields.keys()


def test_every_field_of_the_admin_settings_is_declarable():
    assert {*PLACEMENT_FIELDS.values()} == {*BucketPlacement.__struct_fields__}
    assert {*QUOTA_LIMITS.values()} == {*BucketQuota.__struct_fields__}
    assert {*COMPRESSION_FIELDS.values()} == {*BucketCompression.__struct_fields__}
    assert RateLimits.__struct_fields__ == RATES
