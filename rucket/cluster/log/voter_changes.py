"""Carries out membership changes on the leader, as planned by `rucket.cluster.log.voters`."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING, Final

from rucket.cluster.log.voters import ADD, TRANSFER_LEADERSHIP, VoterView, next_change

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping
    from collections.abc import Set as AbstractSet

    from rucket.cluster.consensus.engine import Timing
    from rucket.cluster.consensus.messages import Handshake
    from rucket.cluster.consensus.raft_node import RaftNode
    from rucket.cluster.log.committed_commands import CommittedCommands
    from rucket.model.records import ClusterNode
    from rucket.ports.clock import Clock

_RECONCILE_INTERVAL_S: Final = 0.1
_READY_COMMANDS_MAX: Final = 1000
"""A node counts as caught up if it is at most this many commands behind the leader. Some lag is
allowed because new writes keep arriving.
"""

_logger = logging.getLogger(__name__)


class VoterReconciler:
    """Reconciles the set of voters while this node is the leader."""

    def __init__(self, commands: CommittedCommands, clock: Clock, timing: Timing) -> None:
        self._commands, self._clock, self._timing = commands, clock, timing
        self._started_s = clock.monotonic_s()
        self._disconnected_s: dict[str, float] = {}  # When each node became unreachable.
        self._reconciled_s = 0.0
        self._unreported: dict[str, str] = {}  # The changes that this node has proposed, by name.

    def on_connected(self, name: str) -> None:
        """Records that a node has become reachable."""
        self._disconnected_s.pop(name, None)

    def on_disconnected(self, name: str) -> None:
        """Records that a node has become unreachable."""
        self._disconnected_s[name] = self._clock.monotonic_s()

    def reconcile(
        self,
        member: RaftNode,
        reachable: AbstractSet[str],
        learners: Mapping[str, int],
        handshakes: Mapping[str, Handshake],
        nodes: Mapping[str, ClusterNode],
    ) -> None:
        """Proposes the next membership change, if any. Changes are made one at a time.

        Args:
            reachable: The other nodes that are reachable.
            learners: The sequence number of each learner's last command.
            handshakes: The latest handshake from each node.
        """
        now_s, voters = self._clock.monotonic_s(), member.members
        if now_s - self._reconciled_s < _RECONCILE_INTERVAL_S:
            return
        self._reconciled_s = now_s
        self._report_completed(member)
        change = next_change(
            VoterView(
                local_name=member.name,
                voters=voters,
                ready=[
                    name
                    for name, position in learners.items()
                    if name not in voters and self._has_caught_up(position)
                ],
                reachable=[member.name, *self._reachable_voters(member)],
                unresponsive=[
                    name
                    for name in voters - reachable - {member.name}
                    if now_s - self._disconnected_s.get(name, self._started_s)
                    > self._timing.replacement_s
                ],
                names={node: handshake.name for node, handshake in handshakes.items()},
                nodes=nodes,
            )
        )
        if change is None:
            return
        operation, name = change
        if operation == TRANSFER_LEADERSHIP:
            member.transfer_leadership()
        elif member.propose_change(operation, name):
            self._unreported[name] = operation
            _logger.info("Proposed to %s voter %s.", "add" if operation == ADD else "remove", name)

    def _report_completed(self, member: RaftNode) -> None:
        """Logs each membership change that has taken effect.

        A promotion is logged only after the new voter has acknowledged Raft log entries.
        """
        if not self._unreported or member.has_pending_change:
            return
        for name, operation in list(self._unreported.items()):
            is_voter = name in member.members
            if operation == ADD and is_voter:
                if not member.responsive_match_indexes().get(name):
                    continue
                _logger.info("new voter: %s", name)
            elif operation != ADD and not is_voter:
                _logger.info("no longer a voter: %s", name)
            del self._unreported[name]

    def _has_caught_up(self, sequence_number: int) -> bool:
        return 0 <= self._commands.last - sequence_number <= _READY_COMMANDS_MAX

    def _reachable_voters(self, member: RaftNode) -> Iterator[str]:
        """Yields the voters that are responding and have caught up with the leader."""
        raft_log = member.raft_log
        for name, index in member.responsive_match_indexes().items():
            if index >= raft_log.first_index and self._has_caught_up(
                raft_log.sequence_number_at(min(index, member.applied))
            ):
                yield name
