"""The changes of a command of the log, for replicas. Pure.

Whether it did anything, and which rules are about it, the index knows: a version that isn't there
was never made, or has been removed for good, which is never replicated.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from rucket.model import replication
from rucket.model.commit_ids import is_unreplicated_id
from rucket.model.records import VersionName
from rucket.state.causality import IN_PLACE
from rucket.state.commands import (
    ChangeObject,
    CompleteMultipartUpload,
    DeleteBucket,
    DeleteObject,
    MergeBucket,
    PutBucketConfiguration,
    PutObject,
    decode_command,
)
from rucket.state.rules.stream_rules import is_about_streams

if TYPE_CHECKING:
    from rucket.ports.log import LogEntry


class LoggedChange(NamedTuple):
    """A version that was made, or changed in place.

    Attributes:
        sequence_number, hlc: the place of its command in the log, and its stamp.
        version: None for the newest.
        changed: the attributes changed in place (`IN_PLACE`); empty for a new version.
    """

    sequence_number: int
    hlc: int
    bucket: str
    bucket_id: int
    key: str
    version: VersionName | None
    changed: tuple[str, ...] = ()


class ChangedRules(NamedTuple):
    """A bucket that may have got rules, or lost them.

    Attributes:
        bucket_id: None where another region has changed it.
    """

    bucket: str
    bucket_id: int | None


class Noted(NamedTuple):
    """A command that only notes a position in the log."""


def logged_change(entry: LogEntry) -> LoggedChange | ChangedRules | Noted | None:
    """The change of an entry; None for none.

    Raises:
        UnknownFormatError: a newer Rucket wrote the command.
        MalformedCommandError: it isn't one.
    """
    command = decode_command(entry.payload)
    if is_about_streams(command):
        return Noted()
    if is_unreplicated_id(command.commit_id):
        return None
    place, made = (entry.sequence_number, entry.hlc), VersionName(entry.hlc, command.commit_id)
    match command:
        case PutObject() | CompleteMultipartUpload():
            return LoggedChange(*place, command.bucket_name, command.bucket_id, command.key, made)
        case DeleteObject(version=None) if command.versioning:
            return LoggedChange(*place, command.bucket_name, command.bucket_id, command.key, made)
        case ChangeObject():
            changed = [name for name in IN_PLACE if getattr(command.changes, name) is not None]
            if not changed:
                return None
            return LoggedChange(
                *place,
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
        case MergeBucket():
            return ChangedRules(command.state.name, None)
        case _:
            return None
