"""The port for concurrency: tasks, promises, timers and blocking work.

Code that uses this port awaits only the port's own awaitables and coroutines built from them. The
same code therefore runs on asyncio in production and on a seeded scheduler in the simulator, where
every interleaving can be replayed.
"""

from __future__ import annotations

import math
from collections import deque
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Generator, Iterable


class Promise[T](Protocol):
    """A value that becomes available later. Only the first attempt to set it has any effect."""

    def set_result(self, value: T) -> None:
        """Sets the value and wakes all waiters."""
        ...

    def set_exception(self, error: BaseException) -> None:
        """Raises `error` in all waiters."""
        ...

    def done(self) -> bool:
        """Whether the promise has been set."""
        ...

    def __await__(self) -> Generator[Any, Any, T]: ...


class Task[T](Protocol):
    """A coroutine that runs concurrently."""

    def cancel(self) -> object:
        """Cancels the task and the promise that it is awaiting.

        The pending `await` raises an exception.
        """
        ...

    def done(self) -> bool:
        """Whether the task has finished."""
        ...

    def __await__(self) -> Generator[Any, Any, T]: ...


class Tasks(Protocol):
    """Spawns tasks and provides the operations that they can await."""

    def spawn[T](self, coroutine: Coroutine[Any, Any, T], name: str) -> Task[T]:
        """Schedules a coroutine to start on the next loop iteration. It must not run forever.

        If the coroutine raises an exception, awaiting the task raises it again. If the task is
        never awaited, the exception is logged as an error.
        """
        ...

    def spawn_essential[T](self, coroutine: Coroutine[Any, Any, T], name: str) -> Task[T]:
        """Spawns a task that the process depends on, such as an endless loop or work that other
        tasks wait for indirectly.

        If the task raises, the process exits and the supervisor restarts it. The task must
        therefore catch and retry transient errors.
        """
        ...

    def promise(self) -> Promise[Any]:
        """Creates an unset promise."""
        ...

    async def sleep(self, seconds: float) -> None:
        """Sleeps for the given number of seconds."""
        ...

    async def wait_while_idle(self, timeout_s: float = math.inf) -> None:
        """Waits for activity, the next slow poll or the timeout, if the server is idle.

        If the server is active, the call returns without suspending the task.
        """
        ...

    async def wait_while_quiet(self, timeout_s: float = math.inf) -> None:
        """Like `wait_while_idle`, but also waits while reads are the only activity.

        The slow poll then comes at least every ten seconds.
        """
        ...

    def aligned_pause_s(self, interval_s: float) -> float:
        """Returns the pause of a loop that polls every `interval_s`.

        On a quiet server, the pause ends at a multiple of the interval. The loops of all processes
        then wake together and share their read barriers. The pause is at most a quarter longer.
        """
        ...

    def note_read(self) -> None:
        """Like `note_activity`, but does not end `wait_while_quiet`."""
        ...

    def note_activity(self) -> None:
        """Keeps the server's background work at its full pace for a while. Thread-safe."""
        ...

    def is_dormant(self) -> bool:
        """Returns whether the server is idle and must let its disks sleep."""
        ...

    async def run_blocking[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Runs `work(*arguments)` off the event loop, for disk I/O or long computations.

        The work runs to completion even if the awaiting task is cancelled.
        """
        ...

    async def run_on_device[T](self, device: int, work: Callable[..., T], *arguments: Any) -> T:
        """Like `run_blocking`, for work on the blob device with the given number.

        Each device has its own thread pool, so a hung device delays only the requests that need it.

        Raises:
            DeviceHungError: the device is unresponsive. The work was not started.
            OverloadedError: the device's queue is full. The work was not started.
        """
        ...

    async def run_cacheable_on_device[T](
        self, device: int, work: Callable[..., T], *arguments: Any
    ) -> T:
        """Like `run_on_device`, for work that may be served from memory.

        Reads and deletions, for example, can complete without reaching the device. Unlike a
        completed sync, they are therefore not taken as proof that the device is responsive.
        """
        ...

    async def await_device[T](self, device: int, awaitable: Awaitable[T]) -> T:
        """Awaits device work on behalf of a request, with a timeout.

        Work that has started continues after the timeout.

        Raises:
            DeviceUnavailableError: the timeout expired.
        """
        ...

    async def run_briefly[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Like `run_blocking`, for short work that all other tasks must wait for anyway.

        The work may run on the event loop, which saves two thread switches.
        """
        ...

    async def within[T](self, seconds: float, awaitable: Awaitable[T]) -> T:
        """Awaits `awaitable`, and cancels it after `seconds`.

        Raises:
            TimeoutError: the timeout expired.
        """
        ...


async def next_poll(tasks: Tasks, interval_s: float, slack_s: float = math.inf) -> None:
    """Waits for `interval_s`, and then for up to `slack_s` while the server is idle.

    Use this in a loop that polls for the effects of requests, commits or other noted activity.
    """
    await tasks.sleep(tasks.aligned_pause_s(interval_s))
    await tasks.wait_while_idle(slack_s)


async def next_change_poll(tasks: Tasks, interval_s: float, slack_s: float = math.inf) -> None:
    """Like `next_poll`, for a loop that gets no work from successful reads."""
    await tasks.sleep(tasks.aligned_pause_s(interval_s))
    await tasks.wait_while_quiet(slack_s)


async def wait_while_dormant(tasks: Tasks) -> None:
    """Waits until the server may use its disks. Slow polls do not end this wait."""
    while tasks.is_dormant():
        await tasks.wait_while_idle()


async def for_each_concurrently[T](
    tasks: Tasks,
    items: Iterable[T],
    work: Callable[[T], Coroutine[Any, Any, None]],
    concurrency: int,
) -> None:
    """Runs `work` for each item, with at most `concurrency` calls in progress, and waits for all
    calls.

    After a failure, no further items are started. The error is raised once the running calls
    finish.
    """
    waiting = deque(items)
    errors: list[Exception] = []

    async def run_worker() -> None:
        try:
            while waiting:
                await work(waiting.popleft())
        except Exception as error:  # noqa: BLE001 -- re-raised after all workers finish
            waiting.clear()
            errors.append(error)

    workers = [
        tasks.spawn(run_worker(), "work through") for _ in range(min(concurrency, len(waiting)))
    ]
    try:
        for worker in workers:
            await worker
    finally:
        waiting.clear()
    if errors:
        try:
            raise errors[0]
        finally:
            errors.clear()  # The errors refer to this list through their frames.
