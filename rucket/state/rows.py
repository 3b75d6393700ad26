"""The rows of the index: how their keys are built and their values encoded.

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
| BLOB_REFERENCES   | blob id                                  | how many rows name it (u32)  |
| GARBAGE           | blob id                                  | since when (hlc, u64)        |
| USERS             | name                                     | User                         |
| USER_ATTRIBUTES   | ordered(attribute), the attribute's text | user name                    |
| ACCESS_KEYS       | access key id                            | AccessKey                    |
| OUTCOMES          | sequence number (u64)                    | see below                    |
|                   | FF, sequence number (u64)                | 02: it changed nothing       |
| LEFTOVERS         | table (u8), how keys of its rows begin   | empty: they are to go        |
|                   | 05, hlc (u64), an id, number (u32)       | Content: it is to be released |
| REGION_NODES      | name                                     | ClusterNode                   |
| STREAMS           | ordered(name)                            | StreamPosition               |
|                   | ordered(name), a key                     | what the stream noted of it  |
| TOMBSTONES        | see `rucket.state.tombstones`            | Tombstone                    |
| CONFLICTS         | the same                                 | Conflict                     |
| REGISTERS         | see `rucket.state.registers`             | Register                     |
| ENTITIES          | see `rucket.state.entities`              | Entity                       |

Numbers in keys are big-endian, so that byte order is their order; bucket ids are u64, part numbers
u16. ~hlc is 2^64-1 less the stamp: the newest version comes first. OBJECTS has the current version
of each key, OBJECT_VERSIONS all others and the delete markers; a key whose newest version is a
marker has no row in OBJECTS. NULL_VERSIONS says where in OBJECT_VERSIONS the null version of a key
is, if it is there. A value is one byte of format_version, then MessagePack. OUTCOMES: one byte of
format_version (2), the commit id (16 bytes), then the outcome as MessagePack
(`rucket.state.outcomes`).
"""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import TYPE_CHECKING, Generic, TypeVar

import msgspec
from typing_extensions import override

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
from rucket.ports.index import Table

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.ports.index import Snapshot, Transaction

ROW_FORMAT_VERSION = 1

CLUSTER_NODES_MAX = 1000
"""Including nodes that are gone."""

TRANSFERS_ID = 0
"""The bucket id of no bucket, under which versions that come from other regions in pieces are
gathered as uploads.
"""

_REMEMBERED_BUCKETS_MAX = 64
_REMEMBERED_OBJECTS_MAX = 4096
_U16 = struct.Struct(">H")
_U32 = struct.Struct(">I")
_U64 = struct.Struct(">Q")
_U64_MAX = 2**64 - 1
_APPLIED_VALUE = struct.Struct(">QQ")

APPLIED = b"applied"
NEXT_BUCKET_ID = b"next_bucket_id"
MOVING_PAUSED = b"moving_paused"
PLACEMENT = b"placement"
JOINED_AS = b"joined_as"

_encoder = msgspec.msgpack.Encoder()
T = TypeVar("T")


class Codec(Generic[T]):
    """Encodes and decodes the values of one table.

    Args:
        earlier: for each earlier format_version that is still read, from the first on, a function
            from its MessagePack to a record of today. The next version is written.
    """

    def __init__(self, record_type: type[T], *earlier: Callable[[bytes], T]) -> None:
        self._what = f"a row of {record_type.__name__}"
        self._earlier = dict(enumerate(earlier, ROW_FORMAT_VERSION))
        self._format_version = ROW_FORMAT_VERSION + len(earlier)
        self._prefix = bytes([self._format_version])
        self._decoder: msgspec.msgpack.Decoder[T] = msgspec.msgpack.Decoder(record_type)

    def encode(self, record: T) -> bytes:
        """One byte of format_version, then the record as MessagePack."""
        return self._prefix + _encoder.encode(record)

    def decode(self, value: bytes) -> T:
        """The record that `encode` made `value` of, now or in an earlier Rucket.

        Raises:
            UnknownFormatError: a newer Rucket wrote it.
            CorruptionError: it isn't what was written.
        """
        try:
            if value[:1] == self._prefix:
                # A copy of a few hundred bytes is cheaper than a view of them.
                return self._decoder.decode(value[1:])
            return self._decode_earlier(value)
        except UNDECODABLE as error:
            raise CorruptionError(self._what, str(error)) from error

    def _decode_earlier(self, value: bytes) -> T:
        if not value:
            raise CorruptionError(self._what, "it is empty")
        decode = self._earlier.get(value[0])
        if decode is None:
            raise unknown_format(self._what, value[0], [*self._earlier, self._format_version])
        return decode(value[1:])

    def decode_all(self, values: Sequence[bytes]) -> list[T]:
        """As `decode`, for the thousand rows of a page."""
        decode = self._decoder.decode
        try:
            if {value[:1] for value in values} == {self._prefix}:
                return [decode(value[1:]) for value in values]
        except UNDECODABLE:
            pass
        return [self.decode(value) for value in values]  # raises the right error


class GrownCodec(Codec[T]):
    """A `Codec` of records that have got fields since. As long as these have their defaults, they
    are left out, so that nodes which don't know them yet make the same rows.

    Args:
        record_type: of the values; a msgspec structure.
        old_count: how many fields all nodes know.
    """

    def __init__(self, record_type: type[T], old_count: int) -> None:
        super().__init__(record_type)
        fields = msgspec.structs.fields(record_type)  # type: ignore[arg-type]
        self._defaults = [field.default for field in fields]
        self._old_count = old_count

    @override
    def encode(self, record: T) -> bytes:
        values = [getattr(record, name) for name in record.__struct_fields__]  # type: ignore[attr-defined]
        while len(values) > self._old_count and values[-1] == self._defaults[len(values) - 1]:
            values.pop()
        return self._prefix + _encoder.encode(values)


BUCKET = Codec(BucketInfo)
STATISTICS = Codec(BucketStatistics)
OBJECT = Codec(ObjectMetadata)
OBJECT_SUMMARY = Codec(ObjectSummary)
"""Reads the rows that `OBJECT` writes."""

CONTENT = Codec(Content)
UPLOAD = Codec(MultipartUpload)
PART = Codec(Part)
COMPLETED_UPLOAD = Codec(CompletedUpload)
USER = Codec(User)
ACCESS_KEY = GrownCodec(AccessKey, 5)
REGION_NODE = GrownCodec(ClusterNode, 6)
AGREED_PLACEMENT = Codec(AgreedPlacement)
STREAM_POSITION = Codec(StreamPosition)
TOMBSTONE = Codec(Tombstone)
CONFLICT = Codec(Conflict)
REGISTER = Codec(Register)


def ordered(text: str) -> bytes:
    """UTF-8 that ends in 00 00 and in which 00 is 00 FF: whatever follows it in a key, the order is
    that of the texts first. Source: the tuple layer of FoundationDB.
    """
    return text.encode().replace(b"\0", b"\0\xff") + b"\0\0"


def unordered(key: bytes, start: int) -> tuple[str, int]:
    """The text that `ordered` wrote at `start`, and the offset behind it."""
    end = key.index(b"\0\0", start)
    return key[start:end].replace(b"\0\xff", b"\0").decode(), end + 2


def prefix_end(prefix: bytes) -> bytes | None:
    """The least key greater than every key that starts with `prefix`; None if there is none."""
    stripped = prefix.rstrip(b"\xff")
    return stripped[:-1] + bytes([stripped[-1] + 1]) if stripped else None


def bucket_prefix(bucket_id: int) -> bytes:
    """How the keys of all rows of a bucket begin (OBJECTS, UPLOADS)."""
    return _U64.pack(bucket_id)


def object_row_key(bucket_id: int, key: str) -> bytes:
    """The key of an OBJECTS row."""
    return _U64.pack(bucket_id) + key.encode()


def key_of_object_row(row_key: bytes) -> str:
    """The object key in the key of an OBJECTS row."""
    return row_key[_U64.size :].decode()


def versions_prefix(bucket_id: int, key: str) -> bytes:
    """How the keys of all OBJECT_VERSIONS rows of an object begin."""
    return _U64.pack(bucket_id) + ordered(key)


def version_row_key(bucket_id: int, key: str, version: VersionName) -> bytes:
    """The key of an OBJECT_VERSIONS row."""
    newest_first = _U64.pack(_U64_MAX - version.hlc)
    return versions_prefix(bucket_id, key) + newest_first + version.version_id


def name_of_version_row(row_key: bytes) -> tuple[str, VersionName]:
    """The object key in the key of an OBJECT_VERSIONS row, and which version it is."""
    key, end = unordered(row_key, _U64.size)
    (inverse_hlc,) = _U64.unpack_from(row_key, end)
    return key, VersionName(_U64_MAX - inverse_hlc, row_key[end + _U64.size :])


def find_null_version(snapshot: Snapshot, bucket_id: int, key: str) -> VersionName | None:
    """The name of an object's null version in OBJECT_VERSIONS, if it is there."""
    value = snapshot.get(Table.NULL_VERSIONS, object_row_key(bucket_id, key))
    return None if value is None else name_of_null_version(value)


def name_of_null_version(value: bytes) -> VersionName:
    """The version that a NULL_VERSIONS row names."""
    (inverse_hlc,) = _U64.unpack_from(value)
    return VersionName(_U64_MAX - inverse_hlc, value[_U64.size :])


def put_null_version(
    transaction: Transaction, bucket_id: int, key: str, version: VersionName
) -> None:
    """Notes the name of an object's null version in OBJECT_VERSIONS."""
    value = _U64.pack(_U64_MAX - version.hlc) + version.version_id
    transaction.put(Table.NULL_VERSIONS, object_row_key(bucket_id, key), value)


def upload_row_key(bucket_id: int, key: str, upload_id: bytes) -> bytes:
    """The key of an UPLOADS row."""
    return _U64.pack(bucket_id) + ordered(key) + upload_id


def key_of_upload_row(row_key: bytes) -> tuple[str, bytes]:
    """The object key and the upload id in the key of an UPLOADS row."""
    key, end = unordered(row_key, _U64.size)
    return key, row_key[end:]


def part_row_key(upload_id: bytes, part_number: int) -> bytes:
    """The key of a PARTS row."""
    return upload_id + _U16.pack(part_number)


def parts_range(upload_id: bytes) -> tuple[bytes, bytes]:
    """The keys of all PARTS rows of an upload: from the first one up to, without it, the second."""
    return part_row_key(upload_id, 0), part_row_key(upload_id, 2**16 - 1) + b"\0"


def part_number_of_row(row_key: bytes) -> int:
    """The part number in the key of a PARTS row."""
    number: int = _U16.unpack(row_key[-_U16.size :])[0]
    return number


def left_rows_key(table: Table, prefix: bytes) -> bytes:
    """The key of the LEFTOVERS row that says that rows of a table are to go."""
    return bytes([table]) + prefix


def left_content_key(hlc: int, row_id: bytes, number: int) -> bytes:
    """The key of a LEFTOVERS row that has some of the content of an object or part: of the row with
    this id, given up by the command with this stamp.
    """
    return bytes([Table.OBJECTS]) + _U64.pack(hlc) + row_id + _U32.pack(number)


def left_table_and_prefix(row_key: bytes) -> tuple[Table, bytes]:
    """The table that a LEFTOVERS row is about, and the rest of its key."""
    return Table(row_key[0]), row_key[1:]


def owner_prefix(owner_id: str) -> bytes:
    """How the keys of the BUCKETS_BY_OWNER rows of an owner begin."""
    return ordered(owner_id)


def user_attribute_key(attribute: str, value: str) -> bytes:
    """The key of a USER_ATTRIBUTES row: ``canonical_id``, ``email``, ``account_id``, or
    ``access_key`` with the value of `access_key_attribute`.
    """
    return ordered(attribute) + value.encode()


def access_key_attribute(user_name: str, access_key_id: str = "") -> bytes:
    """The key of the USER_ATTRIBUTES row that says that a user has an access key; without the
    access key id, the prefix of all of the user's.
    """
    return ordered("access_key") + ordered(user_name) + access_key_id.encode()


# Every request reads the row of its bucket, and nearly always that of the request before. Rows of
# objects that are read often come as the same bytes (`rucket.store.index.caching_reader`).
_bucket = lru_cache(maxsize=_REMEMBERED_BUCKETS_MAX)(BUCKET.decode)
_object = lru_cache(maxsize=_REMEMBERED_OBJECTS_MAX)(OBJECT.decode)


def find_bucket(snapshot: Snapshot, name: str) -> BucketInfo | None:
    """The bucket called `name`."""
    value = snapshot.get(Table.BUCKETS, name.encode())
    return None if value is None else _bucket(value)


def find_statistics(snapshot: Snapshot, bucket_id: int) -> BucketStatistics | None:
    """The counters of a bucket; None where there is no such bucket (any more)."""
    value = snapshot.get(Table.BUCKET_STATISTICS, _U64.pack(bucket_id))
    return None if value is None else STATISTICS.decode(value)


def put_statistics(transaction: Transaction, bucket_id: int, statistics: BucketStatistics) -> None:
    """Writes the counters of a bucket."""
    key = _U64.pack(bucket_id)
    transaction.put(Table.BUCKET_STATISTICS, key, STATISTICS.encode(statistics))


def delete_statistics(transaction: Transaction, bucket_id: int) -> None:
    """Removes the counters of a bucket."""
    transaction.delete(Table.BUCKET_STATISTICS, _U64.pack(bucket_id))


def find_object(snapshot: Snapshot, bucket_id: int, key: str) -> ObjectMetadata | None:
    """The current version of an object, without its content."""
    value = snapshot.get(Table.OBJECTS, object_row_key(bucket_id, key))
    return None if value is None else _object(value)


def find_object_with_content(
    snapshot: Snapshot, bucket_id: int, key: str
) -> tuple[ObjectMetadata, Content] | None:
    """The current version of an object and its content."""
    row = snapshot.get_with_attachment(Table.OBJECTS, object_row_key(bucket_id, key))
    return None if row is None else (_object(row[0]), CONTENT.decode(row[1]))


def find_upload(
    snapshot: Snapshot, bucket_id: int, key: str, upload_id: bytes
) -> MultipartUpload | None:
    """A pending upload."""
    value = snapshot.get(Table.UPLOADS, upload_row_key(bucket_id, key, upload_id))
    return None if value is None else UPLOAD.decode(value)


def find_completed_upload(snapshot: Snapshot, upload_id: bytes) -> CompletedUpload | None:
    """An upload that was completed not long ago."""
    value = snapshot.get(Table.COMPLETED_UPLOADS, upload_id)
    return None if value is None else COMPLETED_UPLOAD.decode(value)


def find_user(snapshot: Snapshot, name: str) -> User | None:
    """The user called `name`."""
    value = snapshot.get(Table.USERS, name.encode())
    return None if value is None else USER.decode(value)


def find_user_name(snapshot: Snapshot, attribute: str, value: str) -> str | None:
    """The name of the user with this ``canonical_id``, ``email`` or ``account_id``."""
    name = snapshot.get(Table.USER_ATTRIBUTES, user_attribute_key(attribute, value))
    return None if name is None else name.decode()


def find_access_key(snapshot: Snapshot, access_key_id: str) -> AccessKey | None:
    """An access key."""
    value = snapshot.get(Table.ACCESS_KEYS, access_key_id.encode())
    return None if value is None else ACCESS_KEY.decode(value)


def cluster_nodes(snapshot: Snapshot) -> list[ClusterNode]:
    """The nodes of the cluster that have a row, also nodes that are gone, in order."""
    rows = snapshot.scan(Table.REGION_NODES, b"", None, CLUSTER_NODES_MAX)
    return [REGION_NODE.decode(value) for _, value in rows]


def agreed_placement(snapshot: Snapshot) -> AgreedPlacement:
    """The placement that the nodes of the cluster have agreed on, and the setting of each."""
    value = snapshot.get(Table.META, PLACEMENT)
    return AgreedPlacement() if value is None else AGREED_PLACEMENT.decode(value)


def reference_count(snapshot: Snapshot, blob_id: bytes) -> int:
    """How many rows name a blob."""
    value = snapshot.get(Table.BLOB_REFERENCES, blob_id)
    return 0 if value is None else int(_U32.unpack(value)[0])


def put_reference_count(transaction: Transaction, blob_id: bytes, count: int) -> None:
    """Writes how many rows name a blob."""
    transaction.put(Table.BLOB_REFERENCES, blob_id, _U32.pack(count))


def put_garbage(transaction: Transaction, blob_id: bytes, hlc: int) -> None:
    """Lists a blob that no row names any more as garbage."""
    transaction.put(Table.GARBAGE, blob_id, _U64.pack(hlc))


def garbage_since_hlc(value: bytes) -> int:
    """When a blob became garbage, of the value of its row."""
    since_hlc: int = _U64.unpack(value)[0]
    return since_hlc


def applied_position(snapshot: Snapshot) -> tuple[int, int]:
    """Sequence number and stamp of the newest entry the rows show; zeros in an empty index.

    Raises:
        CorruptionError: there are outcomes, but no such row: everything would be applied again.
    """
    value = snapshot.get(Table.META, APPLIED)
    if value is None:
        if snapshot.scan(Table.OUTCOMES, b"", None, 1):
            raise CorruptionError("the index", "there are outcomes, but its position is missing")
        return 0, 0
    sequence_number, hlc = _APPLIED_VALUE.unpack(value)
    return sequence_number, hlc


def put_applied_position(transaction: Transaction, sequence_number: int, hlc: int) -> None:
    """Writes the position and stamp of the newest entry that the rows show."""
    transaction.put(Table.META, APPLIED, _APPLIED_VALUE.pack(sequence_number, hlc))


def next_bucket_id(snapshot: Snapshot) -> int:
    """The next unused bucket id, from 1 on.

    Raises:
        CorruptionError: there are buckets, but no such row: an id would be given twice.
    """
    value = snapshot.get(Table.META, NEXT_BUCKET_ID)
    if value is not None:
        return int(_U64.unpack(value)[0])
    if snapshot.scan(Table.BUCKETS, b"", None, 1):
        raise CorruptionError("the index", "there are buckets, but the next bucket id is missing")
    return 1


def take_bucket_id(transaction: Transaction) -> int:
    """The next unused bucket id, which is used from now on."""
    bucket_id = next_bucket_id(transaction)
    transaction.put(Table.META, NEXT_BUCKET_ID, _U64.pack(bucket_id + 1))
    return bucket_id
