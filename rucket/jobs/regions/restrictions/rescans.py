"""Finds changed permissions in the index, for a lane that cannot find them in the log in time.

A rescan yields a possibly empty page of changes for each snapshot that it reads. Its calls block.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.ports.index import Table
from rucket.state.changes import (
    AccessKeyChange,
    BucketChange,
    EntityChange,
    UserChange,
    VersionChange,
)
from rucket.state.iam.user_facts import USER_KINDS
from rucket.state.regions.entities import ENTITY
from rucket.state.regions.registers import RegisterKind, registers_of
from rucket.state.rows import (
    BUCKET,
    OBJECT,
    bucket_prefix,
    key_of_object_row,
    name_of_version_row,
    prefix_end,
)
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.versions.object_versions import name_of

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.model.records import BucketInfo, Register
    from rucket.ports.index import IndexReader, Row
    from rucket.state.changes import Change

_ROWS_PER_PAGE: Final = 1000


def changed_settings(index: IndexReader, since_hlc: int) -> Iterator[list[Change]]:
    """Yields the users, keys, entities and buckets that have changed after a timestamp."""
    # New keys come first, so that the deletion of a rotated key does not lock its user out.
    for key_ids in _changed_keys(index, since_hlc, is_removed=False):
        # The receiver drops a key whose user it lacks.
        yield [
            change
            for each in key_ids
            for change in (UserChange("", access_key_id=each), AccessKeyChange(each))
        ]
    for key_ids in _changed_keys(index, since_hlc, is_removed=True):
        yield [AccessKeyChange(each) for each in key_ids]
    for page in _registers(index, RegisterKind.USER):
        yield [UserChange(name) for name, register in page if register.hlc > since_hlc]
    for rows in _rows(index, Table.ENTITIES):
        entities = (ENTITY.decode(value) for _, value in rows)
        keys = [entity.key for entity in entities if entity.newest_hlc > since_hlc]
        users = [UserChange("", key.owner) for key in keys if key.kind in USER_KINDS]
        yield [*users, *map(EntityChange, keys)]
    for rows in _rows(index, Table.BUCKETS):
        with index.snapshot() as snapshot:
            states = [bucket_state(snapshot, key.decode()) for key, _ in rows]
        yield [
            BucketChange(state.name)
            for state in states
            if state is not None and max(state.changed.values(), default=0) > since_hlc
        ]
    # A deleted or recreated bucket may have been restricted before its deletion.
    for page in _registers(index, RegisterKind.BUCKET):
        yield [BucketChange(name) for name, register in page if register.hlc > since_hlc]


def _changed_keys(index: IndexReader, since_hlc: int, *, is_removed: bool) -> Iterator[list[str]]:
    for page in _registers(index, RegisterKind.ACCESS_KEY):
        yield [
            name for name, each in page if each.hlc > since_hlc and each.is_removed == is_removed
        ]


def changed_versions(index: IndexReader, since_hlc: int) -> Iterator[list[Change]]:
    """Yields the versions whose ACL, tags or locks have changed after a timestamp."""
    for buckets in _rows(index, Table.BUCKETS):
        for _, value in buckets:
            bucket = BUCKET.decode(value)
            for table in (Table.OBJECTS, Table.OBJECT_VERSIONS):
                for rows in _rows(index, table, bucket_prefix(bucket.bucket_id)):
                    yield _changed_in(bucket, table, rows, since_hlc)


def _changed_in(bucket: BucketInfo, table: Table, rows: list[Row], since_hlc: int) -> list[Change]:
    changes: list[Change] = []
    for row_key, value in rows:
        metadata = OBJECT.decode(value)
        if metadata.history and max(metadata.history.changed.values(), default=0) > since_hlc:
            is_current = table is Table.OBJECTS
            key = key_of_object_row(row_key) if is_current else name_of_version_row(row_key)[0]
            changes.append(VersionChange(bucket.bucket_id, bucket.name, key, name_of(metadata)))
    return changes


def _rows(index: IndexReader, table: Table, prefix: bytes = b"") -> Iterator[list[Row]]:
    start, stop = prefix, prefix_end(prefix) if prefix else None
    while True:
        with index.snapshot() as snapshot:
            rows = snapshot.scan(table, start, stop, _ROWS_PER_PAGE)
        yield rows
        if len(rows) < _ROWS_PER_PAGE:
            return
        start = rows[-1][0] + b"\0"


def _registers(index: IndexReader, kind: RegisterKind) -> Iterator[list[tuple[str, Register]]]:
    after = ""
    while True:
        with index.snapshot() as snapshot:
            page = registers_of(snapshot, kind, after)
        if not page:
            return
        yield page
        after = page[-1][0]
