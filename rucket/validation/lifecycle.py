"""Validates lifecycle rules by the same rules as S3.

Source: S3 User Guide, "Lifecycle configuration elements".
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import (
    LifecycleAnd,
    LifecycleConfiguration,
    LifecycleExpiration,
    LifecycleRule,
    NoncurrentVersionExpiration,
)
from rucket.model.encoding.dates import parse_iso8601
from rucket.model.errors import (
    InvalidArgument,
    InvalidRequest,
    MalformedXML,
)
from rucket.model.invalid_field import InvalidField, within

if TYPE_CHECKING:
    from collections.abc import Callable


LIFECYCLE_RULES_MAX = 1000
RULE_ID_LENGTH_MAX = 255
_DAY_MS = 24 * 60 * 60 * 1000
DAYS_MAX = 2**31 - 1


def check_lifecycle_rules(
    is_class_available: Callable[[str], bool], lifecycle: LifecycleConfiguration
) -> None:
    """Validates the number of rules, their IDs and each rule."""
    if not 1 <= len(lifecycle.rule) <= LIFECYCLE_RULES_MAX:
        raise MalformedXML from InvalidField("Rules", f"S3 allows 1 to {LIFECYCLE_RULES_MAX} rules")
    ids = [rule.id for rule in lifecycle.rule if rule.id]
    if len(set(ids)) < len(ids):
        raise InvalidArgument(
            "Rule ID must be unique. Found same ID for more than one rule",
            ArgumentName="ID",
            ArgumentValue=max(ids, key=ids.count),
        ) from InvalidField("Rules", f"two rules have the same ID, {max(ids, key=ids.count)!r}")
    for position, rule in enumerate(lifecycle.rule):
        with within(f"Rules[{position}]"):
            check_lifecycle_rule(is_class_available, rule)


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
        raise InvalidRequest(
            "At least one action needs to be specified in a rule."
        ) from InvalidField("", "this rule has no action. Add an action such as Expiration")
    if (rule.filter is None) == (rule.prefix is None):
        raise MalformedXML("A rule must have a Filter. An empty Filter matches all objects.") from (
            InvalidField("", "this rule has no Filter. Use an empty Filter to match all objects")
            if rule.filter is None
            else InvalidField("Prefix", "this field cannot be combined with Filter")
        )
    if rule.expiration is not None:
        _check_expiration(rule.expiration)
    for position, transition in enumerate(rule.transition):
        path = f"Transitions[{position}]"
        if (transition.days is None) == (transition.date is None):
            raise MalformedXML from InvalidField(path, "this entry needs exactly one of Days, Date")
        _check_days(transition.days, 0, "Transition", f"{path}.Days")
        _check_date(transition.date, f"{path}.Date")
    if rule.filter is not None and rule.filter.and_ == LifecycleAnd():
        raise MalformedXML(
            "An And element in a Filter must contain at least one condition."
        ) from InvalidField("Filter.And", "the value must not be empty")
    noncurrent = rule.noncurrent_version_expiration
    if noncurrent is not None:
        _check_noncurrent_expiration(noncurrent)
    for position, noncurrent_transition in enumerate(rule.noncurrent_version_transition):
        path = f"NoncurrentVersionTransitions[{position}].NoncurrentDays"
        _check_days(noncurrent_transition.noncurrent_days, 0, "NoncurrentVersionTransition", path)
    for storage_class in (
        *(transition.storage_class for transition in rule.transition),
        *(transition.storage_class for transition in rule.noncurrent_version_transition),
    ):
        if not is_class_available(storage_class):
            raise MalformedXML from InvalidField(
                "", f"this server has no storage class {storage_class}"
            )
    if not filters_by_key_only(rule):
        _check_actions_allowed_with_filter(rule)
    abort = rule.abort_incomplete_multipart_upload
    if abort is not None:
        _check_days(
            abort.days_after_initiation,
            1,
            "AbortIncompleteMultipartUpload",
            "AbortIncompleteMultipartUpload.DaysAfterInitiation",
        )
    return rule


def filters_by_key_only(rule: LifecycleRule) -> bool:
    """Returns whether a rule filters by key only.

    Only such rules can match incomplete uploads, which do not have tags or a size yet.
    """
    found = rule.filter
    return found is None or not any(
        part.tag or (part.object_size_greater_than, part.object_size_less_than) != (None, None)
        for part in (found, found.and_)
        if part is not None
    )


def _check_actions_allowed_with_filter(rule: LifecycleRule) -> None:
    """Rejects actions on incomplete uploads and delete markers in a rule that filters by tag or
    size. Uploads and delete markers have neither tags nor a size.
    """
    markers = rule.expiration is not None and rule.expiration.expired_object_delete_marker
    for path, is_requested in (
        ("AbortIncompleteMultipartUpload", rule.abort_incomplete_multipart_upload is not None),
        ("Expiration.ExpiredObjectDeleteMarker", markers),
    ):
        if is_requested:
            name = path.rpartition(".")[2]
            raise InvalidRequest(
                f"{name} cannot be specified with Tags, or with object size filters."
            ) from InvalidField(
                path, "this action requires a Filter that contains nothing but a Prefix"
            )


def _check_expiration(expiration: LifecycleExpiration) -> None:
    values = (expiration.days, expiration.date, expiration.expired_object_delete_marker)
    if sum(value is not None for value in values) != 1:
        raise MalformedXML from InvalidField(
            "Expiration", "this entry needs exactly one of Days, Date, ExpiredObjectDeleteMarker"
        )
    _check_days(expiration.days, 1, "Expiration", "Expiration.Days")
    _check_date(expiration.date, "Expiration.Date")


def _check_noncurrent_expiration(noncurrent: NoncurrentVersionExpiration) -> None:
    """Checks that the action specifies an age, a number of newer versions to keep, or both."""
    days, retained_count = noncurrent.noncurrent_days, noncurrent.newer_noncurrent_versions
    if days is None and retained_count is None:
        raise MalformedXML(
            "NoncurrentVersionExpiration requires NoncurrentDays."
        ) from InvalidField("NoncurrentVersionExpiration", "this action needs NoncurrentDays")
    _check_days(
        days, 1, "NoncurrentVersionExpiration", "NoncurrentVersionExpiration.NoncurrentDays"
    )
    if retained_count is not None and (
        retained_count < 0 or (days is None and retained_count == 0)
    ):
        raise InvalidArgument(
            "'NewerNoncurrentVersions' must be a positive integer",
            ArgumentName="NewerNoncurrentVersions",
            ArgumentValue=str(retained_count),
        )


def _check_days(days: int | None, minimum: int, action: str, path: str) -> None:
    if days is not None and days > DAYS_MAX:
        raise MalformedXML from InvalidField(path, f"the value must be at most {DAYS_MAX}")
    if days is not None and days < minimum:
        requirement = "positive integer" if minimum else "nonnegative integer"
        raise InvalidArgument(
            f"'Days' for {action} action must be a {requirement}",
            ArgumentName="Days",
            ArgumentValue=str(days),
        ) from InvalidField(path, f"the value must be {minimum} or more, not {days}")


def _check_date(date: str | None, path: str) -> None:
    if date is None:
        return
    timestamp_ms = parse_iso8601(date)
    if timestamp_ms is None:
        raise MalformedXML from InvalidField(
            path, "the value must be a date such as 2030-01-01T00:00:00Z"
        )
    if timestamp_ms % _DAY_MS:
        raise InvalidArgument(
            "'Date' must be at midnight GMT", ArgumentName="Date", ArgumentValue=date
        ) from InvalidField(path, "the date must be at midnight UTC")
