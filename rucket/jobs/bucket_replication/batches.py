"""Replicates batches of logged changes, preserving the order of the versions of each key."""

from __future__ import annotations

import logging
from collections import Counter, deque
from typing import TYPE_CHECKING, Final

from rucket.jobs.bucket_replication.comparison import Comparison, missing_before
from rucket.jobs.bucket_replication.sending import run_all
from rucket.model.errors import CorruptionError
from rucket.service.bucket_replication.notes import PendingComparison, defer_key
from rucket.service.bucket_replication.rules import is_replica, rules_of
from rucket.service.bucket_replication.targets import (
    ReplicaRefusedError,
    SourceVersion,
    TargetFailedError,
)
from rucket.state.object_versions import find_version
from rucket.state.rows import find_bucket

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.jobs.bucket_replication.logged_changes import LoggedChange
    from rucket.jobs.bucket_replication.sending import KeyName, Sender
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
    with sender.gateway.index.snapshot() as snapshot:
        source = sender.find_source(snapshot, change)
    if source is None:
        return None
    bucket, metadata, places = source
    name, changed = (bucket.bucket_id, change.key), change.changed
    missing = None if changed else missing_before(sender, *name)
    if not is_replica(metadata) and sender.lanes.takes_aside(
        name, 0 if changed else metadata.size_bytes
    ):
        sent_until_hlc = metadata.hlc if changed else metadata.hlc - 1
        if missing is not None:
            sent_until_hlc = min(sent_until_hlc, missing.sent_until_hlc)
        look = PendingComparison(
            bucket.name,
            after=change.key,
            until_hlc=metadata.hlc,
            refreshes=bool(changed),
            since_hlc=change.hlc,
            changed=changed,
            sent_until_hlc=sent_until_hlc,
        )
        return [defer_key(bucket.bucket_id, look)]
    if changed:
        return await sender.refresh(bucket, change.key, metadata, places, changed)
    notes: list[StreamNote] = []
    rules = rules_of(bucket)
    if missing is not None and rules is not None:
        comparison = Comparison(sender, bucket, change.key, rules, missing)
        notes = await comparison.run(metadata.hlc - 1)
    return notes + await sender.send(bucket, change.key, metadata, places)


class Batch:
    """A batch of changes whose progress is recorded once all have been sent.

    Changes that were already sent are not resent when the batch is retried after a target outage.

    Args:
        may_have_arrived: Whether another node may have sent some changes and failed before
            recording its progress.

    Attributes:
        notes: The progress records to commit for the changes, by record key.
        is_relevant: Whether any change matched a rule.
    """

    def __init__(
        self, sender: Sender, changes: Sequence[LoggedChange], *, may_have_arrived: bool
    ) -> None:
        self._sender = sender
        self._left: dict[KeyName, deque[LoggedChange]] = {}
        for change in changes:
            self._left.setdefault((change.bucket_id, change.key), deque()).append(change)
        self._may_have_arrived = may_have_arrived
        self._failure_counts: dict[int, int] = {}
        self.notes: dict[bytes, StreamNote] = {}
        self.is_relevant = False

    async def send(self) -> None:
        """Sends the remaining changes.

        Raises:
            TargetUnavailableError: Some changes could not be sent.
        """
        await run_all(
            self._sender, [self._of_key(name, changes) for name, changes in self._left.items()]
        )

    def _of_key(self, name: KeyName, changes: deque[LoggedChange]) -> Callable[[], Awaitable[None]]:
        async def send() -> None:
            following = self._sender.lanes.following
            following.add(name)
            try:
                if self._may_have_arrived:
                    await self._leave_out_arrived(name, changes)
                while changes:
                    notes = await self._notes_of(changes[0])
                    self.is_relevant = self.is_relevant or notes is not None
                    self.notes.update({note.key: note for note in notes or ()})
                    changes.popleft()
            finally:
                following.discard(name)
            self._left.pop(name)

        return send

    async def _leave_out_arrived(self, name: KeyName, changes: deque[LoggedChange]) -> None:
        """Skips the changes to a key that the target has already received.

        Changes are sent in order, so these are the changes up to the newest version at the target.
        """
        sender, made = self._sender, {}
        with sender.gateway.index.snapshot() as snapshot:
            for change in changes:
                source = None if change.changed else sender.find_source(snapshot, change)
                if source is not None and not source.metadata.is_delete_marker:
                    made[change.sequence_number] = source
        places = {place for source in made.values() for place in source.places}
        places = {place for place in places if place.target == sender.name}
        if len(places) != 1 or name in sender.lanes.aside:
            return
        versions = [SourceVersion(each.bucket, name[1], each.metadata) for each in made.values()]
        (place,) = places
        try:
            newest = await sender.target.newest_of(versions, place)
            there = () if newest is None else await sender.target.list_versions(place, name[1])
        except ReplicaRefusedError:
            return
        if newest is None:
            return
        count = versions.index(newest) + 1
        sent = Counter(each.metadata.etag for each in versions[:count])
        if sent - Counter(each.etag for each in there):
            return  # The target rejected one of the versions.
        last = list(made)[count - 1]
        left = [each for each in changes if each.changed or each.sequence_number > last]
        self.is_relevant = True
        changes.clear()
        changes.extend(left)

    async def _notes_of(self, change: LoggedChange) -> list[StreamNote] | None:
        try:
            return await send_logged(self._sender, change)
        except CorruptionError as error:  # This change must not block later changes.
            self._sender.observer.failed()
            _logger.error("cannot replicate object %s/%s: %s", change.bucket, change.key, error)  # noqa: TRY400
            return []
        except TargetFailedError as error:
            number = change.sequence_number
            self._failure_counts[number] = self._failure_counts.get(number, 0) + 1
            if self._failure_counts[number] < _FAILURES_MAX:
                raise
            return self._given_up(change, str(error))

    def _given_up(self, change: LoggedChange, reason: str) -> list[StreamNote]:
        """Returns the failure records for a version that has repeatedly failed to replicate, so
        that later changes can proceed.
        """
        with self._sender.gateway.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, change.bucket)
            found = find_version(snapshot, change.bucket_id, change.key, change.version)
        rules = None if bucket is None else rules_of(bucket)
        if bucket is None or found is None or rules is None:
            return []
        source = SourceVersion(bucket, change.key, found[0], changed=change.changed)
        return [
            self._sender.failure(source, place, reason)
            for place in rules.about(change.key, found[0])
            if place.target == self._sender.name
        ]
