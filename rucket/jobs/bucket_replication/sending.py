"""Sending versions to a target, several at a time, but those of one key in order."""

from __future__ import annotations

import logging
import math
from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, NamedTuple

from rucket.service.authorization.decision import NOTHING_KNOWN, Access, decide
from rucket.service.authorization.requester import Requester
from rucket.service.bucket_replication.notes import (
    FAILURE,
    Failure,
    FailureName,
    stream_name,
)
from rucket.service.bucket_replication.rules import rules_of
from rucket.service.bucket_replication.targets import (
    ReplicaRefusedError,
    SourceVersion,
    TargetAwayError,
    TargetFailedError,
)
from rucket.service.commits import committed, new_commit_id
from rucket.service.s3.version_listing import ListedVersion, VersionQuery, list_versions
from rucket.state.commands import NoteStream, StreamNote
from rucket.state.object_versions import find_version, name_of
from rucket.state.rows import find_bucket
from rucket.state.rules.stream_rules import stream_note

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence

    from rucket.jobs.bucket_replication.logged_changes import LoggedChange
    from rucket.model.records import BucketInfo, ObjectMetadata, StreamPosition
    from rucket.model.replication import Place, ReplicationRule
    from rucket.observe.replication_metrics import TargetMetrics
    from rucket.ports.index import Snapshot
    from rucket.service.bucket_replication.targets import ReplicaTarget
    from rucket.service.gateway import Gateway

KeyName = tuple[int, str]
"""The number of a bucket, and a key in it."""

_FAILURES_MAX = 8

_logger = logging.getLogger(__name__)


class Lanes:
    """The keys that are being sent: a large object goes aside, so that others needn't wait for it,
    and the versions of a key are never sent by two at once.

    Attributes:
        aside: the keys that are sent aside, or are to be.
        following: the keys that are being sent in the order of the log.
    """

    def __init__(self, large_size_bytes_min: float) -> None:
        self.large_size_bytes_min = large_size_bytes_min
        self.aside: set[KeyName] = set()
        self.following: set[KeyName] = set()

    def takes_aside(self, name: KeyName, size_bytes: int) -> bool:
        """Whether a version goes aside; then later versions of its key do as well."""
        if size_bytes >= self.large_size_bytes_min:
            self.aside.add(name)
        return name in self.aside


class FoundSource(NamedTuple):
    """A version, and where rules have it, or its changes, go."""

    bucket: BucketInfo
    metadata: ObjectMetadata
    places: Mapping[Place, ReplicationRule]


@dataclass(frozen=True, slots=True)
class Sender:
    """Sends the versions that rules choose to one target.

    Attributes:
        name: of the target, as the configuration has it.
        at_once_max: how many objects are sent at a time.
        lanes: the keys that go aside.
    """

    gateway: Gateway
    name: str
    target: ReplicaTarget
    observer: TargetMetrics
    at_once_max: int
    lanes: Lanes = field(default_factory=lambda: Lanes(math.inf))

    def find_source(self, snapshot: Snapshot, change: LoggedChange) -> FoundSource | None:
        """The version that one command of the log is about, if it is for this target."""
        bucket = find_bucket(snapshot, change.bucket)
        if bucket is None or bucket.bucket_id != change.bucket_id:
            return None
        rules = rules_of(bucket)
        if rules is None or self.name not in rules.targets:
            return None
        found = find_version(snapshot, bucket.bucket_id, change.key, change.version)
        if found is None:
            return None
        find_places = rules.about_changes if change.changed else rules.about
        places = find_places(change.key, found[0])
        if all(place.target != self.name for place in places):
            return None
        return FoundSource(bucket, found[0], places)

    async def send(
        self,
        bucket: BucketInfo,
        key: str,
        metadata: ObjectMetadata,
        places: Mapping[Place, ReplicationRule],
    ) -> list[StreamNote]:
        """Sends a version, or a delete marker, to its places at the target."""
        notes: list[StreamNote] = []
        source = SourceVersion(bucket, key, metadata)
        for place, rule in places.items():
            if place.target != self.name:
                continue
            try:
                _check_readable(source)
                if metadata.is_delete_marker:
                    await self.target.put_delete_marker(source, place)
                else:
                    await self.target.put_version(source, place, rule)
            except ReplicaRefusedError as error:
                notes.append(self.failure(source, place, str(error)))
            else:
                self.observer.sent(metadata.size_bytes)
        return notes

    async def refresh(
        self,
        bucket: BucketInfo,
        key: str,
        metadata: ObjectMetadata,
        places: Mapping[Place, ReplicationRule],
        changed: tuple[str, ...] = (),
    ) -> list[StreamNote]:
        """Brings changes of a version to its replicas; see `SourceVersion` for `changed`."""
        notes: list[StreamNote] = []
        wanted = [place for place in places if place.target == self.name]
        if not wanted or metadata.is_delete_marker:
            return notes
        rank = 0
        for version in await key_versions(self.gateway, bucket.bucket_id, key):
            if name_of(version) == name_of(metadata):
                break
            rank += version.etag == metadata.etag
        source = SourceVersion(bucket, key, metadata, rank, changed)
        for place in wanted:
            try:
                await self.target.change_version(source, place)
            except ReplicaRefusedError as error:
                notes.append(self.failure(source, place, str(error)))
        return notes

    async def note(self, position: StreamPosition | None, notes: Sequence[StreamNote]) -> None:
        """Writes notes on what was sent, and up to where the log is done with."""
        gateway, stream = self.gateway, stream_name(self.name)
        command = NoteStream(new_commit_id(gateway), stream, position, tuple(notes))
        committed(await gateway.commits.commit(command))

    def failure(self, source: SourceVersion, place: Place, reason: str) -> StreamNote:
        """The note of a version that a target doesn't take."""
        self.observer.failed()
        name = FailureName(
            source.bucket.bucket_id, source.key, name_of(source.metadata), place.bucket
        )
        changed = {*source.changed}
        with self.gateway.index.snapshot() as snapshot:
            before = stream_note(snapshot, stream_name(self.name), name.encode())
        if before is not None:
            changed.update(FAILURE.decode(before).changed)
        failure = Failure(reason, self.gateway.clock.wall_ms(), tuple(sorted(changed)))
        return StreamNote(name.encode(), FAILURE.encode(failure))


async def key_versions(gateway: Gateway, bucket_id: int, key: str) -> list[ObjectMetadata]:
    """The versions and delete markers of a key, newest first."""
    found: list[ObjectMetadata] = []
    query = VersionQuery(bucket_id, prefix=key)
    while True:
        page = await list_versions(gateway, query)
        listed = [entry for entry in page.entries if isinstance(entry, ListedVersion)]
        own = [entry.metadata for entry in listed if entry.key == key]
        found += own
        if not page.is_truncated or len(own) < len(listed) or not own:
            return found
        query = VersionQuery(bucket_id, prefix=key, key_marker=key, version_marker=name_of(own[-1]))


def _check_readable(source: SourceVersion) -> None:
    """Returns if the bucket's owner may read an object that another user owns: its replica would
    show it to them.

    Raises:
        ReplicaRefusedError: it isn't.
    """
    bucket, metadata = source.bucket, source.metadata
    if metadata.owner_id == bucket.owner_id or metadata.is_delete_marker:
        return
    owner = Requester(bucket.owner_id, "", "")
    access = Access(owner, "s3:GetObject", source.key, NOTHING_KNOWN)
    if not decide(access, bucket, metadata).is_allowed:
        raise ReplicaRefusedError("the object's owner doesn't let the bucket's owner read it")


async def run_all(sender: Sender, works: Iterable[Callable[[], Awaitable[None]]]) -> None:
    """Does some of `works` at a time. Once the target is away, no other one is begun.

    Raises:
        TargetAwayError: the target was away for one of them; others are done.
    """
    waiting = deque(works)
    errors: list[TargetAwayError] = []

    async def work_on() -> None:
        while waiting and all(isinstance(error, TargetFailedError) for error in errors):
            try:
                await waiting.popleft()()
            except TargetAwayError as error:
                errors.append(error)

    tasks = [
        sender.gateway.tasks.spawn(work_on(), "replicate")
        for _ in range(min(sender.at_once_max, len(waiting)))
    ]
    try:
        for task in tasks:
            await task
    finally:
        for task in tasks:
            task.cancel()
    if errors:
        raise errors[0]
