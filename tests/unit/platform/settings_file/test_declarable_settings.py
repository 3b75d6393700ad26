"""Fails if the server gains a bucket setting that a stack neither declares nor excludes."""

from rucket.model.buckets.configurations import BucketPlacement
from rucket.wire.admin.api import ROUTES
from rucket.wire.s3.routing import _TABLE, Level
from rucket_platform import Bucket
from rucket_platform.topology.admin_settings import ADMIN_SETTINGS
from rucket_platform.topology.model import BUCKET_SETTINGS, PLACEMENT_FIELDS, ROUTING_SETTINGS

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
    **{
        f"PUT /_admin/v1/buckets/{{name}}/{each.name}": [each.table] if each.table else each.fields
        for each in ADMIN_SETTINGS
    },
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


def test_every_field_of_the_placement_is_declarable():
    assert {*PLACEMENT_FIELDS.values()} == {*BucketPlacement.__struct_fields__}
