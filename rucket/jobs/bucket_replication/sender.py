"""Sends versions to a target concurrently, while keeping the versions of each key in order."""

from __future__ import annotations

import math
from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from rucket.policy.requester import Requester
from rucket.service.authorization.decision import EMPTY_CONTEXT, Access, decide
from rucket.service.bucket_replication.logged_changes import affected_version
from rucket.service.bucket_replication.notes import (
    FAILURES,
    Failure,
    FailureKey,
    stream_name,
)
from rucket.service.bucket_replication.permissions import authorize_version
from rucket.service.bucket_replication.rules import rules_of
from rucket.service.bucket_replication.targets import (
    ReplicaRefusedError,
    SourceVersion,
    TargetFailedError,
    TargetUnavailableError,
)
from rucket.service.commits import store_notes
from rucket.service.s3.version_listing import ListedVersion, VersionQuery, list_versions
from rucket.state.rows import find_bucket
from rucket.state.versions.object_versions import find_version, name_of

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

    from rucket.jobs.bucket_replication.held_keys import HeldKeys
    from rucket.model.buckets.replication import DestinationBucket, ReplicationRule
    from rucket.model.records import BucketInfo, ObjectMetadata, StreamPosition
    from rucket.observe.metrics.replication_metrics import TargetMetrics
    from rucket.ports.index import Snapshot
    from rucket.service.bucket_replication.logged_changes import LoggedChange
    from rucket.service.bucket_replication.targets import ReplicaTarget
    from rucket.service.context import ServiceContext
    from rucket.state.commands import StreamNote

KeyName = tuple[int, str]
"""A bucket ID and an object key."""


class Lanes:
    """Tracks which keys are sent in log order and which are deferred.

    Large objects are deferred so that they do not delay other objects. The versions of a key are
    never sent by two tasks at once.

    Attributes:
        deferred: The deferred keys, whether queued or in progress.
        in_flight: The keys that are currently being sent in log order.
    """

    def __init__(self, large_size_bytes_min: float) -> None:
        self.large_size_bytes_min = large_size_bytes_min
        self.deferred: set[KeyName] = set()
        self.in_flight: set[KeyName] = set()

    def defer_if_large(self, name: KeyName, size_bytes: int) -> bool:
        """Returns whether a version is deferred. Later versions of a deferred key are deferred
        too.
        """
        if size_bytes >= self.large_size_bytes_min:
            self.deferred.add(name)
        return name in self.deferred


class FoundSource(NamedTuple):
    """A source version, and the destinations that the replication rules select for it."""

    bucket: BucketInfo
    metadata: ObjectMetadata
    destinations: Mapping[DestinationBucket, ReplicationRule]


@dataclass(frozen=True, slots=True)
class Sender:
    """Sends the versions selected by replication rules to a single target.

    Attributes:
        name: The name of the target in the configuration.
        concurrency_max: Maximum number of objects that are sent concurrently.
        held: Decides which keys must wait.
        lanes: Tracks the deferred keys.
    """

    context: ServiceContext
    name: str
    target: ReplicaTarget
    observer: TargetMetrics
    concurrency_max: int
    held: HeldKeys
    lanes: Lanes = field(default_factory=lambda: Lanes(math.inf))

    def find_source(self, snapshot: Snapshot, change: LoggedChange) -> FoundSource | None:
        """Finds the version affected by a logged change.

        Returns None unless the version exists and a rule selects it for replication to this target.
        """
        bucket = find_bucket(snapshot, change.bucket)
        if bucket is None or bucket.bucket_id != change.bucket_id:
            return None
        rules = rules_of(bucket)
        if rules is None or self.name not in rules.targets:
            return None
        version = affected_version(snapshot, change)
        if version is None:
            return None
        found = find_version(snapshot, bucket.bucket_id, change.key, version)
        if found is None:
            return None
        find_destinations = rules.for_changes if change.changed else rules.for_version
        destinations = find_destinations(change.key, found[0])
        if all(destination.target != self.name for destination in destinations):
            return None
        return FoundSource(bucket, found[0], destinations)

    async def send(
        self,
        bucket: BucketInfo,
        key: str,
        metadata: ObjectMetadata,
        destinations: Mapping[DestinationBucket, ReplicationRule],
    ) -> list[StreamNote]:
        """Sends a version or delete marker to its destination buckets at the target."""
        notes: list[StreamNote] = []
        source = SourceVersion(bucket, key, metadata)
        for destination, rule in destinations.items():
            if destination.target != self.name:
                continue
            try:
                _check_readable(source)
                authorize_version(self.context, source, destination)
                if metadata.is_delete_marker:
                    await self.target.put_delete_marker(source, destination)
                else:
                    await self.target.put_version(source, destination, rule)
            except ReplicaRefusedError as error:
                notes.append(self.failure(source, destination, str(error)))
            else:
                self.observer.sent(metadata.size_bytes)
        return notes

    async def refresh(
        self,
        bucket: BucketInfo,
        key: str,
        metadata: ObjectMetadata,
        destinations: Mapping[DestinationBucket, ReplicationRule],
        changed: tuple[str, ...] = (),
    ) -> list[StreamNote]:
        """Updates the replicas of a version that has been modified in place.

        `changed` lists the modified fields. If it is empty, any field may have changed (see
        `SourceVersion`).
        """
        notes: list[StreamNote] = []
        matching = [destination for destination in destinations if destination.target == self.name]
        if not matching or metadata.is_delete_marker:
            return notes
        rank = 0
        for version in await key_versions(self.context, bucket.bucket_id, key):
            if name_of(version) == name_of(metadata):
                break
            rank += version.etag == metadata.etag
        source = SourceVersion(bucket, key, metadata, rank, changed)
        for destination in matching:
            try:
                authorized = authorize_version(self.context, source, destination)
                await self.target.change_version(authorized, destination)
            except ReplicaRefusedError as error:
                notes.append(self.failure(source, destination, str(error)))
        return notes

    async def commit_progress(
        self, position: StreamPosition | None, notes: Sequence[StreamNote]
    ) -> None:
        """Commits progress records and, optionally, the log position that has been processed."""
        await store_notes(self.context, stream_name(self.name), *notes, position=position)

    def failure(
        self, source: SourceVersion, destination: DestinationBucket, reason: str
    ) -> StreamNote:
        """Returns the failure record for a version that the target has rejected."""
        name = FailureKey(
            source.bucket.bucket_id, source.key, name_of(source.metadata), destination.bucket
        )
        return self.failure_note(name, reason, source.changed)

    def failure_note(self, name: FailureKey, reason: str, fields: Iterable[str]) -> StreamNote:
        """Returns a failure record. `fields` lists the in-place changes that were not sent."""
        self.observer.failed()
        changed = {*fields}
        with self.context.index.snapshot() as snapshot:
            previous = FAILURES[name.encode()].read(snapshot, stream_name(self.name))
        if previous is not None:
            changed.update(previous.changed)
        failure = Failure(reason, self.context.clock.wall_ms(), tuple(sorted(changed)))
        return FAILURES[name.encode()].update(failure)


async def key_versions(context: ServiceContext, bucket_id: int, key: str) -> list[ObjectMetadata]:
    """Returns the versions and delete markers of a key, newest first."""
    found: list[ObjectMetadata] = []
    query = VersionQuery(bucket_id, prefix=key)
    while True:
        page = await list_versions(context, query)
        listed = [entry for entry in page.entries if isinstance(entry, ListedVersion)]
        matching = [entry.metadata for entry in listed if entry.key == key]
        found += matching
        if not page.is_truncated or len(matching) < len(listed) or not matching:
            return found
        query = VersionQuery(
            bucket_id, prefix=key, key_marker=key, version_marker=name_of(matching[-1])
        )


def _check_readable(source: SourceVersion) -> None:
    """Checks that the bucket owner may read an object that another user owns.

    Otherwise, the replica would expose the object to the bucket owner.

    Raises:
        ReplicaRefusedError: The bucket owner may not read the object.
    """
    bucket, metadata = source.bucket, source.metadata
    if metadata.owner_id == bucket.owner_id or metadata.is_delete_marker:
        return
    owner = Requester(bucket.owner_id, "", "")
    access = Access(owner, "s3:GetObject", source.key, EMPTY_CONTEXT)
    if not decide(access, bucket, metadata).is_allowed:
        raise ReplicaRefusedError(
            "the object's owner has not granted read access to the bucket's owner"
        )


async def run_all(sender: Sender, operations: Iterable[Callable[[], Awaitable[None]]]) -> None:
    """Runs tasks with bounded concurrency. No new task starts once the target is unavailable.

    Raises:
        TargetUnavailableError: A task failed because the target was unavailable. The error is
            raised after all running tasks have finished.
    """
    waiting = deque(operations)
    errors: list[Exception] = []

    async def worker() -> None:
        while waiting and all(isinstance(error, TargetFailedError) for error in errors):
            try:
                await waiting.popleft()()
            except TargetUnavailableError as error:
                errors.append(error)
            except Exception as error:  # noqa: BLE001 -- re-raised after all workers finish
                errors.insert(0, error)  # The target's failure must not hide a local failure.

    tasks = [
        sender.context.tasks.spawn(worker(), "replicate")
        for _ in range(min(sender.concurrency_max, len(waiting)))
    ]
    try:
        for task in tasks:
            await task
    finally:
        for task in tasks:
            task.cancel()
    if errors:
        try:
            raise errors[0]
        finally:
            errors.clear()  # The errors refer to this list through their frames.
