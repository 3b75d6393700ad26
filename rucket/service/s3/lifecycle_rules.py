"""Lifecycle rules: which are about an object, and when they are due.

A rule's days are over at the midnight after them. Noncurrent versions count from when they became
so.
Source: S3 User Guide, "Lifecycle configuration elements", "Understanding object expiration".
"""

from __future__ import annotations

from dataclasses import dataclass
from functools import lru_cache
from typing import TYPE_CHECKING

from rucket.model.configurations import LIFECYCLE, StoredLifecycle, decode_configuration
from rucket.model.dates import parse_iso8601
from rucket.model.hlc import physical_ms_of
from rucket.model.storage_classes import ARCHIVE_CLASSES

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.configurations import LifecycleAnd, LifecycleFilter, LifecycleRule, Tag
    from rucket.model.records import BucketInfo, ObjectMetadata

DAY_MS = 24 * 60 * 60 * 1000
_SMALL_SIZE_BYTES = 128 * 1024
_VARIES = "varies_by_storage_class"


@dataclass(frozen=True, slots=True)
class RankedVersion:
    """A version among the others of its key.

    Attributes:
        noncurrent_since_ms: when a newer one came; None for the newest.
        newer_noncurrent_count: how many noncurrent versions are newer.
        is_alone: whether the key has no other.
    """

    key: str
    metadata: ObjectMetadata
    noncurrent_since_ms: int | None
    newer_noncurrent_count: int
    is_alone: bool


class BucketRules:
    """The rules of a bucket that are enabled, and which of them are about a version.

    They are found by the beginnings of its key: with a rule for each of a thousand folders, it is
    held against a few of them.
    """

    def __init__(self, stored: StoredLifecycle) -> None:
        self.enabled = [rule for rule in stored.rule if rule.status == "Enabled"]
        self._minimum_size = stored.transition_default_minimum_object_size
        self._by_prefix: dict[str, list[LifecycleRule]] = {}
        for rule in self.enabled:
            self._by_prefix.setdefault(_prefix(rule), []).append(rule)
        self._lengths = sorted({len(prefix) for prefix in self._by_prefix})

    def about(self, version: RankedVersion) -> list[LifecycleRule]:
        """The rules that apply to a version."""
        return [
            rule
            for length in self._lengths
            if length <= len(version.key)
            for rule in self._by_prefix.get(version.key[:length], ())
            if _fits(rule, version)
        ]

    def lets_change(self, rule: LifecycleRule, version: RankedVersion, storage_class: str) -> bool:
        """Whether a version is large enough for its class to be changed by a rule."""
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
    """The rules of a bucket's configuration."""
    return BucketRules(decode_configuration(StoredLifecycle, stored))


def due_ms(since_ms: int, days: int, day_ms: int = DAY_MS) -> int:
    """When so many days are over: at the midnight after them. Days of other lengths have none, so
    that a test knows how long one takes.
    """
    end_ms = since_ms + days * day_ms
    return end_ms if day_ms != DAY_MS else -(-end_ms // DAY_MS) * DAY_MS


def expiration_of(bucket: BucketInfo, key: str, metadata: ObjectMetadata) -> tuple[int, str] | None:
    """When a current version will expire, and by which rule; None if by none. Of several that are
    due at once, it is the one with the longest prefix.
    """
    stored = bucket.configurations.get(LIFECYCLE)
    if stored is None:
        return None
    listed = RankedVersion(key, metadata, None, 0, is_alone=True)
    found = []
    for rule in sorted(rules_of(stored).about(listed), key=lambda rule: -len(_prefix(rule))):
        if rule.expiration is None:
            continue
        if rule.expiration.days is not None:
            moment_ms = due_ms(physical_ms_of(metadata.hlc), rule.expiration.days)
            found.append((moment_ms, rule.id or ""))
        elif rule.expiration.date is not None:
            found.append((parse_iso8601(rule.expiration.date) or 0, rule.id or ""))
    return min(found, key=lambda item: item[0]) if found else None


def abort_of(bucket: BucketInfo, key: str, initiated_ms: int) -> tuple[int, str] | None:
    """When an incomplete upload will be ended, and by which rule; None if by none."""
    stored = bucket.configurations.get(LIFECYCLE)
    if stored is None:
        return None
    found = [
        (due_ms(initiated_ms, rule.abort_incomplete_multipart_upload.days_after_initiation), rule)
        for rule in rules_of(stored).enabled
        if rule.abort_incomplete_multipart_upload is not None
        and is_about_keys_alone(rule)
        and is_below(rule, key)
    ]
    if not found:
        return None
    moment_ms, rule = min(found, key=lambda item: item[0])
    return moment_ms, rule.id or ""


def _fits(rule: LifecycleRule, version: RankedVersion) -> bool:
    """Whether a rule is about a version."""
    if not is_below(rule, version.key):
        return False
    found = rule.filter
    if found is None:
        return True
    tags = () if found.tag is None else (found.tag,)
    return _holds(found, tags, version.metadata) and (
        found.and_ is None or _holds(found.and_, found.and_.tag, version.metadata)
    )


def _prefix(rule: LifecycleRule) -> str:
    """The prefix of a rule, or the first part of it."""
    if rule.filter is None:
        return rule.prefix or ""
    both = rule.filter.and_
    return rule.filter.prefix or (both and both.prefix) or ""


def is_below(rule: LifecycleRule, key: str) -> bool:
    """Whether a key has the prefix of a rule, wherever the rule has it."""
    found = rule.filter
    if found is None:
        return key.startswith(rule.prefix or "")
    both = found.and_
    return key.startswith(found.prefix or "") and (
        both is None or key.startswith(both.prefix or "")
    )


def is_about_keys_alone(rule: LifecycleRule) -> bool:
    """Whether nothing but its key decides if a rule is about an object: an upload has neither tags
    nor a size yet.
    """
    found = rule.filter
    return found is None or not any(
        part.tag or (part.object_size_greater_than, part.object_size_less_than) != (None, None)
        for part in (found, found.and_)
        if part is not None
    )


def _holds(
    found: LifecycleFilter | LifecycleAnd, tags: Sequence[Tag], metadata: ObjectMetadata
) -> bool:
    """Whether a version has these tags, and a size in between; delete markers have neither."""
    least, most = found.object_size_greater_than, found.object_size_less_than
    if metadata.is_delete_marker:
        return not tags and least is None and most is None
    return (
        all(metadata.tags.get(tag.key) == tag.value for tag in tags)
        and (least is None or metadata.size_bytes > least)
        and (most is None or metadata.size_bytes < most)
    )
