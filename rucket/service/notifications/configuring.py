"""Validates and stores a bucket's notification rules.

Source: S3 User Guide, "Event notification types and destinations" and "Configuring event
notifications using object key name filtering".
"""

from __future__ import annotations

import hashlib
from itertools import combinations
from typing import TYPE_CHECKING, Final, TypeVar
from urllib.parse import unquote_plus

import msgspec

from rucket.model.configurations import encode_configuration
from rucket.model.errors import (
    InvalidArgument,
    InvalidRequest,
    MalformedXML,
    OperationNotImplemented,
)
from rucket.model.feature_versions import NOTIFICATIONS_VERSION
from rucket.model.notifications import (
    NOTIFICATION,
    NotificationConfiguration,
    NotificationRule,
    RequestedRule,
    StoredNotifications,
    is_delivered,
    matches_event,
)
from rucket.service.node_versions import await_startup_version
from rucket.service.notifications.targets import is_minio_arn, resolve_target, usable_targets
from rucket.service.s3 import buckets
from rucket.state.cluster_version import cluster_version

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.notifications import NotificationTarget
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext

R = TypeVar("R", bound=RequestedRule)

RULES_MAX: Final = 100
_ID_LENGTH_MAX: Final = 255
_FILTER_SIZE_BYTES_MAX: Final = 1024

_IMPOSSIBLE_EVENTS: Final = frozenset(
    """
    s3:IntelligentTiering s3:ObjectAnnotation:* s3:ObjectAnnotation:Delete s3:ObjectAnnotation:Put
    s3:ReducedRedundancyLostObject
    """.split()
)
"""Events that never occur in Rucket. Rules may subscribe to them, since nothing is missed."""

_READ_EVENTS: Final = frozenset(
    f"s3:ObjectAccessed:{name}"
    for name in "* Attributes Get GetLegalHold GetRetention Head".split()
)
"""MinIO's events for reads, which ``mc event add`` requests by default. They are never sent."""

_UNREPORTED_EVENTS: Final = frozenset(
    """
    s3:LifecycleTransition s3:ObjectRestore:Completed s3:ObjectRestore:Delete s3:Replication:*
    s3:Replication:OperationFailedReplication s3:Replication:OperationMissedThreshold
    s3:Replication:OperationNotTracked s3:Replication:OperationReplicatedAfterThreshold
    s3:ObjectRetention:Put
    """.split()
)
"""S3 events that can occur in Rucket but are not reported."""


async def put_notifications(
    context: ServiceContext, bucket: BucketInfo, configuration: NotificationConfiguration
) -> None:
    """Replaces a bucket's rules. An empty configuration removes them. Durable on return.

    Raises:
        S3Error: See `check_notifications`.
    """
    if configuration != NotificationConfiguration():
        await await_startup_version(context)
        stored = encode_configuration(check_notifications(context, bucket, configuration))
        await buckets.put_configuration(context, bucket, NOTIFICATION, stored)
    elif NOTIFICATION in bucket.configurations:
        await buckets.put_configuration(context, bucket, NOTIFICATION, None)


def check_notifications(
    context: ServiceContext, bucket: BucketInfo, configuration: NotificationConfiguration
) -> StoredNotifications:
    """Validates a configuration and returns its stored form.

    Raises:
        InvalidArgument, MalformedXML: A rule is invalid, or two rules overlap.
        OperationNotImplemented: A rule asks for an event that Rucket does not report.
        InvalidRequest: The cluster has not been upgraded completely.
    """
    with context.index.snapshot() as snapshot:
        version = cluster_version(snapshot)
        usable = usable_targets(context.settings, snapshot, bucket.owner_id)
    if version < NOTIFICATIONS_VERSION:
        raise InvalidRequest(
            f"Bucket notifications require cluster version {NOTIFICATIONS_VERSION}. Upgrade all "
            "nodes and finalize the upgrade first."
        )
    return check_rules(configuration, usable)


def check_rules(
    configuration: NotificationConfiguration, usable: Sequence[NotificationTarget]
) -> StoredNotifications:
    """Like `check_notifications`, but uses the given targets and skips the version check."""
    with_ids = NotificationConfiguration(
        tuple(map(_with_id, configuration.topic_configuration)),
        tuple(map(_with_id, configuration.queue_configuration)),
        tuple(map(_with_id, configuration.cloud_function_configuration)),
    )
    requested: list[tuple[str, RequestedRule]] = [
        *((each.topic, each) for each in with_ids.topic_configuration),
        *((each.queue, each) for each in with_ids.queue_configuration),
        *((each.cloud_function, each) for each in with_ids.cloud_function_configuration),
    ]
    if len(requested) > RULES_MAX:
        raise InvalidArgument(f"A bucket can have at most {RULES_MAX} notification rules.")
    checked = [(arn, _check_rule(arn, each, usable)) for arn, each in requested]
    for (first_arn, first), (second_arn, second) in combinations(checked, 2):
        if msgspec.structs.replace(first, id=second.id) == second:
            # `mc event add --ignore-existing` recognizes a repeated rule by this exact wording.
            raise InvalidArgument(
                "Configuration is ambiguously defined. An object key name filtering rule defined "
                "with overlapping prefixes, overlapping suffixes, or overlapping combinations of "
                "prefixes and suffixes for the same event types."
            )
        # MinIO can send the same event to several targets, but S3 cannot.
        is_minio = is_minio_arn(first_arn) and is_minio_arn(second_arn)
        if (first.target == second.target or not is_minio) and _overlap(first, second):
            raise InvalidArgument(
                "Configuration is ambiguously defined. Cannot have overlapping suffixes in two "
                "rules if the prefixes are overlapping for the same event type."
            )
        if first.id == second.id:
            raise InvalidArgument(
                "Same ID used for multiple configurations. IDs must be unique.",
                ArgumentName="Id",
                ArgumentValue=first.id,
            )
    return StoredNotifications(with_ids, tuple(rule for _, rule in checked))


def _with_id(rule: R) -> R:
    """Assigns an ID to a rule that has none.

    The ID is derived from the rule's contents, so repeated requests are idempotent.
    """
    if rule.id:
        return rule
    digest = hashlib.blake2b(encode_configuration(rule), digest_size=16).hexdigest()
    return msgspec.structs.replace(rule, id=digest)


def _check_rule(
    arn: str, rule: RequestedRule, usable: Sequence[NotificationTarget]
) -> NotificationRule:
    assert rule.id is not None, "missing IDs were added"
    if len(rule.id) > _ID_LENGTH_MAX:
        raise InvalidArgument(
            f"The ID of a rule can have at most {_ID_LENGTH_MAX} characters.", ArgumentName="Id"
        )
    _check_events(rule.event)
    filters = _check_filters(rule, is_url_encoded=not is_minio_arn(arn))
    target = resolve_target(arn, usable)
    events = tuple(dict.fromkeys(rule.event))
    return NotificationRule(
        rule.id, target.id, events, filters.get("prefix", ""), filters.get("suffix", "")
    )


def _check_events(names: Sequence[str]) -> None:
    if not names:
        raise MalformedXML("Each notification rule needs at least one Event element.")
    for name in names:
        if name in _UNREPORTED_EVENTS:
            raise OperationNotImplemented(
                f"Rucket does not send the event {name}. Remove it from the rule.",
                ResourceType=name,
            )
        if not (is_delivered(name) or name in _IMPOSSIBLE_EVENTS or name in _READ_EVENTS):
            raise InvalidArgument(
                "The event is not supported for notifications",
                ArgumentName="Event",
                ArgumentValue=name,
            )
    if all(name in _READ_EVENTS for name in names):
        raise OperationNotImplemented(
            "Rucket does not send events for reads. Use the audit log or server access logging "
            "to record them.",
            ResourceType=names[0],
        )


def _check_filters(rule: RequestedRule, *, is_url_encoded: bool) -> dict[str, str]:
    """Returns a rule's prefix and suffix filters, keyed by filter name.

    S3 expects URL-encoded values, but MinIO does not.
    """
    found: dict[str, str] = {}
    key_filter = None if rule.filter is None else rule.filter.s3_key
    for each in () if key_filter is None else key_filter.filter_rule:
        name = each.name.lower()
        if name not in {"prefix", "suffix"}:
            raise InvalidArgument(
                "filter rule name must be either prefix or suffix",
                ArgumentName="FilterRule.Name",
                ArgumentValue=each.name,
            )
        if name in found:
            raise InvalidArgument(f"Cannot specify more than one {name} rule in a filter.")
        if len(each.value.encode()) > _FILTER_SIZE_BYTES_MAX:
            raise InvalidArgument(
                f"Size of filter rule value cannot exceed {_FILTER_SIZE_BYTES_MAX} bytes in UTF-8 "
                "representation",
                ArgumentName="FilterRule.Value",
            )
        found[name] = unquote_plus(each.value) if is_url_encoded else each.value
    return found


def _overlap(first: NotificationRule, second: NotificationRule) -> bool:
    """Returns whether some event would match both rules."""
    return (
        (first.prefix.startswith(second.prefix) or second.prefix.startswith(first.prefix))
        and (first.suffix.endswith(second.suffix) or second.suffix.endswith(first.suffix))
        and any(
            matches_event(first_event, second_event) or matches_event(second_event, first_event)
            for first_event in first.events
            for second_event in second.events
        )
    )
