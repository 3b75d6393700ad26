"""Read barriers: a read waits until this node shows all writes that any node acknowledged before
it.

One question to the leader serves all readers that wait when it is asked; a later one waits for the
next one (Ongaro's thesis, 2014, §6.4).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.model.errors import OperatingError
    from rucket.ports.tasks import Promise, Tasks

ANSWER_S_MAX: Final = 1.0
"""After that the question is asked again, maybe of another node."""


_SESSION_BITS: Final = 31
_COUNT_BITS: Final = 32


class ReadBarriers:
    """The reads that wait.

    Args:
        session: 4 random bytes: an answer may be to a question of the process before, and would say
            nothing of what was acknowledged since.
    """

    def __init__(self, tasks: Tasks, session: bytes) -> None:
        self._tasks = tasks
        self._coming: list[Promise[None]] = []
        self._asked: list[tuple[int, list[Promise[None]]]] = []
        self._answered: list[tuple[int, list[Promise[None]]]] = []
        self._asked_s = 0.0
        self._applied = 0
        self.number = (int.from_bytes(session, "big") >> 32 - _SESSION_BITS) << _COUNT_BITS

    def wait(self) -> Promise[None]:
        """To be awaited: this node shows all that was acknowledged before the call."""
        promise: Promise[None] = self._tasks.promise()
        self._coming.append(promise)
        return promise

    def has_question(self, now_s: float) -> bool:
        """Whether the leader has to be asked now; its answer will count for `number`."""
        is_late = now_s - self._asked_s > ANSWER_S_MAX
        if not is_late if self._asked else not self._coming:
            return False
        self.number += 1
        if self._coming:
            self._asked.append((self.number, self._coming))
            self._coming = []
        self._asked_s = now_s
        return True

    def answered(self, number: int, index: int) -> None:
        """The leader says up to which entry this node has to be; 0 if it doesn't know. That is for
        all readers that waited when it was asked: a late answer, too, or none would do while all
        are late.
        """
        if number >> _COUNT_BITS != self.number >> _COUNT_BITS:
            return
        if index:
            done = [promises for asked, promises in self._asked if asked <= number]
            self._asked = [group for group in self._asked if group[0] > number]
            self._answered += [(index, promises) for promises in done]
            self.applied(self._applied)
        elif number == self.number:
            self._asked_s = 0.0  # the leader of now may know

    def applied(self, index: int) -> None:
        """Wakes readers that have waited for what is applied now."""
        self._applied = index
        waiting = []
        for wanted, promises in self._answered:
            if wanted > index:
                waiting.append((wanted, promises))
                continue
            for promise in promises:
                promise.set_result(None)
        self._answered = waiting

    def fail(self, error: OperatingError) -> None:
        """Tells all waiting readers that no node can be asked."""
        groups = [self._coming, *(promises for _, promises in self._asked + self._answered)]
        for promise in (promise for group in groups for promise in group):
            promise.set_exception(error)
        self._coming, self._asked, self._answered = [], [], []
