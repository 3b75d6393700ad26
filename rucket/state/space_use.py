"""Decides which commands may use the disk space that is reserved for emergencies. No I/O.

Whether a new policy allows less than the old policy cannot be decided in general. Every change to
the permissions of an existing identity, bucket or object is therefore treated as a revocation.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.buckets.configurations import (
    ACL,
    LIFECYCLE,
    OWNERSHIP,
    POLICY,
    PUBLIC_ACCESS_BLOCK,
)
from rucket.state.command_properties import FullDisk, properties_of, unhandled
from rucket.state.commands import (
    ChangeImportedVersion,
    ChangeObject,
    MergeVersion,
    PutBucketConfiguration,
    PutEntities,
    PutUser,
)
from rucket.state.credentials.service_keys import OWNED_KEY
from rucket.state.entity_kinds import KINDS
from rucket.state.iam.kinds import RECORD

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.model.records import Record

_ACCEPTED_CONFIGURATIONS: Final = (LIFECYCLE, ACL, OWNERSHIP, POLICY, PUBLIC_ACCESS_BLOCK)


def consumes_space(command: Record) -> bool:
    """Returns whether a command must be refused when only the reserved space is left."""
    treatment = properties_of(command).full_disk
    if treatment is not FullDisk.INSPECT:
        return treatment is FullDisk.REFUSE
    match command:
        case PutBucketConfiguration(configuration=name, document=document):
            return document is not None and name not in _ACCEPTED_CONFIGURATIONS
        case ChangeObject():
            # Lock changes are allowed, because a lock may block a delete.
            return bool(command.changes.tags)
        case ChangeImportedVersion(changes=changes):
            return changes is not None and bool(changes.tags)
        case MergeVersion(content=content):
            # Without content, the command merges a delete marker, which can free space, or the ACL,
            # tags and locks of a stored version.
            return content.inline is not None or bool(content.extents)
        case PutUser():
            return command.must_be_new
        case PutEntities(writes=writes):
            return any(map(_creates_identity, writes)) or not any(map(_may_revoke, writes))
        case _:
            raise unhandled(command, "FullDisk.INSPECT")


def _creates_identity(write: EntityWrite) -> bool:
    return write.value is not None and write.key.kind in (RECORD.number, OWNED_KEY.number)


def _may_revoke(write: EntityWrite) -> bool:
    kind = KINDS.get(write.key.kind)
    return kind is not None and (write.value is None or kind.affects_authorization)
