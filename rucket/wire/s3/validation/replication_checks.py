"""Validates replication rules as S3 does, and rejects unsupported features.

A rule with a filter uses schema version 2 and has a priority. A rule with only a prefix uses
version 1. Source: S3 API Reference, PutBucketReplication, and S3 User Guide, "Replication
configuration file elements" and "Backward compatibility considerations".
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

import msgspec

from rucket.model.buckets.configurations import find_configuration
from rucket.model.buckets.replication import (
    REPLICATION,
    DestinationBucket,
    StoredReplication,
    parse_bucket_arn,
)
from rucket.model.errors import (
    AccessDenied,
    InvalidArgument,
    InvalidRequest,
    MalformedXML,
    OperationNotImplemented,
)
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES, STORAGE_CLASSES
from rucket.service.bucket_replication.target_users import may_use_target
from rucket.service.identity.users import account_id_of
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import VERSIONING_ENABLED
from rucket.validation.configurations import OBJECT_TAGS_MAX, check_tags
from rucket.validation.lifecycle import RULE_ID_LENGTH_MAX

if TYPE_CHECKING:
    from rucket.model.buckets.replication import (
        ReplicationConfiguration,
        ReplicationDestination,
        ReplicationFilter,
        ReplicationRule,
    )
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext

RULES_MAX = 1000
_ID_SIZE_BYTES = 12
_PRIORITY_MAX = 2**31 - 1
_SCHEMA = (
    "for this version of Cross Region Replication configuration schema. "
    "Please refer to S3 Developer Guide for more information."
)


def check_replication(
    configuration: ReplicationConfiguration, bucket: BucketInfo, context: ServiceContext
) -> ReplicationConfiguration:
    """Validates the rules and returns their stored form, in which every rule has an ID.

    Raises:
        InvalidRequest, InvalidArgument, MalformedXML: the rules do not meet S3's requirements.
        OperationNotImplemented: a rule uses an unsupported feature.
        AccessDenied: the bucket's owner may not use the target.
    """
    if bucket.versioning != VERSIONING_ENABLED:
        raise InvalidRequest(
            "Versioning must be 'Enabled' on the bucket to apply a replication configuration"
        )
    if not 1 <= len(configuration.rule) <= RULES_MAX:
        raise MalformedXML
    _check_unique(configuration)
    with context.index.snapshot() as snapshot:
        for rule in configuration.rule:
            _check_rule(rule)
            _check_destination(context, snapshot, bucket, rule.destination)
    return _with_ids(configuration, bucket, context)


def _with_ids(
    configuration: ReplicationConfiguration, bucket: BucketInfo, context: ServiceContext
) -> ReplicationConfiguration:
    """Adds the missing IDs. An unchanged rule keeps its ID, so repeating it changes nothing."""
    stored = find_configuration(bucket, REPLICATION, StoredReplication)
    taken = {rule.id for rule in configuration.rule}
    known = {
        msgspec.structs.replace(rule, id=None): rule.id
        for rule in (() if stored is None else stored.configuration.rule)
        if rule.id not in taken
    }
    rules = []
    for rule in configuration.rule:
        rule_id = (
            rule.id
            or known.pop(msgspec.structs.replace(rule, id=None), None)
            or context.random.token_bytes(_ID_SIZE_BYTES).hex()
        )
        rules.append(msgspec.structs.replace(rule, id=rule_id))
    return msgspec.structs.replace(configuration, rule=tuple(rules))


def _check_unique(configuration: ReplicationConfiguration) -> None:
    ids = [rule.id for rule in configuration.rule if rule.id]
    if len(set(ids)) < len(ids):
        raise InvalidArgument(
            "Rule Id must be unique. Found same Id for more than one rule.",
            ArgumentName="ID",
            ArgumentValue=max(ids, key=ids.count),
        )
    if len({rule.filter is None for rule in configuration.rule}) > 1:
        raise InvalidRequest("If one rule has a Filter, all rules must have a Filter.")
    if configuration.rule[0].filter is not None:
        priorities = [rule.priority for rule in configuration.rule if rule.priority is not None]
        if len(set(priorities)) < len(priorities):
            duplicate = max(priorities, key=priorities.count)
            raise InvalidRequest(
                f"Found duplicate priority {duplicate}. Each rule must have a unique priority."
            )
        return
    prefixes = sorted(rule.prefix or "" for rule in configuration.rule)
    for shorter, longer in itertools.pairwise(prefixes):
        if longer.startswith(shorter):
            raise InvalidRequest(f"Found overlapping prefixes '{shorter}' and '{longer}'")


def _check_rule(rule: ReplicationRule) -> None:
    if len(rule.id or "") > RULE_ID_LENGTH_MAX:
        raise InvalidArgument(
            f"ID length should not exceed allowed limit of {RULE_ID_LENGTH_MAX}",
            ArgumentName="ID",
            ArgumentValue=rule.id or "",
        )
    if (rule.filter is None) == (rule.prefix is None):
        raise MalformedXML("A rule must have a Filter. An empty Filter matches all objects.")
    for name, value in (
        ("Priority", rule.priority),
        ("DeleteMarkerReplication", rule.delete_marker_replication),
    ):
        if rule.filter is None and value is not None:
            raise InvalidRequest(f"{name} cannot be used {_SCHEMA}")
        if rule.filter is not None and value is None:
            raise InvalidRequest(f"{name} must be specified {_SCHEMA}")
    if not 0 <= (rule.priority or 0) <= _PRIORITY_MAX:
        raise MalformedXML
    if rule.filter is not None:
        _check_filter(rule.filter)
        if rule.filter.tags and rule.replicates_delete_markers:
            raise InvalidRequest(
                "Delete marker replication is not supported if any Tag filter is specified. "
                "Please refer to S3 Developer Guide for more information."
            )
    criteria = rule.source_selection_criteria
    kms = None if criteria is None else criteria.sse_kms_encrypted_objects
    if kms is not None and kms.is_enabled:
        raise OperationNotImplemented(
            "SseKmsEncryptedObjects is not supported. Remove it from the rule. SSE-KMS objects "
            "are replicated automatically within this server, but never to other servers.",
            ResourceType="SseKmsEncryptedObjects",
        )


def _check_filter(rule_filter: ReplicationFilter) -> None:
    if (
        sum(part is not None for part in (rule_filter.prefix, rule_filter.tag, rule_filter.and_))
        > 1
    ):
        raise MalformedXML
    if rule_filter.and_ is not None and not rule_filter.and_.tag:
        raise MalformedXML
    check_tags(rule_filter.tags, OBJECT_TAGS_MAX)


def _check_destination(
    context: ServiceContext,
    snapshot: Snapshot,
    bucket: BucketInfo,
    destination: ReplicationDestination,
) -> None:
    location = parse_bucket_arn(destination.bucket)
    if location is None:
        raise InvalidArgument(
            "Invalid bucket ARN. Use arn:aws:s3:::BUCKET, or arn:aws:s3:TARGET::BUCKET for a "
            "bucket on another server.",
            ArgumentName="Bucket",
            ArgumentValue=destination.bucket,
        )
    if destination.replication_time is not None and destination.replication_time.status != (
        "Disabled"
    ):
        raise OperationNotImplemented(
            "Replication Time Control is not supported.", ResourceType="ReplicationTime"
        )
    if destination.access_control_translation is not None and destination.account is None:
        raise InvalidRequest("Account must be specified when AccessControlTranslation is used.")
    if location.target:
        _check_target(context, snapshot, bucket, location)
        is_class_available = destination.storage_class in {None, *STORAGE_CLASSES, *ARCHIVE_CLASSES}
    else:
        _check_local_bucket(context, snapshot, bucket, destination, location)
        is_class_available = (
            destination.storage_class is None
            or context.settings.offers_storage_class(destination.storage_class)
        )
    if not is_class_available:
        raise MalformedXML


def _check_target(
    context: ServiceContext, snapshot: Snapshot, bucket: BucketInfo, location: DestinationBucket
) -> None:
    if location.target not in context.settings.replication_targets:
        raise InvalidArgument(
            f"The target {location.target!r} is not configured in replication.targets.",
            ArgumentName="Bucket",
            ArgumentValue=location.target,
        )
    if not may_use_target(context.settings, snapshot, location.target, bucket.owner_id):
        raise AccessDenied(
            "This bucket's owner is not allowed to use the replication target "
            f"{location.target!r}. Check the replication.targets setting."
        )


def _check_local_bucket(
    context: ServiceContext,
    snapshot: Snapshot,
    bucket: BucketInfo,
    destination: ReplicationDestination,
    location: DestinationBucket,
) -> None:
    destination_bucket = find_bucket(snapshot, location.bucket)
    if destination_bucket is None:
        raise InvalidRequest("Destination bucket must exist.")
    if destination_bucket.bucket_id == bucket.bucket_id:
        raise InvalidRequest("Destination bucket cannot be the same as the source bucket.")
    if destination_bucket.versioning != VERSIONING_ENABLED:
        raise InvalidRequest("Destination bucket must have versioning enabled.")
    account_id = account_id_of(context.settings, snapshot, destination_bucket.owner_id)
    if destination.account not in (None, account_id):
        raise InvalidRequest("Destination bucket must be owned by the Account that is specified.")
