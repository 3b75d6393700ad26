"""Reads ranges of replicated rows and computes their fingerprints.

A fingerprint covers only replicated fields. Bucket IDs, storage classes, blobs and wrapped keys are
local to a region. Equal fingerprints prove that a row needs no repair. Different fingerprints only
select the row for a closer check (`rucket.service.geo.comparison.verdicts`).
"""

from __future__ import annotations

import hashlib
from operator import itemgetter
from typing import TYPE_CHECKING, Final, NamedTuple

import msgspec

from rucket.model.messages.comparison_messages import KeyRange, Section
from rucket.ports.index import Table
from rucket.service.identity.key_wrapping import export_entity
from rucket.state.buckets.incarnations import live_incarnations
from rucket.state.changes import (
    AccessKeyChange,
    BucketChange,
    EntityChange,
    RemovalChange,
    UserChange,
    VersionChange,
)
from rucket.state.regions.causality import REPLICATED_MUTABLE_ATTRIBUTES
from rucket.state.regions.entities import ENTITY
from rucket.state.regions.registers import RegisterKind
from rucket.state.rows import (
    OBJECT,
    REGISTER,
    TOMBSTONE,
    USER,
    bucket_prefix,
    decode_ordered,
    find_bucket,
    key_of_object_row,
    name_of_version_row,
    ordered,
    prefix_end,
    version_row_key,
)
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.users.user_merging import access_key_changed_hlc
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import decode_history_key

if TYPE_CHECKING:
    from rucket.model.records import BucketState, ObjectMetadata
    from rucket.ports.index import Row, Snapshot
    from rucket.state.changes import Change

ROWS_PER_RANGE: Final = 1000
FIRST_RANGE: Final = KeyRange(min(Section))

_DIGEST_SIZE_BYTES: Final = 16
_SOURCES: Final = {
    Section.REMOVED_USERS: (Table.REGISTERS, ordered(RegisterKind.USER_REMOVAL)),
    Section.USERS: (Table.USERS, b""),
    Section.ENTITIES: (Table.ENTITIES, b""),
    Section.REMOVED_ACCESS_KEYS: (Table.REGISTERS, ordered(RegisterKind.ACCESS_KEY)),
    Section.ACCESS_KEYS: (Table.ACCESS_KEYS, b""),
    Section.TOMBSTONES: (Table.TOMBSTONES, b""),
    Section.REMOVED_BUCKETS: (Table.REGISTERS, ordered(RegisterKind.BUCKET)),
    Section.BUCKETS: (Table.BUCKETS, b""),
}

_encode = msgspec.msgpack.Encoder(order="deterministic").encode


class Page(NamedTuple):
    """All rows in a range, as the change that replicates each row, by fingerprint."""

    range: KeyRange
    changes: dict[bytes, Change]

    @property
    def digest(self) -> bytes:
        """The hash of all fingerprints, in row order."""
        return _hash(b"".join(self.changes))


def read_page(snapshot: Snapshot, wanted: KeyRange, limit: int, sealing_key: bytes) -> Page:
    """Reads a range. If it has more than `limit` rows, the page's range ends earlier."""
    if wanted.section is Section.VERSIONS:
        return _read_versions(snapshot, wanted, limit)
    table, prefix = _SOURCES[wanted.section]
    rows = _scan(snapshot, table, prefix, wanted.start, wanted.stop, limit + 1)
    changes = {}
    for row_key, value in rows[:limit]:
        position = row_key[len(prefix) :]
        if found := _describe(snapshot, wanted.section, position, value, sealing_key):
            changes[_hash(_encode((position, found[1])))] = found[0]
    stop = rows[limit][0][len(prefix) :] if len(rows) > limit else wanted.stop
    return Page(msgspec.structs.replace(wanted, stop=stop), changes)


def range_after(snapshot: Snapshot, done: KeyRange) -> KeyRange | None:
    """Returns the unbounded range that follows `done`, or None after the last bucket."""
    if done.stop is not None:
        return KeyRange(done.section, done.bucket, done.stop)
    if done.section + 1 < Section.VERSIONS:
        return KeyRange(Section(done.section + 1))
    rows = snapshot.scan(Table.BUCKETS, done.bucket.encode() + b"\0", None, 1)
    return KeyRange(Section.VERSIONS, rows[0][0].decode()) if rows else None


def _describe(
    snapshot: Snapshot, section: Section, position: bytes, value: bytes, sealing_key: bytes
) -> tuple[Change, object] | None:
    """Returns a row's change and replicated fields, or None if another section covers the row."""
    match section:
        case Section.REMOVED_USERS:
            return UserChange(decode_ordered(position, 0)[0]), REGISTER.decode(value).hlc
        case Section.USERS:
            user = USER.decode(value)  # The user's attributes are entities.
            return UserChange(user.name, user.canonical_id), (user.canonical_id, user.created_hlc)
        case Section.ENTITIES:
            entity = ENTITY.decode(value)
            return EntityChange(entity.key), export_entity(entity, sealing_key)
        case Section.TOMBSTONES:
            tombstone = msgspec.structs.replace(TOMBSTONE.decode(value), noted_hlc=0)
            return RemovalChange(0, *decode_history_key(position)), tombstone
        case Section.REMOVED_ACCESS_KEYS | Section.REMOVED_BUCKETS:
            if not REGISTER.decode(value).is_removed:
                return None
            name = decode_ordered(position, 0)[0]
        case _:
            name = position.decode()
    if section in (Section.ACCESS_KEYS, Section.REMOVED_ACCESS_KEYS):
        return AccessKeyChange(name), access_key_changed_hlc(snapshot, name)
    state = bucket_state(snapshot, name)
    if state is not None and state.bucket is not None:
        bucket = msgspec.structs.replace(state.bucket, bucket_id=0)
        state = msgspec.structs.replace(state, bucket=bucket)
    return BucketChange(name), state and _bucket_fields(state)


def _bucket_fields(state: BucketState) -> tuple[object, ...]:
    """Returns a bucket's state, in the form of earlier releases unless it has met another one."""
    *fields, _ = msgspec.structs.astuple(state)
    live = live_incarnations(state)
    has_met = len(live) > 1 or any(each.former_names for each in live)
    return (*fields, live) if has_met else tuple(fields)


def _read_versions(snapshot: Snapshot, wanted: KeyRange, limit: int) -> Page:
    """Reads current and noncurrent versions in a single order.

    A version's position is its key in OBJECT_VERSIONS, even while the version is current. A version
    that moves between the two tables therefore cannot move behind the cursor.
    """
    bucket = find_bucket(snapshot, wanted.bucket)
    if bucket is None:
        return Page(wanted, {})
    prefix, start, stop = bucket_prefix(bucket.bucket_id), wanted.start, wanted.stop
    rows = _scan(snapshot, Table.OBJECT_VERSIONS, prefix, start, stop, limit + 1)
    found = [
        (row_key[len(prefix) :], name_of_version_row(row_key)[0], OBJECT.decode(value))
        for row_key, value in rows
    ]
    bounds = _object_key_at(start), None if stop is None else _object_key_at(stop) + b"\0"
    # The first key's current version may precede the range, so one more row is read.
    for row_key, value in _scan(snapshot, Table.OBJECTS, prefix, *bounds, limit + 2):
        key, metadata = key_of_object_row(row_key), OBJECT.decode(value)
        position = version_row_key(bucket.bucket_id, key, name_of(metadata))[len(prefix) :]
        if start <= position and (stop is None or position < stop):
            found.append((position, key, metadata))
    found.sort(key=itemgetter(0))
    if len(found) > limit:
        # A key's versions stay together if they fit, so that a marker is not repaired alone.
        next_key = found[limit][1]
        count = next(index for index, each in enumerate(found) if each[1] == next_key) or limit
        stop, found = found[count][0], found[:count]
    changes: dict[bytes, Change] = {
        _version_fingerprint(position, metadata): VersionChange(
            bucket.bucket_id, bucket.name, key, name_of(metadata)
        )
        for position, key, metadata in found
    }
    return Page(msgspec.structs.replace(wanted, stop=stop), changes)


def immutable_fields(metadata: ObjectMetadata) -> tuple[object, ...]:
    """Returns the replicated fields that never change after a version is written."""
    return (
        metadata.size_bytes,
        metadata.etag,
        metadata.is_delete_marker,
        metadata.content_headers,
        metadata.user_metadata,
    )


def _version_fingerprint(position: bytes, metadata: ObjectMetadata) -> bytes:
    mutable = [getattr(metadata, name) for name in REPLICATED_MUTABLE_ATTRIBUTES]
    changed = {} if metadata.history is None else metadata.history.changed
    return _hash(_encode((position, immutable_fields(metadata), mutable, changed)))


def _object_key_at(position: bytes) -> bytes:
    return position.partition(b"\0\0")[0].replace(b"\0\xff", b"\0")


def _scan(
    snapshot: Snapshot, table: Table, prefix: bytes, start: bytes, stop: bytes | None, limit: int
) -> list[Row]:
    end = prefix_end(prefix) if stop is None else prefix + stop
    return snapshot.scan(table, prefix + start, end, limit)


def _hash(data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=_DIGEST_SIZE_BYTES).digest()
