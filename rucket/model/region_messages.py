"""Messages between replicating regions, over HTTP. Pure.

::

    GET   /regions?NAME                  Greeting, to the region NAME
    POST  /regions/changes               Batch                       Answer
    POST  /regions/uploads               UploadRequest               UploadState
    PUT   /regions/uploads/KEY/ID/N      a piece, and its CRC32C     200 once it is durable

Messages are MessagePack behind one byte: 0, or 1 where the rest is compressed (zlib). A piece is
sent likewise, with its CRC32C (u32, big-endian) behind the bytes that it had before. A field may
only be added at the end, with a default; `PROTOCOL_VERSION` counts what an older region would
misunderstand.
"""

from __future__ import annotations

import enum
import struct
import zlib
from typing import Final, TypeVar

import msgspec

from rucket.model.crc32c import crc32c
from rucket.model.entities import Entity  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import (
    UNDECODABLE,
    BucketState,
    Hlc,
    ObjectMetadata,
    Record,
    StreamPosition,
    Tombstone,
    User,
    VersionName,
)

PROTOCOL_VERSION: Final = 1
PATH: Final = "/regions"

FORWARDED_HEADER: Final = "x-rucket-forwarded-for"
"""A request with it is a client's, whose address and port these are: any path of S3."""

FORWARDED_BUCKET_PARAMETER: Final = ";bucket="
"""Follows the port in `FORWARDED_HEADER`. Its percent-encoded value is the bucket that the client's
Host header names, or empty for a path-style request. It is not a header of its own, because earlier
releases would forward such a header from a client unchanged.
"""

FORWARDED_SCHEME_HEADER: Final = "x-rucket-forwarded-scheme"
FORWARDED_TRACE_HEADER: Final = "x-rucket-traceparent"
"""The ``traceparent`` of such a request here: its own one may be part of what the client signed."""

MESSAGE_SIZE_BYTES_MAX: Final = 32 * 1024 * 1024
PIECE_SIZE_BYTES_MAX: Final = 256 * 1024 * 1024
CHANGES_PER_BATCH_MAX: Final = 2000

_SAMPLE_SIZE_BYTES: Final = 16 * 1024
_WORTHWHILE: Final = 0.85
_CRC: Final = struct.Struct(">I")
_PLAIN, _COMPRESSED = b"\0", b"\1"

T = TypeVar("T")
Buffer = bytes | bytearray | memoryview


class MalformedMessageError(ValueError):
    """A message that no region sends, or that was damaged on its way."""


class Greeting(Record, frozen=True):
    """The identity of a region.

    Attributes:
        joined_as: what it is called among regions that hold the same; empty if it holds its own.
        wall_ms: its clock.
        heard: up to where it has, for sure, all that the one who asks has told. One that has lost
            its disks, or came out of a backup, says less than was told.
        told: by region, the stamp up to which it has told that one all that has happened here.
        replicated: by target of buckets' replication, the stamp up to which that has all that was
            written here; None from releases that don't say so.
        cluster_version: the version in force there, which determines the kinds of entity that it
            accepts. It is 0 from releases that do not report it.
    """

    protocol_version: int
    region: str
    joined_as: str
    wall_ms: int
    heard: StreamPosition | None = None
    told: dict[str, Hlc] = msgspec.field(default_factory=dict)
    replicated: dict[str, Hlc] | None = None
    cluster_version: int = 0


class SentKey(Record, frozen=True):
    """The data key of an object, where the master key is the region's own: the other one has
    another.
    """

    object_id: bytes
    chunk_size_bytes: int
    key: bytes


class SentVersion(Record, frozen=True, tag=1):
    """A version of an object, or a delete marker.

    Attributes:
        bucket: its place among the buckets of the batch.
        data: what is kept of it, encrypted or not. None: it isn't sent along, because it is large,
            or because it may be there.
        upload_id: of the pieces that it was sent in.
        winner: what it has lost against, where it is kept hidden.
    """

    bucket: int
    key: str
    metadata: ObjectMetadata
    data: bytes | None = None
    upload_id: bytes = b""
    data_key: SentKey | None = None
    winner: VersionName | None = None


class SentRemoval(Record, frozen=True, tag=2):
    """A version that was removed for good."""

    bucket_name: str
    key: str
    version: VersionName
    tombstone: Tombstone


class SentUser(Record, frozen=True, tag=3):
    """A user as changed at that time; None: removed.

    Attributes:
        removed: by canonical id, when somebody of that name was removed.
        facts: the entities that describe the user and those deletions. Regions before cluster
            version 4 neither send nor read them.
    """

    name: str
    user: User | None
    changed_hlc: Hlc
    removed: dict[str, Hlc] = msgspec.field(default_factory=dict)
    facts: tuple[Entity, ...] = ()


class SentAccessKey(Record, frozen=True, tag=4):
    """An access key; one that was removed has no secret.

    Attributes:
        canonical_id: of the user, who may be called otherwise elsewhere.
        user_created_hlc: see `AccessKey`.
    """

    access_key_id: str
    user_name: str
    secret: str
    created_hlc: Hlc
    changed_hlc: Hlc
    canonical_id: str = ""
    user_created_hlc: Hlc = 0


class SentBucket(Record, frozen=True, tag=5):
    """A bucket of the batch that has changed itself."""

    bucket: int


class SentEntity(Record, frozen=True, tag=6):
    """An entity of any kind. It is sent only to regions whose cluster version knows the kind."""

    entity: Entity


SentChange = SentVersion | SentRemoval | SentUser | SentAccessKey | SentBucket | SentEntity


class Batch(Record, frozen=True):
    """Changes, and the buckets that they are in as the sender has them.

    Attributes:
        told: up to where in the sender's log everything has been told, and taken, before; to be
            noted.
    """

    region: str
    buckets: tuple[BucketState, ...]
    changes: tuple[SentChange, ...]
    told: StreamPosition | None = None


@enum.unique
class Result(enum.IntEnum):
    """The outcome of a change."""

    TAKEN = 0
    WANTED = 1
    """The receiver lacks the bytes."""

    AHEAD = 2
    """The receiver's clock isn't there yet."""

    NOT_NOW = 3
    """Its bucket isn't ready for it."""

    CLASHES = 4
    """Two owners have made its bucket, and the receiver's was first. The sender's gets another name
    as soon as it hears of that, and all that is in it is told anew."""

    GONE = 5
    """The receiver needs nothing: the version was removed there, or replaced."""


class Answer(Record, frozen=True):
    """The outcome of each change of a batch.

    Attributes:
        ahead_ms: how far the newest stamp is ahead of the receiver's clock.
    """

    results: tuple[Result, ...]
    ahead_ms: int = 0


class UploadRequest(Record, frozen=True):
    """Asks to send a version in pieces.

    Attributes:
        sender: the sending region. Regions can split and encrypt the same version differently, so
            only this region may resume the transfer. Earlier releases leave it empty.
    """

    name: str
    metadata: ObjectMetadata
    sender: str = ""


class UploadState(Record, frozen=True):
    """Where to send pieces, and which are there."""

    upload_id: bytes
    numbers: tuple[int, ...] = ()


_encoder = msgspec.msgpack.Encoder()


def encode_message(message: Record) -> bytes:
    """The bytes of a message."""
    return _pack(_encoder.encode(message))


def decode_message(data: Buffer, kind: type[T]) -> T:
    """The message that `encode_message` made `data` of.

    Raises:
        MalformedMessageError: it didn't, or is too large.
    """
    plain = _unpack(data, MESSAGE_SIZE_BYTES_MAX)
    try:
        return msgspec.msgpack.decode(plain, type=kind)
    except UNDECODABLE as error:
        raise MalformedMessageError(str(error)) from error


def encode_piece(data: Buffer) -> bytes:
    """How a piece of an object is sent."""
    return _pack(data) + _CRC.pack(crc32c(data))


def decode_piece(sent: Buffer) -> bytes:
    """The piece that `encode_piece` made `sent` of.

    Raises:
        MalformedMessageError: it was damaged on its way.
    """
    view = memoryview(sent)
    data = _unpack(view[: -_CRC.size], PIECE_SIZE_BYTES_MAX)
    if _CRC.unpack(view[-_CRC.size :])[0] != crc32c(data):
        raise MalformedMessageError("the piece isn't what was sent: its CRC32C differs")
    return data


def _pack(data: Buffer) -> bytes:
    """Compresses what a sample shows to be worth it."""
    sample = memoryview(data)[:_SAMPLE_SIZE_BYTES]
    if len(zlib.compress(sample, 1)) < _WORTHWHILE * len(sample):
        return _COMPRESSED + zlib.compress(data, 1)
    return b"".join((_PLAIN, data))


def _unpack(data: Buffer, size_bytes_max: int) -> bytes:
    view = memoryview(data)
    kind, rest = bytes(view[:1]), view[1:]
    if kind == _COMPRESSED:
        unpacker = zlib.decompressobj()
        try:
            plain = unpacker.decompress(rest, size_bytes_max)
        except zlib.error as error:
            raise MalformedMessageError(str(error)) from error
        if not unpacker.eof:
            raise MalformedMessageError(f"it has more than {size_bytes_max} bytes, or no end")
        return plain
    if kind != _PLAIN or len(rest) > size_bytes_max:
        raise MalformedMessageError("it is neither compressed nor plain, or too large")
    return bytes(rest)
