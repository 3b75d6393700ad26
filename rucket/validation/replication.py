"""Validates replication rules as S3 does, and rejects unsupported features.

A rule with a filter uses schema version 2 and has a priority. A rule with only a prefix uses
version 1. Source: S3 API Reference, PutBucketReplication, and S3 User Guide, "Replication
configuration file elements" and "Backward compatibility considerations".
"""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

from rucket.model.buckets.replication import (
    parse_bucket_arn,
)
from rucket.model.errors import (
    InvalidArgument,
    InvalidRequest,
    MalformedXML,
    OperationNotImplemented,
)
from rucket.validation.configurations import OBJECT_TAGS_MAX, check_tags
from rucket.validation.lifecycle import RULE_ID_LENGTH_MAX

if TYPE_CHECKING:
    from rucket.model.buckets.replication import (
        ReplicationConfiguration,
        ReplicationDestination,
        ReplicationFilter,
        ReplicationRule,
    )

RULES_MAX = 1000
_PRIORITY_MAX = 2**31 - 1
_SCHEMA = (
    "for this version of Cross Region Replication configuration schema. "
    "Please refer to S3 Developer Guide for more information."
)


def check_replication_rules(configuration: ReplicationConfiguration) -> None:
    """Validates everything in the rules that does not depend on the server's state.

    Raises:
        InvalidRequest, InvalidArgument, MalformedXML: the rules do not meet S3's requirements.
        OperationNotImplemented: a rule uses an unsupported feature.
    """
    if not 1 <= len(configuration.rule) <= RULES_MAX:
        raise MalformedXML
    _check_unique(configuration)
    for rule in configuration.rule:
        _check_rule(rule)
        _check_destination(rule.destination)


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


def _check_destination(destination: ReplicationDestination) -> None:
    if parse_bucket_arn(destination.bucket) is None:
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
