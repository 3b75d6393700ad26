"""The schema and all SQL statements.

Each write is a single statement that commits by itself, so a client that freezes between two
messages holds no lock. A write first updates the head row on a condition. At READ COMMITTED, a
competing statement waits for that row and then evaluates its condition again.
"""

from __future__ import annotations

from typing import Final

TABLES: Final = ("rucket_head", "rucket_rows", "rucket_log", "rucket_terms")

CREATE: Final = b"""
CREATE TABLE rucket_head (
    id integer PRIMARY KEY CHECK (id = 1),
    format_version bigint NOT NULL,
    cluster_id bytea NOT NULL,
    owner bytea NOT NULL,
    status text NOT NULL,
    term bigint NOT NULL DEFAULT 0,
    term_id bytea NOT NULL DEFAULT '',
    applied bigint NOT NULL DEFAULT 0,
    writer text NOT NULL DEFAULT '',
    renewals bigint NOT NULL DEFAULT 0,
    is_yielding boolean NOT NULL DEFAULT false,
    log_bytes bigint NOT NULL DEFAULT 0
);
CREATE TABLE rucket_rows (k bytea NOT NULL, v bytea NOT NULL, a bytea NOT NULL)
    WITH (autovacuum_vacuum_scale_factor = 0.02);
CREATE UNIQUE INDEX rucket_rows_by_key ON rucket_rows (k ASC);
CREATE TABLE rucket_log (
    first_entry bigint NOT NULL,
    last_entry bigint NOT NULL,
    start_bytes bigint NOT NULL,
    entries bytea NOT NULL,
    changes bytea NOT NULL
);
CREATE UNIQUE INDEX rucket_log_by_entry ON rucket_log (last_entry ASC);
CREATE TABLE rucket_terms (
    term bigint PRIMARY KEY,
    term_id bytea NOT NULL,
    applied bigint NOT NULL
);
INSERT INTO rucket_head (id, format_version, cluster_id, owner, status)
    VALUES (1, %d, decode('%s', 'hex'), decode('%s', 'hex'), '%s')
"""

DROP: Final = b"DROP TABLE IF EXISTS " + ", ".join(TABLES).encode()

DESCRIBE_TABLE: Final = b"""
SELECT relpersistence = 'p',
    has_table_privilege(oid, 'SELECT') AND has_table_privilege(oid, 'INSERT')
    AND has_table_privilege(oid, 'UPDATE') AND has_table_privilege(oid, 'DELETE')
FROM pg_class WHERE oid = to_regclass($1::text)
"""

MAY_CREATE: Final = b"SELECT 1 WHERE has_schema_privilege(current_schema(), 'CREATE')"

FORMAT_VERSION: Final = b"SELECT format_version FROM rucket_head"

ASYNCHRONOUS_STANDBYS: Final = b"""
SELECT 1 FROM pg_stat_replication WHERE current_setting('synchronous_standby_names') = ''
"""

BEGIN_SNAPSHOT: Final = b"BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
END_SNAPSHOT: Final = b"ROLLBACK"

HEAD_COLUMN_COUNT: Final = 11
_WITH_HEAD: Final = b"""
SELECT h.cluster_id, h.term, h.term_id, h.applied, h.status, h.owner, h.writer, h.renewals,
    h.is_yielding, h.log_bytes, h.format_version, found.*
FROM (SELECT * FROM rucket_head ORDER BY applied DESC, renewals DESC LIMIT 1) h
FULL JOIN (%s) found ON false
"""
"""Returns the head in a row of its own, so that it is not repeated for every row that is found.

While any snapshot is open, PostgreSQL keeps each old version of the head row. A lookup by `id`
would visit them all, whereas `rucket_head_newest` leads to the newest version first. A snapshot
sees exactly one version, so the result does not depend on that index.
"""


def without_head(statement: bytes) -> bytes:
    """Returns the form of a read that leaves out the head."""
    before, after = _WITH_HEAD.split(b"%s")
    return statement.removeprefix(before).removesuffix(after)


FETCH: Final = _WITH_HEAD % b"SELECT k, v, a FROM rucket_rows WHERE k = ANY($1::bytea[])"

_SCAN: Final = b"""
SELECT wanted.place, r.*
FROM unnest($1::bytea[], $2::bytea[], $3::bigint[]) WITH ORDINALITY wanted (low, high, most, place),
LATERAL (
    SELECT k, v, %s FROM rucket_rows WHERE k >= low AND k < high ORDER BY k LIMIT most
) r
"""
SCAN: Final = _WITH_HEAD % (_SCAN % b"''::bytea")
SCAN_WITH_ATTACHMENTS: Final = _WITH_HEAD % (_SCAN % b"a")

_SCAN_GROUPS: Final = b"""
WITH RECURSIVE firsts (k, v) AS (
    (SELECT k, v FROM rucket_rows WHERE k >= $1::bytea AND k < $2::bytea ORDER BY k LIMIT 1)
    UNION ALL
    SELECT successor.* FROM firsts,
    LATERAL (SELECT substr(firsts.k, $6::integer + 1) AS tail) searched,
    LATERAL (SELECT position(nullif($7::bytea, '') IN tail) AS ending) terminator,
    LATERAL (
        SELECT position($4::bytea IN CASE WHEN ending > 0 THEN substr(tail, 1, ending - 1)
            ELSE tail END) AS place
    ) delimiter,
    LATERAL (
        SELECT r.k, r.v FROM rucket_rows r
        WHERE r.k < $2 AND r.k >= CASE place
            WHEN 0 THEN firsts.k || decode('00', 'hex')
            ELSE substr(firsts.k, 1, $6 + place - 1) || $5::bytea END
        ORDER BY r.k LIMIT 1
    ) successor
)
SELECT k, v FROM firsts LIMIT $3::bigint
"""
SCAN_GROUPS: Final = _WITH_HEAD % _SCAN_GROUPS

END_OF_TERM: Final = (
    _WITH_HEAD % b"SELECT applied, term_id FROM rucket_terms WHERE term = $1::bigint"
)

_BATCHES: Final = b"""
SELECT first_entry, last_entry, %s FROM rucket_log
WHERE last_entry > $1::bigint ORDER BY last_entry LIMIT $2::bigint
"""
READ_CHANGES: Final = _WITH_HEAD % (_BATCHES % b"changes")
LOG_SIZES: Final = _WITH_HEAD % (_BATCHES % b"start_bytes")
_READ_LOG: Final = b"""
SELECT first_entry, last_entry, %s FROM (%s) batches
WHERE start_bytes <= $3::bigint + (
    SELECT start_bytes FROM rucket_log WHERE last_entry > $1 ORDER BY last_entry LIMIT 1
)
"""
READ_LOG: Final = _WITH_HEAD % (_READ_LOG % (b"entries", _BATCHES % b"start_bytes, entries"))

_OUTLINE: Final = b"""
CASE WHEN substr(entries, 1, 1) = decode('02', 'hex') THEN substr(entries, 1, 5 + least(
    ('x' || encode(substr(entries, 2, 4), 'hex'))::bit(32)::bigint, octet_length(entries)
)::integer) ELSE entries END
"""
"""Computes `rucket.database.batches.outline_of`."""

READ_OUTLINES: Final = _WITH_HEAD % (_READ_LOG % (_OUTLINE, _BATCHES % b"start_bytes, entries"))

BEGIN_TERM: Final = b"""
WITH fence AS (
    UPDATE rucket_head
    SET term = term + 1, term_id = $4::bytea, writer = $5::text, is_yielding = false
    WHERE id = 1 AND status = 'active' AND cluster_id = $1::bytea AND term_id = $2::bytea
        AND applied >= $3::bigint
    RETURNING term, applied
)
INSERT INTO rucket_terms SELECT term - 1, $2, applied FROM fence
ON CONFLICT (term) DO UPDATE SET term_id = excluded.term_id, applied = excluded.applied
RETURNING 1
"""

END_FROZEN_SESSIONS: Final = b"""
SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE application_name = 'rucket' AND usename = current_user AND datname = current_database()
    AND wait_event = 'ClientRead' AND xact_start < now() - interval '1 second'
    AND pid IN (
        SELECT pid FROM pg_locks
        WHERE relation = 'rucket_head'::regclass AND mode = 'RowExclusiveLock'
    )
"""
"""Ends the session of a writer that froze before it sent the last bytes of a statement."""

CONFIRM: Final = b"""
UPDATE rucket_head SET renewals = renewals WHERE id = 1 RETURNING cluster_id, term, term_id, applied
"""
"""Changes no value, but its commit waits until the standby has all earlier commits too."""

RENEW: Final = b"""
UPDATE rucket_head SET renewals = renewals + 1, writer = $2::text, is_yielding = $3::boolean
WHERE id = 1 AND status = 'active' AND term_id = $1::bytea AND writer <> '' RETURNING 1
"""

_WRITE_ROWS: Final = b"""
WITH %s,
deleted AS (DELETE FROM rucket_rows WHERE k = ANY($1::bytea[]) AND EXISTS (SELECT 1 FROM fence)),
written AS (
    INSERT INTO rucket_rows
    SELECT * FROM unnest($2::bytea[], $3::bytea[], $4::bytea[]) WHERE EXISTS (SELECT 1 FROM fence)
    ON CONFLICT (k) DO UPDATE SET v = excluded.v, a = excluded.a
)
SELECT 1 FROM fence
"""

_APPEND: Final = b"""
fence AS (
    UPDATE rucket_head SET applied = $9::bigint, log_bytes = log_bytes + $12::bigint%s
    WHERE id = 1 AND status = $13::text AND cluster_id = $5::bytea AND term_id = $6::bytea
        AND applied = $7::bigint
    RETURNING log_bytes
),
logged AS (
    INSERT INTO rucket_log SELECT $8::bigint, $9, log_bytes - $12, $10::bytea, $11::bytea FROM fence
)
"""
APPEND: Final = _WRITE_ROWS % (_APPEND % b"")

_COUNTING: Final = b""",
    row_count = CASE WHEN counted_at = applied THEN row_count ELSE 0 END + cardinality($2::bytea[])
        - (SELECT count(*) FROM rucket_rows WHERE k = ANY($1::bytea[] || $2::bytea[])),
    counted_xid = CASE WHEN counted_at = applied THEN counted_xid ELSE 0 END,
    counted_at = $9::bigint
"""
COUNTING_APPEND: Final = _WRITE_ROWS % (_APPEND % _COUNTING)
"""Also maintains the columns that `rucket.database.postgres.row_count` describes."""

READ_ROW_COUNT: Final = b"""
SELECT term_id, row_count, counted_xid,
    coalesce((SELECT xmin::text::bigint FROM rucket_rows WHERE k = decode('ff', 'hex')), -1)
FROM (SELECT * FROM rucket_head ORDER BY applied DESC, renewals DESC LIMIT 1) h
WHERE counted_at = applied
"""

SKIP_ROWS: Final = b"""
SELECT k FROM rucket_rows WHERE k > $1::bytea AND k < decode('ff', 'hex')
ORDER BY k OFFSET $2::bigint - 1 LIMIT 1
"""
COUNT_ROWS: Final = b"""
SELECT count(*) FROM rucket_rows WHERE k > $1::bytea AND k < decode('ff', 'hex')
"""

CORRECT_ROW_COUNT: Final = b"""
WITH fence AS (
    UPDATE rucket_head
    SET row_count = row_count + $3::bigint, counted_xid = txid_current() % 4294967296
    WHERE id = 1 AND term_id = $1::bytea AND counted_xid = $2::bigint AND counted_at = applied
    RETURNING 1
)
INSERT INTO rucket_rows SELECT decode('ff', 'hex'), '', '' FROM fence
ON CONFLICT (k) DO UPDATE SET v = excluded.v
RETURNING 1
"""

FORGET_ROW_COUNT: Final = b"UPDATE rucket_head SET counted_at = -1 WHERE id = 1"

_LOAD: Final = b"""
fence AS (
    UPDATE rucket_head SET renewals = renewals + 1
    WHERE id = 1 AND status = 'loading' AND cluster_id = $5::bytea RETURNING 1
)
"""
LOAD: Final = _WRITE_ROWS % _LOAD

REPLACE_OWNER: Final = b"UPDATE rucket_head SET owner = $2::bytea WHERE owner = $1::bytea"

TRIM_LOG: Final = b"""
DELETE FROM rucket_log WHERE last_entry BETWEEN $2::bigint AND $3::bigint AND EXISTS (
    SELECT 1 FROM rucket_head WHERE id = 1 AND status = 'active' AND term_id = $1::bytea
)
"""

REPORT_ROLLBACK: Final = b"""
UPDATE rucket_head SET status = 'rolled back'
WHERE id = 1 AND status = 'active' AND cluster_id = $1::bytea AND term_id = $2::bytea
    AND applied < $3::bigint
RETURNING 1
"""

REPLACE_HEAD: Final = b"""
UPDATE rucket_head SET cluster_id = $5::bytea, term_id = $6::bytea, applied = $7::bigint,
    term = $8::bigint, status = $9::text, writer = '', is_yielding = false
WHERE id = 1 AND cluster_id = $1::bytea AND term_id = $2::bytea AND applied = $3::bigint
    AND status = $4::text
RETURNING 1
"""
