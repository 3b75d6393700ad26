"""The operator of a simulated cluster: adds and removes nodes, as `rucket cluster` does.

::

    add     a row says that it belongs to the cluster ─> it is started, or was before
    remove  a row says that it leaves ─> it says itself that it is gone ─> it is stopped for good
    lose    it and its disk are lost ─> a row says that it is gone, or another one has its name

Several of these happen at a time, and all have to come to an end. That enough nodes stay is left to
the cluster.
"""

from __future__ import annotations

import hashlib
from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final

from rucket.cluster.log.links import node_of
from rucket.model.errors import OperatingError
from rucket.model.records import NodeState
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION
from rucket.state.commands import ChangeClusterNode, RaiseClusterVersion, encode_command
from rucket.state.outcomes import Committed
from rucket.state.rows import applied_position, cluster_nodes
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from rucket.cluster.log.replicated_log import ReplicatedLog
    from rucket.ports.index import IndexReader
    from tests.simulation.consensus.cluster import Cluster
    from tests.simulator.process import SimulatedTasks

PAUSE_S_MAX: Final = 1.5
AWAY_S_MAX: Final = 4.0
_RESPONSE_S_MAX: Final = 3.0


def address_of(name: str) -> str:
    """Where a node says it is reached; the simulated network goes by names."""
    return f"10.0.0.{ord(name)}:9002"


class Operator:
    """The operator of a cluster.

    Attributes:
        under_way: the names of the nodes that are being changed.
    """

    def __init__(self, cluster: Cluster, tasks: SimulatedTasks) -> None:
        self._cluster, self._tasks = cluster, tasks
        self._random = cluster.scheduler.random_stream("operator")
        self._command_count = 0
        self.under_way: set[str] = set()

    async def change_nodes(self, names: tuple[str, ...], until_s: float) -> None:
        """Has some of all that there may be come and go, for a while."""
        cluster = self._cluster
        await self._commit(RaiseClusterVersion(self._commit_id(), NEWEST_CLUSTER_VERSION))
        while True:
            await self._tasks.sleep(self._random.random() * PAUSE_S_MAX)
            if cluster.scheduler.now_s > until_s:
                return
            name = self._random.choice(names)
            if name in self.under_way:
                continue
            if name not in cluster.nodes:
                change = self.add(name)
            elif self._random.random() < 0.3:
                change = self.lose(name)
            else:
                change = self.remove(name)
            self.under_way.add(name)
            self._tasks.spawn(change, f"change-{name}")

    async def add(self, name: str) -> None:
        """Has a node come, and start sooner or later."""
        cluster = self._cluster
        is_started_before = self._random.random() < 0.3
        if is_started_before:
            cluster.add_node(name)
        await self._commit(
            ChangeClusterNode(
                self._commit_id(), name, address_of(name), may_vote=True, state=NodeState.MEMBER
            )
        )
        if not is_started_before:
            await self._tasks.sleep(self._random.random() * PAUSE_S_MAX)
            cluster.add_node(name)
        self._end(name, "added")

    async def remove(self, name: str) -> None:
        """Has a node leave, and stop once it is gone, unless it is needed."""
        outcome = await self._commit(
            ChangeClusterNode(self._commit_id(), name, state=NodeState.LEAVING)
        )
        if not isinstance(outcome, Committed):
            self._end(name, "needed")
            return
        if self._random.random() < 0.7:
            self._tasks.spawn(self._have_others_fail(name), "others-fail")
        while not self._is_gone(name, outcome.hlc):
            await self._tasks.sleep(0.1)
        self._see_that_nobody_needs(name)
        await self._tasks.sleep(self._random.random() * 0.1)
        self._cluster.nodes.pop(name).retire()
        self._end(name, "removed")

    async def _have_others_fail(self, leaving: str) -> None:
        """Has a node be away while another one leaves, and come back as the one that leads goes:
        then a majority of those who voted before may know nothing of what was answered since.
        """
        others = [each for name, each in self._cluster.nodes.items() if name != leaving]
        followers = [node for node in others if node.log is not None and not node.log.is_leader]
        leaders = [node for node in others if node.log is not None and node.log.is_leader]
        if not followers or not leaders:
            return
        follower, leader = self._random.choice(followers), leaders[0]
        follower.go_away(AWAY_S_MAX)
        is_far_enough = self._random.choice((_is_being_removed, _is_removed))
        end_s = self._cluster.scheduler.now_s + AWAY_S_MAX
        while leader.log is not None and not is_far_enough(leader.log, leaving):
            if self._cluster.scheduler.now_s > end_s:
                return
            await self._tasks.sleep(0.002)
        await self._tasks.sleep(self._random.choice((0.0, 0.01, 0.1, 1.0)) * self._random.random())
        leader.go_away(AWAY_S_MAX * self._random.random())
        follower.start_unless_running()

    def _see_that_nobody_needs(self, name: str) -> None:
        """A node that is gone can be stopped for good, so it has no vote any more."""
        for node in self._cluster.nodes.values():
            if node.log is None or not node.log.is_leader or name not in node.log.members:
                continue
            if _is_gone_in(node.machine.index_file.open(node.process), name, 0):
                self._cluster.failure = SimulationError(f"{name} is gone, and votes")

    async def lose(self, name: str) -> None:
        """Has a node be lost with what it had, where the cluster bears that: it is gone at once, or
        comes back with an empty disk.
        """
        node = self._cluster.nodes[name]
        if not self._cluster.bears_the_loss_of(node):
            self.under_way.discard(name)
            return
        del self._cluster.nodes[name]
        node.retire()
        outcome = await self._commit(
            ChangeClusterNode(self._commit_id(), name, state=NodeState.GONE)
        )
        if not isinstance(outcome, Committed):
            self._cluster.add_node(name)
        self._end(name, "lost")

    def _end(self, name: str, what: str) -> None:
        self._cluster.counts[what] += 1
        self.under_way.discard(name)

    def _commit_id(self) -> bytes:
        self._command_count += 1
        return hashlib.md5(b"operator %d" % self._command_count).digest()

    async def _commit(self, command: ChangeClusterNode | RaiseClusterVersion) -> Any:
        """Asks one node after the other, until the outcome is known."""
        payload = encode_command(command)
        while True:
            outcomes: list[Any] = []
            nodes = [node for node in self._cluster.nodes.values() if node.store is not None]
            if nodes:
                with suppress(OperatingError):
                    self._random.choice(nodes).store.submit(payload, outcomes.append)
            requested_s = self._cluster.scheduler.now_s
            while not outcomes and self._cluster.scheduler.now_s < requested_s + _RESPONSE_S_MAX:
                await self._tasks.sleep(0.1)
            if outcomes and not isinstance(outcomes[0], OperatingError):
                return outcomes[0]
            await self._tasks.sleep(0.1)  # it may have been refused at once

    def _is_gone(self, name: str, since_hlc: int) -> bool:
        """Whether `rucket cluster list-nodes` of some node doesn't show one any more."""
        return any(
            _is_gone_in(node.machine.index_file.open(node.process), name, since_hlc)
            for node in self._cluster.nodes.values()
            if node.process is not None and node.store is not None
        )


def _is_removed(log: ReplicatedLog, name: str) -> bool:
    return name not in log.members


def _is_being_removed(log: ReplicatedLog, name: str) -> bool:
    """Whether the leader has written it down; nobody else may have."""
    members = log._raft_log.members_at(log._raft_log.last_index)
    return name not in map(node_of, members)


def _is_gone_in(index: IndexReader, name: str, since_hlc: int) -> bool:
    with index.snapshot() as snapshot:
        _, applied_hlc = applied_position(snapshot)
        states = {node.name: node.state for node in cluster_nodes(snapshot)}
    return applied_hlc > since_hlc and states.get(name) is NodeState.GONE
