"""Decides which changes may be in flight to another region at the same time. Performs no I/O.

Concurrent requests arrive in any order, so a change waits for the unfinished changes that it must
not overtake:

    Change                               Waits for these earlier changes
    A new version                        Deletions and updates of its key
    Tags or a rename                     All changes to its keys
    An ACL or a lock                     All changes in its bucket (restrictions take the lane)
    A deletion or delete marker          All changes to its key, and all versions in any bucket
    A bucket or its settings             All changes to its objects
    A user, access key or other entity   All changes

Every change also waits for earlier changes to its bucket, and to users and entities. A new version
does not wait for those that the restriction lane has announced, unless its bucket was deleted.
Otherwise, one new user would stop all objects behind a large transfer.

A deletion waits for all versions, because any of them may be a copy of the deleted data. There are
two exceptions, without which common workloads would need a round trip for each object. The source
of a rename waits only for that rename. A key that is deleted and written again does not wait for
other keys that are rewritten in the same way, unless the server has copied the deleted object.
"""

from __future__ import annotations

import enum
from collections import OrderedDict
from dataclasses import dataclass, field
from itertools import islice
from typing import TYPE_CHECKING, NamedTuple

from rucket.ports.index import read_ahead
from rucket.service.geo.sending.outgoing import size_of
from rucket.state.access.access_effects import attribute_may_grant
from rucket.state.changes import (
    BucketChange,
    RemovalChange,
    VersionChange,
    find_changed_versions,
    find_removal,
)
from rucket.state.regions.causality import change_timestamps
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.versions.moves import link_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.index import Snapshot
    from rucket.state.changes import Change

_Key = tuple[str, str]


@enum.unique
class Kind(enum.Enum):
    """A row of the table above."""

    NEW_VERSION = enum.auto()
    UPDATE = enum.auto()
    DELETION = enum.auto()
    BUCKET = enum.auto()
    IDENTITY = enum.auto()


class Planned(NamedTuple):
    """A change, with the facts that determine when and how it is sent.

    Attributes:
        keys: The bucket name and key of the object, followed by those of its former names.
        size_bytes: The stored size of a version's data.
        may_grant: Whether an update may widen an ACL or release a lock.
        was_deleted: Whether a bucket with this name has ever been deleted.
        has_copies: Whether a deletion has links (`rucket.state.versions.copies`).
    """

    change: Change
    kind: Kind
    bucket_name: str = ""
    keys: tuple[_Key, ...] = ()
    size_bytes: int = 0
    may_grant: bool = False
    was_deleted: bool = False
    has_copies: bool = False


def plan(snapshot: Snapshot, changes: Sequence[Change]) -> list[Planned]:
    """Classifies changes, and omits the versions that no longer exist."""
    listed = read_ahead(snapshot, changes, _plan)
    return [found for change in listed if (found := _plan(snapshot, change)) is not None]


def _plan(snapshot: Snapshot, change: Change) -> Planned | None:
    if isinstance(change, BucketChange):
        state = bucket_state(snapshot, change.name)
        was_deleted = state is None or state.bucket is None or bool(state.removed)
        return Planned(change, Kind.BUCKET, change.name, was_deleted=was_deleted)
    if not isinstance(change, VersionChange | RemovalChange):
        return Planned(change, Kind.IDENTITY)
    name, keys = change.bucket_name, [(change.bucket_name, change.key)]
    if isinstance(change, RemovalChange):
        removal = find_removal(snapshot, change)
        has_copies = change.move is None and removal is not None and removal[1].move is not None
        return Planned(change, Kind.DELETION, name, tuple(keys), has_copies=has_copies)
    if not (versions := find_changed_versions(snapshot, change)):
        return None
    keys += [(name, key) for key, _ in change.former_names]
    kind = Kind.UPDATE if change.changed_hlc or change.former_names else Kind.NEW_VERSION
    if any(metadata.is_delete_marker for metadata, _ in versions):
        kind = Kind.DELETION
    may_grant = any(
        hlc == change.changed_hlc and attribute_may_grant(attribute)
        for metadata, _ in versions
        for attribute, hlc in change_timestamps(metadata).items()
    )
    size_bytes = sum(size_of(each) for _, each in versions)
    has_copies = change.move is None and any(link_of(metadata) for metadata, _ in versions)
    return Planned(change, kind, name, tuple(keys), size_bytes, may_grant, has_copies=has_copies)


@dataclass(slots=True, eq=False)
class Entry[M]:
    """An unfinished change.

    Attributes:
        mark: The progress from which the change is found again after a failure.
        sends_data: Whether a small version's data is sent without asking if it is needed.
        is_announced: Whether the restrictions in the change are already in effect.
        is_independent: Whether a deletion is known not to follow a copy of its data.
        is_rewrite: Whether a new version has had to wait for an earlier change to its key.
        is_ahead: Whether the other region has reported a timestamp in its future.
        overtakes: Whether a deletion was released before an earlier version had arrived.
        open_count: The number of unfinished requests and transfers. It is 0 until the release.
    """

    planned: Planned
    mark: M
    sends_data: bool
    is_announced: bool = False
    is_independent: bool = False
    is_rewrite: bool = False
    is_ahead: bool = False
    overtakes: bool = False
    open_count: int = 0


@dataclass(slots=True)
class _Earlier:
    """A summary of the changes before the one that is being examined."""

    has_identity: bool = False
    has_unannounced_identity: bool = False
    has_version: bool = False
    has_plain_version: bool = False
    buckets: set[str] = field(default_factory=set)
    unannounced_buckets: set[str] = field(default_factory=set)
    object_buckets: set[str] = field(default_factory=set)
    keys: set[_Key] = field(default_factory=set)
    ordered_keys: set[_Key] = field(default_factory=set)

    def add[M](self, entry: Entry[M]) -> None:
        planned = entry.planned
        if planned.kind is Kind.IDENTITY:
            self.has_identity = True
            self.has_unannounced_identity |= not entry.is_announced
        elif planned.kind is Kind.BUCKET:
            self.buckets.add(planned.bucket_name)
            if planned.was_deleted or not entry.is_announced:
                self.unannounced_buckets.add(planned.bucket_name)
        else:
            self.object_buckets.add(planned.bucket_name)
            self.keys.update(planned.keys)
            if planned.kind is not Kind.NEW_VERSION:
                self.ordered_keys.update(planned.keys)
            if planned.kind is not Kind.DELETION:
                self.has_version = True
                self.has_plain_version |= not entry.is_rewrite


class SendOrder[M]:
    """The unfinished changes of one source, such as the log or a full sync, in their order."""

    def __init__(self) -> None:
        self._entries: OrderedDict[Entry[M], None] = OrderedDict()
        self._waiting_count = self._ordered_count = 0
        self._postponed: set[Entry[M]] = set()

    def __len__(self) -> int:
        return len(self._entries)

    def oldest_mark(self, default: M) -> M:
        """Returns the mark of the oldest unfinished change, or `default` if all are finished."""
        return next(iter(self._entries)).mark if self._entries else default

    def oldest_marks(self) -> dict[str, M]:
        """Returns the mark of each bucket's oldest unfinished object change."""
        return {
            each.planned.bucket_name: each.mark
            for each in reversed(self._entries)
            if each.planned.keys
        }

    @property
    def has_postponed(self) -> bool:
        """Whether a postponed change has not been accepted yet."""
        return bool(self._postponed)

    def add(self, entry: Entry[M]) -> None:
        """Appends a change."""
        self._entries[entry] = None
        self._waiting_count += 1
        self._ordered_count += entry.planned.kind is not Kind.NEW_VERSION

    def postpone(self, entry: Entry[M]) -> None:
        """Takes back a released change. No later change is released until it has been accepted."""
        entry.is_ahead = entry.sends_data = False
        self._waiting_count += 1
        self._postponed.add(entry)

    def accept(self, entry: Entry[M]) -> None:
        """Records that a change is no longer postponed."""
        self._postponed.discard(entry)

    def finish(self, entry: Entry[M]) -> None:
        """Removes a change that has been delivered."""
        del self._entries[entry]
        self._ordered_count -= entry.planned.kind is not Kind.NEW_VERSION
        self._postponed.discard(entry)

    def release(self) -> tuple[list[Entry[M]], list[Entry[M]]]:
        """Returns the waiting changes that may be sent now.

        Returns:
            The new versions, which may be sent in any order, and the other changes, which must be
            sent in their order, one batch after the other.
        """
        if self._waiting_count and (self._ordered_count or self._postponed):
            versions, sequence = self._find_unblocked()
        else:
            waiting = (each for each in reversed(self._entries) if not each.open_count)
            versions, sequence = list(islice(waiting, self._waiting_count))[::-1], []
        for entry in (*versions, *sequence):
            entry.open_count = 1
        self._waiting_count -= len(versions) + len(sequence)
        return versions, sequence

    def _find_unblocked(self) -> tuple[list[Entry[M]], list[Entry[M]]]:
        versions: list[Entry[M]] = []
        sequence: list[Entry[M]] = []
        before, in_sequence = _Earlier(), _Earlier()
        last_writes, sources = self._replacements()
        postponed_count = len(self._postponed)
        for index, entry in enumerate(self._entries):
            planned, summary = entry.planned, before
            is_blocked = bool(entry.open_count) or _waits(entry, before, in_sequence)
            may_follow_copy = planned.kind is Kind.DELETION and not entry.is_independent
            if not is_blocked and may_follow_copy and planned.keys[0] not in sources:
                is_rewritten = last_writes.get(planned.keys[0], -1) > index
                may_pass_rewrites = is_rewritten and not planned.has_copies
                is_blocked = any(
                    each.has_plain_version if may_pass_rewrites else each.has_version
                    for each in (before, in_sequence)
                )
            if not is_blocked and planned.kind is Kind.DELETION:
                entry.overtakes = before.has_version or in_sequence.has_version
            if not is_blocked and planned.kind is Kind.NEW_VERSION:
                versions.append(entry)
            elif not is_blocked:
                sequence.append(entry)
                summary = in_sequence
            summary.add(entry)
            if entry in self._postponed and not (postponed_count := postponed_count - 1):
                break  # Newer changes would be ahead of the clock too, and delay their batch.
        return versions, sequence

    def _replacements(self) -> tuple[dict[_Key, int], set[_Key]]:
        """Returns the index of the last new version of each key, and the sources of renames."""
        last_writes: dict[_Key, int] = {}
        sources: set[_Key] = set()
        for index, entry in enumerate(self._entries):
            if entry.planned.kind is Kind.NEW_VERSION:
                last_writes[entry.planned.keys[0]] = index
            else:
                sources.update(entry.planned.keys[1:])
        return last_writes, sources


def _waits[M](entry: Entry[M], before: _Earlier, in_sequence: _Earlier) -> bool:
    """Returns whether a change must wait for an earlier change in its scope."""
    planned, both = entry.planned, (before, in_sequence)
    name = planned.bucket_name
    if planned.kind is Kind.IDENTITY:
        has_objects = bool(before.object_buckets or in_sequence.object_buckets)
        return has_objects or before.has_identity or bool(before.buckets)
    if planned.kind is Kind.BUCKET:
        has_objects = any(name in each.object_buckets for each in both)
        return has_objects or before.has_identity or name in before.buckets
    if planned.kind is not Kind.NEW_VERSION:
        has_settings = any(each.has_identity or name in each.buckets for each in both)
        has_objects = planned.may_grant and name in before.object_buckets
        return has_settings or has_objects or not before.keys.isdisjoint(planned.keys)
    if any(each.has_unannounced_identity or name in each.unannounced_buckets for each in both):
        return True
    is_blocked = any(planned.keys[0] in each.ordered_keys for each in both)
    entry.is_rewrite |= is_blocked
    return is_blocked
