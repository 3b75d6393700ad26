"""The index reader of an event loop. Small tables are local, and large tables are in the database.

A lookup first runs on the local copy. When it reaches a large table, it is interrupted, the row is
fetched, and the lookup starts again. Each round fetches all rows of the lookup and the
authorization epoch with one statement, so a result never mixes two states. A lookup that needs too
many rounds runs like a query: in a worker thread, with its own transaction.

Later reads of the local copy do not go back in time. After a lookup, the local copy has reached the
lookup's epoch. After a query, the local copy has reached the query's log position.
"""

from __future__ import annotations

from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import TYPE_CHECKING, Final, ParamSpec, TypeVar, TypeVarTuple

from typing_extensions import override

from rucket.database.reads.batching import ROWS_PER_BATCH, LookupBatcher, row_count
from rucket.database.reads.partial_snapshots import FetchedSnapshot, LocalSnapshot, RowsNeededError
from rucket.database.reads.remote_reader import RemoteIndexReader
from rucket.ports.database import DatabaseUnavailableError
from rucket.ports.index import IndexReader
from rucket.state.access.authorization_epoch import authorization_epoch
from rucket.state.rows import applied_position

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from rucket.database.reads.batching import Fetched, Need
    from rucket.ports.database import DatabaseReader
    from rucket.ports.index import ReadSnapshot, Snapshot
    from rucket.ports.tasks import Tasks

P = ParamSpec("P")
T = TypeVar("T")
Ts = TypeVarTuple("Ts")

ROUNDS_MAX: Final = 6


class _EpochMismatchError(Exception):
    """The local copy and the fetched rows belong to different authorization epochs."""


class SplitIndexReader(IndexReader):
    """Implements the `IndexReader` port for a single event loop.

    Args:
        local: Reads the node's copy of the small tables.
        database: Must refuse a database that has gone back in time.
        tasks: Runs the queries.
        read_barrier: Waits until the local copy includes every committed write.
        lookup_tasks: Runs the batches of lookups, so that long queries cannot delay them.
    """

    def __init__(
        self,
        local: IndexReader,
        database: DatabaseReader,
        tasks: Tasks,
        read_barrier: Callable[[], Awaitable[object]],
        lookup_tasks: Tasks | None = None,
    ) -> None:
        self._local = local
        self._remote = RemoteIndexReader(database)
        self._batcher = LookupBatcher(database, lookup_tasks or tasks)
        self._tasks = tasks
        self._read_barrier = read_barrier
        self._pinned: ContextVar[ReadSnapshot | None] = ContextVar("snapshot", default=None)
        self._failure_count, self._failure = 0, ""

    @override
    @contextmanager
    def snapshot(self) -> Iterator[ReadSnapshot]:
        if (pinned := self._pinned.get()) is not None:
            yield pinned
        else:
            with self._local.snapshot() as local:
                yield LocalSnapshot(local)

    @override
    def read(self, find: Callable[[Snapshot], T]) -> T:
        if (pinned := self._pinned.get()) is not None:
            return find(pinned)
        return self._local.read(lambda local: find(LocalSnapshot(local)))

    @override
    def has_current_lookups(self) -> bool:
        return True

    @override
    def is_remote(self) -> bool:
        return True

    @override
    async def look_up(self, find: Callable[[Snapshot, *Ts], T], *arguments: *Ts) -> T:
        return await self.resolve(self.read, lambda snapshot: find(snapshot, *arguments))

    @override
    async def resolve(self, work: Callable[P, T], *arguments: P.args, **keywords: P.kwargs) -> T:
        try:
            return work(*arguments, **keywords)
        except RowsNeededError as error:
            needs: list[Need] = list(error.needs)
        call = partial(work, *arguments, **keywords)
        for _ in range(ROUNDS_MAX):
            if not needs or row_count(needs) > ROWS_PER_BATCH:
                break
            fetched = await self._batcher.fetch(needs)
            if not fetched.epoch:  # The cluster version does not track the epoch yet.
                break
            try:
                return self._local.read(partial(self._run_on_fetched, call, fetched))
            except RowsNeededError as error:
                needs = list(dict.fromkeys((*needs, *error.needs))) if error.needs else []
            except _EpochMismatchError:
                await self._read_barrier()
        return await self.offload(call)

    @override
    async def query(self, find: Callable[[ReadSnapshot, *Ts], T], *arguments: *Ts) -> T:
        def run() -> T:
            with self.snapshot() as snapshot:
                return find(snapshot, *arguments)

        return await self.offload(run)

    @override
    async def offload(self, work: Callable[P, T], *arguments: P.args, **keywords: P.kwargs) -> T:
        call = partial(work, *arguments, **keywords)
        failure_count = self._failure_count
        result, position = await self._tasks.run_blocking(
            lambda: self._run_in_transaction(call, failure_count)
        )
        if self._local.read(applied_position)[0] < position:
            await self._read_barrier()
        return result

    def _run_on_fetched(self, call: Callable[[], T], fetched: Fetched, local: Snapshot) -> T:
        if authorization_epoch(local) != fetched.epoch:
            raise _EpochMismatchError
        return self._run_pinned(call, FetchedSnapshot(local, fetched))

    def _run_in_transaction(self, call: Callable[[], T], failure_count: int) -> tuple[T, int]:
        # Queued queries fail together, so that no request waits for several timeouts.
        if failure_count != self._failure_count:
            raise DatabaseUnavailableError(self._failure)
        try:
            with self._remote.snapshot() as snapshot:
                return self._run_pinned(call, snapshot), snapshot.position
        except DatabaseUnavailableError as error:
            self._failure = str(error)
            self._failure_count += 1
            raise

    def _run_pinned(self, call: Callable[[], T], snapshot: ReadSnapshot) -> T:
        """Calls a function whose reads of this index all use the given snapshot."""
        token = self._pinned.set(snapshot)
        try:
            return call()
        finally:
            self._pinned.reset(token)
