"""Extracts the changes that matter for bucket replication from log entries. No I/O.

The index determines whether a command had any effect and which rules apply. A version that is
absent from the index was either never created or permanently deleted. Permanent deletes are never
replicated.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.model.buckets import replication
from rucket.model.identifiers.commit_ids import is_unreplicated_id
from rucket.model.records import VersionName
from rucket.ports.index import Table
from rucket.state.command_properties import properties_of, unhandled
from rucket.state.commands import (
    ChangeImport,
    ChangeObject,
    CompleteMultipartUpload,
    DeleteBucket,
    DeleteObject,
    MergeBucket,
    MergeVersion,
    PutBucketConfiguration,
    PutObject,
    decode_command,
)
from rucket.state.regions.causality import REPLICATED_MUTABLE_ATTRIBUTES
from rucket.state.rows import (
    find_object,
    name_of_version_row,
    prefix_end,
    version_row_key,
    versions_prefix,
)
from rucket.state.rules.stream_rules import is_stream_command
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry


class LoggedChange(NamedTuple):
    """A version that was created or modified in place.

    Attributes:
        sequence_number, hlc: The log position and HLC timestamp of the command.
        version: The affected version, or None for the version that was the newest at `hlc`.
        changed: The attributes modified in place (`REPLICATED_MUTABLE_ATTRIBUTES`). Empty for a new
            version.
    """

    sequence_number: int
    hlc: int
    bucket: str
    bucket_id: int
    key: str
    version: VersionName | None
    changed: tuple[str, ...] = ()


class ChangedRules(NamedTuple):
    """A bucket whose replication rules may have been added or removed, or whose import changed.

    Attributes:
        bucket_id: The bucket ID, or None if the change came from another region or an import.
    """

    bucket: str
    bucket_id: int | None


class PositionNote(NamedTuple):
    """A command that only records a stream position."""


def logged_change(entry: LogEntry) -> LoggedChange | ChangedRules | PositionNote | None:
    """Returns the change that an entry describes, or None if the entry is irrelevant.

    Raises:
        UnknownFormatError: The command was written by a newer version of Rucket.
        MalformedCommandError: The entry is not a valid command.
    """
    command = decode_command(entry.payload)
    if is_stream_command(command):
        return PositionNote()
    if not properties_of(command).reaches_targets or is_unreplicated_id(command.commit_id):
        return None
    position, new_version = (
        (entry.sequence_number, entry.hlc),
        VersionName(entry.hlc, command.commit_id),
    )
    match command:
        case PutObject() | CompleteMultipartUpload():
            return LoggedChange(
                *position, command.bucket_name, command.bucket_id, command.key, new_version
            )
        case DeleteObject(version=None) if command.versioning:
            return LoggedChange(
                *position, command.bucket_name, command.bucket_id, command.key, new_version
            )
        case ChangeObject():
            changed = [
                name
                for name in REPLICATED_MUTABLE_ATTRIBUTES
                if getattr(command.changes, name) is not None
            ]
            if not changed:
                return None
            return LoggedChange(
                *position,
                command.bucket_name,
                command.bucket_id,
                command.key,
                command.version,
                changed=tuple(changed),
            )
        case PutBucketConfiguration(configuration=replication.REPLICATION):
            return ChangedRules(command.bucket_name, command.bucket_id)
        case DeleteBucket():
            return ChangedRules(command.name, command.bucket_id)
        case ChangeImport():
            return ChangedRules(command.bucket_name, None)
        case MergeBucket():
            return ChangedRules(command.state.name, None)
        case MergeVersion():
            return None if command.bucket is None else ChangedRules(command.bucket_name, None)
        case DeleteObject() | PutBucketConfiguration():
            return None
        case _:
            raise unhandled(command, "reaches_targets")


def affected_version(snapshot: Snapshot, change: LoggedChange) -> VersionName | None:
    """Returns the version that a change affected, even if the key has been overwritten since."""
    if change.version is not None:
        return change.version
    location = change.bucket_id, change.key
    current = find_object(snapshot, *location)
    if current is not None and current.hlc <= change.hlc:
        return name_of(current)
    start = version_row_key(*location, VersionName(change.hlc, b""))
    rows = snapshot.scan(Table.OBJECT_VERSIONS, start, prefix_end(versions_prefix(*location)), 1)
    return name_of_version_row(rows[0][0])[1] if rows else None
