"""The statements that update existing tables.

Every release can use the tables with or without the additions. The additions are therefore applied
at once, even during a rolling upgrade. No addition reads or rewrites a large table.
"""

from __future__ import annotations

from typing import Final, NamedTuple


class Addition(NamedTuple):
    """A change to one table.

    Attributes:
        find: A query that returns a row once the change has been made.
    """

    find: bytes
    script: bytes


def _primary_key(table: bytes, index: bytes) -> Addition:
    """Logical replication needs a primary key to identify the rows that change."""
    return Addition(
        b"SELECT 1 FROM pg_index WHERE indrelid = '%s'::regclass AND indisprimary" % table,
        b"ALTER TABLE %s ADD PRIMARY KEY USING INDEX %s" % (table, index),
    )


ROW_COUNT: Final = Addition(
    b"SELECT 1 FROM pg_attribute WHERE attrelid = 'rucket_head'::regclass "
    b"AND attname = 'counted_xid' AND NOT attisdropped",
    b"ALTER TABLE rucket_head ADD row_count bigint NOT NULL DEFAULT 0, "
    b"ADD counted_at bigint NOT NULL DEFAULT -1, ADD counted_xid bigint NOT NULL DEFAULT 0",
)
"""See `rucket.database.postgres.row_count`."""

ADDITIONS: Final = (
    _primary_key(b"rucket_rows", b"rucket_rows_by_key"),
    _primary_key(b"rucket_log", b"rucket_log_by_entry"),
    Addition(
        b"SELECT 1 WHERE to_regclass('rucket_head_newest') IS NOT NULL",
        b"CREATE INDEX IF NOT EXISTS rucket_head_newest ON rucket_head (applied, renewals)",
    ),
    ROW_COUNT,
)

RAISE_FORMAT: Final = b"""
UPDATE rucket_head SET format_version = $1::bigint WHERE id = 1 AND format_version < $1
"""

WAIT_BRIEFLY: Final = b"SELECT set_config('lock_timeout', '200ms', true);"
"""Other statements queue behind a change that waits for a lock, such as the lock of a backup."""
