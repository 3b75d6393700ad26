"""A thread pool that runs blocking work for an event loop.

This replaces `ThreadPoolExecutor` and `run_in_executor`, which add a second future and three
callbacks to every call. A request makes one or two calls, and that overhead often exceeds the work
itself. Here, a call is a tuple in a queue, and the result is set directly on the awaited future.
"""

from __future__ import annotations

import threading
import time
from collections import deque
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Any, ClassVar, Final
from weakref import WeakSet

from rucket.model.algorithms.liveness import STARVED_S_MAX
from rucket.runtime.running_time import RUNNING_TIME
from rucket.runtime.system import disk_read_count
from rucket.runtime.thread_states import may_wait_for_disk

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Iterable, Iterator

_Call = tuple["asyncio.Future[Any]", "Callable[..., Any]", tuple[Any, ...]]

_MEMORY_S_MAX: Final = 1.0
"""Work that takes longer than this is assumed to have accessed the device."""

_INSPECTION_INTERVAL_S: Final = 0.25

_STUCK_S: Final = 1.0
"""A thread that has been away from its device for this long no longer counts toward its pool."""

_GROWTH_FACTOR_MAX: Final = 8
_ABANDONED_S: Final = 30.0
"""A closing pool does not wait for a thread that has been away from its device for this long."""


_POOLS: Final[WeakSet[WorkerThreads]] = WeakSet()


def are_only_readers_busy() -> bool:
    """Returns whether this process has calls in progress, and all of those calls only read."""
    return {pool.only_reads for pool in _POOLS if pool.is_busy} == {True}


def is_any_pool_busy() -> bool:
    """Returns whether this process has calls in progress."""
    return any(pool.is_busy for pool in _POOLS)


class _Away(threading.local):
    is_away = False


_AWAY: Final = _Away()


@contextmanager
def away_from_device() -> Iterator[None]:
    """See `Threads.away_from_device`."""
    if _AWAY.is_away:
        yield
        return
    thread = threading.current_thread()
    _AWAY.is_away = True
    if isinstance(thread, _Worker):
        thread.away_s, thread.pool.has_left_device = time.monotonic(), True
    try:
        yield
    finally:
        _AWAY.is_away = False
        if isinstance(thread, _Worker):
            thread.started_s, thread.away_s = time.monotonic(), None


def is_away_from_device() -> bool:
    """Returns whether this thread is inside `away_from_device`."""
    return _AWAY.is_away


class StallClock:
    """Measures how long a device has had pending calls without completing any I/O."""

    def __init__(self) -> None:
        self.responded_s = self._inspected_s = 0.0

    def stalled_s(self, oldest_s: float, thread_ids: Callable[[], Iterable[int]]) -> float:
        """Returns the length of the stall, given the start of the oldest pending call."""
        if WorkerThreads.inspects_threads:
            self.inspect(oldest_s, thread_ids)
        since_s = max(oldest_s, self.responded_s)
        stalled_s = time.monotonic() - since_s
        return stalled_s if stalled_s < 1 else RUNNING_TIME.elapsed_s(since_s)

    def inspect(self, oldest_s: float, thread_ids: Callable[[], Iterable[int]]) -> None:
        """Restarts the clock if the device cannot be the cause."""
        now_s = time.monotonic()
        checked_s = max(oldest_s, self.responded_s, self._inspected_s)
        # A thread may wait for a lock whose holder hangs on the device, so this excuse expires.
        if now_s - checked_s < _INSPECTION_INTERVAL_S or now_s - oldest_s > STARVED_S_MAX:
            return
        if not any(map(may_wait_for_disk, thread_ids())):
            self.responded_s = now_s
        self._inspected_s = now_s


class _Worker(threading.Thread):
    """A pool's thread.

    Attributes:
        future: the result of the running call.
        started_s: when that call began to use the pool's device, once any thread has been away.
        away_s: when the thread entered `away_from_device`.
    """

    pool: WorkerThreads
    future: asyncio.Future[Any] | None = None
    started_s = 0.0
    away_s: float | None = None

    def is_away_for(self, duration_s: float) -> bool:
        away_s = self.away_s
        return away_s is not None and time.monotonic() - away_s >= duration_s


class WorkerThreads:
    """A bounded thread pool that grows to the peak number of concurrent calls.

    Each idle thread waits on its own lock, and a call wakes only the thread that became idle most
    recently. A `SimpleQueue` would wake two threads, and both would have to acquire the GIL before
    the second one discovered that it had nothing to do.

    Args:
        loop: the event loop that submits calls and receives results.
        count: the maximum number of concurrent calls. Additional calls are queued.
        only_reads: whether the calls never change a file.
    """

    inspects_threads: ClassVar[bool] = False
    """Whether a stall counts only while the kernel shows that a thread may be waiting for a disk.

    Threads also wait for CPU time and for other nodes. The nodes of a machine set this, because
    their writes may need every disk, so a disk that is wrongly avoided fails them.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, count: int, *, only_reads: bool = False
    ) -> None:
        self.only_reads = only_reads
        self._loop = loop
        self._count = count
        self._calls: deque[_Call | None] = deque()
        self._idle: list[threading.Lock] = []
        self._threads: list[_Worker] = []
        self._pending: dict[asyncio.Future[Any], float] = {}
        self._cacheable: set[asyncio.Future[Any]] = set()
        self._clock = StallClock()
        self._is_replacing = self._is_closed = self.has_left_device = False
        _POOLS.add(self)

    @property
    def is_busy(self) -> bool:
        """Whether a thread may be running a call. This works after the event loop has ended."""
        return sum(thread.is_alive() for thread in self._threads) > len(self._idle)

    def call(self, work: Callable[..., Any], arguments: tuple[Any, ...]) -> asyncio.Future[Any]:
        """Runs `work(*arguments)` on a thread.

        The work runs to completion even if the future is cancelled.
        """
        if not self._idle and len(self._threads) < self._count:
            self._start_thread()
        future: asyncio.Future[Any] = self._loop.create_future()
        self._pending[future] = time.monotonic()
        self._submit((future, work, arguments))
        if self.has_left_device and not self._is_replacing and not self._idle:
            self._is_replacing = True
            self._loop.call_later(_INSPECTION_INTERVAL_S, self._replace_stuck_threads)
        return future

    def call_cacheable(
        self, work: Callable[..., Any], arguments: tuple[Any, ...]
    ) -> asyncio.Future[Any]:
        """Like `call`, for work that may be served from memory.

        Completion counts as a sign of device health only if the work had to wait for the device.
        """
        future = self.call(self._run_and_detect_io, (work, arguments))
        self._cacheable.add(future)
        return future

    def _run_and_detect_io(self, work: Callable[..., Any], arguments: tuple[Any, ...]) -> Any:
        count, started_s = disk_read_count(), time.monotonic()
        try:
            return work(*arguments)
        finally:
            ended_s = time.monotonic()
            if disk_read_count() != count or ended_s - started_s > _MEMORY_S_MAX:
                self._clock.responded_s = ended_s

    @property
    def waiting_count(self) -> int:
        """The number of calls that have not started yet."""
        return len(self._calls)

    @property
    def stalled_s(self) -> float:
        """How long calls have been pending without the device completing any I/O.

        Time during which this process did not run does not count. This property is thread-safe.
        """
        while True:
            try:
                oldest_s = next(iter(self._pending.values()))
            except StopIteration:
                return 0.0
            except RuntimeError:  # the event loop modified the dict concurrently
                continue
            if self.has_left_device:
                if (started_s := self._oldest_on_device_s()) is None:
                    return 0.0
                return self._clock.stalled_s(started_s, self._threads_on_device)
            if self.inspects_threads:
                self._clock.inspect(oldest_s, self._threads_on_device)
            since_s = max(oldest_s, self._clock.responded_s)  # This saves a call per request.
            stalled_s = time.monotonic() - since_s
            return stalled_s if stalled_s < 1 else RUNNING_TIME.elapsed_s(since_s)

    def _threads_on_device(self) -> list[int]:
        return [each.native_id or 0 for each in tuple(self._threads) if each.away_s is None]

    def _oldest_on_device_s(self) -> float | None:
        """Ignores the queued calls, because they may be waiting for threads that are away."""
        starts = [
            max(queued_s, each.started_s)
            for each in tuple(self._threads)
            if each.away_s is None
            and (future := each.future) is not None
            and (queued_s := self._pending.get(future)) is not None
        ]
        return min(starts, default=None)

    def _replace_stuck_threads(self) -> None:
        """Starts threads in place of those that are stuck on another device or node."""
        self._is_replacing = bool(self._calls) and not self._is_closed
        if self._is_replacing:
            stuck_count = sum(each.is_away_for(_STUCK_S) for each in self._threads)
            count = min(self._count + stuck_count, self._count * _GROWTH_FACTOR_MAX)
            for _ in range(min(count - len(self._threads), len(self._calls))):
                self._start_thread()
            self._loop.call_later(_INSPECTION_INTERVAL_S, self._replace_stuck_threads)

    def fail_queued(self, error: Exception) -> None:
        """Fails all queued calls with `error`, without running them."""
        for _ in range(len(self._calls)):
            with suppress(IndexError):  # a worker took the call first
                if (call := self._calls.popleft()) is None:
                    self._calls.append(call)
                else:
                    self._untrack(call[0])
                    _resolve(call[0], None, error)

    def _start_thread(self) -> None:
        name = f"blocking-{len(self._threads)}"
        thread = _Worker(target=self._run, name=name, daemon=True)
        thread.pool = self
        try:
            thread.start()
        except RuntimeError:  # the system's thread limit was reached
            if not self._threads:
                raise
        else:
            self._threads.append(thread)

    def _submit(self, call: _Call | None) -> None:
        self._calls.append(call)
        try:
            wakeup = self._idle.pop()
        except IndexError:
            return  # all threads are busy and will check the queue before waiting
        wakeup.release()

    def _next_call(self, wakeup: threading.Lock) -> _Call | None:
        """Waits for the next call. Returns None when the pool is closing.

        Args:
            wakeup: this thread's lock, which is already held.
        """
        while True:
            try:
                return self._calls.popleft()
            except IndexError:
                self._idle.append(wakeup)
            if self._calls:
                # A call may have arrived before this thread was listed as idle. If the submitter
                # already removed the lock from the list, it will release the lock.
                with suppress(ValueError):
                    self._idle.remove(wakeup)
                    continue
            wakeup.acquire()

    def _run(self) -> None:
        wakeup = threading.Lock()
        wakeup.acquire()
        thread = threading.current_thread()
        assert isinstance(thread, _Worker), "only the pool's own threads run its calls"
        while (call := self._next_call(wakeup)) is not None:
            future, work, arguments = call
            if self.has_left_device:
                thread.started_s = time.monotonic()
            thread.future = future
            result: Any = None
            error: BaseException | None = None
            try:
                result = work(*arguments)
            except BaseException as raised:  # noqa: BLE001 - passed to the awaiting task
                error = raised
            thread.future = None
            with suppress(RuntimeError):  # the loop is closed, so nothing awaits the result
                self._loop.call_soon_threadsafe(self._on_done, future, result, error)
            # Release the call's buffers, which would otherwise live until the next call.
            del call, future, work, arguments, result, error

    def _on_done(
        self, future: asyncio.Future[Any], result: Any, error: BaseException | None
    ) -> None:
        if self._untrack(future):
            self._clock.responded_s = time.monotonic()
        _resolve(future, result, error)

    def _untrack(self, future: asyncio.Future[Any]) -> bool:
        """Stops tracking a call. Returns whether its completion proves that the device responds."""
        self._pending.pop(future, None)
        has_used_device = future not in self._cacheable
        self._cacheable.discard(future)
        return has_used_device

    def close(self) -> None:
        """Waits for all submitted calls. No calls may be submitted afterwards."""
        self._is_closed = True
        for _ in self._threads:
            self._submit(None)
        for thread in self._threads:
            if not thread.is_away_for(_ABANDONED_S):
                thread.join()


def _resolve(future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
    if future.done():
        return  # cancelled
    if error is None:
        future.set_result(result)
    else:
        future.set_exception(error)
