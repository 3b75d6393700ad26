"""Bucket replication state, stored in the index so that any cluster node can resume replication.

Each target has a stream (`rucket.state.rules.stream_rules`) with a position and these notes::

    'f' bucket_id, ordered(key), hlc, version_id, destination     a rejected version (`Failure`)
    'l' bucket_id, 8 random bytes                                 a `PendingComparison`
    'a' bucket_id, ordered(key), hlc of the change                a deferred key (same record)

Most objects do not need a note. If the stream has advanced past a version and there is no note for
that version, the version has been replicated.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from rucket.model.identifiers.imported_ids import split_internal_id
from rucket.model.records import Record, VersionName
from rucket.state.notes import Note
from rucket.state.rows import Codec, decode_ordered, ordered

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot
    from rucket.state.commands import StreamNote

STREAM_PREFIX: Final = "replication/"
COMPARISONS_MAX: Final = 1000
_NUMBER = struct.Struct(">Q")

Hlc = Annotated[int, msgspec.Meta(ge=0)]


def stream_name(target: str) -> str:
    """Returns the stream name of a target. The local server has an empty target name."""
    return STREAM_PREFIX + target


class Failure(Record, frozen=True):
    """The reason why a version was not replicated, and the time of the failure.

    Attributes:
        changed: The fields that were changed in place but could not be updated on the existing
            replica. The format is the same as in `SourceVersion.changed`.
    """

    reason: str
    failed_ms: int
    changed: tuple[str, ...] = ()


class PendingComparison(Record, frozen=True):
    """A pending comparison of a bucket's versions with the target.

    Attributes:
        after: The last key compared, or empty at the start. If the record describes a deferred key,
            this field holds that key.
        until_hlc: Versions up to this timestamp may be missing from the target. The log follower
            sends later versions.
        is_of_failures: Whether to compare only the keys that have failures.
        refreshes: Whether in-place changes may also be missing.
        since_hlc: The time since which versions may be missing, if different from `until_hlc`.
        changed: The fields changed in place on the version with timestamp `until_hlc`.
        sent_until_hlc: Versions up to this timestamp were already replicated, so any that are
            missing were deleted at the target.
    """

    bucket: str
    after: str = ""
    until_hlc: Hlc = 0
    is_of_failures: bool = False
    refreshes: bool = False
    since_hlc: Hlc = 0
    changed: tuple[str, ...] = ()
    sent_until_hlc: Hlc = 0


FAILURES: Final = Note(STREAM_PREFIX + "*", b"f", Codec(Failure), None)
COMPARISONS: Final = Note(STREAM_PREFIX + "*", b"l", Codec(PendingComparison), None)
DEFERRED: Final = Note(STREAM_PREFIX + "*", b"a", Codec(PendingComparison), None)


@dataclass(frozen=True, slots=True)
class FailureKey:
    """Identifies a failure by version and destination bucket."""

    bucket_id: int
    key: str
    version: VersionName
    destination_bucket: str

    def encode(self) -> bytes:
        """Encodes the name of the failure note."""
        return b"".join(
            (
                scope(self.bucket_id, self.key),
                _NUMBER.pack(self.version.hlc),
                self.version.version_id,
                self.destination_bucket.encode(),
            )
        )


def scope(bucket_id: int, key: str | None = None) -> bytes:
    """Returns the start of the names of a bucket's notes, or of one object's notes."""
    return _NUMBER.pack(bucket_id) + (b"" if key is None else ordered(key))


def _failure_key(name: bytes) -> FailureKey:
    (bucket_id,) = _NUMBER.unpack_from(name)
    key, end = decode_ordered(name, _NUMBER.size)
    (hlc,) = _NUMBER.unpack_from(name, end)
    version_id, destination = split_internal_id(name[end + _NUMBER.size :])
    return FailureKey(bucket_id, key, VersionName(hlc, version_id), destination)


def failures_of(
    snapshot: Snapshot, target: str, prefix: bytes, after: bytes, limit: int
) -> list[tuple[FailureKey, Failure]]:
    """Returns the failures whose note names start with `prefix` and follow `after`."""
    found = FAILURES[prefix].scan(snapshot, limit, after, stream_name(target))
    return [(_failure_key(name), failure) for name, failure in found.items()]


def comparisons_of(
    snapshot: Snapshot, target: str, bucket_id: int | None = None
) -> list[tuple[bytes, int, PendingComparison]]:
    """Returns the pending comparisons as (note name, bucket ID, comparison)."""
    notes = COMPARISONS if bucket_id is None else COMPARISONS[scope(bucket_id)]
    found = notes.scan(snapshot, COMPARISONS_MAX, stream=stream_name(target))
    return [(name, _NUMBER.unpack_from(name)[0], each) for name, each in found.items()]


def defer_key(bucket_id: int, comparison: PendingComparison) -> StreamNote:
    """Builds the note that postpones the replication of a key.

    The note covers the key in `comparison.after`, and its versions up to `comparison.until_hlc`.
    """
    name = scope(bucket_id, comparison.after) + _NUMBER.pack(comparison.since_hlc)
    return DEFERRED[name].update(comparison)


def deferred_keys_of(
    snapshot: Snapshot, target: str, prefix: bytes, limit: int, after: bytes = b""
) -> list[tuple[bytes, int, PendingComparison]]:
    """Like `comparisons_of`, but returns the deferred keys."""
    found = DEFERRED[prefix].scan(snapshot, limit, after, stream_name(target))
    return [(name, _NUMBER.unpack_from(name)[0], each) for name, each in found.items()]


def new_comparison(bucket_id: int, comparison: PendingComparison, token: bytes) -> StreamNote:
    """Builds the note that requests a comparison between a bucket and its target.

    `token` makes the note's name unique.
    """
    return COMPARISONS[scope(bucket_id) + token[: _NUMBER.size]].update(comparison)
