"""Compares a bucket with its target key by key, to find versions that the log does not cover.

A comparison is needed when objects existed before their rule was added, when a target has been down
for so long that the log no longer holds the changes it missed, and when rejected versions are
retried. Versions are matched by ETag, and versions that the target already has are not sent.

If a key gets a new version during a comparison, its missing versions are sent first. An older
version may still be sent late because it was rejected earlier. The newest version is then sent
again, so that it remains the newest at the target.
"""

from __future__ import annotations

import sys
from collections import Counter
from functools import partial
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.jobs.bucket_replication.sender import key_versions, run_all
from rucket.model.hlc import physical_ms_of
from rucket.model.objects.imports import is_importing
from rucket.service.bucket_replication.notes import (
    COMPARISONS,
    FAILURES,
    comparisons_of,
    defer_key,
    failures_of,
    scope,
)
from rucket.service.bucket_replication.rules import rules_of
from rucket.service.bucket_replication.targets import (
    ReplicaRefusedError,
    SourceVersion,
    TargetFailedError,
)
from rucket.service.s3.version_listing import ListedVersion, VersionQuery, list_versions
from rucket.state.rows import find_bucket, prefix_end
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.jobs.bucket_replication.sender import Sender
    from rucket.model.buckets.replication import DestinationBucket, ReplicationRule
    from rucket.model.records import BucketInfo, ObjectMetadata, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.bucket_replication.notes import PendingComparison
    from rucket.service.bucket_replication.rules import BucketRules
    from rucket.service.bucket_replication.targets import TargetVersion
    from rucket.state.commands import StreamNote

_SCAN_PART = "scan"
_RULE_WAIT_MS = 5 * 60 * 1000
_VERSIONS_PER_PAGE = 100
_FAILURES_PER_PAGE = 100
_FAILURES_PER_KEY_MAX = 10_000
_INLINE_RETRIES_MAX = 50
"""The maximum number of failed versions to retry before sending a new version of the same key.

If the key has more failed versions than this, the new version is sent without retrying them.
"""


async def scan_next(sender: Sender, until_hlc: int) -> list[StreamNote]:
    """Compares the next batch of keys for the first pending comparison.

    Args:
        until_hlc: Later versions are skipped, because the log follower will send them.

    Returns:
        The progress records to commit. Empty if no comparison is pending.

    Raises:
        TargetUnavailableError: The target is unreachable. The next attempt skips any versions that
            have already been sent.
    """
    with sender.context.index.snapshot() as snapshot:
        comparisons = comparisons_of(snapshot, sender.name)
        ready = (
            each
            for each in comparisons
            if not _awaits_rule(sender, snapshot, each[2]) and not _awaits_import(snapshot, each[2])
        )
        if (first := next(ready, None)) is None:
            sender.held.report(_SCAN_PART, None)
            return []
        note_name, bucket_id, pending = first
        bucket = find_bucket(snapshot, pending.bucket)
    rules = None if bucket is None or bucket.bucket_id != bucket_id else rules_of(bucket)
    if bucket is None or rules is None:
        return [COMPARISONS[note_name].deletion()]
    held = sender.held
    if held.report(_SCAN_PART, held.guard.hold()):
        return []
    keys, last = await _next_keys(sender, bucket, pending)
    hold_on = partial(held.guard.undecided_holds(), bucket.name)
    undecided = [key for key in keys if hold_on(key) is not None]
    if undecided and not held.may_defer(len(sender.lanes.deferred)):
        held.report(_SCAN_PART, hold_on(undecided[0]))
        return []
    sender.lanes.deferred.update((bucket_id, key) for key in undecided)
    notes: list[StreamNote] = []

    async def compare(key: str) -> None:
        versions = await key_versions(sender.context, bucket.bucket_id, key)
        largest = max((version.size_bytes for version in versions), default=0)
        if sender.lanes.defer_if_large((bucket_id, key), largest):
            since_hlc = pending.since_hlc or pending.until_hlc
            deferred = msgspec.structs.replace(
                pending, after=key, until_hlc=until_hlc, is_of_failures=False, since_hlc=since_hlc
            )
            notes.append(defer_key(bucket_id, deferred))
            return
        missing = MissingVersions(pending.sent_until_hlc, refreshes=pending.refreshes)
        comparison = Comparison(sender, bucket, key, rules, missing)
        notes.extend(await comparison.run(until_hlc))

    await run_all(sender, [partial(compare, key) for key in keys])
    if last is None:
        return [*notes, COMPARISONS[note_name].deletion()]
    return [*notes, COMPARISONS[note_name].update(msgspec.structs.replace(pending, after=last))]


def _awaits_rule(sender: Sender, snapshot: Snapshot, pending: PendingComparison) -> bool:
    """Returns whether `put_rules` has recorded a comparison, but not yet the rule that needs it.

    In such a record, `since_hlc` is the time of the request and is later than `until_hlc`.
    """
    if pending.refreshes or pending.since_hlc <= pending.until_hlc:
        return False
    bucket = find_bucket(snapshot, pending.bucket)
    rules = None if bucket is None else rules_of(bucket)
    spans = [] if rules is None else rules.spans_for(sender.name)
    if any(span.since_hlc >= pending.until_hlc for span in spans):
        return False
    return sender.context.clock.wall_ms() - physical_ms_of(pending.since_hlc) < _RULE_WAIT_MS


def _awaits_import(snapshot: Snapshot, pending: PendingComparison) -> bool:
    """Returns whether an import may still add older versions to the bucket, or remove versions."""
    bucket = find_bucket(snapshot, pending.bucket)
    return bucket is not None and is_importing(bucket)


async def _next_keys(
    sender: Sender, bucket: BucketInfo, pending: PendingComparison
) -> tuple[list[str], str | None]:
    """Returns the next page of keys and the key to resume after (None on the last page)."""
    if pending.is_of_failures:
        return _keys_with_failures(sender, bucket, pending)
    query = VersionQuery(bucket.bucket_id, key_marker=pending.after, limit=_VERSIONS_PER_PAGE)
    page = await list_versions(sender.context, query)
    keys = {entry.key: None for entry in page.entries if isinstance(entry, ListedVersion)}
    return list(keys), list(keys)[-1] if page.is_truncated else None


def _keys_with_failures(
    sender: Sender, bucket: BucketInfo, pending: PendingComparison
) -> tuple[list[str], str | None]:
    after = b""
    if pending.after:
        after = prefix_end(scope(bucket.bucket_id, pending.after)) or b""
    prefix = scope(bucket.bucket_id)
    with sender.context.index.snapshot() as snapshot:
        failures = failures_of(snapshot, sender.name, prefix, after, _FAILURES_PER_PAGE)
    keys = list({name.key: None for name, _ in failures})
    return keys, keys[-1] if len(failures) == _FAILURES_PER_PAGE else None


class MissingVersions(NamedTuple):
    """Describes which versions of a key may be missing at the target.

    Attributes:
        sent_until_hlc: See `PendingComparison`. Versions older than this timestamp may still need
            to be sent if the target rejected them.
        refreshes: Whether in-place changes may also be missing.
        changed: The attributes changed in place, keyed by the HLC timestamp of the version.
        has_successor: Whether a newer version will be sent immediately afterwards.
    """

    sent_until_hlc: int = 0
    refreshes: bool = False
    changed: Mapping[int, tuple[str, ...]] = MappingProxyType({})
    has_successor: bool = False


def missing_earlier_versions(sender: Sender, bucket_id: int, key: str) -> MissingVersions | None:
    """Determines which earlier versions of a key may be missing at the target. Called when the log
    contains a new version of the key.

    The result is None if no version is missing. Missing versions must be sent first, because a
    version that arrives late becomes the newest at the target.
    """
    with sender.context.index.snapshot() as snapshot:
        comparisons = [
            pending
            for _, _, pending in comparisons_of(snapshot, sender.name, bucket_id)
            if key > pending.after and not pending.is_of_failures
        ]
        prefix = scope(bucket_id, key)
        failures = failures_of(snapshot, sender.name, prefix, b"", _INLINE_RETRIES_MAX + 1)
    if comparisons:
        return MissingVersions(
            min(pending.sent_until_hlc for pending in comparisons), has_successor=True
        )
    if 0 < len(failures) <= _INLINE_RETRIES_MAX:
        return MissingVersions(sys.maxsize, has_successor=True)
    return None


class Comparison:
    """Compares the local versions of a key with the versions at the target."""

    def __init__(
        self,
        sender: Sender,
        bucket: BucketInfo,
        key: str,
        rules: BucketRules,
        missing: MissingVersions,
    ) -> None:
        self._sender = sender
        self._bucket = bucket
        self._key = key
        self._rules = rules
        self._missing = missing
        self._changed = dict(missing.changed)
        self._refused: set[tuple[VersionName, str]] = set()

    async def run(self, until_hlc: int) -> list[StreamNote]:
        """Sends the missing versions, oldest first, and clears the key's earlier failure
        records.
        """
        sender, key = self._sender, self._key
        prefix = scope(self._bucket.bucket_id, key)
        with sender.context.index.snapshot() as snapshot:
            failures = failures_of(snapshot, sender.name, prefix, b"", _FAILURES_PER_KEY_MAX)
        deletions = (FAILURES[name.encode()].deletion() for name, _ in failures)
        notes = {note.key: note for note in deletions}
        for name, failure in failures:
            hlc = name.version.hlc
            self._changed[hlc] = self._changed.get(hlc, ()) + failure.changed
            self._refused.add((name.version, name.destination_bucket))
        by_destination: dict[DestinationBucket, list[tuple[ObjectMetadata, ReplicationRule]]] = {}
        for metadata in reversed(await key_versions(sender.context, self._bucket.bucket_id, key)):
            if metadata.hlc > until_hlc:
                break
            for destination, rule in self._rules.for_version(key, metadata).items():
                if destination.target == sender.name:
                    by_destination.setdefault(destination, []).append((metadata, rule))
        refreshes = self._missing.refreshes or bool(failures)
        for destination, versions in by_destination.items():
            for note in await self._compare_destination(destination, versions, refreshes=refreshes):
                notes[note.key] = note
        return list(notes.values())

    async def _compare_destination(
        self,
        destination: DestinationBucket,
        versions: Sequence[tuple[ObjectMetadata, ReplicationRule]],
        *,
        refreshes: bool,
    ) -> list[StreamNote]:
        sender, newest = self._sender, versions[-1][0]
        try:
            target_versions = await sender.target.list_versions(destination, self._key)
        except ReplicaRefusedError as error:
            return [
                sender.failure(
                    SourceVersion(self._bucket, self._key, each), destination, str(error)
                )
                for each, _ in versions
            ]
        unmatched = Counter(replica.etag for replica in target_versions)
        has_delete_marker = bool(target_versions) and target_versions[0].is_delete_marker
        notes: list[StreamNote] = []
        must_resend_newest = not self._missing.has_successor and _is_target_outdated(
            target_versions, versions
        )
        for metadata, rule in versions:
            is_newest = metadata is newest
            if metadata.is_delete_marker:
                exists_at_target = has_delete_marker or not is_newest
            else:
                exists_at_target = unmatched[metadata.etag] > 0
                unmatched[metadata.etag] -= exists_at_target
            if not exists_at_target and not self._should_send(metadata, destination):
                continue
            if not exists_at_target or (is_newest and must_resend_newest):
                must_resend_newest = not self._missing.has_successor
                notes += await self._send(metadata, destination, rule)
            elif refreshes:
                version = self._bucket, self._key, metadata, {destination: rule}
                notes += await sender.refresh(*version)
                if changed := self._changed.get(metadata.hlc):
                    notes += await sender.refresh(*version, changed)
        return notes

    def _should_send(self, metadata: ObjectMetadata, destination: DestinationBucket) -> bool:
        """Returns whether to send a missing version. A version deleted at the target is not
        resent.
        """
        return (
            metadata.hlc > self._missing.sent_until_hlc
            or (name_of(metadata), destination.bucket) in self._refused
        )

    async def _send(
        self, metadata: ObjectMetadata, destination: DestinationBucket, rule: ReplicationRule
    ) -> list[StreamNote]:
        """Sends a version. If the target returns an error, the failure is recorded so that the
        comparison can continue.
        """
        try:
            return await self._sender.send(self._bucket, self._key, metadata, {destination: rule})
        except TargetFailedError as error:
            source = SourceVersion(self._bucket, self._key, metadata)
            return [self._sender.failure(source, destination, str(error))]


def _is_target_outdated(
    target_versions: Sequence[TargetVersion],
    versions: Sequence[tuple[ObjectMetadata, ReplicationRule]],
) -> bool:
    """Returns whether the target's current version is older than the newest local version. This can
    happen after an interruption.
    """
    older = {metadata.etag for metadata, _ in versions[:-1] if not metadata.is_delete_marker}
    return bool(target_versions) and target_versions[0].etag in older - {versions[-1][0].etag}
