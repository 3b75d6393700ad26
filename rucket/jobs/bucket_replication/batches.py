"""Replicates batches of logged changes, keeping each key's versions in order."""

from __future__ import annotations

import logging
from collections import Counter, deque
from typing import TYPE_CHECKING, Final

from rucket.jobs.bucket_replication.comparison import (
    Comparison,
    MissingVersions,
    missing_earlier_versions,
)
from rucket.jobs.bucket_replication.sender import run_all
from rucket.model.errors import CorruptionError
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import NULL_VERSION, VersionName
from rucket.ports.index import read_ahead
from rucket.service.bucket_replication.notes import FailureKey, PendingComparison, defer_key
from rucket.service.bucket_replication.rules import is_replica, rules_of
from rucket.service.bucket_replication.targets import (
    ReplicaRefusedError,
    SourceVersion,
    TargetFailedError,
)
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.jobs.bucket_replication.sender import KeyName, Sender
    from rucket.service.bucket_replication.logged_changes import LoggedChange
    from rucket.state.commands import StreamNote

_FAILURES_MAX: Final = 8

_logger = logging.getLogger(__name__)


async def send_logged(sender: Sender, change: LoggedChange) -> list[StreamNote] | None:
    """Applies the replication rules to a logged change.

    Returns:
        The progress records to commit, or None if no rule for this target matches the change.

    Raises:
        TargetUnavailableError: The target is currently unavailable.
    """
    source = await sender.context.index.look_up(sender.find_source, change)
    if source is None:
        return None
    bucket, metadata, destinations = source
    name, changed = (bucket.bucket_id, change.key), change.changed
    missing = None if changed else missing_earlier_versions(sender, *name)
    # A new tag can make a rule select a version that has never been sent.
    may_be_new = not changed or (
        "tags" in changed
        and not is_replica(metadata)
        and any(rule.required_tags for rule in destinations.values())
    )
    if not is_replica(metadata) and await sender.held.must_defer(change):
        sender.lanes.deferred.add(name)
    if not is_replica(metadata) and sender.lanes.defer_if_large(
        name, metadata.size_bytes if may_be_new else 0
    ):
        sent_until_hlc = metadata.hlc - 1 if may_be_new else metadata.hlc
        if missing is not None:
            sent_until_hlc = min(sent_until_hlc, missing.sent_until_hlc)
        pending = PendingComparison(
            bucket.name,
            after=change.key,
            until_hlc=metadata.hlc,
            refreshes=bool(changed),
            since_hlc=change.hlc,
            changed=changed,
            sent_until_hlc=sent_until_hlc,
        )
        return [defer_key(bucket.bucket_id, pending)]
    rules = rules_of(bucket)
    if changed and may_be_new and rules is not None:
        tagged = MissingVersions(metadata.hlc - 1, refreshes=True, changed={metadata.hlc: changed})
        return await Comparison(sender, bucket, change.key, rules, tagged).run(change.hlc)
    if changed:
        return await sender.refresh(bucket, change.key, metadata, destinations, changed)
    notes: list[StreamNote] = []
    if missing is not None and rules is not None:
        comparison = Comparison(sender, bucket, change.key, rules, missing)
        notes = await comparison.run(metadata.hlc - 1)
    return notes + await sender.send(bucket, change.key, metadata, destinations)


class Batch:
    """A batch of changes whose progress is recorded once all have been sent.

    Changes that were already sent are not resent when the batch is retried after a target outage.

    Args:
        may_be_delivered: Whether another node may have sent some changes and failed before
            recording its progress.

    Attributes:
        notes: The progress records to commit for the changes, by record key.
        is_relevant: Whether any change matched a rule.
        first_hlc: The timestamp of the first change, or None if the batch is empty.
    """

    def __init__(
        self, sender: Sender, changes: Sequence[LoggedChange], *, may_be_delivered: bool
    ) -> None:
        self._sender = sender
        self._remaining: dict[KeyName, deque[LoggedChange]] = {}
        for change in changes:
            self._remaining.setdefault((change.bucket_id, change.key), deque()).append(change)
        self._may_be_delivered = may_be_delivered
        self._failure_counts: dict[int, int] = {}
        self.notes: dict[bytes, StreamNote] = {}
        self.is_relevant = False
        self.first_hlc = changes[0].hlc if changes else None

    async def send(self) -> None:
        """Sends the remaining changes.

        Raises:
            TargetUnavailableError: Some changes could not be sent.
        """
        await run_all(
            self._sender,
            [self._task_for_key(name, changes) for name, changes in self._remaining.items()],
        )

    def _task_for_key(
        self, name: KeyName, changes: deque[LoggedChange]
    ) -> Callable[[], Awaitable[None]]:
        async def send() -> None:
            in_flight = self._sender.lanes.in_flight
            in_flight.add(name)
            try:
                if self._may_be_delivered:
                    await self._skip_delivered(name, changes)
                while changes:
                    notes = await self._send_change(changes[0])
                    self.is_relevant = self.is_relevant or notes is not None
                    self.notes.update({note.key: note for note in notes or ()})
                    changes.popleft()
            finally:
                in_flight.discard(name)
            self._remaining.pop(name)

        return send

    async def _skip_delivered(self, name: KeyName, changes: deque[LoggedChange]) -> None:
        """Skips any of a key's changes that have already reached the target.

        Changes are sent in order, so every change up to the target's newest version has arrived.
        """
        sender, new_versions = self._sender, {}
        created = [change for change in changes if not change.changed]
        sources = await sender.context.index.look_up(
            lambda snapshot: [
                sender.find_source(snapshot, change)
                for change in read_ahead(snapshot, created, sender.find_source)
            ]
        )
        for change, source in zip(created, sources, strict=True):
            if source is not None and not source.metadata.is_delete_marker:
                new_versions[change.sequence_number] = source
        destinations = {
            destination for source in new_versions.values() for destination in source.destinations
        }
        destinations = {
            destination for destination in destinations if destination.target == sender.name
        }
        if len(destinations) != 1 or name in sender.lanes.deferred:
            return
        versions = [
            SourceVersion(each.bucket, name[1], each.metadata) for each in new_versions.values()
        ]
        (destination,) = destinations
        try:
            newest = await sender.target.newest_of(versions, destination)
            target_versions = (
                () if newest is None else await sender.target.list_versions(destination, name[1])
            )
        except ReplicaRefusedError:
            return
        if newest is None:
            return
        count = versions.index(newest) + 1
        sent = Counter(each.metadata.etag for each in versions[:count])
        if sent - Counter(each.etag for each in target_versions):
            return  # The target rejected one of the versions.
        last = list(new_versions)[count - 1]
        remaining = [each for each in changes if each.changed or each.sequence_number > last]
        self.is_relevant = True
        changes.clear()
        changes.extend(remaining)

    async def _send_change(self, change: LoggedChange) -> list[StreamNote] | None:
        try:
            return await send_logged(self._sender, change)
        except CorruptionError as error:  # This change must not block later changes.
            _logger.error("cannot replicate object %s/%s: %s", change.bucket, change.key, error)  # noqa: TRY400
            return self._corruption_notes(change, str(error))
        except TargetFailedError as error:
            number = change.sequence_number
            self._failure_counts[number] = self._failure_counts.get(number, 0) + 1
            if self._failure_counts[number] < _FAILURES_MAX:
                raise
            return await self._failure_notes(change, str(error))

    def _corruption_notes(self, change: LoggedChange, reason: str) -> list[StreamNote]:
        """Records a failure for every destination, because the version's row may be unreadable."""
        sender = self._sender
        with sender.context.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, change.bucket)
        rules = None if bucket is None else rules_of(bucket)
        spans = [] if rules is None else rules.spans_for(sender.name)
        # A retry compares the whole key, so the record need not identify an existing version.
        version = change.version
        if version is None or version == NULL_VERSION:
            version = VersionName(change.hlc, bytes(ID_SIZE_BYTES))
        return [
            sender.failure_note(
                FailureKey(change.bucket_id, change.key, version, name), reason, change.changed
            )
            for name in sorted({span.rule.destination.parsed_bucket.bucket for span in spans})
        ]

    async def _failure_notes(self, change: LoggedChange, reason: str) -> list[StreamNote]:
        """Returns the failure records for a version that has repeatedly failed to replicate.

        Recording the failure lets replication skip this version and continue with later changes.
        """
        found = await self._sender.context.index.look_up(self._sender.find_source, change)
        if found is None:
            return []
        source = SourceVersion(found.bucket, change.key, found.metadata, changed=change.changed)
        return [
            self._sender.failure(source, destination, reason)
            for destination in found.destinations
            if destination.target == self._sender.name
        ]
