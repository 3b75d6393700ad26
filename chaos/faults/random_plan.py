"""Generates a random schedule of overlapping cluster faults from a seed."""

from __future__ import annotations

import random
from dataclasses import dataclass, replace
from functools import partial
from typing import TYPE_CHECKING

from chaos.faults.group_faults import Direction, Isolate, NodeFault, PeerLatency
from chaos.faults.random_faults import ActiveFaults, Component, RandomFault
from chaos.faults.server_faults import ClockJump, DiskFull, DiskReadOnly, KillAll, LoseDisk, Pause
from chaos.scenario import Load, PlannedFault, Requirement
from chaos.system.group import MemberSelector, NodeRole
from rucket_platform.faults.processes import Role

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from chaos.scenario import Fault, Scenario
    from rucket_platform.topology import SettingValue

WINDOW_START_S = 4.0
WINDOW_END_S = 18.0
"""All faults are scheduled to start and end between `WINDOW_START_S` and `WINDOW_END_S`."""
_FAULT_COUNTS = range(7, 11)
_CLOCK_OFFSETS_S = (-300, -30, 30, 300)
_DELAYS_MS = (20, 100, 400)
_SMALL_SIZES_BYTES = (100, 9_000, 60_000)
"""Object sizes that fit on the small disks used for disk faults."""
_DURABLE_LEVEL_SETTINGS: Mapping[str, Mapping[str, SettingValue]] = {
    "cluster": {"level": "durable"}
}


@dataclass(frozen=True, slots=True)
class _FaultKind:
    """A kind of fault that a random plan can contain.

    Attributes:
        weight: The relative probability of this kind.
        create_factory: Returns a factory that creates the fault for given targets.
        is_multi_node: Whether the fault may affect several nodes at once.
        duration_max_s: The maximum duration.
        need: The machine capability that the fault requires.
        loses_disk: Whether the target node needs a backfill afterwards.
    """

    weight: int
    create_factory: Callable[[random.Random], Callable[[NodeRole | MemberSelector], Fault]]
    component: Component = Component.SERVER
    is_multi_node: bool = False
    duration_max_s: float = 6.0
    need: Requirement | None = None
    loses_disk: bool = False


def _node_fault(
    fault: Fault,
) -> Callable[[random.Random], Callable[[NodeRole | MemberSelector], Fault]]:
    return lambda _: partial(NodeFault, fault=fault)


def _random_isolation(rng: random.Random) -> Callable[[NodeRole | MemberSelector], Fault]:
    return partial(
        Isolate, direction=rng.choice((Direction.BOTH, Direction.BOTH, Direction.OUT, Direction.IN))
    )


def _random_latency(rng: random.Random) -> Callable[[NodeRole | MemberSelector], Fault]:
    return partial(PeerLatency, delay_ms=rng.choice(_DELAYS_MS))


def _random_clock_jump(rng: random.Random) -> Callable[[NodeRole | MemberSelector], Fault]:
    return partial(NodeFault, fault=ClockJump(rng.choice(_CLOCK_OFFSETS_S)))


_KINDS = (
    _FaultKind(8, _node_fault(KillAll()), is_multi_node=True, duration_max_s=5),
    _FaultKind(4, _node_fault(Pause(Role.GROUP)), is_multi_node=True),
    _FaultKind(6, _random_isolation, Component.NETWORK, is_multi_node=True, duration_max_s=8),
    _FaultKind(2, _random_latency, Component.NETWORK, is_multi_node=True, duration_max_s=8),
    _FaultKind(3, _node_fault(LoseDisk()), duration_max_s=3, loses_disk=True),
    _FaultKind(2, _node_fault(DiskFull()), need=Requirement.SMALL_DISK),
    _FaultKind(2, _node_fault(DiskReadOnly()), need=Requirement.LOOP_DISK),
    _FaultKind(
        2, _random_clock_jump, Component.CLOCK, duration_max_s=10, need=Requirement.FAKE_CLOCK
    ),
)


def generate_plan(
    scenario: Scenario, seed: int, member_count: int, is_supported: Callable[[Requirement], bool]
) -> Scenario:
    """Return a copy of the scenario with faults generated from `seed`.

    Args:
        scenario: The scenario to fill in.
        seed: The same seed always produces the same plan.
        member_count: The number of nodes in the cluster.
        is_supported: Returns whether this machine meets a requirement. Unsupported faults are
            omitted without changing the rest of the plan.
    """
    rng = random.Random(f"{seed}/{member_count}")
    # A write is acknowledged once two replicas are durable, or all three at the `durable` level.
    # The cluster can lose all but one of those replicas.
    is_durable_level = member_count > 3 and rng.random() < 0.5
    active_faults = ActiveFaults(lost_disks_max=2 if is_durable_level else 1)
    candidates = [
        _random_fault(rng, member_count, active_faults) for _ in range(rng.choice(_FAULT_COUNTS))
    ]
    faults = [
        (kind, planned)
        for kind, planned in candidates
        if kind.need is None or is_supported(kind.need)
    ]
    needs = {kind.need for kind, _ in faults if kind.need is not None}
    if Requirement.LOOP_DISK in needs:
        needs.discard(Requirement.SMALL_DISK)  # A loop disk can be filled too.
    has_disk = needs & {Requirement.LOOP_DISK, Requirement.SMALL_DISK}
    return replace(
        scenario,
        faults=tuple(
            sorted((planned for _, planned in faults), key=lambda planned: planned.start_s)
        ),
        needs=scenario.needs | needs,
        load=Load(sizes_bytes=_SMALL_SIZES_BYTES) if has_disk else scenario.load,
        settings={**scenario.settings, **(_DURABLE_LEVEL_SETTINGS if is_durable_level else {})},
    )


def _random_fault(
    rng: random.Random, member_count: int, active_faults: ActiveFaults
) -> tuple[_FaultKind, PlannedFault]:
    (kind,) = rng.choices(_KINDS, [kind.weight for kind in _KINDS])
    order = tuple(rng.sample(range(member_count), member_count))
    selector: NodeRole | MemberSelector = rng.choice((NodeRole.LEADER, NodeRole.FOLLOWER))
    if kind.is_multi_node and rng.random() < 0.3:
        count = rng.randint(2, member_count)
        selector = (
            NodeRole.ALL if count == member_count else MemberSelector(tuple(sorted(order[:count])))
        )
    duration_s = round(rng.uniform(0.5, kind.duration_max_s), 1)
    start_s = round(rng.uniform(WINDOW_START_S, WINDOW_END_S - duration_s), 1)
    fault = RandomFault(
        kind.create_factory(rng), selector, order, kind.component, active_faults, kind.loses_disk
    )
    return kind, PlannedFault(fault, start_s, duration_s)
