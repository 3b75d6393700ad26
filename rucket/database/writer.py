"""The writer of one term, which orders the cluster's commands and commits them in batches.

A batch commits only if the database is still at the term and the position from which the batch was
computed. Safety therefore depends on neither the lease nor a clock.

Any failure ends the term, including a lost response. The start of the next term settles whether the
batch was committed. The nodes then send their proposals again, and the stored outcomes prevent a
second execution.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.database.messages import Results
from rucket.database.overlay import FencedError
from rucket.store.wal.wal import PENDING_ENTRY_COUNT_MAX, PENDING_SIZE_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from rucket.database.local_copy import LocalCopy
    from rucket.database.messages import Forward, Proposal
    from rucket.database.preparation import Preparer
    from rucket.ports.database import Batch, Database
    from rucket.ports.tasks import Promise, Tasks
    from rucket.state.outcomes import Outcome

BATCH_COUNT_MAX: Final = 512
BATCH_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
RECENT_BATCHES_MAX: Final = 128
_RECENT_CHANGES_BYTES_MAX: Final = 64 * 1024


@dataclass(slots=True, eq=False)
class Origin:
    """A connection on which proposals arrive.

    Attributes:
        position: The position up to which the node has the changes, or has been sent them.
    """

    respond: Callable[[Results], None]
    position: int = 0


class _Queued(NamedTuple):
    proposal: Proposal
    origins: list[Origin]


class Writer:
    """Accepts proposals for a term at once, and commits them while `run` is running."""

    def __init__(self, term_id: bytes, database: Database, copy: LocalCopy, tasks: Tasks) -> None:
        self.term_id = term_id
        self._database, self._copy, self._tasks = database, copy, tasks
        self._queue: dict[bytes, _Queued] = {}
        self._size_bytes = 0
        self._recent: deque[Batch] = deque(maxlen=RECENT_BATCHES_MAX)
        self._wakeup: Promise[None] = tasks.promise()
        self._is_stopped = False

    def accept(self, origin: Origin, message: Forward) -> None:
        """Queues proposals. The sender of another term's proposals will send them again."""
        if message.mark.term_id != self.term_id:
            return
        origin.position = max(origin.position, message.mark.position)
        refused: dict[bytes, Outcome | str] = {}
        for proposal in message.proposals:
            if (queued := self._queue.get(proposal.commit_id)) is not None:
                queued.origins.append(origin)
            elif (
                len(self._queue) >= PENDING_ENTRY_COUNT_MAX
                or self._size_bytes > PENDING_SIZE_BYTES_MAX
            ):
                refused[proposal.commit_id] = "too many commands are waiting for the database"
            else:
                self._queue[proposal.commit_id] = _Queued(proposal, [origin])
                self._size_bytes += len(proposal.payload)
        if refused:
            origin.respond(Results(message.mark, refused, []))
        self._wakeup.set_result(None)

    def stop(self) -> None:
        """Makes `run` return after the current batch."""
        self._is_stopped = True
        self._wakeup.set_result(None)

    async def run(self, preparer: Preparer, wall_ms: Callable[[], int]) -> None:
        """Commits batches until `stop` is called. The local copy must be current.

        Raises:
            DatabaseUnavailableError, StorageFullError: The term is over.
        """
        mark, run_blocking = self._copy.mark, self._tasks.run_blocking
        while not self._is_stopped and mark.term_id == self.term_id:
            if not self._queue:
                self._wakeup = self._tasks.promise()
                await self._wakeup
                continue
            outcomes, batch, rows = await run_blocking(
                preparer.prepare, mark, self._next_batch(), wall_ms()
            )
            if batch is not None and not await run_blocking(
                self._database.append, mark, batch, rows
            ):
                raise FencedError
            if self._copy.mark.term_id != self.term_id:
                raise FencedError
            if batch is not None:
                mark = mark._replace(position=batch.last)
                self._copy.advance(mark, [batch])
                if len(batch.changes) <= _RECENT_CHANGES_BYTES_MAX:
                    self._recent.append(batch._replace(entries=b""))
            self._respond(outcomes)

    def _next_batch(self) -> list[Proposal]:
        proposals: list[Proposal] = []
        size_bytes = 0
        for proposal, _ in self._queue.values():
            proposals.append(proposal)
            size_bytes += len(proposal.payload)
            if len(proposals) == BATCH_COUNT_MAX or size_bytes >= BATCH_SIZE_BYTES_MAX:
                break
        return proposals

    def _respond(self, outcomes: Mapping[bytes, Outcome | str]) -> None:
        by_origin: dict[Origin, dict[bytes, Outcome | str]] = {}
        for commit_id, outcome in outcomes.items():
            proposal, origins = self._queue.pop(commit_id)
            self._size_bytes -= len(proposal.payload)
            for origin in origins:
                by_origin.setdefault(origin, {})[commit_id] = outcome
        mark = self._copy.mark
        for origin, own in by_origin.items():
            batches = [batch for batch in self._recent if batch.last > origin.position]
            origin.position = mark.position
            origin.respond(Results(mark, own, batches))
