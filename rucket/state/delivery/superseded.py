"""Recognizes changes from other regions that arrived too late to take effect. No I/O.

Clients such as ``mc mirror --watch --remove`` treat the last event of a key as its state. The event
of a deletion that lost a conflict would make them delete their copy of an object that exists.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.records import NULL_VERSION
from rucket.state.commands import (
    Envelope,
    MergeRemoval,
    MergeVersion,
    decode_envelope,
    enclosed_command,
)
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.tombstones import find_tombstone

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.ports.log import LogEntry


def is_superseded(entry: LogEntry, snapshot: Snapshot) -> bool:
    """Returns whether a different region changed the key while this change was in transit.

    The result may be False if the key has changed again since. A later event reports that change.
    """
    decoded = decode_envelope(entry.payload)
    command = enclosed_command(decoded) if isinstance(decoded, Envelope) else decoded
    rivals: list[tuple[int, str]] = []
    if isinstance(command, MergeVersion):
        if command.winner is not None:
            return True
        hlc, region, wanted = command.metadata.hlc, command.metadata.home_region, None
        tombstone = find_tombstone(snapshot, command.bucket_name, command.key)
        if tombstone is not None and command.metadata.is_null_version:
            rivals.append((tombstone.hlc, tombstone.region))
    elif isinstance(command, MergeRemoval) and command.version == NULL_VERSION:
        hlc, region, wanted = command.tombstone.hlc, command.tombstone.region, NULL_VERSION
    else:
        return False
    if found := find_version(snapshot, command.bucket_id, command.key, wanted):
        rivals.append((found[0].hlc, found[0].home_region))
    return any(hlc < rival_hlc < entry.hlc and other != region for rival_hlc, other in rivals)
