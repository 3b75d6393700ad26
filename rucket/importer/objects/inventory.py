"""Compares the listings of both stores in a temporary database.

Some stores do not list keys in order, and one key can have millions of versions. Sorting on disk
handles both cases in constant memory. SQLite unlinks the file at once, so a crash leaves nothing.
"""

from __future__ import annotations

from contextlib import closing, contextmanager
from itertools import groupby, islice
from operator import itemgetter
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import apsw
import msgspec

from rucket.importer.objects.listing import NULL_VERSION
from rucket.importer.objects.views import COLUMNS, Views, decode_row
from rucket.model.encoding.decoders import msgpack_decoder
from rucket.model.errors import OperatingError
from rucket.model.objects.imports import OPAQUE_ETAG_SUFFIX, StoredVersion

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from rucket.importer.objects.listing import Listed

_LOOKAHEAD: Final = 1000
_ORDER_BITS: Final = 16
_ORDER_GAP: Final = 16
"""Leaves space between versions with the same date, for a version that a listing has omitted."""

_SCHEMA: Final = """
PRAGMA journal_mode = OFF; PRAGMA temp_store = FILE; PRAGMA cache_size = -16384;
CREATE TABLE stored (key, id, is_imported, entry, PRIMARY KEY (key, id)) WITHOUT ROWID;
CREATE TABLE absent (entry);
CREATE TABLE failed (key, id, PRIMARY KEY (key, id)) WITHOUT ROWID;
CREATE TABLE selected (key, id, PRIMARY KEY (key, id)) WITHOUT ROWID;
CREATE TABLE deselected (key PRIMARY KEY, id) WITHOUT ROWID;
BEGIN;
"""

# Dates can tie or run backwards, so the listing's order counts if it starts with the current
# version. Dates decide if the store might list a key's delete markers apart from its versions.
_OLDEST_FIRST: Final = f"""
SELECT {COLUMNS}, stored.entry
FROM (
    SELECT key, min(position) = min(position) FILTER (WHERE is_latest)
        AND (? OR min(is_marker) = max(is_marker)) AS is_ordered
    FROM listed GROUP BY key
) CROSS JOIN listed USING (key) LEFT JOIN stored USING (key, id)
ORDER BY key, is_latest, iif(is_ordered, 0, modified_ms), position DESC
"""  # noqa: S608 -- the columns are a constant
_UNLISTED: Final = """
SELECT entry FROM stored WHERE is_imported
AND NOT EXISTS (SELECT 1 FROM listed WHERE key = stored.key AND id = stored.id)
"""
_NOT_IMPORTED: Final = """
SELECT entry, key IN (SELECT key FROM listed) FROM stored WHERE NOT is_imported
"""
_FAILED_WITH_CONTENT: Final = """
SELECT 1 FROM failed JOIN listed USING (key, id) WHERE key = ? AND etag = ?
AND NOT EXISTS (SELECT 1 FROM stored WHERE key = failed.key AND id = failed.id)
"""
_ANY_ID: Final = "*"
_IS_SELECTED: Final = """
SELECT 1 FROM selected WHERE key = ?1 AND id IN (?2, ?3)
AND NOT EXISTS (SELECT 1 FROM deselected WHERE key = ?1 AND id = ?2)
"""
_UNMATCHED: Final = """
SELECT key, id FROM selected WHERE NOT EXISTS
(SELECT 1 FROM listed WHERE key = selected.key AND (id = selected.id OR selected.id = ?))
"""

_encode: Final = msgspec.msgpack.Encoder().encode
_decode_stored: Final = msgpack_decoder(StoredVersion).decode


class Pair(NamedTuple):
    """A version of the source, the order that it needs, and Rucket's version with its ID."""

    listed: Listed
    order: int
    stored: StoredVersion | None

    @property
    def is_equal(self) -> bool:
        """Whether the import has stored the version with the listed properties and order."""
        return _order_if_equal(self.listed, self.stored) == self.order

    @property
    def needs_copy(self) -> bool:
        """Whether the version differs, and the import may write it."""
        return self.stored is None or (self.stored.is_imported and not self.is_equal)


class Inventory:
    """The versions of both stores. `views` holds the source's listings."""

    def __init__(self, database: apsw.Connection) -> None:
        self._database = database
        self.views = Views(database)

    def clear_stored(self) -> None:
        """Forgets Rucket's listing."""
        self._database.execute("DELETE FROM stored")

    def forget_stored(self, after_key: str, last_key: str) -> None:
        """Forgets a range of keys in Rucket's listing."""
        query = "DELETE FROM stored WHERE key > ? AND key <= ?"
        self._database.execute(query, (after_key, last_key))

    def add_stored(self, page: Sequence[StoredVersion]) -> None:
        """Records a page of Rucket's listing."""
        self._database.executemany(
            "INSERT OR REPLACE INTO stored VALUES (?, ?, ?, ?)",
            [(each.key, each.version_id, each.is_imported, _encode(each)) for each in page],
        )

    def pairs(self, newest_ms: int) -> Iterator[Pair]:
        """Yields the source's versions by key, oldest first.

        Stored versions keep their order if possible. `newest_ms` limits the time in a new order,
        because the source's clock may be ahead of Rucket's clock.
        """
        all_rows = self._rows(_OLDEST_FIRST, self.views.is_interleaved)
        for _, rows in groupby(all_rows, itemgetter(0)):
            versions = ((decode_row(r), r[-1] and _decode_stored(r[-1])) for r in rows)
            order = 0
            while window := list(islice(versions, _LOOKAHEAD)):
                if len(window) == 1 and (kept := _order_if_equal(*window[0]) or 0) > order:
                    yield Pair(window[0][0], kept, window[0][1])  # Most keys of a last pass.
                    break
                ceilings = [2**63]
                for version in reversed(window):
                    ceilings.append(_order_if_equal(*version) or ceilings[-1] - 1)
                for listed, stored in window:
                    natural = min(listed.modified_ms, newest_ms) << _ORDER_BITS
                    wanted = _order_if_equal(listed, stored) or max(natural, order + _ORDER_GAP)
                    order = max(order + 1, min(wanted, ceilings.pop()))
                    yield Pair(listed, order, stored)

    def unlisted(self) -> Iterator[StoredVersion]:
        """Yields the imported versions that the source has not listed."""
        return (_decode_stored(entry) for (entry,) in self._rows(_UNLISTED))

    def is_listed(self, key: str) -> bool:
        """Returns whether the source lists a version of a key."""
        return bool(list(self._rows("SELECT 1 FROM listed WHERE key = ? LIMIT 1", key)))

    def listed_ancestor(self, key: str) -> str:
        """Returns a listed key such as ``a`` for the key ``a/b/c``, or an empty string."""
        while key := key.rpartition("/")[0]:
            if self.is_listed(key):
                break
        return key

    def newest_order(self, key: str) -> int | None:
        """Returns the order of a key's current version or delete marker in Rucket."""
        rows = self._rows("SELECT entry FROM stored WHERE key = ?", key)
        return max((_decode_stored(entry).order for (entry,) in rows), default=None)

    def select(self, names: Iterable[tuple[str, str | None]]) -> None:
        """Selects versions by key and ID. An ID of None selects all versions of the key."""
        rows = ((key, _ANY_ID if version_id is None else version_id) for key, version_id in names)
        self._database.executemany("INSERT OR IGNORE INTO selected VALUES (?, ?)", rows)

    def deselect(self, version: Listed) -> None:
        """Excludes one version of a key from the selection."""
        query = "INSERT OR REPLACE INTO deselected VALUES (?, ?)"
        self._database.execute(query, (version.key, version.version_id))

    def is_selected(self, version: Listed) -> bool:
        """Returns whether `select` has included a version."""
        return any(self._rows(_IS_SELECTED, version.key, version.version_id, _ANY_ID))

    def unmatched_selection(self) -> Iterator[tuple[str, str | None]]:
        """Yields the selected names that the source has not listed."""
        rows = self._rows(_UNMATCHED, _ANY_ID)
        return ((key, None if name == _ANY_ID else name) for key, name in rows)

    def not_imported(self) -> Iterator[tuple[StoredVersion, bool]]:
        """Yields each version from another writer, and whether the source also has its key."""
        return ((_decode_stored(a), bool(b)) for a, b in self._rows(_NOT_IMPORTED))

    def add_absent(self, version: StoredVersion) -> None:
        """Records that the source has confirmed the absence of a version."""
        self._database.execute("INSERT INTO absent VALUES (?)", (_encode(version),))

    def clear_absent(self) -> None:
        """Forgets the versions that were passed to `add_absent`."""
        self._database.execute("DELETE FROM absent")

    def absent(self) -> Iterator[StoredVersion]:
        """Yields the versions that were passed to `add_absent`."""
        return (_decode_stored(entry) for (entry,) in self._rows("SELECT entry FROM absent"))

    def add_failed(self, key: str, version_id: str) -> None:
        """Records a version that the pass could not copy."""
        self._database.execute("INSERT OR IGNORE INTO failed VALUES (?, ?)", (key, version_id))

    def is_only_copy(self, version: StoredVersion) -> bool:
        """Returns whether a null version from --current-only stands in for a failed version."""
        etags = {version.etag, version.etag.removesuffix(OPAQUE_ETAG_SUFFIX)}
        return version.version_id == NULL_VERSION and any(
            list(self._rows(_FAILED_WITH_CONTENT, version.key, etag)) for etag in etags
        )

    def _rows(self, query: str, *parameters: bool | str) -> Iterator[Any]:
        return self._database.execute(query, parameters)


@contextmanager
def open_inventory() -> Iterator[Inventory]:
    """Provides an empty inventory, which uses a file only after it has outgrown its cache."""
    try:
        with closing(apsw.Connection("")) as database:
            database.execute(_SCHEMA).fetchall()
            yield Inventory(database)
    except (apsw.FullError, apsw.IOError, apsw.CantOpenError) as error:
        raise OperatingError(
            f"cannot store the listings in a temporary file: {error}. Set TMPDIR to a writable "
            "directory with 1 GB of free space per million versions"
        ) from error


def _keeps_date(stored: StoredVersion) -> bool:
    """SeaweedFS changes the date with the lock, but compliance mode forbids replacing the copy."""
    return stored.retention is not None and stored.retention.mode == "COMPLIANCE"


def _order_if_equal(listed: Listed, stored: StoredVersion | None) -> int | None:
    if (
        stored is not None
        and stored.is_imported
        and (stored.modified_ms == listed.modified_ms or _keeps_date(stored))
        and stored.is_delete_marker == listed.is_delete_marker
        and stored.size_bytes == listed.size_bytes
        and (listed.etag in (stored.etag, "") or stored.etag == listed.etag + OPAQUE_ETAG_SUFFIX)
    ):
        return stored.order
    return None
