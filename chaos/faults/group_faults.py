"""Reversible faults for cluster nodes, regions and the links between them."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING

from rucket_platform.faults.processes import kill_group

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from chaos.scenario import Fault
    from chaos.system.group import Group, MemberSelector, NodeRole
    from chaos.system.stage import Stage


@dataclass(frozen=True, slots=True)
class NodeFault:
    """Applies a single-server fault to the selected members concurrently."""

    selector: NodeRole | MemberSelector
    fault: Fault

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"{self.selector}: {self.fault.name}"

    def begin(self, stage: Stage) -> None:
        """Select the members and inject the fault."""
        chosen = stage.group.choose(self.name, self.selector)
        _run_concurrently(self.fault.begin, [stage.group.members[number] for number in chosen])

    def end(self, stage: Stage) -> None:
        """Clear the fault on the selected members."""
        chosen = stage.group.chosen(self.name)
        _run_concurrently(self.fault.end, [stage.group.members[number] for number in chosen])


class Direction(StrEnum):
    """The direction in which a member's traffic is blocked."""

    BOTH = "cut off in both directions"
    OUT = "outgoing traffic dropped"
    IN = "incoming traffic dropped"


@dataclass(frozen=True, slots=True)
class Isolate:
    """Partitions a member from its peers in one or both directions. Clients are unaffected."""

    selector: NodeRole | MemberSelector
    direction: Direction = Direction.BOTH

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"{self.selector}: {self.direction}"

    def begin(self, stage: Stage) -> None:
        """Cut the links."""
        stage.group.choose(self.name, self.selector)
        for sender, receiver, cause in self._links(stage.group):
            stage.group.links.block(sender, receiver, cause)

    def end(self, stage: Stage) -> None:
        """Restore the links."""
        for sender, receiver, cause in self._links(stage.group):
            stage.group.links.restore(sender, receiver, cause)

    def _links(self, group: Group[Stage]) -> Iterator[tuple[int, int, int]]:
        """Yield a (sender, receiver, isolated member) tuple for each link that must be cut."""
        for number in group.chosen(self.name):
            for other in group.peers(number):
                if self.direction is not Direction.IN:
                    yield number, other, number
                if self.direction is not Direction.OUT:
                    yield other, number, number


@dataclass(frozen=True, slots=True)
class PeerLatency:
    """Delays a member's traffic to and from its peers."""

    selector: NodeRole | MemberSelector
    delay_ms: int

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"{self.selector}: {self.delay_ms} ms of latency"

    def begin(self, stage: Stage) -> None:
        """Add the delay."""
        group = stage.group
        for number in group.choose(self.name, self.selector):
            for other in group.peers(number):
                group.links.delay(number, other, self.delay_ms, number)
                group.links.delay(other, number, self.delay_ms, number)

    def end(self, stage: Stage) -> None:
        """Remove the delay."""
        group = stage.group
        for number in group.chosen(self.name):
            for other in group.peers(number):
                group.links.restore(number, other, number)
                group.links.restore(other, number, number)


@dataclass(frozen=True, slots=True)
class RemoveNode:
    """Removes a healthy node from the cluster, then adds it back with an empty disk."""

    selector: NodeRole | MemberSelector

    @property
    def name(self) -> str:
        """The label for this fault on the report's timeline."""
        return f"{self.selector}: removed"

    def begin(self, stage: Stage) -> None:
        """Request the removal through a remaining node."""
        group = stage.group
        for number in group.choose(self.name, self.selector):
            group.remove(number)

    def end(self, stage: Stage) -> None:
        """Wait until the node has handed over its data, then wipe it and add it back."""
        group = stage.group
        for number in group.chosen(self.name):
            group.await_removal(number)
            member = group.members[number]
            kill_group(member.pid)
            member.lose_data()
            group.add(number)
            member.start_server()


@dataclass(frozen=True, slots=True)
class Split:
    """Partitions the cluster so that no partition has a majority."""

    name: str = "split, no majority"

    def begin(self, stage: Stage) -> None:
        """Cut the links between the partitions."""
        for sender, receiver in self._links(stage.group):
            stage.group.links.block(sender, receiver)

    def end(self, stage: Stage) -> None:
        """Restore the links."""
        for sender, receiver in self._links(stage.group):
            stage.group.links.restore(sender, receiver)

    def _links(self, group: Group[Stage]) -> Iterator[tuple[int, int]]:
        part_size = len(group.members) // 2  # Three nodes split 1+1+1, and five nodes split 2+2+1.
        for sender in range(len(group.members)):
            for receiver in group.peers(sender):
                if sender // part_size != receiver // part_size:
                    yield sender, receiver


def _run_concurrently(action: Callable[[Stage], None], members: list[Stage]) -> None:
    """Run an action on all members concurrently.

    If the action fails on one member, it still runs on the others.
    """
    with ThreadPoolExecutor(len(members)) as threads:
        futures = [threads.submit(action, member) for member in members]
    for future in futures:
        future.result()
