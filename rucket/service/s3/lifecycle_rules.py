"""Determines which lifecycle rules apply to an object and when their actions are due.

A period in days is rounded up to the next midnight. For a noncurrent version, the period starts
when the version became noncurrent.

Source: S3 User Guide, "Lifecycle configuration elements" and "Understanding object expiration".
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import LIFECYCLE, StoredLifecycle, decode_configuration
from rucket.model.buckets.suspensions import active_lifecycle
from rucket.model.encoding.dates import parse_iso8601
from rucket.model.identifiers.imported_ids import modified_ms
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES
from rucket.state.regions.causality import known_tags
from rucket.validation.lifecycle import filters_by_key_only

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from rucket.model.buckets.configurations import (
        LifecycleAnd,
        LifecycleFilter,
        LifecycleRule,
        Tag,
    )
    from rucket.model.records import BucketInfo, ObjectMetadata

DAY_MS = 24 * 60 * 60 * 1000
_SMALL_SIZE_BYTES = 128 * 1024
_VARIES = "varies_by_storage_class"


@dataclass(frozen=True, slots=True)
class RankedVersion:
    """A version and its position among the versions of its key.

    Attributes:
        noncurrent_since_ms: The time at which a newer version was created. None for the newest
            version.
        newer_noncurrent_count: The number of newer noncurrent versions.
        is_only_version: Whether this is the only version of the key.
    """

    key: str
    metadata: ObjectMetadata
    noncurrent_since_ms: int | None
    newer_noncurrent_count: int
    is_only_version: bool


class BucketRules:
    """The enabled lifecycle rules of a bucket.

    The rules are indexed by prefix, so a lookup examines only a few rules even if there are a
    thousand.

    Attributes:
        version_prefixes: The prefixes under which a rule can expire or transition a version.
        transition_prefixes: The prefixes under which a rule can transition a version.
    """

    def __init__(self, stored: StoredLifecycle) -> None:
        self.enabled = [rule for rule in stored.rule if rule.status == "Enabled"]
        self._minimum_size = stored.transition_default_minimum_object_size
        self._by_prefix: dict[str, list[LifecycleRule]] = {}
        for rule in self.enabled:
            self._by_prefix.setdefault(prefix_of_rule(rule), []).append(rule)
        self._lengths = sorted({len(prefix) for prefix in self._by_prefix})
        moving = [r for r in self.enabled if r.transition or r.noncurrent_version_transition]
        expiring = [
            rule
            for rule in self.enabled
            if rule.expiration is not None or rule.noncurrent_version_expiration is not None
        ]
        self.version_prefixes = covering_prefixes([*moving, *expiring])
        self.transition_prefixes = covering_prefixes(moving)

    def for_version(self, version: RankedVersion) -> list[LifecycleRule]:
        """Returns the rules that apply to a version."""
        return [
            rule
            for length in self._lengths
            if length <= len(version.key)
            for rule in self._by_prefix.get(version.key[:length], ())
            if _matches(rule, version)
        ]

    def allows_transition(
        self, rule: LifecycleRule, version: RankedVersion, storage_class: str
    ) -> bool:
        """Returns whether a version is large enough to be transitioned under this rule."""
        if self._minimum_size is None or version.metadata.size_bytes >= _SMALL_SIZE_BYTES:
            return True
        if self._minimum_size == _VARIES and storage_class in ARCHIVE_CLASSES:
            return True
        return rule.filter is not None and any(
            part is not None
            and (part.object_size_greater_than, part.object_size_less_than) != (None, None)
            for part in (rule.filter, rule.filter.and_)
        )


@lru_cache(maxsize=64)
def rules_of(stored: bytes) -> BucketRules:
    """Parses a bucket's stored lifecycle configuration."""
    return BucketRules(decode_configuration(StoredLifecycle, stored))


def due_ms(since_ms: int, days: int, day_ms: int = DAY_MS) -> int:
    """Adds a number of days to a start time and rounds the result up to midnight.

    With a custom day length, the result is not rounded, so that tests have predictable timing.
    """
    end_ms = since_ms + days * day_ms
    return end_ms if day_ms != DAY_MS else -(-end_ms // DAY_MS) * DAY_MS


def expiration_of(bucket: BucketInfo, key: str, metadata: ObjectMetadata) -> tuple[int, str] | None:
    """Returns the expiration time and rule ID for a current version, or None if no rule applies.

    If several rules are due at the same time, the rule with the longest prefix wins.
    """
    stored = active_lifecycle(bucket)
    if stored is None:
        return None
    listed = RankedVersion(key, metadata, None, 0, is_only_version=True)
    found = []
    for rule in sorted(
        rules_of(stored).for_version(listed), key=lambda rule: -len(prefix_of_rule(rule))
    ):
        if rule.expiration is None:
            continue
        if rule.expiration.days is not None:
            due_at_ms = due_ms(modified_ms(metadata), rule.expiration.days)
            found.append((due_at_ms, rule.id or ""))
        elif rule.expiration.date is not None:
            found.append((parse_iso8601(rule.expiration.date) or 0, rule.id or ""))
    return min(found, key=lambda item: item[0]) if found else None


def may_expire_by_tags(
    bucket: BucketInfo, key: str, metadata: ObjectMetadata, now_ms: int, day_ms: int
) -> bool:
    """Returns whether a rule could already have expired a version if it had other tags."""
    stored = active_lifecycle(bucket)
    version = RankedVersion(key, metadata, None, 0, is_only_version=True)

    def is_due(days: int | None) -> bool:
        return days is not None and modified_ms(metadata) + days * day_ms <= now_ms

    for rule in () if stored is None else rules_of(stored).enabled:
        found, current = rule.filter, rule.expiration
        has_tags = found is not None and (found.tag or (found.and_ and found.and_.tag))
        if not has_tags or not matches_prefix(rule, key) or _matches(rule, version):
            continue
        noncurrent = rule.noncurrent_version_expiration
        if noncurrent is not None and is_due(noncurrent.noncurrent_days):
            return True
        if current is not None and (
            is_due(current.days) or (current.date and (parse_iso8601(current.date) or 0) <= now_ms)
        ):
            return True
    return False


def abort_of(bucket: BucketInfo, key: str, initiated_ms: int) -> tuple[int, str] | None:
    """Returns the abort time and rule ID for an incomplete upload, or None if no rule applies."""
    stored = active_lifecycle(bucket)
    if stored is None:
        return None
    found = [
        (due_ms(initiated_ms, rule.abort_incomplete_multipart_upload.days_after_initiation), rule)
        for rule in rules_of(stored).enabled
        if rule.abort_incomplete_multipart_upload is not None
        and filters_by_key_only(rule)
        and matches_prefix(rule, key)
    ]
    if not found:
        return None
    due_at_ms, rule = min(found, key=lambda item: item[0])
    return due_at_ms, rule.id or ""


def _matches(rule: LifecycleRule, version: RankedVersion) -> bool:
    """Returns whether a rule's filter matches a version."""
    if not matches_prefix(rule, version.key):
        return False
    found = rule.filter
    if found is None:
        return True
    tags = () if found.tag is None else (found.tag,)
    return _matches_tags_and_size(found, tags, version.metadata) and (
        found.and_ is None or _matches_tags_and_size(found.and_, found.and_.tag, version.metadata)
    )


def prefix_of_rule(rule: LifecycleRule) -> str:
    """Returns the prefix under which a rule is indexed."""
    if rule.filter is None:
        return rule.prefix or ""
    and_filter = rule.filter.and_
    return rule.filter.prefix or (and_filter and and_filter.prefix) or ""


def covering_prefixes(rules: Iterable[LifecycleRule]) -> list[str]:
    """Returns the prefixes of rules in key order, without those that another prefix contains."""
    prefixes: list[str] = []
    for prefix in sorted(set(map(prefix_of_rule, rules))):
        if not prefixes or not prefix.startswith(prefixes[-1]):
            prefixes.append(prefix)
    return prefixes


def kept_version_count(rule: LifecycleRule) -> int:
    """Returns the number of noncurrent versions that a rule retains."""
    expiration = rule.noncurrent_version_expiration
    return 0 if expiration is None else max(expiration.newer_noncurrent_versions or 0, 0)


def comes_under_new_rule(bucket: BucketInfo, old_key: str, new_key: str) -> bool:
    """Returns whether the prefix of an enabled rule matches only an object's new key."""
    document = bucket.configurations.get(LIFECYCLE)
    return document is not None and any(
        matches_prefix(rule, new_key) and not matches_prefix(rule, old_key)
        for rule in rules_of(document).enabled
    )


def matches_prefix(rule: LifecycleRule, key: str) -> bool:
    """Returns whether a key matches every prefix that a rule specifies."""
    found = rule.filter
    if found is None:
        return key.startswith(rule.prefix or "")
    and_filter = found.and_
    return key.startswith(found.prefix or "") and (
        and_filter is None or key.startswith(and_filter.prefix or "")
    )


def _matches_tags_and_size(
    found: LifecycleFilter | LifecycleAnd, tags: Sequence[Tag], metadata: ObjectMetadata
) -> bool:
    """Returns whether a version matches the tags and size range. Delete markers have neither."""
    lower_bound, upper_bound = found.object_size_greater_than, found.object_size_less_than
    if metadata.is_delete_marker:
        return not tags and lower_bound is None and upper_bound is None
    return (
        all(known_tags(metadata).get(tag.key) == tag.value for tag in tags)
        and (lower_bound is None or metadata.size_bytes > lower_bound)
        and (upper_bound is None or metadata.size_bytes < upper_bound)
    )
