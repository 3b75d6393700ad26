"""Combines the lookups of concurrent requests into one database statement.

A lookup joins only a statement that has not been sent yet, so its result includes every write that
was committed before the lookup began. Lookups never wait for a timer.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import CorruptionError, OverloadedError
from rucket.ports.database import KeyRange, stored_key
from rucket.ports.index import Table
from rucket.state.access.authorization_epoch import AUTHORIZATION_EPOCH, decode_epoch_row

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.database import Mark, RowSource, StoredRow
    from rucket.ports.index import Row
    from rucket.ports.tasks import Promise, Tasks

ROWS_PER_BATCH: Final = 1024
WAITING_MAX: Final = 16_384

_EPOCH_KEY: Final = stored_key(Table.META, AUTHORIZATION_EPOCH)

Need = bytes | KeyRange
"""A stored key, or a range of stored keys."""


class Fetched(NamedTuple):
    """Rows from a single database snapshot.

    Attributes:
        epoch: The authorization epoch of the snapshot.
        rows: The rows by stored key. A value of None means that the row does not exist. Nothing is
            known about a key without an entry.
        mark: The point in the database's history that the snapshot shows.
    """

    epoch: int
    rows: dict[bytes, StoredRow | None]
    scans: dict[KeyRange, list[Row]]
    mark: Mark | None = None


class _Lookup(NamedTuple):
    needs: Sequence[Need]
    result: Promise[Fetched]


def row_count(needs: Sequence[Need]) -> int:
    """Returns the maximum number of rows that the keys and ranges select."""
    return sum(1 if isinstance(each, bytes) else each.limit for each in needs)


class LookupBatcher:
    """Sends one statement at a time. Used only on the event loop."""

    def __init__(self, database: RowSource, tasks: Tasks) -> None:
        self._database = database
        self._tasks = tasks
        self._waiting: deque[_Lookup] = deque()
        self._is_sending = False

    def fetch(self, needs: Sequence[Need]) -> Promise[Fetched]:
        """Queues a lookup. Its result may also contain the rows of other lookups.

        Raises:
            OverloadedError: Too many lookups are waiting.
        """
        if len(self._waiting) >= WAITING_MAX:
            raise OverloadedError(f"{WAITING_MAX} lookups are waiting for the metadata database")
        lookup = _Lookup(needs, self._tasks.promise())
        self._waiting.append(lookup)
        if not self._is_sending:
            self._is_sending = True
            self._tasks.spawn_essential(self._send_all(), "database lookups")
        return lookup.result

    async def _send_all(self) -> None:
        while self._waiting:
            batch, count = [], 0
            while self._waiting and count < ROWS_PER_BATCH:
                batch.append(self._waiting.popleft())
                count += row_count(batch[-1].needs)
            try:
                await self._send(batch)
            except Exception as error:  # noqa: BLE001 -- raised in the waiting requests
                # The queued lookups fail too, so that no request waits for several timeouts.
                for lookup in (*batch, *self._waiting):
                    lookup.result.set_exception(error)
                self._waiting.clear()
        self._is_sending = False

    async def _send(self, batch: Sequence[_Lookup]) -> None:
        needs = list(dict.fromkeys(need for lookup in batch for need in lookup.needs))
        try:
            fetched = await self._tasks.run_blocking(self._read, needs)
        except CorruptionError as error:
            if len(batch) == 1:
                batch[0].result.set_exception(error)
                return
            # A damaged row must fail only the lookups that need it.
            await self._send(batch[: len(batch) // 2])
            await self._send(batch[len(batch) // 2 :])
        else:
            for lookup in batch:
                lookup.result.set_result(fetched)

    def _read(self, needs: Sequence[Need]) -> Fetched:
        keys = [_EPOCH_KEY, *(each for each in needs if isinstance(each, bytes))]
        ranges = [each for each in needs if not isinstance(each, bytes)]
        rows: dict[bytes, StoredRow | None] = dict.fromkeys(keys)
        scans = {}
        if ranges:
            ranges += [KeyRange(key, key + b"\0", 1) for key in keys]
            head, results = self._database.scan(ranges, with_attachments=True)
            for scanned, found in zip(ranges, results, strict=True):
                scans[scanned] = [(key[1:], value) for key, value, _ in found]
                rows.update((key, (value, attachment)) for key, value, attachment in found)
        else:
            head, existing = self._database.fetch(keys)
            rows.update(existing)
        epoch_row = rows[_EPOCH_KEY]
        epoch, _ = decode_epoch_row(None if epoch_row is None else epoch_row[0])
        return Fetched(epoch, rows, scans, head.mark)
