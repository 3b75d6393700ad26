"""Calls functions concurrently in daemon threads, which a server that hangs cannot keep alive."""

from __future__ import annotations

import threading
from queue import Empty, SimpleQueue
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

_IDLE_S_MAX = 1.0


class _Threads:
    """Reuses idle threads, because a run would otherwise start one for every fourth request.

    `ThreadPoolExecutor` joins its threads at exit, and nested calls could exhaust its fixed size.
    """

    def __init__(self) -> None:
        self._tasks: SimpleQueue[Callable[[], None]] = SimpleQueue()
        self._lock = threading.Lock()
        self._idle_count = 0

    def start(self, task: Callable[[], None]) -> None:
        if self._reserve_idle_thread():
            self._tasks.put(task)
        else:
            threading.Thread(target=self._work, args=(task,), daemon=True).start()

    def _reserve_idle_thread(self) -> bool:
        with self._lock:
            is_available = self._idle_count > 0
            self._idle_count -= is_available
            return is_available

    def _work(self, task: Callable[[], None]) -> None:
        while True:
            task()
            with self._lock:
                self._idle_count += 1
            try:
                task = self._tasks.get(timeout=_IDLE_S_MAX)
            except Empty:
                if self._reserve_idle_thread():
                    return
                task = self._tasks.get()  # A caller has reserved this thread in the meantime.


_THREADS = _Threads()


def in_parallel[Value](functions: Sequence[Callable[[], Value]], width: int) -> list[Value]:
    """Call up to `width` functions at a time, and return all results or raise the first error."""
    if len(functions) == 1:
        return [functions[0]()]
    # Futures would wake the caller after every function, which costs a thread switch each time.
    values: dict[int, Value] = {}
    errors: dict[int, Exception] = {}
    pending = iter(list(enumerate(functions)))
    ended: SimpleQueue[None] = SimpleQueue()

    def work() -> None:
        try:
            for number, function in pending:
                try:
                    values[number] = function()
                except Exception as error:  # noqa: BLE001 -- the caller raises it again
                    errors[number] = error
        finally:
            ended.put(None)

    thread_count = min(width, len(functions))
    for _ in range(thread_count):
        _THREADS.start(work)
    for _ in range(thread_count):
        ended.get()
    if errors:
        raise errors[min(errors)]
    return [values[number] for number in range(len(functions))]
