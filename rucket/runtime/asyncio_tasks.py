"""The asyncio implementation of the `Tasks` port."""

from __future__ import annotations

import asyncio
import logging
import math
from functools import cache
from typing import TYPE_CHECKING, Any, Final

import msgspec

from rucket.model.errors import DeviceHungError, DeviceUnavailableError, OverloadedError
from rucket.runtime.activity import ACTIVITY
from rucket.runtime.container_limits import read_limits
from rucket.runtime.deadlines import Deadlines
from rucket.runtime.worker_threads import WorkerThreads

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Coroutine, Generator


_POLL_PAUSE_S_MAX: Final = 3.0
DEVICE_TIMEOUT_S: Final = 30.0
"""The device timeout.

Retrying a bad sector or resetting a disk takes several seconds. The timeout is long enough for
that, but it expires before clients give up, which they do after one minute.
"""

_logger = logging.getLogger(__name__)


class EssentialTaskFailed(SystemExit):
    """Raised to terminate the process when an essential task fails.

    This is a `SystemExit`, so it stops the event loop even if other tasks are still running.
    """

    def __init__(self) -> None:
        super().__init__(1)


class AsyncioPromise(msgspec.Struct, eq=False):
    """Implements the `Promise` port with an asyncio future."""

    _future: asyncio.Future[Any]

    def set_result(self, value: object) -> None:
        """See `Promise.set_result`."""
        if not self._future.done():
            self._future.set_result(value)

    def set_exception(self, error: BaseException) -> None:
        """See `Promise.set_exception`."""
        if not self._future.done():
            self._future.set_exception(error)

    def done(self) -> bool:
        """See `Promise.done`."""
        return self._future.done()

    def __await__(self) -> Generator[Any, Any, Any]:
        return self._future.__await__()


class AsyncioTasks:
    """Implements the `Tasks` port with the running event loop and bounded thread pools.

    Each device has its own pool, and a shared pool handles all other blocking work.

    Args:
        thread_count: the size of each pool. Additional calls are queued.
        waiting_count_max: the maximum number of queued calls per device.
        only_reads: whether the calls on devices never change a file.
    """

    def __init__(
        self,
        thread_count: int,
        waiting_count_max: float = math.inf,
        device_timeout_s: float = DEVICE_TIMEOUT_S,
        *,
        only_reads: bool = False,
    ) -> None:
        self._only_reads = only_reads
        self._loop = asyncio.get_running_loop()
        self._threads = WorkerThreads(self._loop, thread_count)
        self._thread_count = thread_count
        self._waiting_count_max = waiting_count_max
        self._device_timeout_s = device_timeout_s
        self._devices: dict[int, WorkerThreads] = {}
        self.within = Deadlines(self._loop).within
        self._tasks: set[asyncio.Task[Any]] = set()

    def spawn[T](self, coroutine: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
        """See `Tasks.spawn`."""
        task = self._loop.create_task(coroutine, name=name)
        self._tasks.add(task)  # the loop holds only a weak reference
        task.add_done_callback(self._tasks.discard)
        return task

    def spawn_essential[T](self, coroutine: Coroutine[Any, Any, T], name: str) -> asyncio.Task[T]:
        """See `Tasks.spawn_essential`."""
        task = self.spawn(coroutine, name)
        task.add_done_callback(_exit_if_failed)
        return task

    def promise(self) -> AsyncioPromise:
        """See `Tasks.promise`."""
        return AsyncioPromise(self._loop.create_future())

    async def sleep(self, seconds: float) -> None:
        """See `Tasks.sleep`."""
        await asyncio.sleep(seconds)

    async def wait_while_idle(self, timeout_s: float = math.inf) -> None:
        """See `Tasks.wait_while_idle`."""
        if timeout_s == math.inf and (pause_s := _poll_pause_s()):
            await asyncio.sleep(pause_s)
        await ACTIVITY.wait_while_idle(timeout_s)

    async def wait_while_quiet(self, timeout_s: float = math.inf) -> None:
        """See `Tasks.wait_while_quiet`."""
        if timeout_s == math.inf and (pause_s := _poll_pause_s()):
            await asyncio.sleep(pause_s)
        await ACTIVITY.wait_while_quiet(timeout_s)

    def aligned_pause_s(self, interval_s: float) -> float:
        """See `Tasks.aligned_pause_s`."""
        return ACTIVITY.aligned_pause_s(interval_s)

    def note_read(self) -> None:
        """See `Tasks.note_read`."""
        ACTIVITY.note_read()

    def note_activity(self) -> None:
        """See `Tasks.note_activity`."""
        ACTIVITY.note()

    def is_dormant(self) -> bool:
        """See `Tasks.is_dormant`."""
        return ACTIVITY.is_dormant()

    async def run_blocking[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """See `Tasks.run_blocking`."""
        result: T = await self._threads.call(work, arguments)
        return result

    async def run_on_device[T](self, device: int, work: Callable[..., T], *arguments: Any) -> T:
        """See `Tasks.run_on_device`."""
        result: T = await self._threads_of(device).call(work, arguments)
        return result

    async def run_cacheable_on_device[T](
        self, device: int, work: Callable[..., T], *arguments: Any
    ) -> T:
        """See `Tasks.run_cacheable_on_device`."""
        result: T = await self._threads_of(device).call_cacheable(work, arguments)
        return result

    def _threads_of(self, device: int) -> WorkerThreads:
        """Returns a device's thread pool. Raises if the device is unresponsive or overloaded."""
        threads = self._devices.get(device)
        if threads is None:
            threads = self._devices[device] = WorkerThreads(
                self._loop, self._thread_count, only_reads=self._only_reads
            )
        if threads.stalled_s >= self._device_timeout_s:
            raise DeviceHungError(
                f"device {device} is unresponsive: its I/O requests have stopped completing"
            )
        if threads.waiting_count >= self._waiting_count_max:
            raise OverloadedError(
                f"device {device} is overloaded: {threads.waiting_count} requests are queued"
            )
        return threads

    async def await_device[T](self, device: int, awaitable: Awaitable[T]) -> T:
        """See `Tasks.await_device`."""
        try:
            return await self.within(self._device_timeout_s, awaitable)
        except TimeoutError as error:
            if self.stalled_s(device) >= self._device_timeout_s:
                hung_error = DeviceHungError(
                    f"device {device} is unresponsive: its I/O requests have stopped completing"
                )
                self._devices[device].fail_queued(hung_error)
            raise DeviceUnavailableError(
                f"device {device} has not responded for {self._device_timeout_s:g} s"
            ) from error

    def stalled_s(self, device: int) -> float:
        """Returns how long a device has had pending work without completing any.

        Work served from memory does not count. Thread-safe.
        """
        threads = self._devices.get(device)
        return 0.0 if threads is None else threads.stalled_s

    async def run_briefly[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """See `Tasks.run_briefly`."""
        return work(*arguments)

    def close(self) -> None:
        """Waits for blocking work in progress, except on unresponsive devices."""
        self._threads.close()
        for threads in self._devices.values():
            if threads.stalled_s < self._device_timeout_s:
                threads.close()


@cache
def _poll_pause_s() -> float:
    """Returns an extra pause for polls, which would use up a CPU limit of less than one core."""
    return min(max(0.0, 1 / read_limits().cores - 1), _POLL_PAUSE_S_MAX)


def _exit_if_failed(task: asyncio.Task[Any]) -> None:
    error: BaseException | None
    if task.cancelled():
        if task.cancelling():
            return
        error = asyncio.CancelledError("the task was waiting for an operation that was cancelled")
    elif (error := task.exception()) is None:
        return
    _logger.critical(
        "the process is exiting because its essential task %s failed",
        task.get_name(),
        exc_info=error,
    )
    raise EssentialTaskFailed
