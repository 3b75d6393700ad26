"""Regions that hold the same, in memory: each applies its own log, and is told what others did."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.ports.index import Table
from rucket.state.changes import (
    AccessKeyChange,
    BucketChange,
    RemovalChange,
    UserChange,
    VersionChange,
    changes_of,
    find_changed_bucket,
    find_changed_versions,
    find_removal,
    should_replicate,
)
from rucket.state.commands import (
    JoinRegions,
    MergeAccessKey,
    MergeBucket,
    MergeRemoval,
    MergeUser,
    MergeVersion,
    decode_command,
)
from rucket.state.outcomes import Committed, Conflicted, noops_between
from rucket.state.regions.registers import RegisterKind, recorded_changes
from rucket.state.rows import (
    BUCKET,
    OBJECT,
    find_access_key,
    find_bucket,
    find_statistics,
    find_user,
    find_user_name,
)
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.users.user_merging import access_key_changed_hlc, user_changed_hlc
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import conflict_winner
from tests.unit.state.applied_log import AppliedLog, keys_of

if TYPE_CHECKING:
    from rucket.model.records import Record
    from rucket.state.changes import Change


class Region(AppliedLog):
    """One of them.

    Args:
        name: its name; of two that write at the same time, the later in the alphabet wins.
        rank: its place in the alphabet.
    """

    def __init__(self, name: str, rank: int) -> None:
        super().__init__()
        self.name = name
        self._rank = rank
        self.told = 0
        self.committed(JoinRegions(self.new_id(), name))

    def new_id(self) -> bytes:
        """A commit id that begins with what tells the region."""
        return bytes([15 - self._rank]) + super().new_id()[1:]

    def apply(self, command):
        """What becomes of a command that was given to this region."""
        if "region" in command.__struct_fields__:
            command = msgspec.structs.replace(command, region=self.name)
        return super().apply(command)

    def news(self) -> list[Record]:
        """Commands that tell others what has happened here since the last time."""
        entries = self.entries[self.told :]
        if not entries:
            return []
        self.told = len(self.entries)
        idle = noops_between(self.index, entries[0].sequence_number, entries[-1].sequence_number)
        found = []
        for entry in entries:
            command = decode_command(entry.payload)
            if entry.sequence_number in idle or not should_replicate(self.index, command):
                continue
            for change in changes_of(command, entry.hlc):
                found += self.report(change)
        return found

    def report(self, change: Change) -> list[Record]:
        """Commands that tell others how it is now."""
        index, commit_id = self.index, bytes(16)
        match change:
            case VersionChange():
                place = 0, change.bucket_name, change.key
                return [
                    command
                    for version in find_changed_versions(index, change)
                    for command in (
                        *self._tell_bucket(change.bucket_name),
                        MergeVersion(
                            commit_id,
                            *place,
                            *version,
                            winner=conflict_winner(index, *place[1:], name_of(version[0])),
                        ),
                    )
                ]
            case RemovalChange():
                removal = find_removal(index, change)
                place = 0, change.bucket_name, change.key
                return [] if removal is None else [MergeRemoval(commit_id, *place, *removal)]
            case BucketChange():
                state = find_changed_bucket(index, change)
                return [] if state is None else [MergeBucket(commit_id, state)]
            case UserChange():
                name = find_user_name(index, "canonical_id", change.canonical_id) or change.name
                removed = recorded_changes(index, RegisterKind.USER_REMOVAL, name)
                user, changed_hlc = find_user(index, name), user_changed_hlc(index, name)
                return [MergeUser(commit_id, name, user, changed_hlc, removed)]
            case AccessKeyChange():
                name = change.access_key_id
                changed_hlc = access_key_changed_hlc(index, name)
                access_key = find_access_key(index, name)
                user = None if access_key is None else find_user(index, access_key.user_name)
                canonical_id = "" if user is None else user.canonical_id
                return [MergeAccessKey(commit_id, name, access_key, changed_hlc, canonical_id)]

    def _tell_bucket(self, name: str) -> list[Record]:
        state = bucket_state(self.index, name)
        return [] if state is None else [MergeBucket(bytes(16), state, is_needed=True)]

    def observe(self, command: Record) -> None:
        """Takes what another region tells; as late as it takes until the clock is there."""
        while True:
            command = msgspec.structs.replace(command, commit_id=self.new_id())
            if isinstance(command, MergeVersion | MergeRemoval):
                bucket = find_bucket(self.index, command.bucket_name)
                bucket_id = 10**6 if bucket is None else bucket.bucket_id
                command = msgspec.structs.replace(command, bucket_id=bucket_id)
            outcome = self.apply(command)
            if not isinstance(outcome, Conflicted):
                assert isinstance(outcome, Committed), outcome
                return

    def shown(self) -> dict[str, object]:
        """What clients see, and what others have to agree about."""
        index = self.index
        buckets = {}
        for name in keys_of(index, Table.BUCKETS):
            bucket = BUCKET.decode(index.get(Table.BUCKETS, name))
            statistics = find_statistics(index, bucket.bucket_id)
            buckets[bucket.name] = msgspec.structs.replace(bucket, bucket_id=0), statistics
        ids = {
            BUCKET.decode(index.get(Table.BUCKETS, name)).bucket_id.to_bytes(8): name.decode()
            for name in keys_of(index, Table.BUCKETS)
        }
        versions = {
            (table.name, ids[key[:8]], key[8:]): _told(OBJECT.decode(index.get(table, key)))
            for table in (Table.OBJECTS, Table.OBJECT_VERSIONS)
            for key in keys_of(index, table)
        }
        return {"buckets": buckets, "versions": versions}


def _told(metadata):
    history = metadata.history
    changed = {} if history is None else history.changed
    kept = metadata.tags, metadata.acl, metadata.retention, metadata.legal_hold
    return name_of(metadata), metadata.etag, metadata.is_delete_marker, kept, changed
