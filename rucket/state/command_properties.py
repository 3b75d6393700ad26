"""Declares how the rest of the server treats each command. No I/O.

No property has a default, so a new command needs a decision for every column. The module that acts
on a property fails if it cannot handle a command that has the property.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, NamedTuple, get_args

from rucket.state import commands as c

if TYPE_CHECKING:
    from rucket.model.records import Record


class FullDisk(enum.Enum):
    """How a node treats a command when only the reserved space is left."""

    REFUSE = enum.auto()
    ACCEPT = enum.auto()
    """The command can free space or revoke access, or it keeps the cluster running."""
    INSPECT = enum.auto()
    """The decision depends on the command's fields (`rucket.state.space_use`)."""


class CommandProperties(NamedTuple):
    """The properties of a type of command.

    Attributes:
        reaches_regions: Its changes are sent to other regions (`rucket.state.changes`).
        reaches_targets: It can affect bucket replication.
        has_events: It can produce an event (`rucket.state.delivery.events`).
        has_origin: The log records the request or job behind it, for event notifications.
        is_audited: It gets a change record in the audit log if a request commits it.
        deletes_data: A job can use it to delete data that no client has deleted.
    """

    full_disk: FullDisk
    reaches_regions: bool
    reaches_targets: bool
    has_events: bool
    has_origin: bool
    is_audited: bool
    deletes_data: bool


_REFUSE, _ACCEPT, _INSPECT = FullDisk.REFUSE, FullDisk.ACCEPT, FullDisk.INSPECT

# fmt: off
_ROWS: Final[dict[type[Record], tuple[FullDisk, bool, bool, bool, bool, bool, bool]]] = {
    #                           full disk regions targets events  origin  audited deletes
    # Objects
    c.PutObject:               (_REFUSE,  True,   True,   True,   True,   False,  False),
    c.DeleteObject:            (_ACCEPT,  True,   True,   True,   True,   False,  True),
    c.ChangeObject:            (_INSPECT, True,   True,   True,   True,   False,  False),
    c.RenameObject:            (_REFUSE,  True,   False,  True,   True,   False,  False),
    c.CreateMultipartUpload:   (_REFUSE,  False,  False,  False,  False,  False,  False),
    c.PutPart:                 (_REFUSE,  False,  False,  False,  False,  False,  False),
    c.CompleteMultipartUpload: (_REFUSE,  True,   True,   True,   True,   False,  False),
    c.AbortMultipartUpload:    (_ACCEPT,  False,  False,  False,  False,  False,  True),
    # Buckets
    c.CreateBucket:            (_REFUSE,  True,   False,  True,   False,  True,   False),
    c.DeleteBucket:            (_ACCEPT,  True,   True,   True,   False,  True,   False),
    c.PutBucketConfiguration:  (_INSPECT, True,   True,   False,  False,  True,   False),
    c.PutBucketVersioning:     (_ACCEPT,  True,   False,  False,  False,  True,   False),
    c.GiveBucket:              (_ACCEPT,  False,  False,  False,  False,  True,   False),
    # Imports
    c.ChangeImport:            (_ACCEPT,  True,   True,   False,  False,  True,   False),
    c.ChangeImportedVersion:   (_INSPECT, True,   False,  False,  False,  False,  False),
    # Identities
    c.PutUser:                 (_INSPECT, True,   False,  False,  False,  True,   False),
    c.DeleteUser:              (_ACCEPT,  True,   False,  False,  False,  True,   False),
    c.CreateIamUser:           (_REFUSE,  True,   False,  False,  False,  True,   False),
    c.DeleteIamUser:           (_ACCEPT,  True,   False,  False,  False,  True,   False),
    c.PutAccessKey:            (_REFUSE,  True,   False,  False,  False,  True,   False),
    c.DeleteAccessKey:         (_ACCEPT,  True,   False,  False,  False,  True,   False),
    c.PutEntities:             (_INSPECT, True,   False,  False,  False,  True,   False),
    c.ConvertUsers:            (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.BindGrants:              (_ACCEPT,  True,   False,  False,  False,  False,  False),
    # Regions and restores. Refusing a merged grant would delay the revocations that follow it.
    c.MergeVersion:            (_INSPECT, True,   True,   True,   False,  False,  False),
    c.MergeRemoval:            (_ACCEPT,  False,  False,  True,   False,  False,  False),
    c.MergeBucket:             (_ACCEPT,  True,   True,   False,  False,  False,  False),
    c.MergeUser:               (_ACCEPT,  True,   False,  False,  False,  False,  False),
    c.MergeAccessKey:          (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.MergeEntities:           (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.JoinRegions:             (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.ForgetHistory:           (_ACCEPT,  False,  False,  False,  False,  False,  False),
    # Maintenance. Of the stream notes, only the job controls are audited.
    c.MoveContent:             (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.MoveExtent:              (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.RewrapDataKey:           (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.RewrapConflict:          (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.ResealSecrets:           (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.DeclareMasterKeys:       (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.CountMasterKeyUsage:     (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.ForgetGarbage:           (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.AbandonBlobs:            (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.ClearLeftovers:          (_ACCEPT,  False,  False,  False,  False,  False,  False),
    c.NoteStream:              (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.EndStream:               (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.SetEventsAside:          (_REFUSE,  False,  False,  False,  False,  False,  False),
    c.UpdateSetAsideEvents:    (_ACCEPT,  False,  False,  False,  False,  True,   False),
    # The cluster
    c.ChangeClusterNode:       (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.PauseMoving:             (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.DeclarePlacement:        (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.RaiseClusterVersion:     (_ACCEPT,  False,  False,  False,  False,  True,   False),
    c.ForgetCluster:           (_ACCEPT,  False,  False,  False,  False,  True,   False),
}
# fmt: on

PROPERTIES: Final = {kind: CommandProperties(*_ROWS[kind]) for kind in get_args(c.Command)}
"""The properties by type of command. A command without a row fails the import of this module."""


def properties_of(command: Record) -> CommandProperties:
    """Returns the properties of a command, which must not be in an envelope."""
    return PROPERTIES[type(command)]


def job_deletes_data(command: Record) -> bool:
    """Returns whether a command deletes data because of a rule, which a lost commit may cancel."""
    if not properties_of(command).deletes_data:
        return False
    match command:
        case c.DeleteObject():
            return command.expiration is not None
        case c.AbortMultipartUpload():
            return command.rules is not None
        case _:
            raise unhandled(command, "deletes_data")


def unhandled(command: Record, name: str) -> AssertionError:
    """Returns the error for a command whose declared property is not implemented."""
    return AssertionError(f"{type(command).__name__} declares {name}, but no case handles it")
