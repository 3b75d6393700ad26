"""Stores several listings of one source bucket, and finds the keys on which they disagree.

The table `listed` starts as the first listing, and ends as the settled contents of the bucket.
"""

# ruff: noqa: S608 -- the queries interpolate only constants

from __future__ import annotations

import enum
import hashlib
from itertools import islice, pairwise
from typing import TYPE_CHECKING, Any, Final, NamedTuple

import msgspec

from rucket.importer.objects.listing import ADDED_MARKER_PREFIX, Listed

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    import apsw


class View(enum.StrEnum):
    """A way to list the bucket. The value is the name of its table."""

    FIRST = "listed"
    SHIFTED = "shifted"
    """The same operation, with other page boundaries."""

    CURRENT = "current"
    """ListObjectsV2, with other page boundaries."""

    OVERLAPPING = "overlapping"
    """The same operation, with markers that the import chooses inside each page."""

    SIBLINGS = "siblings"
    """Only the keys that sort just before a folder in which a page has ended."""

    OWN = "own"
    """Only the disputed keys, each from its own listing."""


class Fingerprint(NamedTuple):
    """Digests of all versions, and of the current objects as ListObjectsV2 shows them."""

    versions: bytes
    current: bytes


COLUMNS: Final = "key, id, modified_ms, is_latest, is_marker, size, etag"
_ROWS_PER_DIGEST: Final = 1000
_SCHEMA: Final = (
    "".join(
        f'CREATE TABLE "{view}" ({COLUMNS}, position, PRIMARY KEY (key, id)) WITHOUT ROWID;'
        for view in View
    )
    + f"""
CREATE TABLE twins ({COLUMNS}, PRIMARY KEY (key, id)) WITHOUT ROWID;
CREATE TABLE disputed (key PRIMARY KEY) WITHOUT ROWID;
CREATE TABLE unsettled (key PRIMARY KEY, reason) WITHOUT ROWID;
CREATE TABLE folders (name UNIQUE);
"""
)
_SAME_VERSION: Final = " AND ".join(f"a.{name} = b.{name}" for name in COLUMNS.split(", "))
_SAME_OBJECT: Final = "a.key = b.key AND a.size = b.size AND a.etag = b.etag"
_IS_OBJECT: Final = "{0}.is_latest AND NOT {0}.is_marker"
_IS_ADDED: Final = f"(is_marker AND id GLOB '{ADDED_MARKER_PREFIX}*')"
_VERSION_VIEWS: Final = (View.OWN, View.FIRST, View.OVERLAPPING, View.SHIFTED, View.SIBLINGS)

_ADD_TWIN: Final = """
INSERT OR IGNORE INTO twins SELECT ?1, ?2, ?3, ?4, ?5, ?6, ?7 FROM listed
WHERE key = ?1 AND id = ?2 AND (is_marker, size, etag) != (?5, ?6, ?7)
"""

_encode: Final = msgspec.msgpack.Encoder().encode


def decode_row(row: Sequence[Any]) -> Listed:
    """Converts a row that starts with `COLUMNS`."""
    return Listed(row[0], row[1], row[2], bool(row[3]), bool(row[4]), row[5], row[6])


class Views:
    """The listings of one bucket.

    Attributes:
        is_interleaved: Whether the source lists delete markers in order among the versions.
    """

    def __init__(self, database: apsw.Connection) -> None:
        self._database = database
        self._position = 0
        self.is_interleaved = False
        database.execute(_SCHEMA).fetchall()

    def add(self, view: View, page: Sequence[Listed]) -> int:
        """Records a page, and returns the number of entries that are new in its view."""
        if not self.is_interleaved:
            switches = sum(a.is_delete_marker != b.is_delete_marker for a, b in pairwise(page))
            self.is_interleaved = switches > 1
        before = self._database.total_changes()
        self._database.executemany(
            f'INSERT OR IGNORE INTO "{view}" VALUES (?, ?, ?, ?, ?, ?, ?, ?)',
            [(*msgspec.structs.astuple(each), n) for n, each in enumerate(page, self._position)],
        )
        self._position += len(page)
        new_count = self._database.total_changes() - before
        if view is View.FIRST and new_count < len(page):
            self._database.executemany(_ADD_TWIN, [msgspec.structs.astuple(each) for each in page])
        return new_count

    def twins(self) -> Iterator[Listed]:
        """Yields the entries that the first listing has dropped, because their name was taken."""
        return map(decode_row, self._database.execute(f"SELECT {COLUMNS} FROM twins"))

    def last_entry(self, view: View, key: str) -> Listed | None:
        """Returns the entry of a key that a view has received last."""
        query = f'SELECT {COLUMNS} FROM "{view}" WHERE key = ? ORDER BY position DESC LIMIT 1'
        return next(map(decode_row, self._database.execute(query, (key,)).fetchall()), None)

    def has(self, view: View, version: Listed) -> bool:
        """Returns whether a view has an entry with a version's key and ID."""
        query = f'SELECT 1 FROM "{view}" WHERE key = ? AND id = ?'
        return self._database.execute(query, (version.key, version.version_id)).get is not None

    def versions_digest(self, view: View) -> bytes:
        """Returns a digest of all entries that a view has received from the source."""
        return self._digest(
            f'SELECT {COLUMNS} FROM "{view}" WHERE NOT {_IS_ADDED} ORDER BY key, id'
        )

    def current_digest(self, view: View, *, has_dates: bool) -> bytes:
        """Returns a digest of a view's current objects. Some listings round dates to seconds."""
        return self._digest(
            f"SELECT key, size, etag, modified_ms / 1000 * {int(has_dates)} "
            f'FROM "{view}" AS a WHERE {_IS_OBJECT.format("a")} ORDER BY key'
        )

    def _digest(self, query: str) -> bytes:
        digest, rows = hashlib.sha256(), self._database.execute(query)
        while batch := list(islice(rows, _ROWS_PER_DIGEST)):
            digest.update(_encode(batch))
        return digest.digest()

    def compare(self, view: View) -> None:
        """Marks the keys as disputed for which a view differs from the first listing."""
        condition, match = "1", _SAME_VERSION
        if view is View.CURRENT:
            condition, match = (
                _IS_OBJECT.format("a"),
                f"{_SAME_OBJECT} AND {_IS_OBJECT.format('b')}",
            )
        directions = [(view, View.FIRST)] + [(View.FIRST, view)] * (view is not View.SIBLINGS)
        for one, other in directions:
            self._database.execute(
                f'INSERT OR IGNORE INTO disputed SELECT key FROM "{one}" AS a WHERE {condition} '
                f'AND NOT EXISTS (SELECT 1 FROM "{other}" AS b WHERE {match})'
            )

    def dispute(self, key: str) -> None:
        """Marks a key as disputed."""
        self._database.execute("INSERT OR IGNORE INTO disputed VALUES (?)", (key,))

    def disputed(self) -> Iterator[str]:
        """Yields the disputed keys."""
        return (key for (key,) in self._database.execute("SELECT key FROM disputed"))

    def disputed_count(self) -> int:
        """Returns the number of disputed keys."""
        return int(self._database.execute("SELECT count(*) FROM disputed").get)

    def entries(self, view: View, key: str) -> Iterator[Listed]:
        """Yields a key's entries in one view, in the order of the listing."""
        query = f'SELECT {COLUMNS} FROM "{view}" WHERE key = ? ORDER BY position'
        return map(decode_row, self._database.execute(query, (key,)))

    def missing_from(self, view: View, key: str) -> Iterator[Listed]:
        """Yields the versions of a key that only other views have, possibly more than once."""
        for other in _VERSION_VIEWS:
            query = (
                f'SELECT {COLUMNS} FROM "{other}" AS a WHERE key = ? AND NOT EXISTS '
                f'(SELECT 1 FROM "{view}" AS b WHERE a.key = b.key AND a.id = b.id) '
                "ORDER BY +position"  # Sorting reads all rows before the caller can delete any.
            )
            yield from map(decode_row, self._database.execute(query, (key,)))

    def complete_view(self, key: str) -> View | None:
        """Returns a view that has every version of a key that any view has."""
        return next((v for v in _VERSION_VIEWS if not any(self.missing_from(v, key))), None)

    def discard(self, version: Listed) -> None:
        """Removes a version from all listings of versions."""
        for view in _VERSION_VIEWS:
            query = f'DELETE FROM "{view}" WHERE key = ? AND id = ?'
            self._database.execute(query, (version.key, version.version_id))

    def clear(self, view: View, key: str) -> None:
        """Removes a key from one view."""
        self._database.execute(f'DELETE FROM "{view}" WHERE key = ?', (key,))

    def adopt(self, view: View, key: str) -> None:
        """Makes a view's entries the settled history of a key."""
        if view is not View.FIRST:
            self.clear(View.FIRST, key)
            self._database.execute(
                f'INSERT INTO listed SELECT * FROM "{view}" WHERE key = ?', (key,)
            )

    def deleted_without_marker(self) -> Iterator[Listed]:
        """Yields the newest version of each key that has no current version or delete marker."""
        query = (
            f"SELECT {COLUMNS}, max(modified_ms) FROM listed WHERE key NOT IN "
            '(SELECT key FROM "current") GROUP BY key HAVING NOT sum(is_latest) ORDER BY +position'
        )
        return map(decode_row, self._database.execute(query))

    def add_unsettled(self, key: str, reason: str) -> None:
        """Records why the versions of a key remain unknown."""
        self._database.execute("INSERT OR REPLACE INTO unsettled VALUES (?, ?)", (key, reason))

    def clear_unsettled(self) -> None:
        """Forgets the keys that were passed to `add_unsettled`."""
        self._database.execute("DELETE FROM unsettled")

    def remove_added_markers(self) -> None:
        """Removes the delete markers that did not come from a listing."""
        self._database.execute(f"DELETE FROM listed WHERE {_IS_ADDED}")

    def is_empty(self) -> bool:
        """Returns whether the bucket has no known version."""
        return self._database.execute("SELECT 1 FROM listed LIMIT 1").get is None

    def unsettled(self) -> Iterator[tuple[str, str]]:
        """Yields the keys and reasons that were passed to `add_unsettled`."""
        return iter(self._database.execute("SELECT key, reason FROM unsettled"))

    def is_unsettled(self, key: str) -> bool:
        """Returns whether a key was passed to `add_unsettled`."""
        return any(self._database.execute("SELECT 1 FROM unsettled WHERE key = ?", (key,)))

    def add_folder(self, name: str) -> None:
        """Records a folder in which a page has ended."""
        self._database.execute("INSERT OR IGNORE INTO folders VALUES (?)", (name,))

    def folders_after(self, count: int) -> list[str]:
        """Returns some of the folders that were added after the first `count` folders."""
        query = "SELECT name FROM folders WHERE rowid > ? ORDER BY rowid LIMIT 1000"
        return [name for (name,) in self._database.execute(query, (count,))]
