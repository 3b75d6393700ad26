"""Runs syncs and rollovers of the newest WAL segment one at a time, so that they never overlap."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.tasks import Promise, Tasks

    CompletionCallback = Callable[[OperatingError | None], None]


class SerialExecutor:
    """Runs blocking operations sequentially.

    An operation continues even if the waiting task is cancelled. Its result is passed to `settle`
    before the next operation starts. This order matters because the kernel reports a sync error
    only once, so the next sync may appear to succeed.
    """

    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks
        self._waiting: list[Promise[None]] = []
        self.is_busy = False

    async def wait_idle(self) -> None:
        """Waits until no operation is running."""
        while self.is_busy:
            # Each task needs its own promise, because cancelling a task cancels the awaited
            # promise.
            promise = self._tasks.promise()
            self._waiting.append(promise)
            await promise

    def submit(
        self, work: Callable[[], None], on_done: CompletionCallback
    ) -> Promise[OperatingError | None]:
        """Runs `work` in a worker thread. The executor must be idle.

        Returns:
            A promise that resolves to None if the work succeeds, or to its error if it fails.
        """
        assert not self.is_busy
        self.is_busy = True
        done = self._tasks.promise()
        self._tasks.spawn_essential(self._execute(work, on_done, done), "wal-work")
        return done

    async def _execute(
        self,
        work: Callable[[], None],
        on_done: CompletionCallback,
        done: Promise[OperatingError | None],
    ) -> None:
        failure: OperatingError | None = None
        try:
            await self._tasks.run_blocking(work)
        except OperatingError as error:
            failure = error
        except BaseException as error:
            done.set_exception(error)
            raise
        on_done(failure)
        self.is_busy = False
        waiting, self._waiting = self._waiting, []
        for promise in waiting:
            promise.set_result(None)
        done.set_result(failure)
