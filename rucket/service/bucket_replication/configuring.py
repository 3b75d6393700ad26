"""Stores replication rules with their start times, and schedules existing objects for
replication.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.buckets.configurations import encode_configuration, find_configuration
from rucket.model.buckets.replication import REPLICATION, RuleSpan, StoredReplication
from rucket.model.hlc import LOGICAL_BITS
from rucket.model.records import StreamPosition
from rucket.service.bucket_replication.notes import PendingComparison, new_comparison, stream_name
from rucket.service.bucket_replication.status import replication_watermarks
from rucket.service.commits import new_commit_id, store_notes
from rucket.service.s3 import buckets
from rucket.state.rows import applied_position
from rucket.state.rules.stream_rules import stream_position

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.buckets.delegation import Delegation
    from rucket.model.buckets.replication import ReplicationConfiguration, ReplicationRule
    from rucket.model.records import BucketInfo
    from rucket.service.context import ServiceContext

PAST_RULES_MAX = 1000


async def put_rules(
    context: ServiceContext,
    bucket: BucketInfo,
    configuration: ReplicationConfiguration,
    delegation: Delegation | None = None,
) -> None:
    """Durably sets a bucket's replication configuration, which the caller has validated.

    Raises:
        NoSuchBucket: The bucket has been deleted.
    """
    targets = {
        rule.destination.parsed_bucket.target for rule in configuration.rule if _is_enabled(rule)
    }
    with context.index.snapshot() as snapshot:
        now = StreamPosition(*applied_position(snapshot))
        replicated_hlcs = replication_watermarks(snapshot)
    previous = find_configuration(bucket, REPLICATION, StoredReplication)
    stored = StoredReplication(
        configuration.role, _spans(previous, configuration, now.hlc, replicated_hlcs), delegation
    )
    to_compare = {
        span.rule.destination.parsed_bucket.target
        for span in stored.span
        if span.since_hlc == now.hlc and _is_enabled(span.rule) and span.rule.replicates_existing
    }
    requested_hlc = max(now.hlc + 1, context.clock.wall_ms() << LOGICAL_BITS)
    comparison = PendingComparison(bucket.name, until_hlc=now.hlc, since_hlc=requested_hlc)
    note = new_comparison(bucket.bucket_id, comparison, new_commit_id(context))
    for name in sorted(to_compare):
        # Without this record, a crash after the next commit would leave existing objects unsent.
        await store_notes(context, stream_name(name), note)
    await buckets.put_configuration(context, bucket, REPLICATION, encode_configuration(stored))
    with context.index.snapshot() as snapshot:
        # An existing stream may have ended in the meantime. A stream that ends checks for rules
        # again.
        positions = {name: stream_position(snapshot, stream_name(name)) for name in targets}
    for name in sorted(targets):
        notes = (note,) if name in to_compare else ()
        position = now if positions[name] is None else None
        if notes or position:
            await store_notes(context, stream_name(name), *notes, position=position)


def _spans(
    previous: StoredReplication | None,
    configuration: ReplicationConfiguration,
    now_hlc: int,
    replicated_hlcs: Mapping[str, int],
) -> tuple[RuleSpan, ...]:
    """Returns the current rules, plus any superseded rules that still apply to unreplicated
    versions.

    A rule no longer applies once it is removed or its destination changes.
    """
    known = (
        {}
        if previous is None
        else {_rule_key(s.rule): s for s in previous.span if s.until_hlc is None}
    )
    current: list[RuleSpan] = []
    past: list[RuleSpan] = []
    for rule in configuration.rule:
        old = known.get(_rule_key(rule)) if _is_enabled(rule) else None
        if old is None or not _is_enabled(old.rule):
            current.append(RuleSpan(rule, now_hlc))
        elif _scope(old.rule) == _scope(rule):
            current.append(RuleSpan(rule, old.since_hlc))
        else:
            current.append(RuleSpan(rule, now_hlc))
            past.append(RuleSpan(old.rule, old.since_hlc, now_hlc))
    names = {_rule_key(span.rule) for span in current if _is_enabled(span.rule)}
    for span in () if previous is None else previous.span:
        replicated_hlc = replicated_hlcs.get(span.rule.destination.parsed_bucket.target, 0)
        if (
            span.until_hlc is not None
            and _rule_key(span.rule) in names
            and replicated_hlc < span.until_hlc
        ):
            past.append(span)
    return (*current, *past[:PAST_RULES_MAX])


def _is_enabled(rule: ReplicationRule) -> bool:
    return rule.status == "Enabled"


def _rule_key(rule: ReplicationRule) -> tuple[str | None, str]:
    """Returns the key that identifies a rule even after the rule has been edited."""
    return rule.id, rule.destination.bucket


def _scope(rule: ReplicationRule) -> tuple[object, ...]:
    """Returns the properties that determine which objects a rule selects."""
    return rule.required_prefix, rule.required_tags, rule.replicates_existing
