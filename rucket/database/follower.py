"""Keeps the local copy current, and checks the database's history with every read."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.database.batches import decode_changes
from rucket.database.completeness import require_all_rows
from rucket.database.local_copy import read_small_tables
from rucket.database.rollback_detection import contains, report_rollback, require_active
from rucket.model.errors import CorruptionError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping, Sequence

    from rucket.database.batches import Changes
    from rucket.database.local_copy import LocalCopy
    from rucket.ports.database import Batch, Database, Head, Mark
    from rucket.ports.tasks import Tasks

BATCHES_PER_READ: Final = 500
LAG_ENTRIES_MAX: Final = 200_000
"""A node that is further behind copies the small tables again instead of reading the log."""


class _Update(NamedTuple):
    head: Head
    batches: Sequence[Batch] = ()
    all_rows: Changes | None = None


class Follower:
    """Reads the changes of the small tables. Only one `refresh` may run at a time.

    Args:
        bound: The mark in the directory's binding, which is newer than the copy after a power
            failure.
        confirm: See `HeadConfirmer.confirm`.
    """

    def __init__(
        self,
        database: Database,
        copy: LocalCopy,
        bound: Mark,
        tasks: Tasks,
        confirm: Callable[[Head], Awaitable[bool]],
    ) -> None:
        self._confirm = confirm
        self._database, self._copy, self._bound, self._tasks = database, copy, bound, tasks
        self._verified: set[tuple[bytes, Mark]] = set()
        self._complete_term: int | None = None

    def check_rows_again(self) -> None:
        """Makes the next refresh read from the large tables too."""
        self._complete_term = None

    async def refresh(self, peers: Mapping[str, Mark]) -> Head:
        """Updates the copy to a head that is no older than this call, and returns that head.

        Args:
            peers: The marks that other nodes have reported, which the database must contain too.

        Raises:
            DatabaseUnavailableError, StorageFullError: The call may be repeated.
            ConfigurationError, MissingRowsError, RolledBackError: The server must stop.
        """
        copy = self._copy
        witnesses = {mark: f"node {name}" for name, mark in peers.items()}
        while True:
            before = copy.mark
            own = dict.fromkeys((self._bound, before), "this node")
            head, batches, rows = await self._tasks.run_blocking(
                self._read, before, witnesses | own
            )
            if not await self._confirm(head):
                continue
            if copy.mark != before and head.mark.term != before.term:
                continue  # The old writer sent changes that the new term may lack.
            if rows is not None and head.mark.position >= copy.mark.position:
                copy.replace(head.mark, rows)
            else:
                copy.advance(head.mark, batches)
            if copy.mark.position >= head.mark.position:
                return head

    def _read(self, mark: Mark, witnesses: Mapping[Mark, str]) -> _Update:
        # The check is repeated after a failed read, because the outage may have been a restore.
        complete_term, self._complete_term = self._complete_term, None
        head, batches = self._database.read_changes(mark.position, BATCHES_PER_READ)
        self._verify(head, witnesses)
        if head.mark.term != complete_term:
            require_all_rows(self._database)
        self._complete_term = head.mark.term
        lag = head.mark.position - mark.position
        continues = not lag or (bool(batches) and batches[0].first == mark.position + 1)
        if continues and lag <= LAG_ENTRIES_MAX and not self._copy.is_empty:
            with suppress(CorruptionError):  # The tables make a damaged batch unnecessary.
                for batch in batches:
                    decode_changes(batch)
                return _Update(head, batches)
        with self._database.snapshot() as snapshot:
            head, _ = snapshot.fetch(())
            rows = read_small_tables(snapshot)
        self._verify(head, witnesses)
        return _Update(head, all_rows=rows)

    def _verify(self, head: Head, witnesses: Mapping[Mark, str]) -> None:
        require_active(head, self._bound.cluster_id)
        term_id = head.mark.term_id
        for mark, node in witnesses.items():
            if (term_id, mark) not in self._verified and not contains(self._database, head, mark):
                raise report_rollback(self._database, head, mark, node)
        # The history before a term cannot change without changing the term's ID.
        self._verified = {(term_id, mark) for mark in witnesses if mark.term < head.mark.term}
