"""Selects the replication rules and destinations for a version. This module performs no I/O.

If several rules have the same destination bucket, the rule with the highest priority wins. Replicas
are not replicated again, so two buckets can replicate to each other.

Source: S3 User Guide, "Replication configuration file elements" and "What does Amazon S3
replicate?".
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import decode_configuration
from rucket.model.buckets.replication import (
    REPLICATION,
    DestinationBucket,
    RuleSpan,
    StoredReplication,
)
from rucket.model.identifiers.commit_ids import is_unreplicated_id
from rucket.model.identifiers.imported_ids import is_imported
from rucket.model.objects.imports import import_end_hlc
from rucket.model.records import REPLICA
from rucket.state.regions.causality import known_tags

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.buckets.replication import ReplicationRule
    from rucket.model.records import BucketInfo, ObjectMetadata

NO_DESTINATIONS: Final[Mapping[DestinationBucket, ReplicationRule]] = {}


class BucketRules:
    """The enabled rules of a bucket, indexed by prefix so that a lookup examines only a few
    rules.
    """

    def __init__(self, stored: StoredReplication, imported_hlc: int = 0) -> None:
        self._imported_hlc = imported_hlc
        enabled = [span for span in stored.span if span.rule.status == "Enabled"]
        self.targets = frozenset(span.rule.destination.parsed_bucket.target for span in enabled)
        self.delegation = stored.delegation
        self._enabled = enabled
        self._by_prefix: dict[str, list[RuleSpan]] = {}
        for span in sorted(enabled, key=_rank):
            self._by_prefix.setdefault(span.rule.required_prefix, []).append(span)
        self._lengths = sorted({len(prefix) for prefix in self._by_prefix})

    def spans_for(self, target: str) -> list[RuleSpan]:
        """Returns the enabled rules that replicate to a target."""
        return [
            each for each in self._enabled if each.rule.destination.parsed_bucket.target == target
        ]

    def created_hlc(self, metadata: ObjectMetadata) -> int:
        """Returns a version's timestamp, or for an imported version the end of the import."""
        return self._imported_hlc if is_imported(metadata.version_id) else metadata.hlc

    def for_version(
        self, key: str, metadata: ObjectMetadata
    ) -> Mapping[DestinationBucket, ReplicationRule]:
        """Returns the winning rule for each destination of a version."""
        if is_replica(metadata):
            return NO_DESTINATIONS
        hlc = self.created_hlc(metadata)
        matching = [span for span in self._matching_prefix(key) if _matches(span, metadata, hlc)]
        matching.sort(key=_rank)  # The last rule for a destination wins.
        found = {span.rule.destination.parsed_bucket: span.rule for span in matching}
        if metadata.is_delete_marker:
            return {place: rule for place, rule in found.items() if rule.replicates_delete_markers}
        return found

    def for_changes(
        self, key: str, metadata: ObjectMetadata
    ) -> Mapping[DestinationBucket, ReplicationRule]:
        """Returns the rule for each destination that receives a version's in-place changes."""
        if not is_replica(metadata):
            return self.for_version(key, metadata)
        matching = [
            span
            for span in self._matching_prefix(key)
            if span.until_hlc is None and span.rule.replicates_replica_changes
        ]
        return {span.rule.destination.parsed_bucket: span.rule for span in matching}

    def _matching_prefix(self, key: str) -> list[RuleSpan]:
        return [
            span
            for length in self._lengths
            if length <= len(key)
            for span in self._by_prefix.get(key[:length], ())
        ]


def rules_of(bucket: BucketInfo) -> BucketRules | None:
    """Returns the replication rules of a bucket, or None if it has none."""
    stored = bucket.configurations.get(REPLICATION)
    return None if stored is None else _read(stored, import_end_hlc(bucket))


@lru_cache(maxsize=256)
def _read(stored: bytes, imported_hlc: int) -> BucketRules:
    return BucketRules(decode_configuration(StoredReplication, stored), imported_hlc)


def is_replica(metadata: ObjectMetadata) -> bool:
    """Returns whether a version was created by replication or by a lifecycle rule.

    Such versions are not replicated.
    """
    if metadata.is_delete_marker:
        return is_unreplicated_id(metadata.version_id)
    return metadata.replication_status.state == REPLICA


def _rank(span: RuleSpan) -> tuple[bool, int]:
    """Returns a sort key that ranks current rules above superseded rules, and then by priority."""
    return span.until_hlc is None, span.rule.priority or 0


def _matches(span: RuleSpan, metadata: ObjectMetadata, hlc: int) -> bool:
    """Returns whether a rule applies to a version whose key already matches the rule's prefix."""
    rule = span.rule
    is_in_time = hlc > span.since_hlc or rule.replicates_existing
    if not is_in_time or (span.until_hlc is not None and hlc > span.until_hlc):
        return False
    return all(known_tags(metadata).get(tag.key) == tag.value for tag in rule.required_tags)
