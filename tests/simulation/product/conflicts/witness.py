"""What the log of a region says: which versions were made there, which were replaced or removed by
somebody who had seen them, and whether the positions of its streams are true.

It applies the log to rows of its own, and compares them before and after each command.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.ports.index import Table
from rucket.service.geo.moves.move_links import may_complete_move
from rucket.service.geo.progress.pending import is_pending, pending_versions
from rucket.service.geo.progress.stream_notes import FULL_SYNC, STREAM_PREFIX
from rucket.state.changes import (
    BucketChange,
    RemovalChange,
    VersionChange,
    changes_of,
    find_changed_versions,
    find_removal,
    should_replicate,
)
from rucket.state.commands import (
    ChangeImportedVersion,
    CompleteMultipartUpload,
    CreateIamUser,
    DeleteAccessKey,
    DeleteIamUser,
    DeleteObject,
    DeleteUser,
    ForgetHistory,
    ImportTerms,
    MergeVersion,
    NoteStream,
    PutAccessKey,
    PutEntities,
    PutObject,
    PutUser,
    RenameObject,
    decode_command,
)
from rucket.state.outcomes import noops_between
from rucket.state.rows import (
    BUCKET,
    OBJECT,
    find_bucket,
    find_object,
    prefix_end,
    versions_prefix,
)
from rucket.state.rules.bucket_merging import bucket_state, joined_region_name
from rucket.state.rules.version_merging import MergeNeed, merge_need_of
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstone_merging import deletion_in_bucket_of
from rucket.state.versions.tombstones import conflict_winner, find_any_tombstone
from tests.simulation.event_witness import EventWitness
from tests.simulation.product.conflicts.revocations import IdentityHistory, identities
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import ObjectMetadata, VersionName
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry
    from rucket.state.changes import Change
    from rucket.state.commands import Command

_ROWS_MAX = 10_000


class PositionAheadError(SimulationError):
    """A stream says that another region has what it lacks."""


class RegionWitness(EventWitness):
    """See the module.

    Attributes:
        made: versions that clients have made in this region, by name.
        replaced: versions that they have replaced or removed there.
        forgotten_count: how many tombstones were.
        identity_history: the changes that clients have made to users and keys in this region.
        peers: the witnesses of the other regions, by name.
    """

    def __init__(self, region: str) -> None:
        super().__init__()
        self.made: dict[VersionName, ObjectMetadata] = {}
        self.replaced: set[VersionName] = set()
        self.forgotten_count = 0
        self.identity_history = IdentityHistory()
        self.peers: Mapping[str, RegionWitness] = {}
        self._region = region
        self._untold: dict[str, list[tuple[int, int, Change]]] = {}
        self._owner_ids: dict[int, str] = {}

    @property
    def write_ids(self) -> set[str]:
        """The writes that are in the log."""
        return {each.user_metadata.get("write-id", "") for each in self.made.values()}

    @property
    def has_joined(self):
        return bool(joined_region_name(self._rows))

    def _add(self, entry: LogEntry) -> None:
        command = decode_command(entry.payload)
        before = self._versions_near(command)
        is_identity = isinstance(
            command,
            PutUser
            | DeleteUser
            | PutAccessKey
            | DeleteAccessKey
            | PutEntities
            | CreateIamUser
            | DeleteIamUser,
        )
        users_before = identities(self._rows) if is_identity else {}
        super()._add(entry)
        after = self._versions_near(command)
        self.replaced |= before.keys() - after.keys()
        is_request = isinstance(command, DeleteObject) and command.expiration is None
        if is_request and command.version is not None and command.version not in before:
            self.replaced.add(command.version)  # The client named a version that has not arrived.
        self.made |= {name: after[name] for name in after.keys() - before.keys()}
        place = entry.sequence_number
        if is_identity and not noops_between(self._rows, place, place):
            self.identity_history.add(command, entry.hlc, users_before, identities(self._rows))
        if isinstance(command, ForgetHistory):
            self.forgotten_count += len(command.tombstones)
        if isinstance(command, NoteStream):
            self._check_position(command)
        elif not noops_between(self._rows, place, place) and should_replicate(self._rows, command):
            hlc = entry.hlc
            if isinstance(command, DeleteObject) and command.expiration is not None:
                hlc = command.expiration.version.name.hlc  # Its tombstone may be backdated.
            elif isinstance(command, MergeVersion | ChangeImportedVersion):
                hlc = min((name.hlc for name in before.keys() - after.keys()), default=hlc)
            changes = [(place, hlc, change) for change in changes_of(command, entry.hlc)]
            for _, _, change in changes:
                if isinstance(change, RemovalChange) and change.bucket_id not in self._owner_ids:
                    self._owner_ids[change.bucket_id] = _owner_of(self._rows, change.bucket_id)
            for name in self.peers:
                self._untold.setdefault(name, []).extend(changes)

    def _versions_near(self, command: Command) -> dict[VersionName, ObjectMetadata]:
        """All versions of the keys that a client's command is about."""
        match command:
            case PutObject() | CompleteMultipartUpload() | DeleteObject():
                keys = [command.key]
            case MergeVersion(imported=ImportTerms()) | ChangeImportedVersion():
                keys = [command.key]
            case RenameObject():
                keys = [command.source_key, command.key]
            case _:
                return {}
        found = []
        for key in keys:
            current = find_object(self._rows, command.bucket_id, key)
            found += [] if current is None else [current]
            start = versions_prefix(command.bucket_id, key)
            rows = self._rows.scan(Table.OBJECT_VERSIONS, start, prefix_end(start), _ROWS_MAX)
            found += [OBJECT.decode(value) for _, value in rows]
        return {name_of(metadata): metadata for metadata in found}

    def _check_position(self, command: NoteStream) -> None:
        """Looks whether everything up to a position that was noted has arrived."""
        other = command.name.removeprefix(STREAM_PREFIX)
        position = command.position
        is_filling = FULL_SYNC.exists(self._rows, command.name)
        if position is None or is_filling or other not in self.peers:
            return
        untold = self._untold.get(other, [])
        for place, hlc, change in untold:
            if place > position.sequence_number:
                continue
            if not self._has_arrived(change, hlc, other):
                raise PositionAheadError(
                    f"{self._region} notes that {other} has all up to record "
                    f"{position.sequence_number}, but it lacks {change} of record {place}"
                )
        self._untold[other] = [each for each in untold if each[0] > position.sequence_number]

    def _has_arrived(self, change: Change, hlc: int, other: str) -> bool:
        """Whether another region has a change, stamped `hlc`, or what came of it since."""
        here, there = self._rows, self.peers[other]._rows
        if self._awaits_replacement(change):
            return True
        match change:
            case VersionChange():
                versions = find_changed_versions(here, change)
                return all(self._is_there(change, metadata, other) for metadata, _ in versions)
            case RemovalChange():
                removal = find_removal(here, change)
                if removal is None or self._clashes(change.bucket_name, other):
                    return True
                stone = find_any_tombstone(there, change.bucket_name, change.key, removal[0])
                if stone is not None:  # All buckets of one name share the row.
                    stone = deletion_in_bucket_of(there, stone, self._owner_ids[change.bucket_id])
                return stone is not None and stone.hlc >= hlc
            case BucketChange():
                if _is_deleted_elsewhere(here, there, change.name):
                    return True  # The settings of a deleted bucket are dropped on arrival.
                ours, theirs = _stamps(here, change.name), _stamps(there, change.name)
                if theirs.get("bucket") == hlc < ours.get("bucket", 0):
                    return True  # A merge with a later creation has added the stamps here.
                return self._clashes(change.name, other) or all(
                    theirs.get(what, 0) >= changed_hlc
                    for what, changed_hlc in ours.items()
                    if changed_hlc == hlc  # it may be another region that has to tell of the others
                )
            case _:
                return True

    def _awaits_replacement(self, change: Change) -> bool:
        """Whether a change is a move's deletion that may be pending with its replacement."""
        return may_complete_move(change) and any(
            pending_versions(self._rows, STREAM_PREFIX + other, 1) for other in self.peers
        )

    def _clashes(self, bucket_name: str, other: str) -> bool:
        """Whether a bucket has another owner there: one gets another name, and is told anew."""
        buckets = [find_bucket(rows, bucket_name) for rows in (self._rows, self.peers[other]._rows)]
        return len({bucket.owner_id for bucket in buckets if bucket is not None}) > 1

    def _is_there(self, change: VersionChange, metadata: ObjectMetadata, other: str) -> bool:
        if any(name_of(metadata) in each.replaced for each in (self, *self.peers.values())):
            return True
        here, there = self._rows, self.peers[other]._rows
        if is_pending(here, STREAM_PREFIX + other, change.bucket_id, change.key, name_of(metadata)):
            return True
        ours, bucket = (find_bucket(rows, change.bucket_name) for rows in (here, there))
        is_renamed = ours is None or ours.bucket_id != change.bucket_id  # and told anew
        if is_renamed or self._clashes(change.bucket_name, other):
            return True
        if conflict_winner(here, change.bucket_name, change.key, name_of(metadata)) is not None:
            return True  # it is kept here, and others needn't know what has lost
        if bucket is None:
            return False
        need = merge_need_of(there, (bucket.bucket_id, bucket.name, change.key), metadata)
        if need is not MergeNeed.CHANGES:
            return need is MergeNeed.NOTHING
        found = find_version(there, bucket.bucket_id, change.key, name_of(metadata))
        if found is None:
            return True  # The version has lost a conflict there, and is hidden.
        # It may be another region that has to tell of the others.
        return all(
            _changed(found[0]).get(attribute, 0) >= changed_hlc
            for attribute, changed_hlc in _changed(metadata).items()
            if changed_hlc == change.changed_hlc
        )


def _owner_of(rows: Snapshot, bucket_id: int) -> str:
    buckets = (BUCKET.decode(value) for _, value in rows.scan(Table.BUCKETS, b"", None, _ROWS_MAX))
    return next(bucket.owner_id for bucket in buckets if bucket.bucket_id == bucket_id)


def _is_deleted_elsewhere(here: Snapshot, there: Snapshot, bucket_name: str) -> bool:
    """Whether the other region has deleted the bucket since its creation in this region."""
    ours, theirs = bucket_state(here, bucket_name), bucket_state(there, bucket_name)
    if ours is None or ours.bucket is None or theirs is None:
        return False
    return ours.hlc <= theirs.removed.get(ours.bucket.owner_id, 0)


def _stamps(rows: Snapshot, bucket_name: str) -> dict[str, int]:
    """When a bucket was made or removed, and each of its settings changed."""
    state = bucket_state(rows, bucket_name)
    if state is None:
        return {}
    return {"bucket": state.hlc, "versioning": state.versioning_hlc, **state.changed}


def _changed(metadata: ObjectMetadata) -> dict[str, int]:
    return {} if metadata.history is None else metadata.history.changed
