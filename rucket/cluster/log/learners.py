"""Learners: nodes without a vote, which follow the log as the leader tells them. Pure.

They are told of commands as soon as these are committed. Only the newest are kept in memory for
that: a node that is further behind, or has missed some, fetches (`rucket.cluster.log.catch_up`),
and is told of new ones from there on.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.cluster.consensus.messages import Leads
from rucket.ports.log import LogEntry

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from rucket.cluster.consensus.journal import Anchor

TOLD_AGAIN_S: Final = 0.15
"""A leader without anything new says so after so long."""

KEPT_COUNT_MAX: Final = 4096
KEPT_SIZE_BYTES_MAX: Final = 2 * 1024 * 1024


class Learners:
    """The learners that a leader knows, and the commands that they may lack.

    Attributes:
        positions: the last command that each has, by name.
    """

    def __init__(self) -> None:
        self.positions: dict[str, int] = {}
        self._sent: dict[str, int] = {}  # the last command that each was told of
        self._kept: deque[LogEntry] = deque()
        self._size_bytes = 0
        self._told: tuple[float, int] = (0.0, 0)

    def committed(self, entries: Sequence[LogEntry]) -> None:
        """Keeps what has just been applied, whichever node leads: this one may, soon."""
        self._kept += entries
        self._size_bytes += sum(len(entry.payload) for entry in entries)
        while len(self._kept) > KEPT_COUNT_MAX or self._size_bytes > KEPT_SIZE_BYTES_MAX:
            self._size_bytes -= len(self._kept.popleft().payload)

    def recent(self, sequence_number: int) -> LogEntry | None:
        """Return a command if it is still cached."""
        position = sequence_number - self._kept[0].sequence_number if self._kept else -1
        return self._kept[position] if 0 <= position < len(self._kept) else None

    def follows(self, name: str, position: int) -> None:
        """A node says which command is its last."""
        self.positions[name] = position
        self._sent.setdefault(name, position)

    def fetches(self, name: str) -> None:
        """It has missed something; what it is told of meanwhile would be of no use."""
        self._sent.pop(name, None)

    def lost(self, name: str) -> None:
        """No other node knows what has reached it."""
        self.positions.pop(name, None)
        self._sent.pop(name, None)

    def news(
        self, names: Iterable[str], anchor: Anchor, hlc: int, now_s: float
    ) -> Mapping[str, Leads]:
        """The message for each learner, now that all is applied up to `anchor`, whose last command
        has the stamp `hlc`.
        """
        told_s, told_index = self._told
        if anchor.index == told_index and now_s - told_s < TOLD_AGAIN_S:
            return {}
        self._told = now_s, anchor.index
        return {name: self._news_for(name, anchor, hlc) for name in names}

    def _news_for(self, name: str, anchor: Anchor, hlc: int) -> Leads:
        sent = self._sent.get(name)
        if sent is None or not self._kept:
            return Leads(anchor, hlc)
        first, last = self._kept[0].sequence_number, self._kept[-1].sequence_number
        if last != anchor.sequence_number:
            return Leads(anchor, hlc)
        if not first <= min(sent, self.positions[name]) <= last:
            return Leads(anchor, hlc)
        self._sent[name] = last
        new = [self._kept[position] for position in range(sent - last, 0)]
        commands = tuple((entry.hlc, entry.payload) for entry in new)
        return Leads(anchor, self._kept[sent - first].hlc, commands)


class Told(NamedTuple):
    """The next work of a learner.

    Attributes:
        leader: the one that has told it last.
        anchor: an entry up to which it has everything then.
        lacks_some: whether there are others to be fetched, from `teller`.
    """

    leader: str
    commands: list[LogEntry]
    anchor: Anchor | None
    lacks_some: bool
    teller: str


class Learner:
    """A node without a vote, as it follows the leader.

    Attributes:
        anchor: up to where it has followed; None for a node that votes, or hasn't followed yet.
        is_compared: whether its log has been found to be the cluster's.
    """

    def __init__(self) -> None:
        self.anchor: Anchor | None = None
        self.is_compared = False
        self._told: list[tuple[str, Leads]] = []

    def hear(self, name: str, leads: Leads) -> None:
        """Keeps what the leader says for the next step."""
        self._told.append((name, leads))

    def follow(self, anchor: Anchor) -> None:
        """The node has all commands up to an entry, and no vote."""
        self.anchor, self.is_compared = anchor, True

    def stop(self) -> None:
        """The node is to vote."""
        self.anchor, self._told = None, []

    def take(self, last: int, last_hlc: int) -> Told | None:
        """The work that follows from the leader's messages, for a node that has commands up to
        `last`, which has the stamp `last_hlc`; None if there was no message.
        """
        told, self._told = self._told, []
        if not told:
            return None
        new: list[LogEntry] = []
        followed = None
        for name, leads in told:
            commands = commands_behind(leads, last, last_hlc)
            if commands is None:
                return Told(told[-1][0], new, followed, lacks_some=True, teller=name)
            if commands:
                new += commands
                last, last_hlc = commands[-1].sequence_number, commands[-1].hlc
            if leads.anchor.sequence_number == last:
                followed = leads.anchor
        return Told(told[-1][0], new, followed, lacks_some=False, teller="")


def commands_behind(leads: Leads, last: int, last_hlc: int) -> list[LogEntry] | None:
    """The commands that a node lacks, of those that it is told of.

    Returns:
        None if it lacks others as well, or has had another history so far.
    """
    missing = leads.anchor.sequence_number - last
    known = len(leads.commands) - missing
    if missing < 0:
        return []
    hlc = leads.commands[known - 1][0] if known > 0 else leads.previous_hlc
    if missing == 0 and not hlc:
        return []  # a leader of an earlier release doesn't say it
    if known < 0 or hlc != last_hlc:
        return None
    return [
        LogEntry(last + position, hlc, payload)
        for position, (hlc, payload) in enumerate(leads.commands[known:], start=1)
    ]
