"""The port for thread synchronization.

Blocking work runs on the threads of a process. Threads that must coordinate, for example to share a
sync, do so through this port, so that the simulator controls their order.
"""

from __future__ import annotations

from contextlib import AbstractContextManager, nullcontext
from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from collections.abc import Callable
    from types import TracebackType


class Lock(Protocol):
    """A non-reentrant mutex, used as a context manager."""

    def __enter__(self) -> object: ...

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
        /,
    ) -> bool | None: ...


class Signal(Protocol):
    """A one-shot event."""

    def set(self) -> None:
        """Sets the event and wakes all waiters. Call only once."""
        ...

    def wait(self) -> None:
        """Blocks until the event is set."""
        ...


class Threads(Protocol):
    """Creates threads and synchronization primitives."""

    def lock(self) -> Lock:
        """Creates an unlocked lock."""
        ...

    def signal(self) -> Signal:
        """Creates an unset signal."""
        ...

    def start(self, work: Callable[[], None], name: str) -> None:
        """Runs `work` on a new daemon thread. `work` may block but must not raise."""
        ...

    def away_from_device(self) -> AbstractContextManager[None]:
        """Marks work that waits for other devices or nodes than the device of this thread's pool.

        That device does not count as stalled because of this work.
        """
        return nullcontext()
