"""The index reader of an event loop. Small tables are local, and large tables are in the database.

A lookup first runs on the local copy. When it reaches a large table, it is interrupted, the row is
fetched, and the lookup starts again. Each round fetches all rows of the lookup and the
authorization epoch with one statement, so a result never mixes two states. A lookup that needs too
many rounds runs like a query: in a worker thread, with its own transaction.

A result is returned only once the local copy has reached the state that the result came from. The
node adopts only confirmed states (`rucket.database.confirmation`), so a synchronous failover cannot
undo what a client has read. Later reads of the local copy do not go back in time either.
"""

from __future__ import annotations

from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, override

from rucket.database.confirmation import covers
from rucket.database.local_copy import local_mark
from rucket.database.reads.batching import ROWS_PER_BATCH, LookupBatcher, row_count
from rucket.database.reads.partial_snapshots import FetchedSnapshot, LocalSnapshot, RowsNeededError
from rucket.database.reads.remote_reader import RemoteIndexReader
from rucket.model.errors import S3Error
from rucket.ports.database import DatabaseUnavailableError
from rucket.ports.index import IndexReader
from rucket.state.access.authorization_epoch import authorization_epoch

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from rucket.database.reads.batching import Fetched, Need
    from rucket.ports.database import DatabaseReader, Mark
    from rucket.ports.index import ReadSnapshot, Snapshot
    from rucket.ports.tasks import Tasks


ROUNDS_MAX: Final = 6


class _EpochMismatchError(Exception):
    """The local copy and the fetched rows belong to different authorization epochs."""


class _Rejection(NamedTuple):
    """An error such as NoSuchKey, which reveals a state just as a result does."""

    error: S3Error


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
        self._local, self._database = local, database
        self._confirmed: Mark | None = None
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
    def read[T](self, find: Callable[[Snapshot], T]) -> T:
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
    async def look_up[*Ts, T](self, find: Callable[[Snapshot, *Ts], T], *arguments: *Ts) -> T:
        return await self.resolve(self.read, lambda snapshot: find(snapshot, *arguments))

    @override
    async def resolve[**P, T](
        self, work: Callable[P, T], *arguments: P.args, **keywords: P.kwargs
    ) -> T:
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
            await self._confirm(fetched.mark)
            try:
                return self._local.read(partial(self._run_on_fetched, call, fetched))
            except RowsNeededError as error:
                needs = list(dict.fromkeys((*needs, *error.needs))) if error.needs else []
            except _EpochMismatchError:
                await self._read_barrier()
        return await self.offload(call)

    @override
    async def query[*Ts, T](self, find: Callable[[ReadSnapshot, *Ts], T], *arguments: *Ts) -> T:
        def run() -> T:
            with self.snapshot() as snapshot:
                return find(snapshot, *arguments)

        return await self.offload(run)

    @override
    async def offload[**P, T](
        self, work: Callable[P, T], *arguments: P.args, **keywords: P.kwargs
    ) -> T:
        call = partial(work, *arguments, **keywords)
        failure_count = self._failure_count
        result, mark = await self._tasks.run_blocking(
            lambda: self._run_in_transaction(call, failure_count)
        )
        await self._confirm(mark)
        if isinstance(result, _Rejection):
            try:
                raise result.error
            finally:
                del result  # The traceback refers to this frame, which would form a cycle.
        return result

    async def _confirm(self, mark: Mark | None) -> None:
        """Waits until the local copy includes a state that was read from the database.

        Raises:
            DatabaseUnavailableError: The state is not confirmed, or a failover has dropped it.
        """
        if mark is None or self._is_confirmed(mark):
            return
        await self._read_barrier()
        if self._is_confirmed(mark):
            return
        if self._confirmed is not None and self._confirmed.term > mark.term:
            _, end = await self._tasks.run_blocking(self._database.end_of_term, mark.term)
            if covers(end, mark):
                return
        raise DatabaseUnavailableError(
            f"the metadata database has dropped the unconfirmed log record {mark.position}"
        )

    def _is_confirmed(self, mark: Mark) -> bool:
        if not covers(self._confirmed, mark):
            self._confirmed = self._local.read(local_mark)
        return covers(self._confirmed, mark)

    def _run_on_fetched[T](self, call: Callable[[], T], fetched: Fetched, local: Snapshot) -> T:
        if authorization_epoch(local) != fetched.epoch:
            raise _EpochMismatchError
        return self._run_pinned(call, FetchedSnapshot(local, fetched))

    def _run_in_transaction[T](
        self, call: Callable[[], T], failure_count: int
    ) -> tuple[T | _Rejection, Mark | None]:
        # Queued queries fail together, so that no request waits for several timeouts.
        if failure_count != self._failure_count:
            raise DatabaseUnavailableError(self._failure)
        try:
            with self._remote.snapshot() as snapshot:
                try:
                    return self._run_pinned(call, snapshot), snapshot.mark
                except S3Error as error:
                    return _Rejection(error), snapshot.mark
        except DatabaseUnavailableError as error:
            self._failure = str(error)
            self._failure_count += 1
            raise

    def _run_pinned[T](self, call: Callable[[], T], snapshot: ReadSnapshot) -> T:
        """Calls a function whose reads of this index all use the given snapshot."""
        token = self._pinned.set(snapshot)
        try:
            return call()
        finally:
            self._pinned.reset(token)
