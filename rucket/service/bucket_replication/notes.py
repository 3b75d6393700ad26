"""The notes of replication in the index, so that any node of the cluster can go on with it: for
each target a stream (`rucket.state.rules.stream_rules`) with its position, and these notes.

::

    'f' bucket_id, ordered(key), hlc, version_id, bucket there    Failure   an unsent version
    'l' bucket_id, 8 random bytes                                 Look      versions to compare
    'a' bucket_id, ordered(key), hlc since when                   Look      a key that is sent aside

Most objects leave no trace: a version behind the position without a note is at its target.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import Record, VersionName
from rucket.state.commands import StreamNote
from rucket.state.rows import Codec, ordered, unordered
from rucket.state.rules.stream_rules import stream_notes

if TYPE_CHECKING:
    from rucket.ports.index import Snapshot

STREAM_PREFIX: Final = "replication/"
LOOKS_MAX: Final = 1000
_FAILURE, _LOOK, _ASIDE = b"f", b"l", b"a"
_NUMBER = struct.Struct(">Q")
_BUCKET_END = len(_FAILURE) + _NUMBER.size

Hlc = Annotated[int, msgspec.Meta(ge=0)]


def stream_name(target: str) -> str:
    """The stream of a target; that of this server has no name behind the slash."""
    return STREAM_PREFIX + target


class Failure(Record, frozen=True):
    """Why a version isn't at its target, and since when that is known.

    Attributes:
        changed: see `SourceVersion`; of a version that is there.
    """

    reason: str
    failed_ms: int
    changed: tuple[str, ...] = ()


class Look(Record, frozen=True):
    """Versions of a bucket that are to be compared with those at the target.

    Attributes:
        after: the last key that is done; empty at the beginning. Of one that is sent aside, it.
        until_hlc: the stamp up to which versions may be missing; later ones come by the log.
        is_of_failures: whether only keys with failures are meant.
        refreshes: whether changes in place may be missing, too.
        since_hlc: since when versions may be missing, where that isn't `until_hlc`.
        changed: the fields that have changed in place of the version with the stamp `until_hlc`.
        sent_until_hlc: versions up to this one have been there: those that are missing were
            removed.
    """

    bucket: str
    after: str = ""
    until_hlc: Hlc = 0
    is_of_failures: bool = False
    refreshes: bool = False
    since_hlc: Hlc = 0
    changed: tuple[str, ...] = ()
    sent_until_hlc: Hlc = 0


FAILURE = Codec(Failure)
LOOK = Codec(Look)


@dataclass(frozen=True, slots=True)
class FailureName:
    """Of which version, and at which bucket of the target."""

    bucket_id: int
    key: str
    version: VersionName
    place_bucket: str

    def encode(self) -> bytes:
        """The key of its note."""
        return b"".join(
            (
                key_prefix(self.bucket_id, self.key),
                _NUMBER.pack(self.version.hlc),
                self.version.version_id,
                self.place_bucket.encode(),
            )
        )


def key_prefix(bucket_id: int, key: str) -> bytes:
    """How the notes of all failures of an object begin."""
    return failures_prefix(bucket_id) + ordered(key)


def failures_prefix(bucket_id: int | None = None) -> bytes:
    """How the notes of all failures of a bucket, or of any, begin."""
    return _FAILURE if bucket_id is None else _FAILURE + _NUMBER.pack(bucket_id)


def looks_prefix(bucket_id: int | None = None) -> bytes:
    """How the notes of all looks at a bucket, or at any, begin."""
    return _LOOK if bucket_id is None else _LOOK + _NUMBER.pack(bucket_id)


def decode_failure_name(note_key: bytes) -> FailureName:
    """The subject of a note."""
    (bucket_id,) = _NUMBER.unpack_from(note_key, len(_FAILURE))
    key, end = unordered(note_key, _BUCKET_END)
    (hlc,) = _NUMBER.unpack_from(note_key, end)
    end += _NUMBER.size
    version = VersionName(hlc, note_key[end : end + ID_SIZE_BYTES])
    return FailureName(bucket_id, key, version, note_key[end + ID_SIZE_BYTES :].decode())


def failures_of(
    snapshot: Snapshot, target: str, prefix: bytes, after: bytes, limit: int
) -> list[tuple[FailureName, Failure]]:
    """The failures whose notes begin with `prefix` and come after `after`."""
    notes = stream_notes(snapshot, stream_name(target), after, limit, prefix)
    return [(decode_failure_name(key), FAILURE.decode(value)) for key, value in notes]


def looks_of(
    snapshot: Snapshot, target: str, bucket_id: int | None = None
) -> list[tuple[bytes, int, Look]]:
    """The pending looks: keys of notes, buckets, and the looks."""
    prefix = looks_prefix(bucket_id)
    notes = stream_notes(snapshot, stream_name(target), b"", LOOKS_MAX, prefix)
    return [
        (key, _NUMBER.unpack_from(key, len(_LOOK))[0], LOOK.decode(value)) for key, value in notes
    ]


def aside_prefix(bucket_id: int | None = None, key: str | None = None) -> bytes:
    """How the notes of keys that are sent aside begin: of any, of a bucket's, or of one."""
    bucket = b"" if bucket_id is None else _NUMBER.pack(bucket_id)
    return _ASIDE + bucket + (b"" if key is None else ordered(key))


def send_aside(bucket_id: int, look: Look) -> StreamNote:
    """Has a key be sent aside: `after`, with its versions up to `until_hlc`."""
    note_key = aside_prefix(bucket_id, look.after) + _NUMBER.pack(look.since_hlc)
    return StreamNote(note_key, LOOK.encode(look))


def asides_of(
    snapshot: Snapshot, target: str, prefix: bytes, limit: int
) -> list[tuple[bytes, int, Look]]:
    """As `looks_of`, for keys that are sent aside."""
    notes = stream_notes(snapshot, stream_name(target), b"", limit, prefix)
    return [
        (key, _NUMBER.unpack_from(key, len(_ASIDE))[0], LOOK.decode(value)) for key, value in notes
    ]


def new_look(bucket_id: int, look: Look, token: bytes) -> StreamNote:
    """Asks for a look; `token` keeps it apart from others."""
    return StreamNote(looks_prefix(bucket_id) + token[: _NUMBER.size], LOOK.encode(look))
