"""The index schema, which defines row keys and value encodings.

| table             | key                                      | value (attachment)           |
|-------------------|------------------------------------------|------------------------------|
| META              | a name                                   | see `APPLIED`, …             |
| BUCKETS           | name                                     | BucketInfo                   |
| BUCKETS_BY_OWNER  | ordered(owner id), name                  | empty                        |
| BUCKET_STATISTICS | bucket id                                | BucketStatistics             |
| OBJECTS           | bucket id, key                           | ObjectMetadata (Content)     |
| OBJECT_VERSIONS   | bucket id, ordered(key), ~hlc, version id | ObjectMetadata (Content)    |
| NULL_VERSIONS     | bucket id, key                           | ~hlc, version id             |
| UPLOADS           | bucket id, ordered(key), upload id       | MultipartUpload              |
| PARTS             | upload id, part number                   | Part (Content)               |
| COMPLETED_UPLOADS | upload id                                | CompletedUpload              |
| BLOB_REFERENCES   | blob id                                  | reference count (u32)        |
| GARBAGE           | blob id                                  | unreferenced since (hlc, u64)|
| USERS             | name                                     | User                         |
| USER_ATTRIBUTES   | ordered(attribute), attribute value      | user name                    |
| ACCESS_KEYS       | access key id                            | AccessKey                    |
| OUTCOMES          | sequence number (u64)                    | see below                    |
|                   | FF, sequence number (u64)                | 02: command had no effect    |
| LEFTOVERS         | table (u8), key prefix of the rows       | empty: rows await deletion   |
|                   | 04, bucket id                            | empty: parts await counting  |
|                   | 05, hlc (u64), an id, number (u32)       | Content that awaits release  |
| REGION_NODES      | name                                     | ClusterNode                   |
| STREAMS           | ordered(name)                            | StreamPosition               |
|                   | ordered(name), a key                     | the value of the note        |
| TOMBSTONES        | see versions/tombstones.py               | Tombstone                    |
| CONFLICTS         | same as TOMBSTONES                       | Conflict                     |
| REGISTERS         | see regions/registers.py                 | Register                     |
| ENTITIES          | see regions/entities.py                  | Entity                       |
| SET_ASIDE_EVENTS  | see `rucket.state.set_aside`             | see that module              |
| IAM_LINKS         | see `rucket.state.iam.links`             | see `rucket.state.iam.links` |
| VERSION_ALIASES   | see versions/version_aliases.py          | empty                        |

Numbers in keys are big-endian, so they sort in byte order. Bucket IDs are u64 and part numbers are
u16. ~hlc is 2^64-1 minus the timestamp, so the newest version sorts first.

OBJECTS holds the current version of each key. OBJECT_VERSIONS holds noncurrent versions and delete
markers. A key whose newest version is a delete marker has no row in OBJECTS. NULL_VERSIONS locates
a key's null version if that version is in OBJECT_VERSIONS.

A value is a `format_version` byte followed by MessagePack. An OUTCOMES value has the
`format_version` byte (2), the 16-byte commit ID, and then the outcome as MessagePack
(`rucket.state.outcomes`).
"""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import TYPE_CHECKING, override

import msgspec

from rucket.model.algorithms.cache_scale import CACHE_SCALE
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.model.records import (
    UNDECODABLE,
    AccessKey,
    AgreedPlacement,
    BucketInfo,
    BucketStatistics,
    ClusterNode,
    CompletedUpload,
    Conflict,
    Content,
    MultipartUpload,
    ObjectMetadata,
    ObjectSummary,
    Part,
    Register,
    StreamPosition,
    Tombstone,
    User,
    VersionName,
)
from rucket.ports.index import PreloadingSnapshot, Table, preload
from rucket.state.large_rows import SMALL_SIZE_BYTES_MAX, LargeRowDecoder

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from rucket.ports.index import IndexReader, Snapshot, Transaction

ROW_FORMAT_VERSION = 1

CLUSTER_NODES_MAX = 1000
"""The maximum number of nodes in a cluster, including nodes that have been removed."""

TRANSFERS_ID = 0
"""The ID of the pseudo-bucket in which chunked transfers from other regions are assembled."""

_CACHED_BUCKETS_MAX = 64
_CACHED_OBJECTS_MAX = 4096
_U16 = struct.Struct(">H")
_U32 = struct.Struct(">I")
_U64 = struct.Struct(">Q")
_U64_MAX = 2**64 - 1
_APPLIED_VALUE = struct.Struct(">QQ")

APPLIED = b"applied"
ACCOUNT_USAGE_PREFIX = b"account-usage/"
ACCOUNT_USAGE = struct.Struct(">qq")
NEXT_BUCKET_ID = b"next_bucket_id"
REBALANCE_PAUSED = b"moving_paused"
PLACEMENT = b"placement"
JOINED_REGION_NAME = b"joined_as"

_encoder = msgspec.msgpack.Encoder()


class Codec[T]:
    """Encodes and decodes the values of a table.

    Args:
        legacy_decoders: One decoder for each earlier `format_version`, oldest first. Each decoder
            converts MessagePack to the current record type. New values are written in the next
            higher format version.
    """

    def __init__(self, record_type: type[T], *legacy_decoders: Callable[[bytes], T]) -> None:
        self._description = f"a row of {record_type.__name__}"
        self._legacy_decoders = dict(enumerate(legacy_decoders, ROW_FORMAT_VERSION))
        self._format_version = ROW_FORMAT_VERSION + len(legacy_decoders)
        self._prefix = bytes([self._format_version])
        self._decoder: msgspec.msgpack.Decoder[T] = msgpack_decoder(record_type)

    def encode(self, record: T) -> bytes:
        """Encodes a record as a `format_version` byte followed by MessagePack."""
        return self._prefix + _encoder.encode(record)

    def decode(self, value: bytes) -> T:
        """Decodes a value written by this or an earlier version of Rucket.

        Raises:
            UnknownFormatError: The value was written by a newer version of Rucket.
            CorruptionError: The value is corrupt.
        """
        try:
            if value[:1] == self._prefix:
                # Copying a few hundred bytes is cheaper than creating a memoryview.
                return self._decoder.decode(value[1:])
            return self._decode_legacy(value)
        except UNDECODABLE as error:
            raise CorruptionError(self._description, str(error)) from error

    def _decode_legacy(self, value: bytes) -> T:
        if not value:
            raise CorruptionError(self._description, "the row is empty")
        decode = self._legacy_decoders.get(value[0])
        if decode is None:
            raise unknown_format(
                self._description, value[0], [*self._legacy_decoders, self._format_version]
            )
        return decode(value[1:])

    def decode_all(self, values: Sequence[bytes]) -> list[T]:
        """Like `decode`, but optimized for a whole page of rows."""
        decode = self._decoder.decode
        try:
            if {value[:1] for value in values} == {self._prefix}:
                return [decode(value[1:]) for value in values]
        except UNDECODABLE:
            pass
        # The slow path raises the appropriate error.
        return [self.decode(value) for value in values]


class ExtensibleCodec[T](Codec[T]):
    """A `Codec` for records that have gained fields in later releases.

    New fields are omitted while they have their default values, so that older nodes produce
    identical rows.

    Args:
        record_type: The msgspec struct type of the values.
        base_field_count: The number of fields that all nodes support.
    """

    def __init__(self, record_type: type[T], base_field_count: int) -> None:
        super().__init__(record_type)
        fields = msgspec.structs.fields(record_type)  # type: ignore[arg-type]
        self._defaults = [field.default for field in fields]
        self._base_field_count = base_field_count

    @override
    def encode(self, record: T) -> bytes:
        values = [getattr(record, name) for name in record.__struct_fields__]  # type: ignore[attr-defined]
        while (
            len(values) > self._base_field_count and values[-1] == self._defaults[len(values) - 1]
        ):
            values.pop()
        return self._prefix + _encoder.encode(values)


class _StatisticsCodec(Codec[BucketStatistics]):
    """A codec for bucket counters that omits the last fields without a quota or an import.

    The rows are then identical to those written by older nodes.

    Every write encodes these counters, and `ExtensibleCodec` would be several times slower.
    """

    @override
    def encode(self, record: BucketStatistics) -> bytes:
        if record.quota_account_id:
            return self._prefix + _encoder.encode(record)
        end = -1 if record.is_importing else -3 if record.quota is None else -2
        return self._prefix + _encoder.encode(msgspec.structs.astuple(record)[:end])


class _ObjectCodec(Codec[ObjectMetadata]):
    """A codec for versions that omits the fields of cluster version 7 while they are unused.

    Like `_StatisticsCodec`, it is faster than `ExtensibleCodec`.
    """

    @override
    def encode(self, record: ObjectMetadata) -> bytes:
        return self._prefix + _encoder.encode(_stored_fields(record))


class _ContentCodec(Codec[Content]):
    """A codec for contents that omits `Extent.compression` from uncompressed extents."""

    @override
    def encode(self, record: Content) -> bytes:
        extents: list[object] = []
        # Every write passes here, and a comprehension would cost a function call.
        for each in record.extents:
            is_plain = each.compression is None
            extents += [(each.blob_id, each.size_bytes, each.offset) if is_plain else each]
        return self._prefix + _encoder.encode((record.inline, extents))


class EmbeddingCodec[T](Codec[T]):
    """A codec for records that contain a version or a content, which it encodes as their rows."""

    @override
    def encode(self, record: T) -> bytes:
        assert isinstance(record, msgspec.Struct), "only a record has fields"
        values = [_embedded(each) for each in msgspec.structs.astuple(record)]
        return self._prefix + _encoder.encode(values)


def _embedded(value: object) -> object:
    if isinstance(value, Content):
        return msgspec.Raw(CONTENT.encode(value)[1:])
    return _stored_fields(value) if isinstance(value, ObjectMetadata) else value


_OBJECT_BASE_FIELD_COUNT = ObjectMetadata.__struct_fields__.index("arrived_hlc")


def _stored_fields(metadata: ObjectMetadata) -> tuple[object, ...]:
    values = msgspec.structs.astuple(metadata)
    is_extended = metadata.arrived_hlc or metadata.move is not None
    return values if is_extended else values[:_OBJECT_BASE_FIELD_COUNT]


BUCKET = Codec(BucketInfo)
STATISTICS = _StatisticsCodec(BucketStatistics)
OBJECT = _ObjectCodec(ObjectMetadata)
OBJECT_SUMMARY = Codec(ObjectSummary)
"""Decodes an object summary from a row written by `OBJECT`."""

CONTENT = _ContentCodec(Content)
UPLOAD = EmbeddingCodec(MultipartUpload)
PART = ExtensibleCodec(Part, 6)
COMPLETED_UPLOAD = Codec(CompletedUpload)
USER = Codec(User)
ACCESS_KEY = ExtensibleCodec(AccessKey, 5)
REGION_NODE = ExtensibleCodec(ClusterNode, 6)
AGREED_PLACEMENT = Codec(AgreedPlacement)
STREAM_POSITION = Codec(StreamPosition)
TOMBSTONE = ExtensibleCodec(Tombstone, 5)
CONFLICT = EmbeddingCodec(Conflict)
REGISTER = Codec(Register)


def ordered(text: str) -> bytes:
    """Encodes a string as an order-preserving key component.

    The encoding is UTF-8 with 00 escaped as 00 FF, terminated by 00 00. Keys therefore sort by this
    string first, regardless of the bytes that follow. Source: the FoundationDB tuple layer.
    """
    return text.encode().replace(b"\0", b"\0\xff") + b"\0\0"


def decode_ordered(key: bytes, start: int) -> tuple[str, int]:
    """Decodes the `ordered` string at `start`. Returns the string and the following offset."""
    end = key.index(b"\0\0", start)
    return key[start:end].replace(b"\0\xff", b"\0").decode(), end + 2


def prefix_end(prefix: bytes) -> bytes | None:
    """Returns the smallest key after all keys that start with `prefix`, if one exists."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes([stripped[-1] + 1]) if stripped else None


def bucket_prefix(bucket_id: int) -> bytes:
    """The key prefix of a bucket's rows in OBJECTS and UPLOADS."""
    return _U64.pack(bucket_id)


def object_row_key(bucket_id: int, key: str) -> bytes:
    """The key of an OBJECTS row."""
    return _U64.pack(bucket_id) + key.encode()


def key_of_object_row(row_key: bytes) -> str:
    """Extracts the object key from the key of an OBJECTS row."""
    return row_key[_U64.size :].decode()


def versions_prefix(bucket_id: int, key: str) -> bytes:
    """The key prefix of an object's rows in OBJECT_VERSIONS."""
    return _U64.pack(bucket_id) + ordered(key)


def version_row_key(bucket_id: int, key: str, version: VersionName) -> bytes:
    """The key of an OBJECT_VERSIONS row."""
    newest_first = _U64.pack(_U64_MAX - version.hlc)
    return versions_prefix(bucket_id, key) + newest_first + version.version_id


def name_of_version_row(row_key: bytes) -> tuple[str, VersionName]:
    """Extracts the object key and the version from the key of an OBJECT_VERSIONS row."""
    key, end = decode_ordered(row_key, _U64.size)
    (inverse_hlc,) = _U64.unpack_from(row_key, end)
    return key, VersionName(_U64_MAX - inverse_hlc, row_key[end + _U64.size :])


def find_null_version(snapshot: Snapshot, bucket_id: int, key: str) -> VersionName | None:
    """Returns the name of an object's null version, if that version is in OBJECT_VERSIONS."""
    value = snapshot.get(Table.NULL_VERSIONS, object_row_key(bucket_id, key))
    return None if value is None else name_of_null_version(value)


def name_of_null_version(value: bytes) -> VersionName:
    """Decodes the version name in a NULL_VERSIONS row."""
    (inverse_hlc,) = _U64.unpack_from(value)
    return VersionName(_U64_MAX - inverse_hlc, value[_U64.size :])


def put_null_version(
    transaction: Transaction, bucket_id: int, key: str, version: VersionName
) -> None:
    """Records which row of OBJECT_VERSIONS is an object's null version."""
    value = _U64.pack(_U64_MAX - version.hlc) + version.version_id
    transaction.put(Table.NULL_VERSIONS, object_row_key(bucket_id, key), value)


def upload_row_key(bucket_id: int, key: str, upload_id: bytes) -> bytes:
    """The key of an UPLOADS row."""
    return _U64.pack(bucket_id) + ordered(key) + upload_id


def key_of_upload_row(row_key: bytes) -> tuple[str, bytes]:
    """Extracts the object key and the upload ID from the key of an UPLOADS row."""
    key, end = decode_ordered(row_key, _U64.size)
    return key, row_key[end:]


def part_row_key(upload_id: bytes, part_number: int) -> bytes:
    """The key of a PARTS row."""
    return upload_id + _U16.pack(part_number)


def parts_range(upload_id: bytes) -> tuple[bytes, bytes]:
    """Returns the half-open key range of an upload's rows in PARTS."""
    return part_row_key(upload_id, 0), part_row_key(upload_id, 2**16 - 1) + b"\0"


def part_number_of_row(row_key: bytes) -> int:
    """Extracts the part number from the key of a PARTS row."""
    number: int = _U16.unpack(row_key[-_U16.size :])[0]
    return number


def deferred_rows_key(table: Table, prefix: bytes) -> bytes:
    """The key of the LEFTOVERS row that schedules the rows under `prefix` for deletion."""
    return bytes([table]) + prefix


def deferred_content_key(hlc: int, row_id: bytes, number: int) -> bytes:
    """The key of a LEFTOVERS row that holds a portion of a deleted object's or part's content.

    `row_id` identifies the deleted row, and `hlc` is the timestamp of the deleting command.
    """
    return bytes([Table.OBJECTS]) + _U64.pack(hlc) + row_id + _U32.pack(number)


def split_deferred_key(row_key: bytes) -> tuple[Table, bytes]:
    """Splits the key of a LEFTOVERS row into the table and the remainder."""
    return Table(row_key[0]), row_key[1:]


def owner_prefix(owner_id: str) -> bytes:
    """The key prefix of an owner's rows in BUCKETS_BY_OWNER."""
    return ordered(owner_id)


def qualified_user_name(account_id: str, name: str) -> str:
    """Returns the qualified name of an IAM user.

    The name cannot collide with a root user's name, and is case-insensitive.
    """
    return f"{account_id}/{name.lower()}"


def user_attribute_key(attribute: str, value: str) -> bytes:
    """The key of a USER_ATTRIBUTES row.

    The attribute is ``canonical_id``, ``email`` or ``account_id``. For ``access_key`` rows, see
    `access_key_attribute`.
    """
    return ordered(attribute) + value.encode()


def access_key_attribute(user_name: str, access_key_id: str = "") -> bytes:
    """The key of the USER_ATTRIBUTES row that links a user to an access key.

    Without an access key ID, the result is the prefix of all such rows of the user.
    """
    return ordered("access_key") + ordered(user_name) + access_key_id.encode()


# Every request reads its bucket's row, which is almost always the same as in the previous request.
# Frequently read object rows arrive as identical bytes too (`rucket.store.index.caching_reader`).
_bucket = lru_cache(maxsize=_CACHED_BUCKETS_MAX)(BUCKET.decode)
_object = CACHE_SCALE.cache(OBJECT.decode, _CACHED_OBJECTS_MAX)
_large_object = LargeRowDecoder(OBJECT.decode).decode
_large_content = LargeRowDecoder(CONTENT.decode, lambda content: content.inline is None).decode


def decode_version(value: bytes, attachment: bytes) -> tuple[ObjectMetadata, Content]:
    """Decodes the row of a version. The result may be shared, and must not be modified."""
    if len(value) > SMALL_SIZE_BYTES_MAX:
        return _large_object(value), _large_content(attachment)
    is_large = len(attachment) > SMALL_SIZE_BYTES_MAX
    return _object.call(value), _large_content(attachment) if is_large else CONTENT.decode(
        attachment
    )


def find_bucket(snapshot: Snapshot, name: str) -> BucketInfo | None:
    """Looks up a bucket by name."""
    value = snapshot.get(Table.BUCKETS, name.encode())
    return None if value is None else _bucket(value)


def find_statistics(snapshot: Snapshot, bucket_id: int) -> BucketStatistics | None:
    """Returns the counters of a bucket, or None if the bucket does not exist."""
    value = snapshot.get(Table.BUCKET_STATISTICS, _U64.pack(bucket_id))
    return None if value is None else STATISTICS.decode(value)


def put_statistics(transaction: Transaction, bucket_id: int, statistics: BucketStatistics) -> None:
    """Writes the counters of a bucket, and updates the usage of an account that has a quota."""
    if statistics.quota_account_id:
        _remove_from_account(transaction, bucket_id)
        _add_to_account(transaction, statistics, 1)
    key = _U64.pack(bucket_id)
    transaction.put(Table.BUCKET_STATISTICS, key, STATISTICS.encode(statistics))


def delete_statistics(transaction: Transaction, bucket_id: int) -> None:
    """Removes the counters of a bucket."""
    _remove_from_account(transaction, bucket_id)
    transaction.delete(Table.BUCKET_STATISTICS, _U64.pack(bucket_id))


def counted_usage(statistics: BucketStatistics) -> tuple[int, int]:
    """Returns the bytes and the objects of a bucket that count toward quotas."""
    upload_bytes = 0 if statistics.quota is None else statistics.quota.upload_bytes
    return (
        statistics.size_bytes + statistics.noncurrent_size_bytes + upload_bytes,
        statistics.object_count + statistics.noncurrent_count + statistics.upload_count,
    )


def find_account_usage(snapshot: Snapshot, owner_id: str) -> tuple[int, int] | None:
    """Returns the bytes and the objects of an account, or None if the account has no quota."""
    value = snapshot.get(Table.META, ACCOUNT_USAGE_PREFIX + owner_id.encode())
    return None if value is None else ACCOUNT_USAGE.unpack(value)


def put_account_usage(
    transaction: Transaction, owner_id: str, size_bytes: int, object_count: int
) -> None:
    """Writes the usage of an account that has a quota."""
    value = ACCOUNT_USAGE.pack(size_bytes, object_count)
    transaction.put(Table.META, ACCOUNT_USAGE_PREFIX + owner_id.encode(), value)


def _remove_from_account(transaction: Transaction, bucket_id: int) -> None:
    stored = find_statistics(transaction, bucket_id)
    if stored is not None and stored.quota_account_id:
        _add_to_account(transaction, stored, -1)


def _add_to_account(transaction: Transaction, statistics: BucketStatistics, sign: int) -> None:
    owner_id, (size_bytes, object_count) = statistics.quota_account_id, counted_usage(statistics)
    if (old := find_account_usage(transaction, owner_id)) is not None:
        put_account_usage(
            transaction, owner_id, old[0] + sign * size_bytes, old[1] + sign * object_count
        )


def find_object(snapshot: Snapshot, bucket_id: int, key: str) -> ObjectMetadata | None:
    """Looks up the current version of an object, without its content."""
    value = snapshot.get(Table.OBJECTS, object_row_key(bucket_id, key))
    if value is None:
        return None
    return _large_object(value) if len(value) > SMALL_SIZE_BYTES_MAX else _object.call(value)


def find_object_with_content(
    snapshot: Snapshot, bucket_id: int, key: str
) -> tuple[ObjectMetadata, Content] | None:
    """Looks up the current version of an object and its content."""
    row = snapshot.get_with_attachment(Table.OBJECTS, object_row_key(bucket_id, key))
    return None if row is None else decode_version(*row)


def find_upload(
    snapshot: Snapshot, bucket_id: int, key: str, upload_id: bytes
) -> MultipartUpload | None:
    """Looks up an incomplete multipart upload."""
    value = snapshot.get(Table.UPLOADS, upload_row_key(bucket_id, key, upload_id))
    return None if value is None else UPLOAD.decode(value)


def find_completed_upload(snapshot: Snapshot, upload_id: bytes) -> CompletedUpload | None:
    """Looks up a recently completed multipart upload."""
    value = snapshot.get(Table.COMPLETED_UPLOADS, upload_id)
    return None if value is None else COMPLETED_UPLOAD.decode(value)


def find_user(snapshot: Snapshot, name: str) -> User | None:
    """Looks up a user by name."""
    value = snapshot.get(Table.USERS, name.encode())
    return None if value is None else USER.decode(value)


def find_user_name(snapshot: Snapshot, attribute: str, value: str) -> str | None:
    """Returns the name of the user with this ``canonical_id``, ``email`` or ``account_id``."""
    name = snapshot.get(Table.USER_ATTRIBUTES, user_attribute_key(attribute, value))
    return None if name is None else name.decode()


def find_access_key(snapshot: Snapshot, access_key_id: str) -> AccessKey | None:
    """Looks up an access key by ID."""
    value = snapshot.get(Table.ACCESS_KEYS, access_key_id.encode())
    return None if value is None else ACCESS_KEY.decode(value)


def cluster_nodes(snapshot: Snapshot) -> list[ClusterNode]:
    """Returns all registered nodes of the cluster in order, including removed nodes."""
    rows = snapshot.scan(Table.REGION_NODES, b"", None, CLUSTER_NODES_MAX)
    return [REGION_NODE.decode(value) for _, value in rows]


def agreed_placement(snapshot: Snapshot) -> AgreedPlacement:
    """Returns the placement that the nodes have agreed on, and each node's declared placement."""
    value = snapshot.get(Table.META, PLACEMENT)
    return AgreedPlacement() if value is None else AGREED_PLACEMENT.decode(value)


def filter_referenced[B: bytes](snapshot: Snapshot, blob_ids: Sequence[B]) -> list[B]:
    """Returns the blobs that have at least one reference."""
    preload(snapshot, [Table.BLOB_REFERENCES], blob_ids)
    return [each for each in blob_ids if reference_count(snapshot, each)]


def referenced_among[B: bytes](index: IndexReader, blob_ids: Iterable[B]) -> list[B]:
    """Like `filter_referenced`, in a new snapshot. This call blocks."""
    listed = list(blob_ids)
    values = index.get_all(Table.BLOB_REFERENCES, listed)
    return [each for each, value in zip(listed, values, strict=True) if any(value or b"")]


def reference_count(snapshot: Snapshot, blob_id: bytes) -> int:
    """Returns the number of references to a blob."""
    value = snapshot.get(Table.BLOB_REFERENCES, blob_id)
    return 0 if value is None else int(_U32.unpack(value)[0])


def put_reference_count(transaction: Transaction, blob_id: bytes, count: int) -> None:
    """Stores the number of references to a blob."""
    transaction.put(Table.BLOB_REFERENCES, blob_id, _U32.pack(count))


def put_garbage(transaction: Transaction, blob_id: bytes, hlc: int) -> None:
    """Adds an unreferenced blob to the garbage list."""
    transaction.put(Table.GARBAGE, blob_id, _U64.pack(hlc))


def garbage_since_hlc(value: bytes) -> int:
    """Decodes a GARBAGE row into the timestamp at which the blob became garbage."""
    since_hlc: int = _U64.unpack(value)[0]
    return since_hlc


def applied_position(snapshot: Snapshot) -> tuple[int, int]:
    """Returns the sequence number and timestamp of the last applied entry, or zeros if none.

    Raises:
        CorruptionError: The position row is missing although outcomes exist. Continuing would apply
            every entry again.
    """
    value = snapshot.get(Table.META, APPLIED)
    if value is None:
        if snapshot.scan(Table.OUTCOMES, b"", None, 1):
            raise CorruptionError(
                "the index",
                "the row that tracks the log position is missing, although log records have been "
                "applied",
            )
        return 0, 0
    sequence_number, hlc = _APPLIED_VALUE.unpack(value)
    return sequence_number, hlc


def applied_number(snapshot: Snapshot) -> int:
    """Returns the sequence number of `applied_position`, and raises the same error.

    A remote index skips the row, which every commit rewrites and a long snapshot makes expensive.
    """
    known = snapshot.log_position() if isinstance(snapshot, PreloadingSnapshot) else None
    return applied_position(snapshot)[0] if known is None else known


def put_applied_position(transaction: Transaction, sequence_number: int, hlc: int) -> None:
    """Stores the sequence number and timestamp of the last applied entry."""
    transaction.put(Table.META, APPLIED, _APPLIED_VALUE.pack(sequence_number, hlc))


def next_bucket_id(snapshot: Snapshot) -> int:
    """Returns the next unused bucket ID. IDs start at 1.

    Raises:
        CorruptionError: The counter row is missing although buckets exist. Continuing would reuse
            an ID.
    """
    value = snapshot.get(Table.META, NEXT_BUCKET_ID)
    if value is not None:
        return int(_U64.unpack(value)[0])
    if snapshot.scan(Table.BUCKETS, b"", None, 1):
        raise CorruptionError(
            "the index", "the bucket ID counter is missing, although buckets exist"
        )
    return 1


def allocate_bucket_id(transaction: Transaction) -> int:
    """Allocates the next bucket ID."""
    bucket_id = next_bucket_id(transaction)
    transaction.put(Table.META, NEXT_BUCKET_ID, _U64.pack(bucket_id + 1))
    return bucket_id
