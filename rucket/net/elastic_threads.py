"""A thread pool that shrinks to zero threads when idle."""

from __future__ import annotations

import threading
from collections import deque
from concurrent.futures import Future
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable


LINGER_S: Final = 0.1
"""A thread exits after it has had no work for this long."""


class ElasticThreads:
    """Runs calls on up to `count_max` threads. Additional calls are queued. Thread-safe."""

    def __init__(self, count_max: int, name: str) -> None:
        self._count_max = count_max
        self._name = name
        self._changed = threading.Condition(threading.Lock())
        self._calls: deque[tuple[Future[Any], Callable[[], Any]]] = deque()
        self._count = self._idle_count = 0
        self._is_closed = False

    def submit[T](self, work: Callable[[], T]) -> Future[T]:
        """Runs a function on a pool thread, or queues it if all threads are busy.

        Raises:
            RuntimeError: the pool is closed, or it has no thread and cannot start one.
        """
        future: Future[T] = Future()
        with self._changed:
            if self._is_closed:
                raise RuntimeError(f"the thread pool {self._name} is closed")
            if len(self._calls) >= self._idle_count and self._count < self._count_max:
                self._start_thread()
            self._calls.append((future, work))
            self._changed.notify()
        return future

    def close(self) -> None:
        """Waits for all submitted calls."""
        with self._changed:
            self._is_closed = True
            self._changed.notify_all()
            self._changed.wait_for(lambda: not self._count)

    def _start_thread(self) -> None:
        try:
            threading.Thread(target=self._run, name=self._name, daemon=True).start()
        except RuntimeError:  # the system's thread limit was reached
            if not self._count:
                raise
        else:
            self._count += 1

    def _run(self) -> None:
        while self._run_next():
            pass

    def _run_next(self) -> bool:
        with self._changed:
            self._idle_count += 1
            self._changed.wait_for(lambda: self._calls or self._is_closed, LINGER_S)
            self._idle_count -= 1
            if not self._calls:
                self._count -= 1
                if self._is_closed:
                    self._changed.notify_all()
                return False
            future, work = self._calls.popleft()
        if future.set_running_or_notify_cancel():
            try:
                future.set_result(work())
            except BaseException as error:  # noqa: BLE001 - the waiting caller receives it
                future.set_exception(error)
        return True
