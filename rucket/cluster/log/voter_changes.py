"""How a leader brings about the voters that there should be (`rucket.cluster.log.voters`)."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.cluster.log.voters import ADD, HAND_OVER, VotersSeen, next_change

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from collections.abc import Set as AbstractSet

    from rucket.cluster.consensus.engine import Timing
    from rucket.cluster.consensus.member import Member
    from rucket.cluster.consensus.messages import Greeting
    from rucket.cluster.log.committed_commands import CommittedCommands
    from rucket.model.records import ClusterNode
    from rucket.ports.clock import Clock

_ADJUST_S: Final = 0.1
_READY_COMMANDS_MAX: Final = 1000
"""A node that lacks fewer commands than that has caught up, as far as one can while others
write.
"""

_logger = logging.getLogger(__name__)


class Electorate:
    """The voters, as a node sees them that may lead."""

    def __init__(self, commands: CommittedCommands, clock: Clock, timing: Timing) -> None:
        self._commands, self._clock, self._timing = commands, clock, timing
        self._begun_s = clock.monotonic_s()
        self._lost_s: dict[str, float] = {}  # since when a node that was reachable isn't
        self._adjusted_s = 0.0
        self._unreported: dict[str, str] = {}  # changes that this node has proposed, by name

    def found(self, name: str) -> None:
        """A node can be reached."""
        self._lost_s.pop(name, None)

    def lost(self, name: str) -> None:
        """It can't any more."""
        self._lost_s[name] = self._clock.monotonic_s()

    def adjust(
        self,
        member: Member,
        reachable: AbstractSet[str],
        learners: Mapping[str, int],
        greetings: Mapping[str, Greeting],
        nodes: Mapping[str, ClusterNode],
    ) -> None:
        """Has those vote that should, one change after the other.

        Args:
            reachable: the other nodes that can be reached.
            learners: the last command of each node without a vote.
            greetings: the newest of each node.
        """
        now_s, voters = self._clock.monotonic_s(), member.members
        if now_s - self._adjusted_s < _ADJUST_S:
            return
        self._adjusted_s = now_s
        self._report_completed(member)
        change = next_change(
            VotersSeen(
                own=member.name,
                voters=voters,
                ready=[
                    name
                    for name, has in learners.items()
                    if name not in voters and self._has_caught_up(has)
                ],
                in_reach=[member.name, *self._voters_in_reach(member)],
                silent=[
                    name
                    for name in voters - reachable - {member.name}
                    if now_s - self._lost_s.get(name, self._begun_s) > self._timing.replacement_s
                ],
                names={node: greeting.name for node, greeting in greetings.items()},
                nodes=nodes,
            )
        )
        if change is None:
            return
        what, name = change
        if what == HAND_OVER:
            member.transfer()
        elif member.change(what, name):
            self._unreported[name] = what
            _logger.info("Proposed to %s voter %s.", "add" if what == ADD else "remove", name)

    def _report_completed(self, member: Member) -> None:
        """Log a change once it is in effect. A new voter must also have the Raft log by then."""
        if not self._unreported or member.has_pending_change:
            return
        for name, what in list(self._unreported.items()):
            is_voter = name in member.members
            if what == ADD and is_voter:
                if not member.confirmed_indexes().get(name):
                    continue
                _logger.info("new voter: %s", name)
            elif what != ADD and not is_voter:
                _logger.info("no longer a voter: %s", name)
            del self._unreported[name]

    def _has_caught_up(self, sequence_number: int) -> bool:
        return 0 <= self._commands.last - sequence_number <= _READY_COMMANDS_MAX

    def _voters_in_reach(self, member: Member) -> Iterator[str]:
        """The nodes that answer, and have what a leader needs their confirmation for."""
        journal = member.journal
        for name, index in member.confirmed_indexes().items():
            if index >= journal.first_index and self._has_caught_up(
                journal.sequence_number_at(min(index, member.applied))
            ):
                yield name
