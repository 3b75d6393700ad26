"""Pending versions: the versions that a region stream has passed without delivering them.

Each pending version is a note of the stream. The note is committed before the position or a full
sync passes the version. It is deleted once the other region has confirmed the version, or the
version no longer exists. The notes sort by the age of their versions::

    "pending/", version HLC (u64), bucket ID (u64), ordered(key), version ID     PendingVersion
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import CorruptionError
from rucket.model.records import NULL_VERSION, UNDECODABLE, Record, VersionName
from rucket.service.geo.progress.stream_notes import STREAMS
from rucket.state.changes import RemovalChange, VersionChange
from rucket.state.notes import Encoding, Note
from rucket.state.rows import ordered

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.commands import StreamNote


COUNTED_MAX: Final = 10_000

_REASON_LENGTH_MAX: Final = 400


class PendingVersion(Record, frozen=True):
    """A version that another region has not confirmed, and the reason why it was not delivered.

    Attributes:
        is_removal: Whether the key's tombstone is pending instead, because `version` replaces the
            deleted object under another name (`rucket.service.geo.moves.move_order`).
        removed: The version that this tombstone deletes.
    """

    bucket_id: int
    bucket_name: str
    key: str
    version: VersionName
    size_bytes: int
    reason: str
    is_removal: bool = False
    removed: VersionName = NULL_VERSION

    @property
    def change(self) -> VersionChange:
        """The change that sends the current state of the version."""
        return VersionChange(self.bucket_id, self.bucket_name, self.key, self.version)

    @property
    def retried(self) -> VersionChange | RemovalChange:
        """The change that a retry sends."""
        if self.is_removal:
            return RemovalChange(0, self.bucket_name, self.key, self.removed)
        return self.change

    @property
    def note(self) -> StreamNote:
        """The note that makes a stream send the change until the other region confirms it."""
        stored = msgspec.structs.replace(self, reason=self.reason[:_REASON_LENGTH_MAX])
        return PENDING[self.note_name].update(stored)

    @property
    def note_name(self) -> bytes:
        """The name of the version's `PENDING` note."""
        return _note_name(self.bucket_id, self.key, self.version) + self.removed.version_id


def _encode(pending: PendingVersion) -> bytes:
    fields = msgspec.structs.astuple(pending)
    return msgspec.msgpack.encode(fields[:-1] if pending.removed == NULL_VERSION else fields)


_ENCODING: Final = Encoding(_encode, msgpack_decoder(PendingVersion).decode)
PENDING: Final = Note(STREAMS, b"pending/", _ENCODING, None)


class PendingBacklog(NamedTuple):
    """A summary of a stream's oldest `COUNTED_MAX` pending versions."""

    version_count: int = 0
    size_bytes: int = 0
    oldest: PendingVersion | None = None

    @property
    def oldest_hlc(self) -> int:
        """The timestamp of the oldest pending version, or 0 if no version is pending."""
        return 0 if self.oldest is None else self.oldest.version.hlc


def is_pending(
    snapshot: Snapshot, stream: str, bucket_id: int, key: str, version: VersionName
) -> bool:
    """Returns whether a stream has passed a version without delivering it."""
    return PENDING[_note_name(bucket_id, key, version)].exists(snapshot, stream)


def pending_versions(
    snapshot: Snapshot, stream: str, limit: int, after: bytes = b""
) -> list[PendingVersion]:
    """Returns a page of a stream's pending versions, oldest first, after the note name `after`.

    Raises:
        CorruptionError: A note is invalid.
    """
    try:
        return list(PENDING.scan(snapshot, limit, after, stream).values())
    except UNDECODABLE as error:
        raise CorruptionError(f"a pending version of stream {stream}", str(error)) from error


def pending_backlog(snapshot: Snapshot, stream: str) -> PendingBacklog:
    """Summarizes the pending versions of a stream."""
    found = pending_versions(snapshot, stream, COUNTED_MAX)
    size_bytes = sum(each.size_bytes for each in found)
    return PendingBacklog(len(found), size_bytes, found[0] if found else None)


def _note_name(bucket_id: int, key: str, version: VersionName) -> bytes:
    numbers = version.hlc.to_bytes(8) + bucket_id.to_bytes(8)
    return numbers + ordered(key) + version.version_id
