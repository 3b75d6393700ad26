"""Finds the version of each key that was current at an earlier time."""

from __future__ import annotations

import math
from operator import attrgetter
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.buckets.configurations import LIFECYCLE, OBJECT_LOCK
from rucket.model.buckets.replication import REPLICATION
from rucket.model.encoding.dates import parse_iso8601
from rucket.model.hlc import LOGICAL_MASK, physical_ms_of
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES
from rucket.service.index_prefetch import read_index
from rucket.service.s3.lifecycle_rules import (
    due_ms,
    kept_version_count,
    matches_prefix,
    prefix_of_rule,
    rules_of,
)
from rucket.service.s3.objects import modified_ms
from rucket.service.s3.prefix_scan import Cursor, read_entries
from rucket.state.versions.expirations import EXPIRED
from rucket.state.versions.object_versions import find_version
from rucket.validation.lifecycle import filters_by_key_only

if TYPE_CHECKING:
    from rucket.model.buckets.configurations import LifecycleRule
    from rucket.model.records import ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.service.s3.prefix_scan import Selection

ENTRIES_PER_STEP: Final = 500
_VISIBLE_STATE: Final = attrgetter(
    *"etag size_bytes checksum content_headers user_metadata tags acl owner_id".split()
)


class KeyHistory(NamedTuple):
    """A key's state now and at an earlier time.

    Attributes:
        earlier: The newest remaining version or delete marker that existed at that time.
        next_hlc: The timestamp of the oldest remaining entry that was written after that time.
        later_count: The number of remaining versions from after that time, without delete markers.
            It is infinite if they span several steps.
    """

    key: str
    newest: ObjectMetadata
    earlier: ObjectMetadata | None = None
    next_hlc: int | None = None
    later_count: float = 0

    @property
    def wanted(self) -> ObjectMetadata | None:
        """The version that was current, or None if the object did not exist."""
        return None if self.earlier is None or self.earlier.is_delete_marker else self.earlier

    @property
    def is_unchanged(self) -> bool:
        """Whether a reader gets the same result now as at the earlier time."""
        if self.wanted is None:
            return self.newest.is_delete_marker
        if (
            self.newest.storage_class in ARCHIVE_CLASSES
            and self.wanted.storage_class not in ARCHIVE_CLASSES
        ):
            return False
        return bool(_VISIBLE_STATE(self.wanted) == _VISIBLE_STATE(self.newest))


def written_hlc(metadata: ObjectMetadata) -> int:
    """Returns when a version took effect. A lifecycle rule may backdate its delete marker."""
    history = metadata.history
    return metadata.hlc if history is None else history.changed.get(EXPIRED, metadata.hlc)


def _existed_at(metadata: ObjectMetadata, hlc: int) -> bool:
    """Returns whether a version had been written at a timestamp.

    An imported version's date can differ from its timestamp. A user's time, which covers a whole
    millisecond, refers to that date. The exact time of an undo refers to the timestamp.
    """
    date_ms = modified_ms(metadata)
    if date_ms != physical_ms_of(metadata.hlc) and hlc & LOGICAL_MASK == LOGICAL_MASK:
        return date_ms <= physical_ms_of(hlc)
    return written_hlc(metadata) <= hlc


async def read_histories(
    context: ServiceContext, selection: Selection, cursor: Cursor, hlc: int
) -> tuple[list[KeyHistory], Cursor | None]:
    """Returns the next keys and the next cursor. A key's versions may span several steps."""
    entries, has_more = await read_entries(context, selection, cursor, ENTRIES_PER_STEP)
    histories: dict[str, KeyHistory] = {}
    # The client supplies the cursor, and is authorized to list only the prefix.
    if cursor.version is not None and cursor.key.startswith(selection.prefix):
        bucket_id = selection.bucket.bucket_id
        newest = await read_index(context, lambda it: find_version(it, bucket_id, cursor.key, None))
        if newest is not None:
            histories[cursor.key] = KeyHistory(
                cursor.key, newest[0], None, cursor.version.hlc, math.inf
            )
    for key, metadata, _ in entries:
        history = histories.get(key) or KeyHistory(key, metadata)
        if history.earlier is None:
            later_count = history.later_count + (not metadata.is_delete_marker)
            histories[key] = (
                history._replace(earlier=metadata)
                if _existed_at(metadata, hlc)
                else history._replace(next_hlc=metadata.hlc, later_count=later_count)
            )
    found = list(histories.values())
    if not has_more:
        return found, None
    if found[-1].earlier is None:
        found.pop()  # The next step reads this key again, unless the key fills a whole step.
    if not found:
        return found, cursor.after(entries[-1])
    return found, Cursor(cursor.as_of, found[-1].key)


class ExpiredHistory:
    """Infers from the lifecycle rules which history may be missing, as expiry leaves no record.

    Attributes:
        rules: The rules that may have removed a selected version that was current at `hlc`.
    """

    def __init__(self, context: ServiceContext, selection: Selection, hlc: int) -> None:
        self._now_ms, self._day_ms = context.clock.wall_ms(), context.settings.lifecycle_day_ms
        documents, prefix = selection.bucket.configurations, selection.prefix
        self._may_retain = OBJECT_LOCK in documents or REPLICATION in documents
        self._hlc = hlc
        enabled = rules_of(documents[LIFECYCLE]).enabled if LIFECYCLE in documents else []
        self._marker_rules = [rule for rule in enabled if rule.expiration is not None]
        self.rules = [
            rule
            for rule in enabled
            if self._is_due(rule, hlc, self._now_ms)
            and (matches_prefix(rule, prefix) or prefix_of_rule(rule).startswith(prefix))
        ]

    def affects(self, history: KeyHistory) -> bool:
        """Returns whether a version between `earlier` and the next entry may have expired.

        Versions normally expire oldest first, so a remaining entry shows that no later one has
        expired. Filters, locks and pending replication can change that order. A rule that keeps
        the newest versions has removed nothing from a key that has fewer later versions.
        """
        if history.next_hlc is None:
            return False
        if history.earlier is None and self._may_have_vanished(history.key, history.next_hlc):
            return True
        return any(
            matches_prefix(rule, history.key)
            and self._is_due(rule, history.next_hlc, self._now_ms)
            and history.later_count >= kept_version_count(rule)
            and (history.earlier is None or self._may_retain or not filters_by_key_only(rule))
            for rule in self.rules
        )

    def _may_have_vanished(self, key: str, next_hlc: int) -> bool:
        """Returns whether a key's whole history may have expired before its oldest remaining entry.

        That requires one rule that expires the last version, and one that removes the marker.
        """
        next_ms = physical_ms_of(next_hlc)
        return any(
            matches_prefix(rule, key)
            and not kept_version_count(rule)
            and self._is_due(rule, self._hlc, next_ms)
            for rule in self.rules
        ) and any(
            matches_prefix(rule, key) and self._removes_marker(rule, next_ms)
            for rule in self._marker_rules
        )

    def _removes_marker(self, rule: LifecycleRule, now_ms: int) -> bool:
        """Returns whether a lone delete marker that was added after the restore's time is due."""
        expiration = rule.expiration
        assert expiration is not None, "the rule can remove markers"
        if expiration.days is not None:
            return due_ms(physical_ms_of(self._hlc), expiration.days, self._day_ms) <= now_ms
        if expiration.date is not None:
            return (parse_iso8601(expiration.date) or 0) <= now_ms
        return bool(expiration.expired_object_delete_marker)

    def _is_due(self, rule: LifecycleRule, noncurrent_hlc: int, now_ms: int) -> bool:
        expiration = rule.noncurrent_version_expiration
        if expiration is None:
            return False
        days = expiration.noncurrent_days
        return not days or due_ms(physical_ms_of(noncurrent_hlc), days, self._day_ms) <= now_ms
