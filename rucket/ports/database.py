"""The port for an external database that stores the log and the index of a cluster.

All index tables share one key space. A *stored key* is the table number followed by the row's key.

Every method blocks, is thread-safe and atomic, and has a time limit. Every method may raise
`DatabaseUnavailableError`. After that error, a write may or may not take effect, even later.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

from rucket.model.errors import DeviceUnavailableError

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Mapping, Sequence
    from contextlib import AbstractContextManager

    from rucket.ports.index import FullRow, KeyGrouping, Row, Table

DATABASE_FORMAT_VERSION: Final = 1
"""The format of new tables, which the previous release can share with this release."""

NEWEST_DATABASE_FORMAT: Final = 2
DATABASE_FORMATS: Final = range(DATABASE_FORMAT_VERSION, NEWEST_DATABASE_FORMAT + 1)

STORED_KEY_SIZE_BYTES_MAX: Final = 2600
"""PostgreSQL limits an index entry to a third of a page."""

KEY_SPACE_END: Final = b"\xff"

StoredRow = tuple[bytes, bytes]
"""The value and the attachment of a row."""


class DatabaseUnavailableError(DeviceUnavailableError):
    """The database is unreachable, did not respond in time, or rejected a statement."""


def stored_key(table: Table, key: bytes) -> bytes:
    """Returns the key under which the database stores a row."""
    return table.to_bytes() + key


class KeyRange(NamedTuple):
    """Selects the first `limit` rows with start <= stored key < stop."""

    start: bytes
    stop: bytes
    limit: int

    @classmethod
    def of(cls, table: Table, start: bytes, stop: bytes | None, limit: int) -> KeyRange:
        """Converts the arguments of `Snapshot.scan`."""
        end = (table + 1).to_bytes() if stop is None else stored_key(table, stop)
        return cls(stored_key(table, start), end, limit)


@enum.unique
class Status(enum.StrEnum):
    """Whether nodes may use the database. The values are stored."""

    LOADING = "loading"
    ACTIVE = "active"
    RETIRED = "retired"
    ROLLED_BACK = "rolled back"


class Mark(NamedTuple):
    """A point in the history of a database.

    Attributes:
        cluster_id: A random ID that is assigned when the tables are created or recovered.
        term: Increases whenever a node takes the lease. It is 0 before the first writer.
        term_id: A random ID that distinguishes equal term numbers in different histories.
        position: The sequence number of the last log entry.
    """

    cluster_id: bytes
    term: int
    term_id: bytes
    position: int


class Head(NamedTuple):
    """The current state of the database.

    Attributes:
        owner: A fingerprint of the cluster's secret.
        writer: The node that holds the lease, or an empty string.
        renewals: A counter that the writer increments to keep the lease.
        is_yielding: Whether the writer wants a healthier node to take the lease.
        log_bytes: The total size of all batches that were ever appended.
    """

    mark: Mark
    status: Status
    owner: bytes
    writer: str = ""
    renewals: int = 0
    is_yielding: bool = False
    log_bytes: int = 0
    format_version: int = DATABASE_FORMAT_VERSION


class Batch(NamedTuple):
    """The log entries of one transaction, encoded by `rucket.database.batches`.

    Attributes:
        first, last: The sequence numbers of the first and the last entry.
        changes: The changes to the tables that every node copies.
    """

    first: int
    last: int
    entries: bytes
    changes: bytes


class RowSource(Protocol):
    """Reads rows, together with the head of the same snapshot.

    Every read raises CorruptionError if a row fails its checksum.
    """

    def fetch(self, keys: Collection[bytes]) -> tuple[Head, dict[bytes, StoredRow]]:
        """Returns the rows that exist, by stored key."""
        ...

    def scan(
        self, ranges: Sequence[KeyRange], *, with_attachments: bool = False
    ) -> tuple[Head, list[list[FullRow]]]:
        """Returns the rows of each range in key order. Attachments are empty unless requested."""
        ...

    def scan_groups(self, keys: KeyRange, grouping: KeyGrouping) -> tuple[Head, list[Row]]:
        """See `ReadSnapshot.scan_groups`. The grouping's offset refers to the stored key."""
        ...

    def end_of_term(self, term: int) -> tuple[Head, Mark | None]:
        """Returns the last point of a finished term, or None if that term has not finished."""
        ...


class DatabaseReader(RowSource, Protocol):
    """Read access from any process. Each call uses a new snapshot and one round trip."""

    def snapshot(self) -> AbstractContextManager[RowSource]:
        """Reserves a connection whose reads all use the snapshot of its first read."""
        ...

    def read_log(
        self, after: int, size_bytes_max: int, *, outlines: bool = False
    ) -> tuple[Head, list[Batch]]:
        """Returns some of the oldest batches that end after `after`, without their changes.

        Only the last batch may exceed the size limit, which applies to the stored size.

        Args:
            outlines: Whether to shorten the entries as `rucket.database.batches.outline_of` does.
        """
        ...

    def log_sizes(self, after: int, limit: int) -> tuple[Head, list[tuple[int, int, int]]]:
        """Describes the oldest batches that end after `after`.

        Each item has the first and last sequence numbers, and `Head.log_bytes` before the batch.
        """
        ...

    def close(self) -> None:
        """Closes the connections. A later call opens new connections."""
        ...


class Database(DatabaseReader, Protocol):
    """Full access, for the node process and for offline commands."""

    def check(self) -> Head | None:
        """Checks the server's settings and the user's rights. Returns None if there are no tables.

        Raises:
            ConfigurationError: A setting is unsafe, or a right is missing.
            UnknownFormatError: A newer release created the tables.
        """
        ...

    def create(self, cluster_id: bytes, owner: bytes, status: Status) -> Head:
        """Creates empty tables unless they exist, and returns the head in either case."""
        ...

    def migrate(self) -> None:
        """Adds what the tables of an earlier release lack. That release can still use them."""
        ...

    def raise_format(self, version: int) -> None:
        """Raises the format to at least `version`, which locks out earlier releases."""
        ...

    def replace_owner(self, seen: bytes, owner: bytes) -> None:
        """Sets `Head.owner` if its value is `seen`."""
        ...

    def start_row_count(self, is_cancelled: Callable[[], bool]) -> bool:
        """Counts the rows once, after which every commit keeps the count current.

        The time limit applies to each page of rows. Returns False if the call must be repeated.
        """
        ...

    def count_missing_rows(self) -> int:
        """Returns how many rows a restore has omitted, or 0 if the rows were never counted.

        The rows are counted only if their table was loaded again since the last count.
        """
        ...

    def forget_row_count(self) -> None:
        """Accepts that rows are missing."""
        ...

    def confirm(self) -> Mark:
        """Commits without changing anything, and returns the mark that this commit includes.

        Unlike a mark that was merely read, this mark survives a synchronous failover.
        """
        ...

    def read_changes(self, after: int, limit: int) -> tuple[Head, list[Batch]]:
        """Returns the oldest batches that end after `after`, without their entries."""
        ...

    def begin_term(self, seen: Mark, term_id: bytes, writer: str) -> bool:
        """Takes the lease if the database is active, in the term of `seen`, and not behind `seen`.

        No write of an earlier term can succeed afterwards.
        """
        ...

    def renew(self, term_id: bytes, writer: str, *, is_yielding: bool) -> bool:
        """Renews the lease if the term is current. An empty `writer` releases the lease."""
        ...

    def append(
        self,
        fence: Mark,
        batch: Batch,
        rows: Mapping[bytes, StoredRow | None],
        status: Status = Status.ACTIVE,
    ) -> bool:
        """Durably stores a batch and its rows if the database has `status` and is at `fence`.

        A row of None is deleted.
        """
        ...

    def trim_log(self, term_id: bytes, first: int, last: int) -> None:
        """Deletes the batches that end between `first` and `last` if the term is current."""
        ...

    def report_rollback(self, below: Mark) -> bool:
        """Sets `Status.ROLLED_BACK` if the database is in the term of `below`, but behind it."""
        ...

    def load(self, cluster_id: bytes, rows: Mapping[bytes, StoredRow | None]) -> bool:
        """Writes rows without a log entry if the status is `Status.LOADING` and the ID matches."""
        ...

    def replace_head(self, seen: Head, mark: Mark, status: Status) -> bool:
        """Sets the mark and the status and releases the lease, if both still match `seen`."""
        ...

    def drop(self) -> None:
        """Removes the tables and everything in them."""
        ...
