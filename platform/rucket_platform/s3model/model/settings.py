"""The model of storing, reading and deleting a bucket's protective settings."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any

from rucket_platform.s3model.model import policies

if TYPE_CHECKING:
    from rucket_platform.s3model.model.exchange import Exchange
    from rucket_platform.s3model.model.state import Bucket

BLOCKS = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")


def _statements(text: str | None) -> list[dict[str, Any]]:
    statements = json.loads(text)["Statement"] if text else []
    return statements if isinstance(statements, list) else [statements]


def _is_readable(exchange: Exchange, *, is_set: bool) -> bool:
    if not is_set:
        exchange.may_refuse(404)
    return exchange.succeeded(200)


def set_policy(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutBucketPolicy and DeleteBucketPolicy."""
    statements = _statements(exchange.given.get("Policy"))
    is_public = policies.is_public(statements)
    if "BlockPublicPolicy" in bucket.settings.blocks and is_public is not False:
        exchange.must_refuse("block-public-policy" if is_public else "", (400, 403))
    if not (statements or bucket.settings.statements):
        exchange.may_refuse(404)
    if exchange.succeeded(200, 204):
        bucket.settings.statements = statements


def get_policy(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetBucketPolicy. A store may reformat and merge the statements."""
    wanted = {one["Effect"] for one in bucket.settings.statements}
    if _is_readable(exchange, is_set=bool(wanted)):
        try:
            found = {one["Effect"] for one in _statements(exchange.found("Policy"))}
        except ValueError, LookupError, TypeError:
            found = {"invalid"}
        if found != wanted:
            problem = f"the policy has the effects {sorted(found)} instead of {sorted(wanted)}"
            exchange.report("stored-setting", problem)


def get_policy_status(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetBucketPolicyStatus."""
    settings = bucket.settings
    is_public = policies.is_public(settings.statements)
    is_open = is_public is None or settings.grants or "RestrictPublicBuckets" in settings.blocks
    if _is_readable(exchange, is_set=bool(settings.statements)) and not is_open:
        allowed = (True,) if is_public else (False, None)
        exchange.expect("policy-status", ("PolicyStatus", "IsPublic"), *allowed)


def set_blocks(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutPublicAccessBlock and DeletePublicAccessBlock."""
    given = exchange.given.get("PublicAccessBlockConfiguration", {})
    if exchange.succeeded(200, 204):
        bucket.settings.blocks = frozenset(name for name in BLOCKS if given.get(name))


def get_blocks(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetPublicAccessBlock."""
    if _is_readable(exchange, is_set=bool(bucket.settings.blocks)):
        for name in BLOCKS:
            allowed = (True,) if name in bucket.settings.blocks else (False, None)
            exchange.expect("stored-setting", ("PublicAccessBlockConfiguration", name), *allowed)


def set_ownership(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutBucketOwnershipControls and DeleteBucketOwnershipControls."""
    controls = exchange.given.get("OwnershipControls")
    ownership = controls["Rules"][0]["ObjectOwnership"] if controls else ""
    if ownership == "BucketOwnerEnforced" and bucket.settings.grants:
        exchange.must_refuse("acls-disabled", 400)
    if exchange.succeeded(200, 204):
        bucket.settings.ownership = ownership


def get_ownership(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetBucketOwnershipControls."""
    ownership, path = (
        bucket.settings.ownership,
        ("OwnershipControls", "Rules", 0, "ObjectOwnership"),
    )
    if _is_readable(exchange, is_set=bool(ownership)):
        exchange.expect(
            "stored-setting", path, *([ownership] if ownership else [None, "ObjectWriter"])
        )


def set_encryption(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutBucketEncryption with SSE-S3, and DeleteBucketEncryption."""
    rules = exchange.given.get("ServerSideEncryptionConfiguration", {}).get("Rules", ())
    if exchange.succeeded(200, 204):
        has_default = any("ApplyServerSideEncryptionByDefault" in rule for rule in rules)
        bucket.settings.is_encrypted = has_default


def get_encryption(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetBucketEncryption. AWS reports SSE-S3 even if it was not requested."""
    rule = ("ServerSideEncryptionConfiguration", "Rules", 0, "ApplyServerSideEncryptionByDefault")
    if _is_readable(exchange, is_set=bucket.settings.is_encrypted) and bucket.settings.is_encrypted:
        exchange.expect("stored-setting", (*rule, "SSEAlgorithm"), "AES256")


def set_cors(bucket: Bucket, exchange: Exchange) -> None:
    """Model PutBucketCors and DeleteBucketCors."""
    if exchange.succeeded(200, 204):
        bucket.settings.cors_rules = exchange.given.get("CORSConfiguration", {}).get(
            "CORSRules", []
        )


def get_cors(bucket: Bucket, exchange: Exchange) -> None:
    """Model GetBucketCors."""
    rules = bucket.settings.cors_rules
    if _is_readable(exchange, is_set=bool(rules)):
        origins = [rule["AllowedOrigins"] for rule in rules]
        exchange.expect_column("stored-setting", ("CORSRules",), "AllowedOrigins", origins)
