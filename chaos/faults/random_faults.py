"""Faults that select their target nodes at injection time.

Each fault skips nodes where it would conflict with an active fault, so many can run concurrently.
"""

from __future__ import annotations

import threading
from dataclasses import dataclass, field
from enum import StrEnum
from typing import TYPE_CHECKING

from chaos.errors import NoTargetNodeError
from chaos.system.group import MemberSelector, NodeRole

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from chaos.scenario import Fault
    from chaos.system.group import Group
    from chaos.system.stage import Stage


class Component(StrEnum):
    """The component of a node that a fault affects. Only one fault may affect it at a time.

    If two faults affected the same component, clearing either fault would clear both.
    """

    SERVER = "server"
    NETWORK = "network"
    CLOCK = "clock"


class ActiveFaults:
    """Tracks the active faults of a run.

    Args:
        lost_disks_max: The maximum number of nodes that may await backfill after a disk loss.
    """

    def __init__(self, lost_disks_max: int) -> None:
        self._lock = threading.Lock()
        self._reserved: set[tuple[int, Component]] = set()
        self._lost_disks: set[int] = set()
        self._lost_disks_max = lost_disks_max

    def reserve(
        self, candidates: Iterable[int], component: Component, count_max: int
    ) -> tuple[int, ...]:
        """Reserve `component` for a fault on up to `count_max` nodes, and return those nodes.

        Nodes on which another fault has already reserved the component are skipped.
        """
        with self._lock:
            free = [number for number in candidates if (number, component) not in self._reserved]
            reserved = tuple(sorted(free[:count_max]))
            self._reserved.update((number, component) for number in reserved)
        return reserved

    def release(self, members: Iterable[int], component: Component) -> None:
        """Release `component` on the given nodes, so that other faults can target it."""
        with self._lock:
            self._reserved.difference_update((number, component) for number in members)

    def lose_disk(self, member: int, is_backfilled: Callable[[int], bool]) -> bool:
        """Record the loss of a node's disk, unless the cluster could not tolerate the loss.

        Returns True if the loss was recorded.

        Args:
            member: The node that would lose its disk.
            is_backfilled: Returns whether a node that lost its disk earlier has finished its
                backfill.
        """
        with self._lock:
            self._lost_disks = {lost for lost in self._lost_disks if not is_backfilled(lost)}
            is_tolerable = len(self._lost_disks | {member}) <= self._lost_disks_max
            if is_tolerable:
                self._lost_disks.add(member)
        return is_tolerable


@dataclass(slots=True)
class RandomFault:
    """A fault in a random plan.

    Attributes:
        factory: Creates the fault once its target nodes are known.
        selector: The target selector, which is resolved when the fault starts.
        order: All nodes in order of preference. Used if several nodes match the selector.
        component: The part of each target node that the fault reserves.
        active_faults: The state shared by all faults of the run.
        loses_disk: Whether the target node needs a backfill afterwards.
    """

    factory: Callable[[NodeRole | MemberSelector], Fault]
    selector: NodeRole | MemberSelector
    order: tuple[int, ...]
    component: Component
    active_faults: ActiveFaults
    loses_disk: bool = False
    _affected: tuple[int, ...] = field(default=(), init=False)

    @property
    def name(self) -> str:
        """The fault's planned name, plus the affected nodes if that name does not list them."""
        planned = self.factory(self.selector).name
        affected = MemberSelector(self._affected)
        return (
            planned
            if not self._affected or affected == self.selector
            else f"{planned} ({affected})"
        )

    def begin(self, stage: Stage) -> None:
        """Inject the fault on matching nodes, skipping any whose `component` is already reserved.

        Raises:
            NoTargetNodeError: No such node is currently available.
        """
        candidates = tuple(self._candidates(stage.group))
        count_max = (
            len(candidates)
            if isinstance(self.selector, MemberSelector) or self.selector is NodeRole.ALL
            else 1
        )
        affected = self.active_faults.reserve(candidates, self.component, count_max)
        if not affected:
            raise NoTargetNodeError(self.name)
        if self.loses_disk and not self.active_faults.lose_disk(
            affected[0], stage.group.is_backfilled
        ):
            self.active_faults.release(affected, self.component)
            raise NoTargetNodeError(self.name)
        self._affected = affected
        self.factory(MemberSelector(affected)).begin(stage)

    def end(self, stage: Stage) -> None:
        """Clear the fault and release the affected nodes."""
        try:
            self.factory(MemberSelector(self._affected)).end(stage)
        finally:
            self.active_faults.release(self._affected, self.component)

    def _candidates(self, group: Group[Stage]) -> Iterator[int]:
        if isinstance(self.selector, MemberSelector):
            yield from self.selector.numbers
            return
        leader = None if self.selector is NodeRole.ALL else group.current_leader()
        for number in self.order:
            if self.selector is NodeRole.ALL or (number == leader) is (
                self.selector is NodeRole.LEADER
            ):
                yield number
