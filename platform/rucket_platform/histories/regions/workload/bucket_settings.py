"""The requests that create, delete and configure a bucket."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.calls import (
    ABSENT,
    ACL,
    BLOCK,
    DENYING,
    EXPIRING,
    LIFECYCLE,
    OBJECT_LOCK,
    PLACEMENT,
    POLICY,
    PRIVATE,
    PUBLIC,
    TAGS,
    VERSIONING,
    Effect,
    Kind,
)
from rucket_platform.histories.regions.workload.documents import (
    admin,
    element,
    lifecycle,
    policy,
    reading,
    s3,
    tagging,
)

if TYPE_CHECKING:
    from rucket_platform.histories.regions.calls import Call
    from rucket_platform.histories.regions.workload.bucket import Bucket
    from rucket_platform.histories.regions.workload.sites import Request

FULL: Final = "full"
IGNORING: Final = "ignoring"
"""A public access block that accepts public settings, but ignores them."""

NARROW: Final = "narrow"
"""A policy that opens `OPEN`. The value `PUBLIC` also opens `PRIVATE`."""

OPEN: Final = "open/"
GUARDED: Final = "guarded/"
"""The prefix that the policy `DENYING` closes to anonymous clients."""

_OPERATIONS: Final = {
    POLICY: ("BucketPolicy", "policy", "NoSuchBucketPolicy"),
    ACL: ("BucketAcl", "acl", ""),
    BLOCK: ("PublicAccessBlock", "publicAccessBlock", "NoSuchPublicAccessBlockConfiguration"),
    LIFECYCLE: ("BucketLifecycle", "lifecycle", "NoSuchLifecycleConfiguration"),
    TAGS: ("BucketTagging", "tagging", "NoSuchTagSet"),
    VERSIONING: ("BucketVersioning", "versioning", ""),
    OBJECT_LOCK: ("ObjectLockConfiguration", "object-lock", "ObjectLockConfigurationNotFoundError"),
}
"""For each setting, its name in the API, its subresource, and the error if it is absent."""


async def create_bucket(bucket: Bucket, region: str) -> Call:
    """Creates a bucket."""
    refusals = ("BucketAlreadyExists", "BucketAlreadyOwnedByYou") if bucket.refusals else ()
    call = bucket.call(Kind.CREATE_BUCKET, "CreateBucket", region, "", *refusals)
    await bucket.client.send(call, s3("PUT", f"/{bucket.name}"))
    return call


async def delete_bucket(bucket: Bucket, region: str) -> Call:
    """Deletes a bucket."""
    call = bucket.call(Kind.DELETE_BUCKET, "DeleteBucket", region, "", "BucketNotEmpty")
    await bucket.client.send(call, s3("DELETE", f"/{bucket.name}"))
    return call


async def store(bucket: Bucket, region: str, item: str, value: str, *refusals: str) -> Call:
    """Stores a setting, or deletes it if the value is `ABSENT`."""
    name, subresource, _ = _OPERATIONS[item]
    target = f"/{bucket.name}?{subresource}="
    request: Request
    if item == ACL:
        request = s3("PUT", target, headers={"x-amz-acl": "public-read" if value else "private"})
    elif value:
        request = s3("PUT", target, _document(bucket.name, item, value))
    else:
        request = s3("DELETE", target)
    call = bucket.call(Kind.SET, request.method.title() + name, region, item, *refusals)
    call.value = value
    if (item, value) == (BLOCK, FULL):
        call.effect = Effect.WITHDRAWAL
    await bucket.client.send(call, request)
    return call


async def make_global(bucket: Bucket, region: str, home: str) -> None:
    """Makes a bucket ``Global``, or changes the home region of such a bucket."""
    call = bucket.call(Kind.SET, "SetBucketPlacement", region, PLACEMENT)
    call.value = home
    placement = {"consistency": "Global", "home_region": home}
    await bucket.client.send(call, admin("PUT", f"/_geo/buckets/{bucket.name}", placement))


async def read(bucket: Bucket, region: str, item: str) -> None:
    """Reads a setting."""
    name, subresource, missing = _OPERATIONS[item]
    call = bucket.call(Kind.GET, f"Get{name}", region, item, *filter(None, [missing]))
    response = await bucket.client.send(call, s3("GET", f"/{bucket.name}?{subresource}="))
    if call.is_done:
        call.found = _value(item, response.body.decode())


def _document(bucket: str, item: str, value: str) -> str:
    if item == POLICY:
        return policy(value, _statement(bucket, value))
    if item == LIFECYCLE:
        return lifecycle(value, "" if value == EXPIRING else f"{value}/")
    if item == TAGS:
        return tagging(value)
    if item == VERSIONING:
        return f"<VersioningConfiguration><Status>{value}</Status></VersioningConfiguration>"
    if item == OBJECT_LOCK:
        enabled = f"<ObjectLockEnabled>{value}</ObjectLockEnabled>"
        return f"<ObjectLockConfiguration>{enabled}</ObjectLockConfiguration>"
    blocks = str(value == FULL).lower()
    return (
        f"<PublicAccessBlockConfiguration><BlockPublicAcls>{blocks}</BlockPublicAcls>"
        f"<IgnorePublicAcls>true</IgnorePublicAcls><BlockPublicPolicy>{blocks}</BlockPublicPolicy>"
        "<RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>"
    )


def _statement(bucket: str, value: str) -> dict[str, object]:
    if value == DENYING:
        # The owner still has to read these objects.
        is_anonymous = {"StringEquals": {"aws:PrincipalType": "Anonymous"}}
        return reading(bucket, GUARDED, Principal="*", Effect="Deny", Condition=is_anonymous)
    return reading(bucket, *((OPEN,) if value == NARROW else (OPEN, PRIVATE)), Principal="*")


def _value(item: str, document: str) -> str:
    if item == POLICY:
        return str(json.loads(document).get("Id"))
    if item == ACL:
        return PUBLIC if "AllUsers" in document else ABSENT
    if item == BLOCK:
        return FULL if element(document, "BlockPublicAcls") == "true" else IGNORING
    names = {LIFECYCLE: "ID", TAGS: "Value", VERSIONING: "Status", OBJECT_LOCK: "ObjectLockEnabled"}
    return element(document, names[item])
