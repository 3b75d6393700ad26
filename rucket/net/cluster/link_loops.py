"""The event loops on which blob links run.

A single thread per process serves the links that worker threads use. The maintenance process has
further threads for bulk connections. Streamed reads have separate links on the main event loop, so
their data never changes threads.
"""

from __future__ import annotations

import asyncio
import threading
from contextlib import suppress
from contextvars import Context
from typing import TYPE_CHECKING

import uvloop

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine


class LinkLoop:
    """An event loop on its own thread, which starts on first use.

    The process's main loop is not used, because it may block while it waits for a thread that is
    waiting for a peer.
    """

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._thread: threading.Thread | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._is_closed = False

    def post(self, work: Callable[[], None]) -> None:
        """See `Dialer.post`. After `close`, the work runs in the caller's thread."""
        with self._lock:
            if self._is_closed:
                work()
                return
            if self._loop is None:
                loop = uvloop.new_event_loop()
                self._thread = threading.Thread(target=loop.run_forever, name="links", daemon=True)
                self._thread.start()
                self._loop = loop
            self._loop.call_soon_threadsafe(work)

    def spawn(self, coroutine: Coroutine[None, None, None]) -> None:
        """Starts a task. Must be called on the loop's thread."""
        task = asyncio.get_running_loop().create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def close(self) -> None:
        """Runs the posted work and stops the thread. All links must be closed first."""
        with self._lock:
            loop, thread, self._thread = self._loop, self._thread, None
            self._is_closed = self._is_closed or loop is None
        if loop is not None and thread is not None:
            asyncio.run_coroutine_threadsafe(self._drain(), loop).result()
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()

    async def _drain(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        with self._lock:
            self._is_closed = True
        await asyncio.sleep(0)


class MainLoop:
    """The event loop that serves requests. It must be running when the first link is opened."""

    def __init__(self) -> None:
        self._loop: asyncio.AbstractEventLoop | None = None
        self._tasks: set[asyncio.Task[None]] = set()

    def post(self, work: Callable[[], None]) -> None:
        """See `Dialer.post`. Does nothing if no link was ever opened or the loop is closed."""
        if self._loop is not None:
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(work)

    def spawn(self, coroutine: Coroutine[None, None, None]) -> None:
        """Starts a task that is independent of the current request."""
        self._loop = asyncio.get_running_loop()
        task = self._loop.create_task(coroutine, context=Context())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
