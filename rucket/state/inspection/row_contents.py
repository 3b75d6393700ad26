"""Decodes the rows of any table, for verifying or displaying the index. No I/O.

`decode_row` decodes a single row. `row_problems` checks a row against the invariants that
`rucket.state.apply` maintains between rows.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import TYPE_CHECKING

import msgspec

from rucket.model.entities import Entity
from rucket.model.errors import CorruptionError, CorruptRowError, UnknownFormatError
from rucket.model.objects.content_sizes import content_sizes
from rucket.model.records import (
    NULL_VERSION,
    AccessKey,
    BucketInfo,
    Content,
    ObjectMetadata,
    Part,
    User,
    VersionName,
)
from rucket.ports.index import Table, preload
from rucket.state import rows
from rucket.state.access.authorization_epoch import (
    AUTHORIZATION_EPOCH,
    GRANT_INDEX_PREFIX,
    PENDING_GRANT_PREFIX,
    SETTING_CONFLICT_PREFIX,
    SHARED_SETTINGS,
    decode_epoch_row,
)
from rucket.state.buckets.quota_counters import quota_problems
from rucket.state.cluster_version import CLUSTER_VERSION
from rucket.state.compression_totals import COMPRESSION_TOTALS, decode_totals
from rucket.state.entity_kinds import KINDS, VIEWS, decode_value
from rucket.state.iam.indexing import link_row_problems
from rucket.state.iam.links import decode_link_row
from rucket.state.keys.master_key_usage import KEY_USAGE, MASTER_KEY_USAGE
from rucket.state.keys.master_keys import DECLARED_KEYS, MASTER_KEYS
from rucket.state.keys.shared_settings import STORED_SETTINGS
from rucket.state.outcomes import (
    NOOP_COUNT_MIN,
    OUTCOME_COUNT_MIN,
    decode_noop_row,
    decode_outcome_row,
    is_noop_key,
    oldest_retained,
)
from rucket.state.regions.entities import ENTITY, key_of_entity_row
from rucket.state.set_aside import decode_set_aside_row
from rucket.state.users.user_view import user_row_problems
from rucket.state.versions.object_versions import find_version
from rucket.state.versions.tombstones import decode_history_key
from rucket.state.versions.version_aliases import alias_row_key, decode_alias_key

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.model.records import Extent
    from rucket.ports.index import Snapshot

TABLES_WITH_ATTACHMENT = frozenset({Table.OBJECTS, Table.OBJECT_VERSIONS, Table.PARTS})
"""The tables whose rows have a `Content` attachment in addition to their value."""

_U16 = struct.Struct(">H")
_U32 = struct.Struct(">I")
_U64 = struct.Struct(">Q")
_POSITION = struct.Struct(">QQ")
_ACCESS_KEY = "access_key"

Field = str | int | bytes
Fields = dict[str, Field]


@dataclass(frozen=True, slots=True)
class DecodedRow:
    """A decoded row.

    Attributes:
        key: The named components of the key.
        value: A record or a plain value.
        content: The row's `Content`, if this type of row can reference blobs.
    """

    key: Mapping[str, Field]
    value: object
    content: Content | None = None


def decode_row(table: Table, key: bytes, value: bytes, attachment: bytes = b"") -> DecodedRow:
    """Decodes a row whose checksum has been verified.

    Raises:
        CorruptionError: The row cannot be decoded.
        UnknownFormatError: The row was written by a newer version of Rucket.
    """
    try:
        row = _DECODERS[table](key, value)
        if table in TABLES_WITH_ATTACHMENT:
            return DecodedRow(row.key, row.value, rows.CONTENT.decode(attachment))
    except (ValueError, struct.error, msgspec.DecodeError) as error:
        detail = f"the row with key {key!r} is unreadable: {error}"
        raise CorruptRowError(table.name, key, detail) from error
    return row


def read_full_row(snapshot: Snapshot, table: Table, key: bytes, value: bytes) -> DecodedRow:
    """Decodes a row from a scan, and also loads its attachment.

    Raises:
        CorruptionError, UnknownFormatError: See `decode_row`.
    """
    if table not in TABLES_WITH_ATTACHMENT:
        return decode_row(table, key, value)
    full_row = snapshot.get_with_attachment(table, key)
    if full_row is None:
        detail = f"the row with key {key!r} was listed, but a lookup does not find it"
        raise CorruptRowError(table.name, key, detail)
    return decode_row(table, key, *full_row)


def extents_of(row: DecodedRow) -> tuple[Extent, ...]:
    """Returns the blob extents that a row references."""
    return () if row.content is None else row.content.extents


def _meta(key: bytes, value: bytes) -> DecodedRow:
    if key.startswith(GRANT_INDEX_PREFIX):
        entry = key.removeprefix(GRANT_INDEX_PREFIX).hex()
        return DecodedRow({"name": GRANT_INDEX_PREFIX.decode() + entry}, value)
    name = key.decode()
    if key == rows.APPLIED:
        sequence_number, hlc = _POSITION.unpack(value)
        return DecodedRow({"name": name}, {"sequence_number": sequence_number, "hlc": hlc})
    if key == rows.NEXT_BUCKET_ID:
        return DecodedRow({"name": name}, _u64(value))
    if key == CLUSTER_VERSION:
        return DecodedRow({"name": name}, int.from_bytes(value))
    if key == AUTHORIZATION_EPOCH:
        epoch, membership_hlc = decode_epoch_row(value)
        return DecodedRow({"name": name}, {"epoch": epoch, "membership_hlc": membership_hlc})
    if key == MASTER_KEYS:
        return DecodedRow({"name": name}, DECLARED_KEYS.decode(value))
    if key == SHARED_SETTINGS:
        return DecodedRow({"name": name}, STORED_SETTINGS.decode(value))
    if key == MASTER_KEY_USAGE:
        return DecodedRow({"name": name}, KEY_USAGE.decode(value))
    if key.startswith((PENDING_GRANT_PREFIX, SETTING_CONFLICT_PREFIX)):
        # The contents are left out, because they may include sealed secrets.
        return DecodedRow({"name": name}, {"size_bytes": len(value)})
    if key == COMPRESSION_TOTALS:
        return DecodedRow({"name": name}, decode_totals(value)._asdict())
    if key.startswith(rows.ACCOUNT_USAGE_PREFIX):
        size_bytes, object_count = rows.ACCOUNT_USAGE.unpack(value)
        return DecodedRow({"name": name}, {"size_bytes": size_bytes, "object_count": object_count})
    if key == rows.PLACEMENT:
        return DecodedRow({"name": name}, rows.AGREED_PLACEMENT.decode(value))
    return DecodedRow({"name": name}, value)


def _u64(value: bytes) -> int:
    return int(_U64.unpack(value)[0])


def _bucket_by_owner(key: bytes, value: bytes) -> DecodedRow:
    owner_id, end = rows.decode_ordered(key, 0)
    return DecodedRow({"owner_id": owner_id, "name": key[end:].decode()}, value)


def _object(key: bytes, value: bytes) -> DecodedRow:
    bucket_id = _u64(key[: _U64.size])
    parts: Fields = {"bucket_id": bucket_id, "key": rows.key_of_object_row(key)}
    return DecodedRow(parts, rows.OBJECT.decode(value))


def _version(key: bytes, value: bytes) -> DecodedRow:
    object_key, name = rows.name_of_version_row(key)
    parts: Fields = {
        "bucket_id": _u64(key[: _U64.size]),
        "key": object_key,
        "hlc": name.hlc,
        "version_id": name.version_id,
    }
    return DecodedRow(parts, rows.OBJECT.decode(value))


def _null_version(key: bytes, value: bytes) -> DecodedRow:
    parts: Fields = {"bucket_id": _u64(key[: _U64.size]), "key": rows.key_of_object_row(key)}
    return DecodedRow(parts, rows.name_of_null_version(value))


def _alias(key: bytes, _value: bytes) -> DecodedRow:
    object_key, alias, name = decode_alias_key(key)
    parts: Fields = {"bucket_id": _u64(key[: _U64.size]), "key": object_key, "alias": alias}
    return DecodedRow(parts, name)


def _upload(key: bytes, value: bytes) -> DecodedRow:
    object_key, upload_id = rows.key_of_upload_row(key)
    parts: Fields = {
        "bucket_id": _u64(key[: _U64.size]),
        "key": object_key,
        "upload_id": upload_id,
    }
    return DecodedRow(parts, rows.UPLOAD.decode(value))


def _part(key: bytes, value: bytes) -> DecodedRow:
    parts: Fields = {
        "upload_id": key[: -_U16.size],
        "part_number": rows.part_number_of_row(key),
    }
    return DecodedRow(parts, rows.PART.decode(value))


def _user_attribute(key: bytes, value: bytes) -> DecodedRow:
    attribute, end = rows.decode_ordered(key, 0)
    if attribute == _ACCESS_KEY:
        user_name, end = rows.decode_ordered(key, end)
        parts: Fields = {
            "attribute": attribute,
            "user_name": user_name,
            "value": key[end:].decode(),
        }
        return DecodedRow(parts, value.decode())
    return DecodedRow({"attribute": attribute, "value": key[end:].decode()}, value.decode())


def _outcome(key: bytes, value: bytes) -> DecodedRow:
    if is_noop_key(key):
        return DecodedRow({"sequence_number": decode_noop_row(key, value)}, "changed nothing")
    row = decode_outcome_row(key, value)
    fields = {"commit_id": row.commit_id, "outcome": row.outcome}
    return DecodedRow({"sequence_number": row.sequence_number}, fields)


def _deferred_deletion(key: bytes, value: bytes) -> DecodedRow:
    table, prefix = rows.split_deferred_key(key)
    parts: Fields = {"table": table.name, "prefix": prefix}
    if table in (Table.UPLOADS, Table.PARTS, Table.BUCKET_STATISTICS):
        return DecodedRow(parts, value)
    return DecodedRow(parts, value, rows.CONTENT.decode(value))


def _stream(key: bytes, value: bytes) -> DecodedRow:
    name, end = rows.decode_ordered(key, 0)
    if end == len(key):
        return DecodedRow({"name": name}, rows.STREAM_POSITION.decode(value))
    return DecodedRow({"name": name, "note": key[end:]}, value)


def _history(key: bytes, value: object, content: Content | None = None) -> DecodedRow:
    bucket_name, object_key, version = decode_history_key(key)
    parts: Fields = {"bucket": bucket_name, "key": object_key}
    if version != NULL_VERSION:
        parts |= {"hlc": version.hlc, "version_id": version.version_id}
    return DecodedRow(parts, value, content)


def _conflict(key: bytes, value: bytes) -> DecodedRow:
    conflict = rows.CONFLICT.decode(value)
    return _history(key, conflict, conflict.content)


def _register(key: bytes, value: bytes) -> DecodedRow:
    kind, offset = rows.decode_ordered(key, 0)
    name, offset = rows.decode_ordered(key, offset)
    parts: Fields = {"kind": kind, "name": name, "document": key[offset:].decode()}
    return DecodedRow(parts, rows.REGISTER.decode(value))


def _entity(key: bytes, value: bytes) -> DecodedRow:
    entity = ENTITY.decode(value)
    if entity.key != key_of_entity_row(key):
        raise ValueError("the entity stored in this row does not match the row's key")
    decode_value(entity.key, entity.value)
    kind = KINDS[entity.key.kind]
    parts = zip(kind.key_parts, (entity.key.owner, entity.key.name), strict=False)
    return DecodedRow({"kind": kind.name, **dict(parts)}, entity)


_DECODERS: dict[Table, Callable[[bytes, bytes], DecodedRow]] = {
    Table.META: _meta,
    Table.BUCKETS: lambda key, value: DecodedRow({"name": key.decode()}, rows.BUCKET.decode(value)),
    Table.BUCKETS_BY_OWNER: _bucket_by_owner,
    Table.BUCKET_STATISTICS: lambda key, value: DecodedRow(
        {"bucket_id": _u64(key)}, rows.STATISTICS.decode(value)
    ),
    Table.OBJECTS: _object,
    Table.OBJECT_VERSIONS: _version,
    Table.NULL_VERSIONS: _null_version,
    Table.VERSION_ALIASES: _alias,
    Table.UPLOADS: _upload,
    Table.PARTS: _part,
    Table.COMPLETED_UPLOADS: lambda key, value: DecodedRow(
        {"upload_id": key}, rows.COMPLETED_UPLOAD.decode(value)
    ),
    Table.BLOB_REFERENCES: lambda key, value: DecodedRow(
        {"blob_id": key}, int(_U32.unpack(value)[0])
    ),
    Table.GARBAGE: lambda key, value: DecodedRow({"blob_id": key}, {"since_hlc": _u64(value)}),
    Table.USERS: lambda key, value: DecodedRow({"name": key.decode()}, rows.USER.decode(value)),
    Table.USER_ATTRIBUTES: _user_attribute,
    Table.ACCESS_KEYS: lambda key, value: DecodedRow(
        {"access_key_id": key.decode()}, rows.ACCESS_KEY.decode(value)
    ),
    Table.OUTCOMES: _outcome,
    Table.LEFTOVERS: _deferred_deletion,
    Table.REGION_NODES: lambda key, value: DecodedRow(
        {"name": key.decode()}, rows.REGION_NODE.decode(value)
    ),
    Table.STREAMS: _stream,
    Table.SET_ASIDE_EVENTS: lambda key, value: DecodedRow(*decode_set_aside_row(key, value)),
    Table.TOMBSTONES: lambda key, value: _history(key, rows.TOMBSTONE.decode(value)),
    Table.CONFLICTS: _conflict,
    Table.REGISTERS: _register,
    Table.ENTITIES: _entity,
    Table.IAM_LINKS: lambda key, value: DecodedRow(*decode_link_row(key, value)),
}


def row_problems(snapshot: Snapshot, table: Table, row: DecodedRow) -> list[str]:
    """Returns the inconsistencies between a row and related rows in the same snapshot.

    Raises:
        CorruptionError: A related row cannot be read.
    """
    check = _CONSISTENCY_CHECKS.get(table)
    return [] if check is None else check(snapshot, row)


def _bucket_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    bucket = row.value
    assert isinstance(bucket, BucketInfo)
    problems = []
    if bucket.name != row.key["name"]:
        problems.append(
            f"the row contains the name {bucket.name!r}, which does not match the row's key"
        )
    try:
        if rows.next_bucket_id(snapshot) <= bucket.bucket_id:
            problems.append(
                "the bucket ID counter is too low, so this bucket's ID could be reused for a "
                "new bucket"
            )
    except CorruptionError as error:
        problems.append(error.detail)
    owner_key = rows.owner_prefix(bucket.owner_id) + bucket.name.encode()
    if snapshot.get(Table.BUCKETS_BY_OWNER, owner_key) is None:
        problems.append("the bucket is missing from its owner's bucket list")
    if rows.find_statistics(snapshot, bucket.bucket_id) is None:
        problems.append("the bucket's counters are missing")
    return problems + quota_problems(snapshot, bucket)


def _outcome_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    sequence_number = int(row.key["sequence_number"])
    try:
        position, _ = rows.applied_position(snapshot)
    except CorruptionError as error:
        return [error.detail]
    if position < sequence_number:
        return [
            (
                "this command result belongs to a log record that has not been applied (the index "
                f"has applied only {position} records)"
            )
        ]
    count_min = OUTCOME_COUNT_MIN if isinstance(row.value, dict) else NOOP_COUNT_MIN
    if sequence_number < oldest_retained(position, count_min):
        return [
            "this command result is older than the retention window and should have been deleted"
        ]
    return []


def _owned_bucket_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    bucket = rows.find_bucket(snapshot, str(row.key["name"]))
    is_owner = bucket is not None and bucket.owner_id == row.key["owner_id"]
    return [] if is_owner else ["the row refers to a bucket that does not exist"]


def _reference_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    if len(extents := extents_of(row)) > 1:
        preload(snapshot, [Table.BLOB_REFERENCES], (extent.blob_id for extent in extents))
    return [
        f"blob {extent.blob_id.hex()} is in use but has no reference count"
        for extent in extents
        if not rows.reference_count(snapshot, extent.blob_id)
    ]


def _content_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    metadata = row.value
    assert isinstance(metadata, ObjectMetadata | Part)
    problems = _reference_problems(snapshot, row)
    if isinstance(metadata, ObjectMetadata):
        problems += _statistics_problems(snapshot, row)
        alias = alias_row_key(int(row.key["bucket_id"]), str(row.key["key"]), metadata)
        if alias is not None and snapshot.get(Table.VERSION_ALIASES, alias) is None:
            problems.append("this version was imported, but a lookup by its ID does not find it")
    assert row.content is not None
    size_bytes = row.content.original_size_bytes
    try:
        expected = _content_size_bytes(metadata)
    except (CorruptionError, UnknownFormatError) as error:
        return [*problems, str(error)]
    if expected is not None and size_bytes != expected:
        problems.append(
            f"the recorded size is {metadata.size_bytes} bytes, but the content has {size_bytes} "
            "bytes"
        )
    return problems


def _version_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    metadata = row.value
    assert isinstance(metadata, ObjectMetadata)
    bucket_id, key = int(row.key["bucket_id"]), str(row.key["key"])
    problems = _content_problems(snapshot, row)
    if (metadata.hlc, metadata.version_id) != (row.key["hlc"], row.key["version_id"]):
        problems.append("the version is stored under the wrong row key")
    if metadata.is_null_version:
        found = rows.find_null_version(snapshot, bucket_id, key)
        if found != VersionName(metadata.hlc, metadata.version_id):
            problems.append(
                'this version has the ID "null", but a lookup by that ID does not find it'
            )
    return problems


def _null_version_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    name = row.value
    assert isinstance(name, VersionName)
    row_key = rows.version_row_key(int(row.key["bucket_id"]), str(row.key["key"]), name)
    exists = snapshot.get(Table.OBJECT_VERSIONS, row_key) is not None
    return [] if exists else ["the row refers to a version that does not exist"]


def _alias_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    assert isinstance(row.value, VersionName)
    found = find_version(snapshot, int(row.key["bucket_id"]), str(row.key["key"]), row.value)
    return ["the row refers to a version that does not exist"] if found is None else []


def _content_size_bytes(metadata: ObjectMetadata | Part) -> int | None:
    """Returns the expected stored size of an object or part.

    Returns None for an encrypted part, because the encryption parameters are stored with the
    upload.
    """
    if isinstance(metadata, Part):
        return None if metadata.stream_id else metadata.size_bytes
    return sum(content_sizes(metadata))


def _statistics_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    bucket_id = int(row.key["bucket_id"])
    found = rows.find_statistics(snapshot, bucket_id)
    return [] if found is not None else [f"the counters of bucket {bucket_id} are missing"]


def _upload_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    bucket = rows.bucket_prefix(int(row.key["bucket_id"]))
    if snapshot.get(Table.LEFTOVERS, rows.deferred_rows_key(Table.UPLOADS, bucket)) is not None:
        return []  # The bucket was deleted, and the upload awaits deferred deletion.
    return _statistics_problems(snapshot, row)


def _user_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    user = row.value
    assert isinstance(user, User)
    attributes = [("canonical_id", user.canonical_id)]
    if user.email:
        attributes.append(("email", user.email.lower()))
    if user.account_id:
        attributes.append(("account_id", user.account_id))
    return [
        f"the lookup row for the user's {attribute} is missing"
        for attribute, value in attributes
        if rows.find_user_name(snapshot, attribute, value) != user.name
    ] + user_row_problems(snapshot, user)


def _entity_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    entity = row.value
    assert isinstance(entity, Entity)
    view = VIEWS.get(entity.key.kind)
    return [] if view is None else view.problems(snapshot, entity)


def _access_key_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    access_key = row.value
    assert isinstance(access_key, AccessKey)
    problems = []
    if rows.find_user(snapshot, access_key.user_name) is None:
        problems.append("the access key's user does not exist")
    attribute = rows.access_key_attribute(access_key.user_name, access_key.access_key_id)
    if snapshot.get(Table.USER_ATTRIBUTES, attribute) is None:
        problems.append("the access key is missing from its user's key list")
    return problems


def _attribute_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    problems = []
    if rows.find_user(snapshot, str(row.value)) is None:
        problems.append("the row refers to a user who does not exist")
    if row.key["attribute"] == _ACCESS_KEY:
        access_key = rows.find_access_key(snapshot, str(row.key["value"]))
        if access_key is None or access_key.user_name != row.key["user_name"]:
            problems.append("the row refers to an access key that does not exist")
    return problems


def _blob_problems(snapshot: Snapshot, row: DecodedRow) -> list[str]:
    blob_id = row.key["blob_id"]
    assert isinstance(blob_id, bytes)
    count = rows.reference_count(snapshot, blob_id)
    is_garbage = snapshot.get(Table.GARBAGE, blob_id) is not None
    if is_garbage and count:
        return ["the blob is both referenced and marked as garbage"]
    return [] if is_garbage or count else ["the blob is neither referenced nor marked as garbage"]


_CONSISTENCY_CHECKS: dict[Table, Callable[[Snapshot, DecodedRow], list[str]]] = {
    Table.BUCKETS: _bucket_problems,
    Table.BUCKETS_BY_OWNER: _owned_bucket_problems,
    Table.OBJECTS: _content_problems,
    Table.OBJECT_VERSIONS: _version_problems,
    Table.NULL_VERSIONS: _null_version_problems,
    Table.VERSION_ALIASES: _alias_problems,
    Table.UPLOADS: _upload_problems,
    Table.PARTS: _content_problems,
    Table.BLOB_REFERENCES: _blob_problems,
    Table.GARBAGE: _blob_problems,
    Table.USERS: _user_problems,
    Table.USER_ATTRIBUTES: _attribute_problems,
    Table.ACCESS_KEYS: _access_key_problems,
    Table.OUTCOMES: _outcome_problems,
    Table.LEFTOVERS: _reference_problems,
    Table.CONFLICTS: _reference_problems,
    Table.ENTITIES: _entity_problems,
    Table.IAM_LINKS: lambda snapshot, row: link_row_problems(snapshot, row.key, row.value),
}
