"""Validates a bucket's notification rules.

Source: S3 User Guide, "Event notification types and destinations" and "Configuring event
notifications using object key name filtering".
"""

from __future__ import annotations

import hashlib
import re
from itertools import combinations
from typing import TYPE_CHECKING, Final
from urllib.parse import unquote_plus

import msgspec

from rucket.model.buckets.configurations import encode_configuration
from rucket.model.buckets.notifications import (
    NotificationConfiguration,
    NotificationRule,
    RequestedRule,
    StoredNotifications,
    is_delivered,
    matches_event,
)
from rucket.model.errors import (
    InvalidArgument,
    MalformedXML,
    OperationNotImplemented,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.buckets.notifications import NotificationTarget


RULES_MAX: Final = 100
_ID_LENGTH_MAX: Final = 255
_FILTER_SIZE_BYTES_MAX: Final = 1024

_IMPOSSIBLE_EVENTS: Final = frozenset(
    """
    s3:IntelligentTiering s3:ObjectAnnotation:* s3:ObjectAnnotation:Delete s3:ObjectAnnotation:Put
    s3:ReducedRedundancyLostObject s3:LifecycleDelMarkerExpiration:Delete
    s3:ObjectRemoved:DeleteAllVersions s3:ObjectRemoved:NoOP s3:ObjectTransition:*
    s3:ObjectTransition:Complete s3:ObjectTransition:Failed s3:Scanner:BigPrefix
    s3:Scanner:LargeVersions s3:Scanner:ManyVersions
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
    s3:Replication:OperationCompletedReplication
    s3:ObjectRetention:Put s3:MultipartUpload:* s3:MultipartUpload:Aborted
    s3:MultipartUpload:PartCopied s3:MultipartUpload:PartUploaded
    """.split()
)
"""S3 events that can occur in Rucket but are not reported."""

_BUCKET_EVENTS: Final = frozenset({"s3:BucketCreated:*", "s3:BucketRemoved:*"})
_MINIO_ARN: Final = re.compile(r"arn:minio:sqs:[^:]*:(?P<id>[^:]+:[^:]+)")
_AWS_ARN: Final = re.compile(
    r"arn:aws[a-z-]*:(?:(?:sqs|sns):[^:]*:[^:]*|lambda:[^:]*:[^:]*:function):(?P<name>[^:]+)"
)


def check_rules(
    configuration: NotificationConfiguration, usable: Sequence[NotificationTarget]
) -> StoredNotifications:
    """Validates rules against the usable targets, and returns their stored form."""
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
        # MinIO allows overlapping rules, and sends an event once to each of their targets.
        is_minio = is_minio_arn(first_arn) and is_minio_arn(second_arn)
        if not is_minio and _overlap(first, second):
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


def check_listener(names: Sequence[str], prefix: str, suffix: str) -> NotificationRule:
    """Validates the filter of a client that listens for events, and returns it as a rule."""
    events = tuple(dict.fromkeys(names))
    for name in events:
        if name.startswith(("s3:LifecycleExpiration:", "s3:ObjectTagging:")):
            raise InvalidArgument(
                "Listeners use MinIO's event names. Use s3:ObjectRemoved:* for expirations, and "
                "s3:ObjectCreated:* for tags.",
                ArgumentName="events",
                ArgumentValue=name,
            )
    _check_events(_as_object_events(events))
    return NotificationRule("", "", events, prefix, suffix)


def is_minio_arn(arn: str) -> bool:
    """Returns whether an ARN has the form ``arn:minio:sqs:REGION:NAME:TYPE``."""
    return _MINIO_ARN.fullmatch(arn) is not None


def resolve_target(arn: str, usable: Sequence[NotificationTarget]) -> NotificationTarget:
    """Returns the target that an ARN refers to.

    Raises:
        InvalidArgument: The ARN is malformed, or does not identify one of the `usable` targets. The
            error does not reveal whether other accounts have a target with that name.
    """
    if minio := _MINIO_ARN.fullmatch(arn):
        found = [target for target in usable if target.id == minio["id"]]
    elif aws := _AWS_ARN.fullmatch(arn):
        found = [target for target in usable if target.name == aws["name"]]
    else:
        raise InvalidArgument(
            "The ARN is not well formed. Use arn:minio:sqs::NAME:TYPE or "
            "arn:aws:sqs:REGION:ACCOUNT:NAME.",
            ArgumentName="Arn",
            ArgumentValue=arn,
        )
    if len(found) == 1:
        return found[0]
    if found:
        advice = f"Several targets have this name. Use {' or '.join(each.arn for each in found)}."
    elif usable:
        advice = f"This bucket can use {', '.join(each.arn for each in usable)}."
    else:
        advice = (
            "This bucket cannot use any target. Ask the operator to add a target under "
            "[notifications] in the server's settings, and to allow the bucket's owner to use it."
        )
    raise InvalidArgument(
        f"Unable to validate the following destination configurations: {arn}. {advice}",
        ArgumentName="Arn",
        ArgumentValue=arn,
    )


def _with_id[R: RequestedRule](rule: R) -> R:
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
    # MinIO accepts the events of buckets in a rule, but sends them only to listeners.
    _check_events(_as_object_events(rule.event) if is_minio_arn(arn) else rule.event)
    filters = _check_filters(rule, is_url_encoded=not is_minio_arn(arn))
    target = resolve_target(arn, usable)
    events = tuple(dict.fromkeys(rule.event))
    return NotificationRule(
        rule.id, target.id, events, filters.get("prefix", ""), filters.get("suffix", "")
    )


def _as_object_events(names: Sequence[str]) -> list[str]:
    """A bucket event is valid wherever the event for a new object is."""
    return ["s3:ObjectCreated:*" if name in _BUCKET_EVENTS else name for name in names]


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
        found[name] = unquote_plus(each.value) if is_url_encoded else _literal(name, each.value)
    return found


def _literal(name: str, value: str) -> str:
    """Removes the wildcard that MinIO allows after a prefix and before a suffix."""
    literal = value.rstrip("*") if name == "prefix" else value.lstrip("*")
    if "*" in literal:
        raise OperationNotImplemented(
            f"Rucket does not support the wildcard in the {name} {value}. Use one rule for each "
            f"{name}, or filter the events in their consumer.",
            ResourceType="FilterRule.Value",
        )
    return literal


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
