"""The commands that a node has accepted from its gateways and has not answered yet. No I/O."""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING, NamedTuple

from rucket.database.messages import Forward
from rucket.database.writer import BATCH_SIZE_BYTES_MAX
from rucket.model.errors import CommitUnknownError, OverloadedError
from rucket.store.wal.wal import PENDING_ENTRY_COUNT_MAX, PENDING_SIZE_BYTES_MAX

if TYPE_CHECKING:
    from rucket.database.messages import Proposal, Results
    from rucket.ports.database import Mark
    from rucket.state.outcomes import Outcome
    from rucket.store.store import CommitCallback


class _Pending(NamedTuple):
    proposal: Proposal
    submitted_s: float
    callbacks: list[CommitCallback]
    is_guarded: bool


class PendingProposals:
    """Tracks each proposal until the local copy includes it, or until it is abandoned."""

    def __init__(self) -> None:
        self._pending: dict[bytes, _Pending] = {}
        self._size_bytes = 0
        self._unsent: dict[bytes, Proposal] = {}
        self._route: object = None
        self._results: list[Results] = []

    def join(self, commit_id: bytes, done: CommitCallback) -> bool:
        """Adds a callback to a pending proposal, and returns whether there is such a proposal."""
        pending = self._pending.get(commit_id)
        if pending is not None:
            pending.callbacks.append(done)
        return pending is not None

    def add(
        self, proposal: Proposal, now_s: float, done: CommitCallback, *, is_guarded: bool = False
    ) -> None:
        """Queues a new proposal, or refuses it if the queue is full. See `take_unsent`."""
        count = len(self._pending)
        if count >= PENDING_ENTRY_COUNT_MAX or self._size_bytes > PENDING_SIZE_BYTES_MAX:
            done(OverloadedError(f"{count} commands are waiting for the metadata database"))
            return
        self._pending[proposal.commit_id] = _Pending(proposal, now_s, [done], is_guarded)
        self._unsent[proposal.commit_id] = proposal
        self._size_bytes += len(proposal.payload)

    def take_unsent(
        self, mark: Mark, connection: object, *, holds_guarded: bool = False
    ) -> list[Forward]:
        """Returns the messages to send. A new term or connection gets all proposals again.

        Args:
            holds_guarded: Whether the guarded proposals must stay in the queue.
        """
        if self._route != (mark.term_id, connection):
            self._route = mark.term_id, connection
            self._unsent = {key: each.proposal for key, each in self._pending.items()}
        messages: list[Forward] = []
        size_bytes = BATCH_SIZE_BYTES_MAX
        unsent, self._unsent = self._unsent, {}
        for commit_id, proposal in unsent.items():
            if holds_guarded and self._pending[commit_id].is_guarded:
                self._unsent[commit_id] = proposal
                continue
            if size_bytes >= BATCH_SIZE_BYTES_MAX:
                messages.append(Forward(mark, []))
                size_bytes = 0
            messages[-1].proposals.append(proposal)
            size_bytes += len(proposal.payload)
        return messages

    def settle(self, mark: Mark, *received: Results) -> bool:
        """Delivers the outcomes that the copy at `mark` includes. Returns whether others remain.

        The results of an earlier term are dropped, because the next writer repeats them.
        """
        current = [it for it in (*self._results, *received) if it.mark.term_id == mark.term_id]
        self._results = [each for each in current if each.mark.position > mark.position]
        for results in current:
            if results.mark.position <= mark.position:
                for commit_id, outcome in results.outcomes.items():
                    self._finish(commit_id, outcome)
        return bool(self._results)

    def abandon(self, submitted_before_s: float, reason: str) -> None:
        """Reports the outcome of old proposals as unknown. They are never sent again."""
        old = takewhile(lambda it: it.submitted_s < submitted_before_s, self._pending.values())
        for pending in list(old):
            self._finish(pending.proposal.commit_id, reason)

    def _finish(self, commit_id: bytes, outcome: Outcome | str) -> None:
        if (pending := self._pending.pop(commit_id, None)) is not None:
            self._unsent.pop(commit_id, None)
            self._size_bytes -= len(pending.proposal.payload)
            for done in pending.callbacks:
                done(CommitUnknownError(outcome) if isinstance(outcome, str) else outcome)
