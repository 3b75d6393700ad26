"""Proposals: commands of this node on their way into the cluster's log, each of which arrives once.

The leader takes them. As long as it leads, proposals are numbered and sent again over a new
connection, and the leader leaves out the numbers that it has. After an election their fate is
unknown at first. But as soon as an entry of the new term is applied here, so is every entry of
earlier terms that there will ever be: a proposal that hasn't arrived by then never will, and goes
to the new leader.

Each proposal has a deadline. One that is sent after its client was told that the outcome is unknown
would undo what that client, or another one, has written since; it is given up before that.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.cluster.consensus.messages import Forward
from rucket.model.errors import OverloadedError
from rucket.store.wal.wal import PENDING_ENTRY_COUNT_MAX, PENDING_SIZE_BYTES_MAX

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.log import LogEntry

WAITING_S_MAX: Final = 20.0
"""Less than gateways wait (`rucket.service.gateway.ServiceSettings.commit_timeout_s`)."""

_FORWARDED_BYTES_MAX = 4 * 1024 * 1024


class Proposals:
    """Proposals that aren't applied here yet.

    Args:
        session: of this process; no other has it.
    """

    def __init__(self, session: bytes) -> None:
        self._session = session
        self._numbers: dict[bytes, int] = {}  # in the order in which they are to go
        self._submitted_s: dict[bytes, float] = {}
        self._size_bytes = 0
        self._last_number = 0
        self._unsent: list[bytes] = []
        self._leader: tuple[int, str] = (0, "")

    def __len__(self) -> int:
        return len(self._numbers)

    def submit(self, payload: bytes, now_s: float) -> None:
        """Takes a command.

        Raises:
            OverloadedError: too many wait.
        """
        size_bytes = self._size_bytes + len(payload)
        count = len(self._numbers)
        if count and (count >= PENDING_ENTRY_COUNT_MAX or size_bytes > PENDING_SIZE_BYTES_MAX):
            raise OverloadedError(f"{count} commands, {self._size_bytes} bytes, wait for the log")
        self._last_number += 1
        self._numbers[payload] = self._last_number
        self._submitted_s[payload] = now_s
        self._unsent.append(payload)
        self._size_bytes = size_bytes

    def applied(self, entries: Sequence[LogEntry]) -> None:
        """Takes note of commands that are applied, whichever node has sent them."""
        if not self._numbers:
            return
        for entry in entries:
            self._forget(entry.payload)

    def _forget(self, payload: bytes) -> None:
        if self._numbers.pop(payload, None) is not None:
            del self._submitted_s[payload]
            self._size_bytes -= len(payload)

    def give_up(self, now_s: float) -> list[bytes]:
        """Forgets proposals that have waited for too long, and returns them. A leader that has been
        sent one may still have it, or not.
        """
        late: list[bytes] = []
        for payload, submitted_s in self._submitted_s.items():
            if now_s - submitted_s < WAITING_S_MAX:
                break
            late.append(payload)
        for payload in late:
            self._forget(payload)
        return late

    def for_leader(self, term: int, leader: str) -> list[Forward]:
        """The proposals to send now to the leader of a term of which an entry is applied here."""
        if (term, leader) != self._leader:
            self._leader = (term, leader)
            self._unsent = list(self._numbers)
        messages: list[Forward] = []
        payloads: list[bytes] = []
        first = size_bytes = 0
        for payload in self._unsent:
            number = self._numbers.get(payload)
            if number is None:
                continue  # applied meanwhile, or given up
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
        """Has all be sent again that went to a node which hasn't answered with them yet."""
        if name == self._leader[1]:
            self._leader = (0, "")


class AcceptedProposals:
    """Proposals of all nodes that the leader has taken, and not put into the log yet."""

    def __init__(self) -> None:
        self._term = 0
        self._last_numbers: dict[tuple[str, bytes], int] = {}
        self._payloads: list[bytes] = []

    def __bool__(self) -> bool:
        return bool(self._payloads)

    def take(self, term: int, name: str, message: Forward) -> None:
        """Takes what another node, or this one, wants to be in the log, in a term that this one
        leads. What it took before in that term, it leaves out.
        """
        self._begin(term)
        key = (name, message.session)
        known = self._last_numbers.get(key, 0)
        new = max(0, known + 1 - message.first_number)
        self._payloads += message.payloads[new:]
        last = message.first_number + len(message.payloads) - 1
        self._last_numbers[key] = max(known, last)

    def next_batch(self, term: int, count_max: int, size_bytes_max: int) -> list[bytes]:
        """The next ones to put into the log in a term; none that were taken in another."""
        self._begin(term)
        size_bytes = count = 0
        for count, payload in enumerate(self._payloads):
            size_bytes += len(payload)
            if count and (size_bytes > size_bytes_max or count >= count_max):
                break
        else:
            count = len(self._payloads)
        batch, self._payloads = self._payloads[:count], self._payloads[count:]
        return batch

    def _begin(self, term: int) -> None:
        if term != self._term:
            self._term = term
            self._last_numbers.clear()
            self._payloads.clear()
