"""Limits the memory and CPU time spent on encryption for admin requests."""

from __future__ import annotations

from collections import Counter, deque
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from rucket.model.errors import SlowDown

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from rucket.ports.tasks import Promise, Tasks

REQUESTS_MAX: Final = 32
REQUESTS_PER_USER_MAX: Final = 8


class KeyDerivationQueue:
    """Runs one key derivation at a time in a gateway process, off the event loop."""

    def __init__(self, tasks: Tasks) -> None:
        self._tasks = tasks
        self._admitted: Counter[str] = Counter()
        self._waiting: deque[tuple[Callable[[], bytes], Promise[bytes]]] = deque()

    @contextmanager
    def admitted(self, user_id: str) -> Iterator[None]:
        """Reserves a slot in the queue before a request is processed.

        This ensures that the queue never refuses a request that has already taken effect.

        Raises:
            SlowDown: Too many requests are in progress, in total or for this user.
        """
        admitted = self._admitted
        if admitted.total() >= REQUESTS_MAX or admitted[user_id] >= REQUESTS_PER_USER_MAX:
            raise SlowDown("Too many `mc admin` requests are in progress. Try again.")
        admitted[user_id] += 1
        try:
            yield
        finally:
            admitted -= Counter([user_id])

    async def run(self, work: Callable[[], bytes]) -> bytes:
        """Runs `work` in a thread once all earlier work has finished."""
        result: Promise[bytes] = self._tasks.promise()
        self._waiting.append((work, result))
        if len(self._waiting) == 1:
            # A separate task keeps the limit even if the request is cancelled while its work runs.
            self._tasks.spawn(self._run_waiting(), "derive keys")
        return await result

    async def _run_waiting(self) -> None:
        while self._waiting:
            work, result = self._waiting[0]
            try:
                if not result.done():
                    result.set_result(await self._tasks.run_blocking(work))
            except Exception as error:  # noqa: BLE001 - raised in the request
                result.set_exception(error)
            self._waiting.popleft()
