"""Bugs that are planted to see whether runs of a cluster find them."""

from __future__ import annotations

import dataclasses
from contextlib import ExitStack, contextmanager
from typing import TYPE_CHECKING, Any

from rucket.cluster.consensus.guard import Guard
from rucket.cluster.consensus.leases import Leases
from rucket.cluster.consensus.raft_log import RaftLog, SnapshotMetadata
from rucket.cluster.consensus.raft_node import RaftNode
from rucket.cluster.log import voter_changes, voters
from rucket.cluster.log.divergence import DivergenceDetector
from rucket.cluster.log.replicated_log import ReplicatedLog
from rucket.cluster.log.voters import VoterView, next_change
from rucket.daemon.membership import cluster_nodes
from rucket.state.rules import cluster_rules
from tests.simulation.consensus.cluster import JOURNAL, Cluster, Sabotage, replaced

if TYPE_CHECKING:
    from collections.abc import Iterator

    from rucket.cluster.consensus.messages import AppendEntries, LearnerHeartbeat


def _lose_syncs(cluster: Cluster) -> None:
    for node in cluster.nodes.values():
        node.machine.device.faults.lost_syncs = lambda path: path.startswith(JOURNAL)


def _change(cluster: Cluster) -> None:
    cluster.is_changed = True


def _read_at_once(cluster: Cluster) -> None:
    async def barrier(_: Any) -> None:
        pass

    cluster.barrier = barrier


def _unmerged(self: Guard, message: AppendEntries) -> dict[str, Any]:
    """Leaves pysyncobj alone with what leaders send."""
    self._acknowledged = message.previous_index + len(message.entries)
    return {
        "type": "append_entries",
        "term": message.term,
        "commit_index": message.commit_index,
        "entries": message.entries,
        "prevLogIdx": message.previous_index,
        "prevLogTerm": message.previous_term,
    }


@contextmanager
def _forget_votes() -> Iterator[None]:
    """Has a voter that is removed drop its journal at once, and what it has confirmed with it."""
    hear = ReplicatedLog._receive_as_learner

    def forget(
        self: ReplicatedLog, member: RaftNode, name: str, term: int, leads: LearnerHeartbeat
    ) -> None:
        anchor = leads.anchor
        is_removed = self._name not in anchor.members and anchor.index > member.applied
        if is_removed and self._raft_log.is_bootstrapped:
            self._raft_log.reset_to(SnapshotMetadata(0, 0, self._commands.last, anchor.members))
            self._join(0)
        assert self._member is not None
        hear(self, self._member, name, term, leads)

    with ExitStack() as stack:
        stack.enter_context(replaced(ReplicatedLog, "_receive_as_learner", forget))
        stack.enter_context(replaced(RaftLog, "min_candidate_position", RaftLog.last_position))
        yield


async def _is_free(*_: Any) -> bool:
    return False


def _change_whoever_is_away(seen: VoterView) -> tuple[str, str] | None:
    return next_change(dataclasses.replace(seen, reachable=seen.voters))


def _unlimited(_: Leases) -> float:
    return float("inf")


WAITS_FOR_NO_LEASE = Sabotage(patch=lambda: replaced(Leases, "_commit_index_max", _unlimited))

PLANTED_BUGS = {
    "journals are never synced": Sabotage(prepare=_lose_syncs),
    "reads don't ask who leads": Sabotage(prepare=_read_at_once),
    "the guard corrects nothing": Sabotage(
        patch=lambda: replaced(Guard, "_merge_with_local_log", _unmerged)
    ),
    "a node that votes is gone": Sabotage(
        _change, lambda: replaced(cluster_nodes, "_is_needed", _is_free)
    ),
    "writes don't wait for read leases": WAITS_FOR_NO_LEASE,
    "all nodes may leave": Sabotage(
        _change, lambda: replaced(cluster_rules, "node_removal_refusal", lambda *_: "")
    ),
}
"""Some seed finds each, and soon."""

FORGETS_VOTES = Sabotage(patch=_forget_votes)
IGNORES_REACH = Sabotage(
    patch=lambda: replaced(voter_changes, "next_change", _change_whoever_is_away)
)
ADDS_FIRST = Sabotage(patch=lambda: replaced(voters, "_lost_voters", lambda *_: []))
COMPARES_NO_HISTORIES = Sabotage(
    patch=lambda: replaced(DivergenceDetector, "observe", lambda *_: None)
)
LEADS_ON = Sabotage(patch=lambda: replaced(RaftNode, "step_down_if_removed", lambda _: None))
"""Found by few seeds, and by the scenario that is made for each."""
