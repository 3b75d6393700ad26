"""The model of ACLs, and of the ownership controls and public access blocks that restrict them."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model.model import reads

if TYPE_CHECKING:
    from rucket_platform.s3model.model.exchange import Exchange
    from rucket_platform.s3model.model.state import Bucket, Grants

EVERYONE = "http://acs.amazonaws.com/groups/global/AllUsers"
AUTHENTICATED = "http://acs.amazonaws.com/groups/global/AuthenticatedUsers"
_GROUPS = frozenset({EVERYONE, AUTHENTICATED})
_CANNED = {
    "public-read": {(EVERYONE, "READ")},
    "public-read-write": {(EVERYONE, "READ"), (EVERYONE, "WRITE")},
    "authenticated-read": {(AUTHENTICATED, "READ")},
}
_HEADERS = {
    "GrantRead": "READ",
    "GrantWrite": "WRITE",
    "GrantReadACP": "READ_ACP",
    "GrantWriteACP": "WRITE_ACP",
    "GrantFullControl": "FULL_CONTROL",
}
PARAMETERS = frozenset({"ACL", "AccessControlPolicy", *_HEADERS})


def _from_list(bucket: Bucket, entries: list[dict[str, Any]]) -> Grants:
    grantees = (one.get("Grantee", {}) for one in entries)
    names = (one.get("URI") or one.get("ID", "") for one in grantees)
    pairs = zip(names, (one.get("Permission", "") for one in entries), strict=True)
    return frozenset(one for one in pairs if one[0] in {*_GROUPS, bucket.site.second_id} - {""})


def requested(bucket: Bucket, given: dict[str, Any]) -> Grants:
    """Return what a request grants to the groups and to the second account."""
    headers = {
        (given[name].partition("=")[2].strip('"'), permission)
        for name, permission in _HEADERS.items()
        if name in given and not (bucket.site.owner_id and bucket.site.owner_id in given[name])
    }
    listed = _from_list(bucket, given.get("AccessControlPolicy", {}).get("Grants", []))
    return listed | headers | _CANNED.get(given.get("ACL", ""), set())


def check(bucket: Bucket, exchange: Exchange) -> None:
    """Add the reasons to refuse a request that sets an ACL."""
    given, settings = exchange.given, bucket.settings
    if not PARAMETERS & given.keys():
        return
    grants = requested(bucket, given)
    if "BlockPublicAcls" in settings.blocks and any(name in _GROUPS for name, _ in grants):
        exchange.must_refuse("block-public-acls", (400, 403))
    if not settings.has_acls and grants:
        exchange.must_refuse("acls-disabled", (400, 403))
    elif not settings.has_acls and (
        given.get("ACL") != "bucket-owner-full-control" or exchange.call.operation.endswith("Acl")
    ):
        exchange.may_refuse(400)
    elif not settings.ownership:  # The program may have been unable to enable ACLs.
        exchange.may_refuse(400, "AccessControlListNotSupported")


def writer_of(bucket: Bucket, exchange: Exchange) -> str:
    """Return the caller that owns a new object, or an empty string for the bucket's owner."""
    is_handed_over = exchange.given.get("ACL") == "bucket-owner-full-control"
    is_preferred = bucket.settings.ownership == "BucketOwnerPreferred" and is_handed_over
    return "" if is_preferred or not bucket.settings.has_acls else exchange.call.caller


def _check_grants(bucket: Bucket, exchange: Exchange, grants: Grants, writer: str = "") -> None:
    found = _from_list(bucket, exchange.found("Grants") or [])
    # AWS returns only the grants that are in effect, but other stores return those that are stored.
    is_restricted = not bucket.settings.has_acls or "IgnorePublicAcls" in bucket.settings.blocks
    if found != grants and not (is_restricted and found <= grants):
        problem = f"the grants to others are {sorted(found)} instead of {sorted(grants)}"
        exchange.report("acl-grants", problem, subject=writer)


def get_object_acl(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetObjectAcl."""
    given = exchange.given
    version = reads.find_version(bucket, exchange, given["Key"], given.get("VersionId"))
    if exchange.succeeded(200) and version and not version.protection.owner:
        _check_grants(bucket, exchange, version.protection.grants, version.writer)


def put_object_acl(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutObjectAcl, which replaces the ACL of one version."""
    given = exchange.given
    version = reads.find_version(bucket, exchange, given["Key"], given.get("VersionId"))
    if exchange.succeeded(200) and version:
        version.protection = replace(version.protection, grants=requested(bucket, given))


def get_bucket_acl(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetBucketAcl."""
    if exchange.succeeded(200):
        bucket.site.owner_id = exchange.found("Owner", "ID") or ""
        _check_grants(bucket, exchange, bucket.settings.grants)


def put_bucket_acl(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutBucketAcl."""
    if exchange.succeeded(200):
        bucket.settings.grants = requested(bucket, exchange.given)
