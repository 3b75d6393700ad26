"""Records the newest mark in the directory's binding, and delays outcomes until that is done.

A power failure can erase a commit from both the nodes' memory and a database with an asynchronous
standby. Only the recorded mark then shows that the blobs of an acknowledged write are not orphans.
If the disk is full, another node must record the mark instead (`rucket.database.witnesses`).
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, NoReturn

from rucket.model.errors import CommitUnknownError, OperatingError, StorageFullError
from rucket.store.wal.wal import PENDING_ENTRY_COUNT_MAX

if TYPE_CHECKING:
    from rucket.database.local_copy import LocalCopy
    from rucket.database.node_ports import NodePorts
    from rucket.ports.database import Mark
    from rucket.ports.tasks import Promise
    from rucket.state.outcomes import Outcome
    from rucket.store.store import CommitCallback

RECORD_INTERVAL_S: Final = 1.0
"""How often a node records the commits that other nodes have acknowledged."""


class MarkRecorder:
    """Writes the binding once for all waiting outcomes.

    Args:
        bound: The mark in the directory's binding.
    """

    def __init__(self, bound: Mark, copy: LocalCopy, ports: NodePorts) -> None:
        self._recorded, self._copy, self._ports = bound, copy, ports
        self._lock = ports.threads.lock()
        self._waiting: list[tuple[CommitCallback, Outcome]] = []
        self._due: Promise[None] = ports.tasks.promise()

    def newest_mark(self) -> Mark:
        """Returns the newest mark that this node has seen."""
        return max(self._recorded, self._copy.mark)

    @property
    def recorded(self) -> Mark:
        """The newest mark that is durable on this node."""
        return self._recorded

    def record_soon(self) -> None:
        """Records the newest mark without waiting for the next tick."""
        self._due.set_result(None)

    def acknowledge(self, done: CommitCallback, result: Outcome | OperatingError) -> None:
        """Delivers a result after the next call to `record`. Errors are delivered at once."""
        if isinstance(result, OperatingError):
            done(result)
        elif len(self._waiting) >= PENDING_ENTRY_COUNT_MAX:
            done(CommitUnknownError("the disk of this node's data directory does not respond"))
        else:
            self._waiting.append((done, result))
            self._due.set_result(None)

    async def run(self) -> NoReturn:
        """Delivers the waiting outcomes."""
        while True:
            await self._due
            self._due = self._ports.tasks.promise()
            waiting, self._waiting = self._waiting, []
            await self.record()
            for done, outcome in waiting:
                done(outcome)

    async def tick(self) -> NoReturn:
        """Keeps the binding current while no outcome is waiting."""
        while True:
            await self._ports.tasks.sleep(RECORD_INTERVAL_S)
            self._due.set_result(None)

    async def record(self) -> None:
        """Makes the newest mark durable, unless the disk is full."""
        if self.newest_mark() != self._recorded:
            await self._ports.tasks.run_blocking(self._write)

    def _write(self) -> None:
        # A full disk must not stop deletions or garbage collection.
        with self._lock, suppress(StorageFullError):
            mark, reserve = self.newest_mark(), self._ports.reserve
            try:
                self._ports.save_mark(mark)
            except StorageFullError:
                if reserve is None or not reserve.release():
                    raise
                self._ports.save_mark(mark)
            self._recorded = mark
