"""Forwards this node's commands to the leader, so that each is committed at most once.

Proposals are numbered and are resent after a reconnect, and the leader drops duplicates. After
an election, it is unknown at first whether the pending proposals were committed. Once an entry of
the new term has been applied locally, so have all surviving entries from earlier terms. Any
proposal that is still pending at that point was lost, and is sent to the new leader.

Each proposal is abandoned at a deadline, before its client is told that the outcome is unknown.
Resending it after that could overwrite data that was written in the meantime.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.messages import Forward
from rucket.model.errors import OverloadedError
from rucket.store.wal.wal import PENDING_ENTRY_COUNT_MAX, PENDING_SIZE_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.log import LogEntry

PROPOSAL_TIMEOUT_S: Final = 20.0
"""How long a proposal may wait to be committed. The value is shorter than the gateway's timeout
(`rucket.service.context.ServiceSettings.commit_timeout_s`).
"""

_FORWARDED_BYTES_MAX = 4 * 1024 * 1024


class Proposals:
    """This node's proposals that have not yet been applied locally.

    Args:
        session: A unique identifier for this process.
    """

    def __init__(self, session: bytes) -> None:
        self._session = session
        self._numbers: dict[bytes, int] = {}  # In sending order.
        self._submitted_s: dict[bytes, float] = {}
        self._size_bytes = 0
        self._last_number = 0
        self._unsent: list[bytes] = []
        self._leader: tuple[int, str] = (0, "")

    def __len__(self) -> int:
        return len(self._numbers)

    def submit(self, payload: bytes, now_s: float) -> None:
        """Queues a command.

        Raises:
            OverloadedError: Too many commands are pending.
        """
        size_bytes = self._size_bytes + len(payload)
        count = len(self._numbers)
        if count and (count >= PENDING_ENTRY_COUNT_MAX or size_bytes > PENDING_SIZE_BYTES_MAX):
            raise OverloadedError(
                f"the queue is full: {count} commands ({self._size_bytes} bytes) are waiting to "
                "be written to the log"
            )
        self._last_number += 1
        self._numbers[payload] = self._last_number
        self._submitted_s[payload] = now_s
        self._unsent.append(payload)
        self._size_bytes = size_bytes

    def remove_applied(self, entries: Sequence[LogEntry]) -> None:
        """Stops tracking proposals whose commands have been applied."""
        if not self._numbers:
            return
        for entry in entries:
            self._remove(entry.payload)

    def _remove(self, payload: bytes) -> None:
        if self._numbers.pop(payload, None) is not None:
            del self._submitted_s[payload]
            self._size_bytes -= len(payload)

    def expire(self, now_s: float) -> list[bytes]:
        """Removes and returns the expired proposals, which a leader may still commit."""
        expired: list[bytes] = []
        for payload, submitted_s in self._submitted_s.items():
            if now_s - submitted_s < PROPOSAL_TIMEOUT_S:
                break
            expired.append(payload)
        for payload in expired:
            self._remove(payload)
        return expired

    def for_leader(self, term: int, leader: str) -> list[Forward]:
        """Returns the proposals to send to the leader now.

        Call this method only after an entry from the leader's term has been applied locally.
        """
        if (term, leader) != self._leader:
            self._leader = (term, leader)
            self._unsent = list(self._numbers)
        messages: list[Forward] = []
        payloads: list[bytes] = []
        first = size_bytes = 0
        for payload in self._unsent:
            number = self._numbers.get(payload)
            if number is None:
                continue  # Already applied or expired.
            is_next = number == first + len(payloads)
            if payloads and (not is_next or size_bytes > _FORWARDED_BYTES_MAX):
                messages.append(Forward(self._session, first, tuple(payloads)))
                payloads, size_bytes = [], 0
            if not payloads:
                first = number
            payloads.append(payload)
            size_bytes += len(payload)
        if payloads:
            messages.append(Forward(self._session, first, tuple(payloads)))
        self._unsent = []
        return messages

    def connection_lost(self, name: str) -> None:
        """Schedules all pending proposals to be resent if the disconnected node is the leader."""
        if name == self._leader[1]:
            self._leader = (0, "")


class AcceptedProposals:
    """The proposals that the leader has accepted from any node but not yet appended to the log."""

    def __init__(self) -> None:
        self._term = 0
        self._last_numbers: dict[tuple[str, bytes], int] = {}
        self._payloads: list[bytes] = []

    def __len__(self) -> int:
        return len(self._payloads)

    def accept(self, term: int, name: str, message: Forward) -> None:
        """Accepts a node's proposals, except those already accepted in the current term."""
        self._enter_term(term)
        key = (name, message.session)
        last_accepted = self._last_numbers.get(key, 0)
        first_new = max(0, last_accepted + 1 - message.first_number)
        self._payloads += message.payloads[first_new:]
        last = message.first_number + len(message.payloads) - 1
        self._last_numbers[key] = max(last_accepted, last)

    def next_batch(self, term: int, count_max: int, size_bytes_max: int) -> list[bytes]:
        """Returns the next batch to append, and drops proposals accepted in another term."""
        self._enter_term(term)
        size_bytes = count = 0
        for count, payload in enumerate(self._payloads):
            size_bytes += len(payload)
            if count and (size_bytes > size_bytes_max or count >= count_max):
                break
        else:
            count = len(self._payloads)
        batch, self._payloads = self._payloads[:count], self._payloads[count:]
        return batch

    def _enter_term(self, term: int) -> None:
        if term != self._term:
            self._term = term
            self._last_numbers.clear()
            self._payloads.clear()
