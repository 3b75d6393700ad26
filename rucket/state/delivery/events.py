"""Derives event notifications from log entries. No I/O.

Only commands that took effect produce events. An event depends only on the command and its position
and timestamp in the log. The same log therefore always produces the same events in the same order.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime
from typing import TYPE_CHECKING, Final

from rucket.model.buckets.notifications import FORM_UPLOAD, LIFECYCLE_EXPIRATION
from rucket.model.identifiers.imported_ids import IMPORTED, is_imported
from rucket.model.identifiers.version_ids import format_version_id, version_id_of
from rucket.model.records import NULL_VERSION
from rucket.state.command_properties import properties_of, unhandled
from rucket.state.commands import (
    Attributed,
    ChangeObject,
    CompleteMultipartUpload,
    CreateBucket,
    DeleteBucket,
    DeleteObject,
    Envelope,
    MergeRemoval,
    MergeVersion,
    PutObject,
    RenameObject,
    decode_envelope,
    enclosed_command,
)
from rucket.state.versions.expirations import marker_name
from rucket.state.versions.object_versions import VERSIONING_ENABLED

if TYPE_CHECKING:
    from rucket.model.buckets.notifications import EventOrigin
    from rucket.model.records import ObjectMetadata, VersionName
    from rucket.ports.log import LogEntry
    from rucket.state.commands import Command, ObjectChanges


@enum.unique
class EventKind(enum.Enum):
    """The event types, with their names in S3 event notifications.

    Source: S3 User Guide, "Supported event types". S3 has no equivalent of the bucket events.
    """

    OBJECT_PUT = "ObjectCreated:Put"
    OBJECT_POSTED = "ObjectCreated:Post"
    OBJECT_COPIED = "ObjectCreated:Copy"
    OBJECT_COMPLETED = "ObjectCreated:CompleteMultipartUpload"
    OBJECT_DELETED = "ObjectRemoved:Delete"
    DELETE_MARKER_CREATED = "ObjectRemoved:DeleteMarkerCreated"
    TAGS_PUT = "ObjectTagging:Put"
    TAGS_DELETED = "ObjectTagging:Delete"
    ACL_PUT = "ObjectAcl:Put"
    RESTORE_POSTED = "ObjectRestore:Post"
    RETENTION_PUT = "ObjectRetention:Put"
    LEGAL_HOLD_PUT = "ObjectLegalHold:Put"
    BUCKET_CREATED = "BucketCreated"
    BUCKET_DELETED = "BucketDeleted"


_LOCK_EVENTS: Final = frozenset({EventKind.RETENTION_PUT, EventKind.LEGAL_HOLD_PUT})


@dataclass(frozen=True, slots=True)
class Event:
    """An event notification.

    Attributes:
        sequence_number: The log position of the command.
        hlc: The HLC timestamp, which orders the events of a key.
        commit_id: The 16-byte commit ID of the command.
        key: The object key. Empty for a bucket event.
        size_bytes, etag: The size and ETag of a created object.
        owner_id: Canonical ID of the owner of a new object or bucket, or an empty string.
        version_id: The version ID that clients see. Empty for an unversioned bucket.
        renamed_from: The previous key of a renamed object, or an empty string.
        origin: The request or job that caused the event, if the log records it.
        is_replicated: Whether the change was made in another region.
        is_expiration: Whether a lifecycle rule made the change.
        bucket_id: The ID of the bucket, or 0 if the command creates the bucket.
        metadata: The metadata of a new object.
        version, changes: The subject and the content of an in-place change.
    """

    kind: EventKind
    sequence_number: int
    hlc: int
    commit_id: bytes
    bucket: str
    key: str = ""
    size_bytes: int = 0
    etag: str = ""
    owner_id: str = ""
    version_id: str = ""
    renamed_from: str = ""
    origin: EventOrigin | None = None
    is_replicated: bool = False
    is_expiration: bool = False
    # The details below are not compared, so that events stay hashable.
    bucket_id: int = field(default=0, compare=False)
    metadata: ObjectMetadata | None = field(default=None, compare=False)
    version: VersionName | None = field(default=None, compare=False)
    changes: ObjectChanges | None = field(default=None, compare=False)

    def as_s3_events(self) -> tuple[Event, ...]:
        """Splits a rename into a copy and a deletion, because S3 has no rename event."""
        if not self.renamed_from:
            return (self,)
        common_fields = (
            self.sequence_number,
            self.hlc,
            self.commit_id,
            self.bucket,
            self.renamed_from,
        )
        return self, Event(
            EventKind.OBJECT_DELETED, *common_fields, origin=self.origin, bucket_id=self.bucket_id
        )


def format_event_time(time_ms: int) -> str:
    """Formats a time for an event message."""
    seconds, milliseconds = divmod(time_ms, 1000)
    return f"{datetime.fromtimestamp(seconds, UTC):%Y-%m-%dT%H:%M:%S}.{milliseconds:03}Z"


def event_of(entry: LogEntry, *, includes_locks: bool = False) -> Event | None:
    """Returns the event for a command that took effect, or None if the command produces no event.

    Args:
        includes_locks: Whether changes of retention and legal holds produce events.

    Raises:
        UnknownFormatError: The command was written by a newer version of Rucket.
        MalformedCommandError: The entry is not a valid command.
    """
    decoded = decode_envelope(entry.payload)
    command = enclosed_command(decoded) if isinstance(decoded, Envelope) else decoded
    event = _event_of(command, entry) if properties_of(command).has_events else None
    if event is None or (event.kind in _LOCK_EVENTS and not includes_locks):
        return None
    is_revival = isinstance(command, MergeVersion) and command.bucket is not None
    bucket_id = 0 if is_revival else getattr(command, "bucket_id", 0)
    if not isinstance(decoded, Attributed):
        return replace(event, bucket_id=bucket_id)
    is_form = event.kind is EventKind.OBJECT_PUT and decoded.origin.operation == FORM_UPLOAD
    kind = EventKind.OBJECT_POSTED if is_form else event.kind
    return replace(
        event,
        kind=kind,
        origin=decoded.origin,
        bucket_id=bucket_id,
        is_expiration=decoded.origin.operation == LIFECYCLE_EXPIRATION,
    )


def _event_of(command: Command, entry: LogEntry) -> Event | None:
    common_fields = entry.sequence_number, entry.hlc, command.commit_id
    match command:
        case PutObject():
            kind = EventKind.OBJECT_COPIED if command.is_copy else EventKind.OBJECT_PUT
            return _object_created(kind, common_fields, command)
        case CompleteMultipartUpload():
            return _object_created(EventKind.OBJECT_COMPLETED, common_fields, command)
        case DeleteObject():
            kind = EventKind.OBJECT_DELETED
            if command.versioning and command.version is None:
                kind = EventKind.DELETE_MARKER_CREATED
            version_id = _id_of(command.version)
            if command.version is None or not command.versioning:
                has_id = command.expiration is not None and command.expiration.marker_has_id
                versioning = VERSIONING_ENABLED if has_id else command.versioning
                marker = marker_name(command, entry.hlc)
                version_id = _version_id(versioning, marker.hlc, marker.version_id)
            return Event(
                kind,
                *common_fields,
                command.bucket_name,
                command.key,
                version_id=version_id,
                is_expiration=command.expiration is not None,
            )
        case RenameObject():
            return Event(
                EventKind.OBJECT_COPIED,
                *common_fields,
                command.bucket_name,
                command.key,
                command.size_bytes,
                command.etag,
                command.owner_id,
                renamed_from=command.source_key,
            )
        case MergeVersion() if is_imported(command.metadata.version_id):
            return None
        case MergeRemoval() if IMPORTED in command.tombstone.seen:
            return None
        case MergeVersion():
            return _version_merged(common_fields, command)
        case MergeRemoval():
            bucket_and_key, version_id = (command.bucket_name, command.key), _id_of(command.version)
            kind = EventKind.OBJECT_DELETED
            return Event(
                kind, *common_fields, *bucket_and_key, version_id=version_id, is_replicated=True
            )
        case ChangeObject():
            return _object_changed(common_fields, command)
        case CreateBucket():
            owner_id = command.owner_id
            return Event(EventKind.BUCKET_CREATED, *common_fields, command.name, owner_id=owner_id)
        case DeleteBucket():
            return Event(EventKind.BUCKET_DELETED, *common_fields, command.name)
        case _:
            raise unhandled(command, "has_events")


def _version_merged(common_fields: tuple[int, int, bytes], command: MergeVersion) -> Event:
    """Returns the event for a version from another region. S3 also emits events for replicas."""
    metadata = command.metadata
    is_marker = metadata.is_delete_marker
    return Event(
        EventKind.DELETE_MARKER_CREATED if is_marker else EventKind.OBJECT_PUT,
        *common_fields,
        command.bucket_name,
        command.key,
        metadata.size_bytes,
        metadata.etag,
        metadata.owner_id,
        "" if metadata.is_null_version else version_id_of(metadata),
        is_replicated=True,
        metadata=None if is_marker else metadata,
    )


def _id_of(version: VersionName | None) -> str:
    """Formats the version ID given in a command, or returns an empty string if there is none."""
    if version is None:
        return ""
    is_null = version == NULL_VERSION
    return format_version_id(version.hlc, version.version_id, is_null_version=is_null)


def _version_id(versioning: str, hlc: int, version_id: bytes) -> str:
    """Formats the ID of the version that a command creates."""
    if not versioning:
        return ""
    return format_version_id(hlc, version_id, is_null_version=versioning != VERSIONING_ENABLED)


def _object_changed(common_fields: tuple[int, int, bytes], command: ChangeObject) -> Event | None:
    """Returns the event for an in-place change."""
    changes = command.changes
    if changes.tags is not None:
        kind = EventKind.TAGS_PUT if changes.tags else EventKind.TAGS_DELETED
    elif changes.acl is not None:
        kind = EventKind.ACL_PUT
    elif changes.restoration is not None:
        kind = EventKind.RESTORE_POSTED
    elif changes.retention is not None:
        kind = EventKind.RETENTION_PUT
    elif changes.legal_hold is not None:
        kind = EventKind.LEGAL_HOLD_PUT
    else:
        return None
    bucket_and_key, version_id = (command.bucket_name, command.key), _id_of(command.version)
    return Event(
        kind,
        *common_fields,
        *bucket_and_key,
        version_id=version_id,
        version=command.version,
        changes=changes,
    )


def _object_created(
    kind: EventKind,
    common_fields: tuple[int, int, bytes],
    command: PutObject | CompleteMultipartUpload,
) -> Event:
    return Event(
        kind,
        *common_fields,
        command.bucket_name,
        command.key,
        command.metadata.size_bytes,
        command.metadata.etag,
        command.metadata.owner_id,
        _version_id(command.versioning, common_fields[1], command.commit_id),
        metadata=command.metadata,
    )
