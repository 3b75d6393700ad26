"""The HTTP messages of multi-region replication. Performs no I/O.

::

    GET   /regions?NAME                  RegionHandshake (the response for region NAME)
    POST  /regions/changes               Batch                       BatchResponse
    POST  /regions/uploads               UploadRequest               UploadState
    PUT   /regions/uploads/KEY/ID/N      a piece and its CRC32C      200 once the piece is durable

A message is a flag byte followed by MessagePack. The flag is 1 if the rest is compressed with zlib,
and 0 otherwise. A piece of an object has the same framing, followed by the CRC32C of the
uncompressed bytes (u32, big-endian). New fields must be appended at the end and must have a
default. Increment `PROTOCOL_VERSION` for any change that an older region would misinterpret.
"""

from __future__ import annotations

import enum
import struct
import zlib
from collections.abc import Callable
from typing import Final

import msgspec

from rucket.model.encoding.crc32c import crc32c
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.entities import Entity  # noqa: TC001 -- msgspec reads annotations
from rucket.model.grant_order import GrantOrder, PendingChanges, PendingSummary  # noqa: TC001 -- msgspec reads annotations
from rucket.model.messages.absence_messages import AbsenceNotice  # noqa: TC001 -- msgspec reads annotations
from rucket.model.messages.confirmation_messages import OutageQuery  # noqa: TC001 -- msgspec reads annotations
from rucket.model.records import (
    UNDECODABLE,
    BucketState,
    Hlc,
    Move,
    ObjectMetadata,
    Record,
    StreamPosition,
    Tombstone,
    User,
    VersionName,
)
from rucket.model.setting_requests import Dependency, DependencyQuery, UnsentWrites  # noqa: TC001 -- msgspec reads annotations

PROTOCOL_VERSION: Final = 1
PATH: Final = "/regions"

FORWARDED_HEADER: Final = "x-rucket-forwarded-for"
"""The header that marks a request as a forwarded S3 request, regardless of its path. The value is
the client's address and port.
"""

FORWARDED_BUCKET_PARAMETER: Final = ";bucket="
"""The parameter that follows the port in `FORWARDED_HEADER`.

Its value is the percent-encoded name of the bucket in the client's Host header, or empty for a
path-style request. A separate header would be unsafe, because earlier releases would forward that
header unchanged if a client sent it.
"""

FORWARDED_TLS_PARAMETER: Final = ";tls="
"""The last parameter of `FORWARDED_HEADER`: the client's TLS version, which policies can test."""

FORWARDED_SCHEME_HEADER: Final = "x-rucket-forwarded-scheme"
FORWARDED_TRACE_HEADER: Final = "x-rucket-traceparent"
"""The header that carries the ``traceparent`` of a forwarded request. The standard header cannot be
used, because the client may have signed it.
"""

MESSAGE_SIZE_BYTES_MAX: Final = 32 * 1024 * 1024
PIECE_SIZE_BYTES_MAX: Final = 256 * 1024 * 1024
CHANGES_PER_BATCH_MAX: Final = 2000

SAMPLE_SIZE_BYTES: Final = 16 * 1024
COMPRESSION_RATIO_MAX: Final = 0.85

_CRC: Final = struct.Struct(">I")
_PLAIN, _COMPRESSED = b"\0", b"\1"

Buffer = bytes | bytearray | memoryview
Compressor = Callable[[Buffer], bytes | None]
"""Returns the result of `compress`, or None if the data should be sent as it is."""


class MalformedMessageError(ValueError):
    """A message is invalid or was corrupted in transit."""


class RegionHandshake(Record, frozen=True):
    """The handshake response, which identifies a region and reports its replication progress.

    Attributes:
        joined_as: the region's name in the replication group. Empty if it is not in a group.
        wall_ms: the region's wall-clock time.
        heard: a position in the requester's log. This region has received all changes up to that
            position. After a disk loss or a restore, the position is earlier than the one that the
            requester last sent.
        told: for each peer region, the timestamp up to which all local changes have been sent.
        replicated: for each bucket replication target, the timestamp up to which the target has all
            local writes. This is None if the region's release does not report it.
        cluster_version: the region's active cluster version, which determines the kinds of entity
            that it accepts. This is 0 if the region's release does not report it.
        authorization_epoch: the timestamp of the region's last change to a user, policy or bucket.
            This is 0 if the region's release or cluster version does not record it.
        announced: the requester's log position when it last reported a permission change.
        position_hlc: the timestamp of this region's stream position for the requester. Unlike
            `told`, it is not lowered by pending versions. This is 0 if the release omits it.
        root_key_checksum: identifies the region's root key. Empty if the release omits it.
        confirmed_hlc: the timestamp of the last position that the requester has confirmed. Unlike
            `position_hlc`, it stays until the requester has been told about it.
        outdated_hlc: when this region removed the requester or declared it away, or 0.
        is_catching_up: whether this region serves no clients yet.
        catch_up_reason, caught_up_ms: the reason for this region's current or last catch-up, and
            the end of the last one.
        absences: the regions that this region has declared away, with the time of each declaration
            in milliseconds. This is None in release 0.7.0.
    """

    protocol_version: int
    region: str
    joined_as: str
    wall_ms: int
    heard: StreamPosition | None = None
    told: dict[str, Hlc] = msgspec.field(default_factory=dict)
    replicated: dict[str, Hlc] | None = None
    cluster_version: int = 0
    authorization_epoch: Hlc = 0
    announced: StreamPosition | None = None
    position_hlc: Hlc = 0
    root_key_checksum: bytes = b""
    confirmed_hlc: Hlc = 0
    outdated_hlc: Hlc = 0
    is_catching_up: bool = False
    catch_up_reason: str = ""
    caught_up_ms: int = 0
    absences: dict[str, int] | None = None


class SentKey(Record, frozen=True):
    """The data key of an SSE-S3 object.

    It is sent unwrapped because each region has its own master key.
    """

    object_id: bytes
    chunk_size_bytes: int
    key: bytes


class SentVersion(Record, frozen=True, tag=1):
    """An object version or a delete marker.

    Attributes:
        bucket: an index into the batch's buckets.
        data: the stored bytes, which may be encrypted. None if the object is large or the receiver
            may already have it.
        upload_id: the transfer that carried the data in pieces.
        winner: the version that won the conflict, if this version lost a conflict and is hidden.
        former_names: the keys and versions under which the receiver may have the same data,
            because the object was renamed.
        is_kept: whether an operator has decided to keep this undecided version.
        origin: the name under which the sender's data was replicated before the sender was
            restored or renamed, if it was. A sender that started empty lists its first peers,
            separated by commas.
        awaited: the moves whose sources this version replaces
            (`rucket.service.geo.receiving.move_guard`).
        is_acl_only: whether `metadata` is a placeholder from
            `rucket.service.geo.permissions.ended_acls`.
        is_compressed: whether the receiver should compress the data. It is always sent
            uncompressed.
    """

    bucket: int
    key: str
    metadata: ObjectMetadata
    data: bytes | None = None
    upload_id: bytes = b""
    data_key: SentKey | None = None
    winner: VersionName | None = None
    former_names: tuple[tuple[str, VersionName], ...] = ()
    is_kept: bool = False
    origin: str = ""
    awaited: tuple[Move, ...] = ()
    is_acl_only: bool = False
    is_compressed: bool = False


class SentRemoval(Record, frozen=True, tag=2):
    """A version that was permanently deleted.

    Attributes:
        awaited: the moves that this deletion completes (`rucket.service.geo.receiving.move_guard`).
    """

    bucket_name: str
    key: str
    version: VersionName
    tombstone: Tombstone
    awaited: tuple[Move, ...] = ()


class SentUser(Record, frozen=True, tag=3):
    """The state of a user as of `changed_hlc`. A `user` of None means that the user was deleted.

    Attributes:
        removed: the deletion times of earlier users with this name, by canonical ID.
        facts: the user and those deletions as `Entity` records. Regions below cluster version 4
            neither send nor read this field.
    """

    name: str
    user: User | None
    changed_hlc: Hlc
    removed: dict[str, Hlc] = msgspec.field(default_factory=dict)
    facts: tuple[Entity, ...] = ()


class SentAccessKey(Record, frozen=True, tag=4):
    """An access key. A deleted key has an empty secret.

    Attributes:
        canonical_id: identifies the user, whose name may differ between regions.
        user_created_hlc: the user's creation time, as in `AccessKey`.
    """

    access_key_id: str
    user_name: str
    secret: str
    created_hlc: Hlc
    changed_hlc: Hlc
    canonical_id: str = ""
    user_created_hlc: Hlc = 0


class SentBucket(Record, frozen=True, tag=5):
    """Indicates that a bucket in the batch has changed state."""

    bucket: int


class SentEntity(Record, frozen=True, tag=6):
    """A replicated entity.

    It is sent only to regions whose cluster version supports that kind of entity.
    """

    entity: Entity


SentChange = SentVersion | SentRemoval | SentUser | SentAccessKey | SentBucket | SentEntity

BARRIER: Final = SentAccessKey("", "", "", 0, 0)
"""A change that has no effect in any release (`rucket.service.geo.recovery.catch_up`)."""


class Batch(Record, frozen=True):
    """A list of changes, plus each affected bucket's current state in the sending region.

    Attributes:
        told: a position in the sender's log. All changes up to that position have already been sent
            and accepted. The receiver records this position.
        told_after: an earlier position that the receiver has confirmed. A receiver that no longer
            has that position has lost data, and refuses the batch.
        order: set if the batch overtakes object data
            (`rucket.service.geo.permissions.early_changes`).
        pending: the grants that have not taken effect in the sending region, if there are any.
        requests: the requests that wrote the grants in this batch
            (`rucket.state.grants.request_recording`).
        is_early: whether the batch overtakes object data without an `order`.
        removals_in: asks for the receiver's last removal in this bucket, or in all buckets if the
            name is empty. Such a batch has no changes.
        is_unordered: set if the batch may overtake the deletions of objects. The receiver then does
            not take the deletion of a bucket from it, because the bucket would reappear.
        confirmed_hlc, outdated_hlc: see `RegionHandshake`. Set together with `told`, or in a batch
            without changes.
        dependency_query: set only together with `removals_in`.
        withheld_from: the regions that must refuse the batch
            (`rucket.service.geo.progress.new_items`).
        outage: a query about a third region. Such a batch has no changes.
        is_in_order: set if all writes before the batch's deletions have arrived. Otherwise, the
            receiver keeps the deleted data (`rucket.state.rules.overtaking_deletions`).
        absence: an operator's declaration about other regions. Such a batch has no changes.
        ends_absence_ms: asks the receiver to end this declaration that the sender is away, before
            it commits the batch's `BARRIER`.
    """

    region: str
    buckets: tuple[BucketState, ...]
    changes: tuple[SentChange, ...]
    told: StreamPosition | None = None
    told_after: StreamPosition | None = None
    order: GrantOrder | None = None
    pending: PendingChanges | None = None
    requests: tuple[Entity, ...] = ()
    is_early: bool = False
    removals_in: str | None = None
    is_unordered: bool = False
    confirmed_hlc: Hlc = 0
    outdated_hlc: Hlc = 0
    dependency_query: DependencyQuery | None = None
    is_in_order: bool = False
    absence: AbsenceNotice | None = None
    ends_absence_ms: int = 0
    withheld_from: tuple[str, ...] = ()
    outage: OutageQuery | None = None


@enum.unique
class Result(enum.IntEnum):
    """The outcome of a change."""

    TAKEN = 0
    WANTED = 1
    """The receiver needs the object's data."""

    AHEAD = 2
    """The change has a timestamp that is in the future according to the receiver's clock."""

    NOT_NOW = 3
    """The receiver's bucket is not ready for the change."""

    CLASHES = 4
    """Two owners created a bucket with this name, and the receiver's bucket is older. When the
    sender learns of the clash, it renames its bucket and sends the contents again.
    """

    GONE = 5
    """The change is obsolete, because the receiver has deleted or replaced the version.

    The receiver also reports this for a version that it may have deleted before its purge horizon.
    The sender keeps that version, and the comparison reports it as undecided.
    """

    NEEDS_REPLACEMENT = 6
    """The change would remove a moved object, whose new name has not arrived.

    Only a change with `awaited` moves gets this result, so earlier releases never receive it.
    """


class BatchResponse(Record, frozen=True):
    """The outcome of each change in a batch.

    Attributes:
        ahead_ms: how far the newest timestamp is ahead of the receiver's clock.
        barrier_hlc: the log timestamp of a `BARRIER` that was sent alone. This is 0 for other
            batches, and if the receiver's release does not report it.
        pending_grants: the receiver's pending grants after a batch from the restriction lane. This
            is None for other batches, and if the receiver's release does not report it.
        dependency, unsent: the response to `Batch.removals_in`.
        withheld: the response to `Batch.outage`.
        responding: the regions of `Batch.absence` that respond to the receiver. This is None for
            other batches, and in release 0.7.0.
    """

    results: tuple[Result, ...]
    ahead_ms: int = 0
    barrier_hlc: Hlc = 0
    pending_grants: PendingSummary | None = None
    dependency: Dependency | None = None
    unsent: UnsentWrites | None = None
    responding: tuple[str, ...] | None = None
    withheld: tuple[str, ...] = ()


class UploadRequest(Record, frozen=True):
    """Starts or resumes the transfer of a version in pieces.

    Attributes:
        sender: the sending region. Regions can split and encrypt the same version differently, so
            only the region that started a transfer may resume it. Earlier releases leave this field
            empty.
        piece_size_bytes: the piece size that the sender proposes. Earlier releases leave this 0.
        layout: a hash of the encryption and the extents of the sender's replica. Both can change
            when the sender loses the version and receives it again. Earlier releases omit the hash.
        is_compressed: see `SentVersion`.
    """

    name: str
    metadata: ObjectMetadata
    sender: str = ""
    piece_size_bytes: int = 0
    layout: str = ""
    is_compressed: bool = False


class UploadState(Record, frozen=True):
    """A transfer's ID and the piece numbers that have been received so far.

    Attributes:
        piece_size_bytes: the piece size with which the transfer began. This is 0 for the fixed size
            of earlier releases.
    """

    upload_id: bytes
    numbers: tuple[int, ...] = ()
    piece_size_bytes: int = 0


_encoder = msgspec.msgpack.Encoder()


def compress(data: Buffer) -> bytes:
    """Compresses a message or a piece."""
    return zlib.compress(data, 1)


def _compress_if_smaller(data: Buffer) -> bytes | None:
    sample = memoryview(data)[:SAMPLE_SIZE_BYTES]
    return compress(data) if len(compress(sample)) < COMPRESSION_RATIO_MAX * len(sample) else None


def encode_message(message: msgspec.Struct, compressor: Compressor = _compress_if_smaller) -> bytes:
    """Encodes a message for transmission."""
    return b"".join(_pack(_encoder.encode(message), compressor))


def decode_message[T](data: Buffer, kind: type[T]) -> T:
    """Decodes the output of `encode_message`.

    Raises:
        MalformedMessageError: the message is invalid or too large.
    """
    plain = _unpack(data, MESSAGE_SIZE_BYTES_MAX)
    try:
        return msgpack_decoder(kind).decode(plain)
    except UNDECODABLE as error:
        raise MalformedMessageError(str(error)) from error


def encode_piece(data: Buffer, compressor: Compressor = _compress_if_smaller) -> bytes:
    """Encodes a piece of an object for transmission."""
    return b"".join((*_pack(data, compressor), _CRC.pack(crc32c(data))))


def decode_piece(encoded: Buffer) -> bytes:
    """Decodes the output of `encode_piece`.

    Raises:
        MalformedMessageError: the piece was corrupted in transit.
    """
    view = memoryview(encoded)
    data = bytes(_unpack(view[: -_CRC.size], PIECE_SIZE_BYTES_MAX))
    if _CRC.unpack(view[-_CRC.size :])[0] != crc32c(data):
        raise MalformedMessageError("CRC32C mismatch in a transferred piece of an object")
    return data


def _pack(data: Buffer, compressor: Compressor) -> tuple[bytes, Buffer]:
    compressed = compressor(data)
    return (_PLAIN, data) if compressed is None else (_COMPRESSED, compressed)


def _unpack(data: Buffer, size_bytes_max: int) -> Buffer:
    view = memoryview(data)
    kind, rest = bytes(view[:1]), view[1:]
    if kind == _COMPRESSED:
        unpacker = zlib.decompressobj()
        try:
            plain = unpacker.decompress(rest, size_bytes_max)
        except zlib.error as error:
            raise MalformedMessageError(str(error)) from error
        if not unpacker.eof:
            raise MalformedMessageError(
                f"the compressed message is truncated or expands to more than {size_bytes_max} "
                "bytes"
            )
        return plain
    if kind != _PLAIN or len(rest) > size_bytes_max:
        raise MalformedMessageError("the message has an unknown compression flag or is too large")
    return rest
