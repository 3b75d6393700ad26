"""Validates bucket configurations by the same rules as S3.

Source: S3 API Reference, the page for each operation, and S3 User Guide, "Elements of a CORS
configuration" and "Lifecycle configuration elements".
"""

from __future__ import annotations

import unicodedata
from functools import partial
from typing import TYPE_CHECKING

import msgspec

from rucket.model.configurations import (
    ACL,
    BucketLoggingStatus,
    CorsConfiguration,
    Grantee,
    LifecycleAnd,
    LifecycleConfiguration,
    LifecycleExpiration,
    LifecycleRule,
    NoncurrentVersionExpiration,
    ObjectLockConfiguration,
    OwnershipControls,
    RequestedObjectLock,
    Tag,
    Tagging,
    TargetGrant,
    TargetGrants,
)
from rucket.model.dates import parse_iso8601
from rucket.model.errors import (
    InvalidArgument,
    InvalidBucketAclWithObjectOwnership,
    InvalidBucketState,
    InvalidRequest,
    InvalidRetentionPeriod,
    InvalidTag,
    InvalidTargetBucketForLogging,
    MalformedXML,
)
from rucket.service.authorization.access_control_list import stored_acl
from rucket.service.authorization.acl_modes import ACLS_IGNORED, ignores_acls
from rucket.service.authorization.decision import OWNER_ENFORCED, object_ownership
from rucket.service.s3.lifecycle_rules import filters_by_key_only
from rucket.service.s3.new_objects import make_acl
from rucket.state.object_versions import VERSIONING_ENABLED
from rucket.wire.http.headers import is_header_value
from rucket.wire.s3.protocol.access_control import read_grant
from rucket.wire.s3.validation.log_targets import acl_of_logs, find_target

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

CORS_RULES_MAX = 100
LIFECYCLE_RULES_MAX = 1000
RULE_ID_LENGTH_MAX = 255
LOG_PREFIX_SIZE_BYTES_MAX = 800
BUCKET_TAGS_MAX = 50
OBJECT_TAGS_MAX = 10
_TAG_KEY_LENGTH_MAX = 128
_TAG_VALUE_LENGTH_MAX = 256
_TAG_PUNCTUATION = frozenset("_.:/=+-@")
_CORS_METHODS = frozenset({"DELETE", "GET", "HEAD", "POST", "PUT"})
_DAY_MS = 24 * 60 * 60 * 1000
_DAYS_MAX = 2**31 - 1
_RETENTION_DAYS_MAX = 36_500
_RETENTION_YEARS_MAX = 100


def check_tags(tags: Sequence[Tag], count_max: int) -> dict[str, str]:
    """Validates tags and returns them by key.

    Raises:
        InvalidTag: there are too many tags, a key is repeated, or a key or value is invalid.
    """
    if len(tags) > count_max:
        subject = "Bucket tag count" if count_max == BUCKET_TAGS_MAX else "Object tags"
        raise InvalidTag(f"{subject} cannot be greater than {count_max}")
    checked: dict[str, str] = {}
    for tag in tags:
        if not tag.key or len(tag.key) > _TAG_KEY_LENGTH_MAX or not _is_tag_text(tag.key):
            raise InvalidTag("The TagKey you have provided is invalid", TagKey=tag.key)
        if len(tag.value) > _TAG_VALUE_LENGTH_MAX or not _is_tag_text(tag.value):
            raise InvalidTag("The TagValue you have provided is invalid", TagKey=tag.key)
        if tag.key.lower().startswith("aws:"):
            raise InvalidTag(
                "System tags cannot be added/updated by requester",
                TagKey=tag.key,
            )
        if tag.key in checked:
            raise InvalidTag("Cannot provide multiple Tags with the same key", TagKey=tag.key)
        checked[tag.key] = tag.value
    return checked


def _is_tag_text(text: str) -> bool:
    """Whether `text` contains only characters that S3 allows in a tag.

    These are Unicode letters, marks, digits, spaces and some punctuation. Commas are rejected,
    because they suggest a wrongly formatted tag list.
    """
    return text.isalnum() or all(
        character in _TAG_PUNCTUATION or unicodedata.category(character)[0] in "LMNZ"
        for character in text
    )


def check_tagging(tagging: Tagging, bucket: BucketInfo, context: ServiceContext) -> Tagging:
    """Validates a bucket's tags."""
    del bucket, context
    check_tags(tagging.tag_set.tag, BUCKET_TAGS_MAX)
    return tagging


def check_ownership(
    controls: OwnershipControls, bucket: BucketInfo, context: ServiceContext
) -> OwnershipControls:
    """Checks that there is exactly one ownership rule.

    A rule that disables ACLs is rejected if the bucket's ACL still grants access to anyone other
    than the owner.
    """
    del context
    if len(controls.rule) != 1:
        raise MalformedXML
    if controls.rule[0].object_ownership == OWNER_ENFORCED:
        if ignores_acls(bucket):
            return ACLS_IGNORED  # Writing back the reported value must not change the bucket.
        acl = stored_acl(bucket.configurations.get(ACL), bucket.owner_id)
        if any(grant.grantee_id != bucket.owner_id for grant in acl.grants):
            raise InvalidBucketAclWithObjectOwnership
    return controls


def check_cors(
    cors: CorsConfiguration, bucket: BucketInfo, context: ServiceContext
) -> CorsConfiguration:
    """Validates a bucket's CORS configuration."""
    del bucket, context
    return check_cors_rules(cors)


def check_cors_rules(cors: CorsConfiguration) -> CorsConfiguration:
    """Checks that the CORS rules use only supported methods, and that each origin or header
    contains at most one ``*``.
    """
    if not 1 <= len(cors.cors_rule) <= CORS_RULES_MAX:
        raise MalformedXML
    for rule in cors.cors_rule:
        if not rule.allowed_method or not rule.allowed_origin:
            raise MalformedXML
        for method in rule.allowed_method:
            if method not in _CORS_METHODS:
                raise InvalidRequest(
                    "Found unsupported HTTP method in CORS config. Unsupported method is " + method
                )
        for origin in rule.allowed_origin:
            if origin.count("*") > 1:
                raise InvalidRequest(
                    f'AllowedOrigin "{origin}" can not have more than one wildcard.'
                )
        for header in rule.allowed_header:
            if header.count("*") > 1:
                raise InvalidRequest(
                    f'AllowedHeader "{header}" can not have more than one wildcard.'
                )
        for header in rule.expose_header:
            if "*" in header:
                raise InvalidRequest("ExposeHeader contains a wildcard, which isn't supported.")
            if not is_header_value(header):
                raise InvalidRequest("ExposeHeader must be a valid header name.")
    return cors


def check_object_lock(
    lock: RequestedObjectLock, bucket: BucketInfo, context: ServiceContext
) -> ObjectLockConfiguration:
    """Checks that versioning is enabled and that the default retention period is valid."""
    del context
    if bucket.versioning != VERSIONING_ENABLED:
        raise InvalidBucketState("Versioning must be 'Enabled' on the bucket to use Object Lock.")
    default = lock.rule.default_retention if lock.rule else None
    if lock.rule is not None:
        if default is None or (default.days is None) == (default.years is None):
            raise MalformedXML
        period, period_max = (
            (default.days, _RETENTION_DAYS_MAX)
            if default.days is not None
            else (default.years, _RETENTION_YEARS_MAX)
        )
        if not 1 <= (period or 0) <= period_max:
            raise InvalidRetentionPeriod
    return ObjectLockConfiguration(rule=lock.rule)


def check_logging(
    status: BucketLoggingStatus, bucket: BucketInfo, context: ServiceContext
) -> BucketLoggingStatus:
    """Checks that the target bucket is valid, and that the prefix is short enough to leave space
    for the rest of the key.
    """
    enabled = status.logging_enabled
    if enabled is None:
        return status
    key_format = enabled.target_object_key_format
    if key_format is not None and bool(key_format.simple_prefix) == bool(
        key_format.partitioned_prefix
    ):
        raise MalformedXML
    if len(enabled.target_prefix.encode()) > LOG_PREFIX_SIZE_BYTES_MAX:
        raise InvalidArgument(
            f"TargetPrefix can't be longer than {LOG_PREFIX_SIZE_BYTES_MAX} bytes.",
            ArgumentName="TargetPrefix",
        )
    with context.index.snapshot() as snapshot:
        target = find_target(snapshot, bucket, enabled)
        if enabled.target_grants is None:
            return status
        if object_ownership(target) == OWNER_ENFORCED:
            raise InvalidTargetBucketForLogging(
                "TargetGrants cannot be used, because the target bucket has ACLs disabled.",
                TargetBucket=target.name,
            )
        grants = tuple(_target_grant(context, snapshot, g) for g in enabled.target_grants.grant)
    with_grants = msgspec.structs.replace(enabled, target_grants=TargetGrants(grant=grants))
    make_acl(
        target, target.owner_id, acl_of_logs(target, with_grants)
    )  # rejects a blocked public ACL
    return BucketLoggingStatus(logging_enabled=with_grants)


def _target_grant(
    context: ServiceContext, snapshot: Snapshot, requested: TargetGrant
) -> TargetGrant:
    """Resolves a grant. A user is always stored by canonical ID, even if specified by email."""
    grantee = requested.grantee
    for kind, identifier in (
        ("id", grantee.id),
        ("uri", grantee.uri),
        ("emailaddress", grantee.email_address),
    ):
        if identifier:
            found = read_grant(context, snapshot, requested.permission, kind, identifier.strip())
            resolved = Grantee(id=found.grantee_id or None, uri=found.group or None)
            return TargetGrant(grantee=resolved, permission=requested.permission)
    raise MalformedXML


def check_lifecycle(
    lifecycle: LifecycleConfiguration, bucket: BucketInfo, context: ServiceContext
) -> LifecycleConfiguration:
    """Checks that each lifecycle rule has an action and a filter. Assigns an ID to each rule that
    lacks one.
    """
    del bucket
    if not 1 <= len(lifecycle.rule) <= LIFECYCLE_RULES_MAX:
        raise MalformedXML
    ids = [rule.id for rule in lifecycle.rule if rule.id]
    if len(set(ids)) < len(ids):
        raise InvalidArgument(
            "Rule ID must be unique. Found same ID for more than one rule",
            ArgumentName="ID",
            ArgumentValue=max(ids, key=ids.count),
        )
    return LifecycleConfiguration(
        rule=tuple(
            msgspec.structs.replace(rule, id=rule.id or context.random.token_bytes(12).hex())
            for rule in map(
                partial(check_lifecycle_rule, context.settings.offers_storage_class), lifecycle.rule
            )
        )
    )


def check_lifecycle_rule(
    is_class_available: Callable[[str], bool], rule: LifecycleRule
) -> LifecycleRule:
    """Validates a lifecycle rule.

    `is_class_available` returns whether a storage class is available.
    """
    if len(rule.id or "") > RULE_ID_LENGTH_MAX:
        raise InvalidArgument(
            f"ID length should not exceed allowed limit of {RULE_ID_LENGTH_MAX}",
            ArgumentName="ID",
            ArgumentValue=rule.id or "",
        )
    actions = (
        rule.expiration,
        rule.transition,
        rule.noncurrent_version_expiration,
        rule.noncurrent_version_transition,
        rule.abort_incomplete_multipart_upload,
    )
    if not any(actions):
        raise InvalidRequest("At least one action needs to be specified in a rule.")
    if (rule.filter is None) == (rule.prefix is None):
        raise MalformedXML("A rule must have a Filter. An empty Filter matches all objects.")
    if rule.expiration is not None:
        _check_expiration(rule.expiration)
    for transition in rule.transition:
        if (transition.days is None) == (transition.date is None):
            raise MalformedXML
        _check_days(transition.days, 0, "Transition")
        _check_date(transition.date)
    if rule.filter is not None and rule.filter.and_ == LifecycleAnd():
        raise MalformedXML("An And element in a Filter must contain at least one condition.")
    noncurrent = rule.noncurrent_version_expiration
    if noncurrent is not None:
        _check_noncurrent_expiration(noncurrent)
    for noncurrent_transition in rule.noncurrent_version_transition:
        _check_days(noncurrent_transition.noncurrent_days, 0, "NoncurrentVersionTransition")
    for storage_class in (
        *(transition.storage_class for transition in rule.transition),
        *(transition.storage_class for transition in rule.noncurrent_version_transition),
    ):
        if not is_class_available(storage_class):
            raise MalformedXML
    if not filters_by_key_only(rule):
        _check_actions_allowed_with_filter(rule)
    abort = rule.abort_incomplete_multipart_upload
    if abort is not None:
        _check_days(abort.days_after_initiation, 1, "AbortIncompleteMultipartUpload")
    return rule


def _check_actions_allowed_with_filter(rule: LifecycleRule) -> None:
    """Rejects actions on incomplete uploads and delete markers in a rule that filters by tag or
    size. Uploads and delete markers have neither tags nor a size.
    """
    markers = rule.expiration is not None and rule.expiration.expired_object_delete_marker
    for name, is_requested in (
        ("AbortIncompleteMultipartUpload", rule.abort_incomplete_multipart_upload is not None),
        ("ExpiredObjectDeleteMarker", markers),
    ):
        if is_requested:
            raise InvalidRequest(
                f"{name} cannot be specified with Tags, or with object size filters."
            )


def _check_expiration(expiration: LifecycleExpiration) -> None:
    values = (expiration.days, expiration.date, expiration.expired_object_delete_marker)
    if sum(value is not None for value in values) != 1:
        raise MalformedXML
    _check_days(expiration.days, 1, "Expiration")
    _check_date(expiration.date)


def _check_noncurrent_expiration(noncurrent: NoncurrentVersionExpiration) -> None:
    """Checks that the action specifies an age, a number of newer versions to keep, or both."""
    days, retained_count = noncurrent.noncurrent_days, noncurrent.newer_noncurrent_versions
    if days is None and retained_count is None:
        raise MalformedXML("NoncurrentVersionExpiration requires NoncurrentDays.")
    _check_days(days, 1, "NoncurrentVersionExpiration")
    if retained_count is not None and (
        retained_count < 0 or (days is None and retained_count == 0)
    ):
        raise InvalidArgument(
            "'NewerNoncurrentVersions' must be a positive integer",
            ArgumentName="NewerNoncurrentVersions",
            ArgumentValue=str(retained_count),
        )


def _check_days(days: int | None, minimum: int, action: str) -> None:
    if days is not None and days > _DAYS_MAX:
        raise MalformedXML
    if days is not None and days < minimum:
        requirement = "positive integer" if minimum else "nonnegative integer"
        raise InvalidArgument(
            f"'Days' for {action} action must be a {requirement}",
            ArgumentName="Days",
            ArgumentValue=str(days),
        )


def _check_date(date: str | None) -> None:
    if date is None:
        return
    timestamp_ms = parse_iso8601(date)
    if timestamp_ms is None:
        raise MalformedXML
    if timestamp_ms % _DAY_MS:
        raise InvalidArgument(
            "'Date' must be at midnight GMT", ArgumentName="Date", ArgumentValue=date
        )
