"""Detects a database that has gone back in time.

A term has one writer, which never writes a position twice: after any doubt, the writer starts a new
term. A term's random ID and a position therefore identify the whole history up to that position.
The database records where each term ended. It contains a `Mark` exactly if it has the same term
with the same ID, and that term reached the position. This holds however far the database has
advanced on another history.
"""

from __future__ import annotations

from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING, Final, override

from rucket.model.errors import ConfigurationError, DataDirectoryError
from rucket.ports.database import DatabaseReader, DatabaseUnavailableError, RowSource, Status

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Sequence

    from rucket.ports.database import Batch, Database, Head, KeyRange, Mark, StoredRow
    from rucket.ports.index import FullRow, KeyGrouping, Row


_POSITION_MAX: Final = 2**63 - 1


class RolledBackError(DataDirectoryError):
    """The database lacks commits that a node has seen. The server must stop."""

    def __init__(self, evidence: str) -> None:
        super().__init__(
            f"the metadata database has gone back in time: {evidence}. This happens after a "
            "restore, or after a failover to an asynchronous standby. All nodes stop, so that no "
            "blobs are deleted. Bring back the newest state of the database, or follow the "
            "recovery procedure in the manual"
        )


def require_active(head: Head, cluster_id: bytes) -> None:
    """Checks that the nodes of a cluster may use the database.

    Raises:
        ConfigurationError, RolledBackError: The server must stop.
    """
    if head.mark.cluster_id != cluster_id:
        raise ConfigurationError(
            f"the tables at database.url belong to another cluster ({head.mark.cluster_id.hex()}) "
            f"than this data directory ({cluster_id.hex()}). Correct the URL. If the database was "
            "recovered, finish the recovery on this node"
        )
    if head.status is Status.ROLLED_BACK:
        raise RolledBackError("a node has reported that commits are missing")
    if head.status is Status.LOADING:
        raise ConfigurationError(
            "the move of the metadata into the database is not finished. Run the move again"
        )
    if head.status is Status.RETIRED:
        raise ConfigurationError(
            "the metadata has been moved out of the database at database.url. Finish the move on "
            "this node, and remove the setting"
        )


def contains(source: RowSource, head: Head, mark: Mark) -> bool:
    """Returns whether the history that led to `head` includes `mark`. This call may block.

    The mark must have been observed before the head was read.
    """
    end: Mark | None = head.mark
    if mark.term < head.mark.term:
        later, end = source.end_of_term(mark.term)
        if later.mark.term_id != head.mark.term_id:
            raise DatabaseUnavailableError("the writer of the metadata database is changing")
    return (
        end is not None
        and (end.cluster_id, end.term, end.term_id) == (mark.cluster_id, mark.term, mark.term_id)
        and end.position >= mark.position
    )


def report_rollback(database: Database, head: Head, mark: Mark, node: str) -> Exception:
    """Marks a database that lacks `mark`, which stops all nodes. Returns the error to raise.

    The head may have come from a former primary that has not noticed a failover yet. The report
    therefore uses a new connection, and takes effect only on a server that lacks the mark too.
    """
    evidence = (
        f"{node} has seen log record {mark.position} in term {mark.term}, which is missing from "
        f"the database (now at record {head.mark.position} in term {head.mark.term})"
    )
    below = mark.position if mark.term_id == head.mark.term_id else _POSITION_MAX
    database.close()
    if database.report_rollback(head.mark._replace(position=below)):
        return RolledBackError(evidence)
    return DatabaseUnavailableError(f"a database server returned an outdated state: {evidence}")


class _CheckedRows(RowSource):
    def __init__(self, source: RowSource, read_mark: Callable[[], Mark | None]) -> None:
        self._source, self._read_mark = source, read_mark

    def _checked[T](self, read: Callable[[], tuple[Head, T]]) -> tuple[Head, T]:
        mark = self._read_mark()
        head, found = read()
        if head.status is Status.ACTIVE and mark and contains(self._source, head, mark):
            return head, found
        self._reconnect()
        raise DatabaseUnavailableError(
            "the metadata database is not active, or lacks commits that this node has seen"
        )

    def _reconnect(self) -> None:
        """Does nothing, because an error ends a snapshot's connection."""

    @override
    def fetch(self, keys: Collection[bytes]) -> tuple[Head, dict[bytes, StoredRow]]:
        return self._checked(partial(self._source.fetch, keys))

    @override
    def scan(
        self, ranges: Sequence[KeyRange], *, with_attachments: bool = False
    ) -> tuple[Head, list[list[FullRow]]]:
        return self._checked(partial(self._source.scan, ranges, with_attachments=with_attachments))

    @override
    def scan_groups(self, keys: KeyRange, grouping: KeyGrouping) -> tuple[Head, list[Row]]:
        return self._checked(partial(self._source.scan_groups, keys, grouping))

    @override
    def end_of_term(self, term: int) -> tuple[Head, Mark | None]:
        return self._checked(partial(self._source.end_of_term, term))


class CheckedReader(_CheckedRows, DatabaseReader):
    """A reader whose results include everything that the node had seen before the call.

    Args:
        read_mark: Returns the mark of the node's local copy. It must be thread-safe.
    """

    def __init__(self, database: DatabaseReader, read_mark: Callable[[], Mark | None]) -> None:
        super().__init__(database, read_mark)
        self._database = database

    @override
    def _reconnect(self) -> None:
        self._database.close()

    @override
    @contextmanager
    def snapshot(self) -> Iterator[RowSource]:
        mark = self._read_mark()
        with self._database.snapshot() as source:
            yield _CheckedRows(source, lambda: mark)

    @override
    def read_log(
        self, after: int, size_bytes_max: int, *, outlines: bool = False
    ) -> tuple[Head, list[Batch]]:
        read = partial(self._database.read_log, after, size_bytes_max, outlines=outlines)
        return self._checked(read)

    @override
    def log_sizes(self, after: int, limit: int) -> tuple[Head, list[tuple[int, int, int]]]:
        return self._checked(partial(self._database.log_sizes, after, limit))

    @override
    def close(self) -> None:
        self._database.close()
