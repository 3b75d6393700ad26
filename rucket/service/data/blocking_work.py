"""Blocking work that runs in a thread while the request that started it continues.

A request can be cancelled at any await, for example when the client disconnects or a device times
out. The thread keeps running regardless, and still has its file open. The work therefore runs as a
separate task that can outlive the request. The request awaits only a promise of the result, and
cleanup waits for the task itself.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import DeviceHungError, OverloadedError

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.tasks import Promise, Task, Tasks


CLEAN_UP_RETRY_S: Final = 5.0


class BlockingWork[T]:
    """A single call of `work`, which starts immediately in a worker thread.

    Args:
        device: The device that the work accesses, or None for pure computation.
    """

    __slots__ = ("_device", "_done", "_error", "_results", "_task", "_tasks")

    def __init__(
        self,
        tasks: Tasks,
        name: str,
        device: int | None,
        work: Callable[..., T],
        *arguments: object,
    ) -> None:
        self._tasks = tasks
        self._device = device
        self._results: list[T] = []
        self._error: BaseException | None = None
        self._done: Promise[Any] = tasks.promise()
        self._task: Task[None] = tasks.spawn(self._run(work, arguments), name)

    async def result(self) -> T:
        """Returns the result of `work` or raises its exception. Called by the originating request.

        Raises:
            DeviceUnavailableError: The device timed out or is unresponsive.
            OverloadedError: Too many operations are queued for the device.
        """
        if self._device is None:
            await self._done
        else:
            await self._tasks.await_device(self._device, self._done)
        if self._error is not None:
            raise self._error
        return self._results[0]

    async def wait(self) -> None:
        """Waits until `work` has finished or failed. Used for cleanup."""
        await self._task

    async def _run(self, work: Callable[..., T], arguments: tuple[Any, ...]) -> None:
        try:
            if self._device is None:
                result = await self._tasks.run_blocking(work, *arguments)
            else:
                result = await self._tasks.run_cacheable_on_device(self._device, work, *arguments)
            self._results.append(result)
        except BaseException as error:  # noqa: BLE001 - for whoever awaits the result
            self._error = error
        self._done.set_result(None)
        del self  # The error refers to this frame, and nobody may ask for the result.


async def clean_up(tasks: Tasks, device: int, work: Callable[[], None]) -> None:
    """Runs cleanup work for a request, retrying until the device responds."""
    while True:
        try:
            return await tasks.run_cacheable_on_device(device, work)
        except DeviceHungError, OverloadedError:
            await tasks.sleep(CLEAN_UP_RETRY_S)
