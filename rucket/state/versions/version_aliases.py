"""Resolves the version IDs that imported versions had in their source. No I/O.

::

    VERSION_ALIASES   bucket id, ordered(key), ordered(source's ID), ~hlc, version id

Each region derives one empty row from each imported version, except for null versions. The key
contains the whole version name, so a replacement and a deletion may arrive in either order.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from rucket.model.errors import InvalidArgument
from rucket.model.identifiers.imported_ids import (
    FOREIGN_ID,
    foreign_id_of,
    imported_id,
    is_imported,
)
from rucket.model.identifiers.version_ids import (
    NULL_VERSION_ID,
    format_version_id,
    parse_version_id,
)
from rucket.model.objects.imports import IMPORT
from rucket.model.records import VersionName
from rucket.ports.index import Table
from rucket.state.cluster_version import cluster_version
from rucket.state.replay_versions import IMPORTS_VERSION
from rucket.state.rows import (
    decode_ordered,
    name_of_null_version,
    ordered,
    prefix_end,
    versions_prefix,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot, Transaction

_U64_MAX = 2**64 - 1


def resolve_version_id(
    snapshot: Snapshot, bucket: BucketInfo | None, key: str, text: str
) -> VersionName:
    """Returns the name for a client-supplied version ID. The version need not exist.

    Raises:
        InvalidArgument: The version ID is malformed.
    """
    if (
        bucket is None
        or IMPORT not in bucket.configurations
        or text == NULL_VERSION_ID
        or not FOREIGN_ID.fullmatch(text)
    ):
        return parse_version_id(text)
    # Aliases come first, because the IDs of some stores look like Rucket's own IDs.
    prefix = versions_prefix(bucket.bucket_id, key) + ordered(text)
    for row_key, _ in snapshot.scan(Table.VERSION_ALIASES, prefix, prefix_end(prefix), 1):
        return name_of_null_version(row_key[len(prefix) :])
    with suppress(InvalidArgument):
        name = parse_version_id(text)
        if format_version_id(name.hlc, name.version_id, is_null_version=False) == text:
            return name
    return VersionName(0, imported_id(b"", b"", 0, text))


def alias_row_key(bucket_id: int, key: str, metadata: ObjectMetadata) -> bytes | None:
    """Returns the key of a version's alias row, or None if the version needs no alias."""
    if metadata.is_null_version or not is_imported(metadata.version_id):
        return None
    prefix = versions_prefix(bucket_id, key) + ordered(foreign_id_of(metadata.version_id))
    return prefix + (_U64_MAX - metadata.hlc).to_bytes(8) + metadata.version_id


def decode_alias_key(row_key: bytes) -> tuple[str, str, VersionName]:
    """Returns the object key, the source's ID and the version of an alias row."""
    key, offset = decode_ordered(row_key, 8)
    alias, offset = decode_ordered(row_key, offset)
    return key, alias, name_of_null_version(row_key[offset:])


def add_alias(transaction: Transaction, bucket_id: int, key: str, added: ObjectMetadata) -> None:
    """Writes the alias of a new version, if it needs one."""
    row_key = alias_row_key(bucket_id, key, added)
    if row_key is not None and cluster_version(transaction) >= IMPORTS_VERSION:
        transaction.put(Table.VERSION_ALIASES, row_key, b"")


def remove_alias(
    transaction: Transaction, bucket_id: int, key: str, removed: ObjectMetadata
) -> None:
    """Deletes the alias of a deleted version, if it has one."""
    if (row_key := alias_row_key(bucket_id, key, removed)) is not None:
        transaction.delete(Table.VERSION_ALIASES, row_key)
