"""The dry run and the progress of a change of `cluster.fragments_per`. Changes nothing."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.capacity import needs_reencoding
from rucket.cluster.erasure import Profile
from rucket.cluster.placement import ClusterMap, FragmentsPer
from rucket.cluster.tolerance import NodeCondition, Tolerance, new_layouts, tolerance
from rucket.model.errors import InvalidArgument
from rucket.model.identifiers.slot_ids import layout_of
from rucket.ports.index import Table
from rucket.ports.jobs import JobName
from rucket.service.admin.capacity import (
    UsableCapacity,
    read_cluster_map,
    usable_capacity,
    working_disks,
)
from rucket.service.admin.cluster_administration import cluster_of
from rucket.service.admin.failure_tolerance import node_statuses, shares_metadata_disk
from rucket.state.inspection.stored_extents import EXTENT_TABLES, read_extents
from rucket.state.job_controls import read_job_controls
from rucket.state.rows import REBALANCE_PAUSED, agreed_placement, cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.identifiers.slot_ids import StripeLayout
    from rucket.ports.monitoring import NodeStatus
    from rucket.service.context import GatewayContext


class LayoutView(msgspec.Struct, frozen=True):
    """How a healthy cluster stores new objects with one value of `cluster.fragments_per`.

    Attributes:
        large_objects: A text such as ``8+4`` or ``3 replicas``.
        overhead: The bytes that are stored for each byte of a large object.
        usable: None if a node has not reported its disks.
    """

    fragments_per: str
    large_objects: str
    overhead: float
    usable: UsableCapacity | None
    tolerance: Tolerance


class NodeLayout(msgspec.Struct, frozen=True):
    """A node's independent disks, and the unit that its settings declare, if that is known."""

    name: str
    disk_count: int
    fragments_per: str | None


class LayoutPlan(msgspec.Struct, frozen=True):
    """The effect of a value of `cluster.fragments_per`.

    Attributes:
        from_bytes: The size from which an object or part is large.
        large_bytes: The size of all large objects and parts. Copies that share data count twice.
        pending_bytes: How much of that size is not stored as `after` requires.
        stored_change_bytes: How much more disk space is in use afterwards. It can be negative.
        stored: The size of the large objects and parts by their layout, such as ``2+2``.
    """

    before: LayoutView
    after: LayoutView
    nodes: tuple[NodeLayout, ...]
    from_bytes: int
    large_bytes: int
    pending_bytes: int
    stored_change_bytes: int
    warnings: tuple[str, ...] = ()
    next_step: str = ""
    stored: dict[str, int] = {}


async def plan_layout(context: GatewayContext, unit: str = "") -> LayoutPlan:
    """Compares the current layout with the layout for a unit. Reads the rows of all objects.

    Args:
        unit: ``disk`` or ``node``. By default, it is the unit that the cluster is changing to, or
            else the current unit.

    Raises:
        InvalidArgument: The unit is invalid.
        InvalidRequest: The server is not part of a cluster.
    """
    cluster, _ = cluster_of(context)
    if unit not in ("", FragmentsPer.DISK, FragmentsPer.NODE):
        raise InvalidArgument(f"{unit!r} is not a valid value for fragments_per. Use disk or node.")
    statuses = await node_statuses(context, context.monitoring)
    with context.index.snapshot() as snapshot:
        before = read_cluster_map(snapshot, include_out=True)
        declared = agreed_placement(snapshot).by_node
    units = {name: _unit(is_per_disk=each.is_per_disk) for name, each in declared.items()}
    current = _unit(is_per_disk=before.policy.is_per_disk)
    changed = (units[it.name] for it in before.nodes if units.get(it.name, current) != current)
    unit = unit or next(changed, current)
    # A row counts one disk until its node reports. A node declares its settings after that report.
    unreported = {
        it.name: statuses.get(it.name)
        for it in before.nodes
        if it.disk_count == 1 and it.name not in declared
    }
    after = _map_for(before, unit, unreported)
    voters = [each.name for each in (await cluster.view()).voters]
    sizes = await _large_bytes_by_layout(context)
    pending = {
        layout: size_bytes
        for layout, size_bytes in sizes.items()
        if _is_pending(layout, after, context.fragments)
    }
    after_view = await _layout_view(context, after, voters, statuses)
    plan = LayoutPlan(
        before=await _layout_view(context, before, voters, statuses),
        after=after_view,
        nodes=tuple(NodeLayout(it.name, it.disk_count, units.get(it.name)) for it in after.nodes),
        from_bytes=context.fragments_from_bytes,
        large_bytes=sum(sizes.values()),
        pending_bytes=sum(pending.values()),
        stored_change_bytes=sum(
            round(size_bytes * (after_view.overhead - _overhead(layout, after)))
            for layout, size_bytes in pending.items()
        ),
        stored=_by_name(sizes),
    )
    return msgspec.structs.replace(
        plan,
        warnings=tuple(_warnings(plan)),
        next_step=_next_step(context, plan, statuses),
    )


def _by_name(sizes: Mapping[StripeLayout | None, int]) -> dict[str, int]:
    named: Counter[str] = Counter()
    for layout, size_bytes in sizes.items():
        named[f"{layout.data_count}+{layout.parity_count}" if layout else "replicas"] += size_bytes
    return dict(named.most_common())


def _unit(*, is_per_disk: bool) -> str:
    return (FragmentsPer.DISK if is_per_disk else FragmentsPer.NODE).value


def _map_for(
    before: ClusterMap, unit: str, statuses: Mapping[str, NodeStatus | None]
) -> ClusterMap:
    """Returns the placement for a unit. `statuses` has the disk counts that the index lacks."""
    counts = {name: len(working_disks(it)) for name, it in statuses.items() if it and it.disks}
    nodes = [
        msgspec.structs.replace(node, disk_count=counts.get(node.name) or node.disk_count)
        for node in before.nodes
    ]
    is_per_disk = unit == FragmentsPer.DISK
    is_nested = before.policy.is_nested or is_per_disk
    return ClusterMap(nodes, before.policy._replace(is_nested=is_nested, is_per_disk=is_per_disk))


def _is_pending(
    layout: StripeLayout | None, cluster_map: ClusterMap, preferred: Profile | None
) -> bool:
    if layout is None:
        return needs_reencoding(None, 1, cluster_map, preferred)
    profile = Profile(layout.data_count, layout.parity_count)
    return needs_reencoding(profile, layout.slot_count, cluster_map, preferred)


def _overhead(layout: StripeLayout | None, cluster_map: ClusterMap) -> float:
    if layout is None:
        return min(cluster_map.policy.replica_count, len(cluster_map.nodes))
    return (layout.data_count + layout.parity_count) / layout.data_count


async def _layout_view(
    context: GatewayContext,
    cluster_map: ClusterMap,
    voters: Sequence[str],
    statuses: Mapping[str, NodeStatus],
) -> LayoutView:
    layouts = new_layouts(cluster_map, context.fragments)
    layout = next(iter(layouts), None)
    healthy = {
        name: NodeCondition(shares_metadata_disk=status is None or shares_metadata_disk(status))
        for name in {*voters, *(node.name for node in cluster_map.nodes)}
        for status in [statuses.get(name)]
    }
    voting = dict.fromkeys(voters, True)
    survived = await context.tasks.run_blocking(tolerance, cluster_map, layouts, healthy, voting)
    overhead = _overhead(layout, cluster_map)
    return LayoutView(
        _unit(is_per_disk=cluster_map.policy.is_per_disk),
        f"{layout.data_count}+{layout.parity_count}" if layout else f"{overhead} replicas",
        overhead,
        await usable_capacity(context, statuses, cluster_map),
        msgspec.structs.replace(survived, is_one_machine=context.settings.is_one_machine),
    )


async def _large_bytes_by_layout(context: GatewayContext) -> Counter[StripeLayout | None]:
    sizes: Counter[StripeLayout | None] = Counter()
    for table in EXTENT_TABLES:
        position: bytes | None = b""
        while position is not None:
            extents, position = await context.index.query(read_extents, table, position)
            for extent in extents:
                layout = layout_of(extent.blob_id)
                if layout or extent.size_bytes >= context.fragments_from_bytes:
                    sizes[layout] += extent.size_bytes
            await context.tasks.sleep(0)
    return sizes


def _warnings(plan: LayoutPlan) -> list[str]:
    before, after, warnings = plan.before, plan.after, []
    if after.usable is None:
        warnings.append("Some nodes have not reported their disks, so the free space is unknown.")
    elif plan.stored_change_bytes > after.usable.free_bytes * after.overhead:
        warnings.append(
            f"The rewritten objects would not fit, because {after.usable.limiting_node} would "
            "become full. Add disks or delete objects first."
        )
    if before.fragments_per != after.fragments_per and before.large_objects == after.large_objects:
        warnings.append("The layout of large objects would stay the same on these nodes and disks.")
    old, new = (it.tolerance.erasure_coded or it.tolerance.replicated for it in (before, after))
    for noun, old_count, new_count in (
        ("node", old.nodes, new.nodes),
        ("disk", old.disks, new.disks),
    ):
        if new_count < old_count:
            warnings.append(
                f"The number of {noun} failures that a large object survives would drop from "
                f"{old_count} to {new_count}."
            )
    return warnings


def _next_step(
    context: GatewayContext,
    plan: LayoutPlan,
    statuses: Mapping[str, NodeStatus],
) -> str:
    unit = plan.after.fragments_per
    is_active = plan.before.fragments_per == unit
    if context.settings.is_one_machine and not is_active:
        return "None. The number of disks in `machine.disks` determines the layout of this machine."
    if names := [
        it.name for it in plan.nodes if (it.fragments_per or plan.before.fragments_per) != unit
    ]:
        return (
            f'Set `cluster.fragments_per = "{unit}"` on {", ".join(names)}. Restart one node at a '
            "time, each after `rucket cluster ok-to-stop NODE` has succeeded."
        )
    if not is_active:
        return "Give all nodes the same `cluster.copies` and `cluster.placement` settings."
    if not plan.pending_bytes:
        if all(plan.after.large_objects.endswith(name) for name in plan.stored):
            return "None. All objects have this layout."
        return "None. The objects with another layout keep it, because it is at least as safe."
    delay = "It widens objects once all nodes have been up for `cluster.out_after_s`."
    if context.settings.is_one_machine:
        delay = "`rucket admin job list` shows whether it lacks space."
    return _obstacle(context, plan, statuses) or (
        f"Wait for the re-encoding job. {delay} Run this command again to see the progress."
    )


def _obstacle(context: GatewayContext, plan: LayoutPlan, statuses: Mapping[str, NodeStatus]) -> str:
    """Returns the step that lets a stalled conversion continue, or an empty string."""
    with context.index.snapshot() as snapshot:
        is_job_paused = JobName.RE_ENCODING in read_job_controls(snapshot).paused
        is_rebalance_paused = snapshot.get(Table.META, REBALANCE_PAUSED) is not None
        degraded = {
            it.name for it in cluster_nodes(snapshot) if it.writable_disk_count < it.disk_count
        }
    if is_job_paused:
        return f"Run `rucket admin job resume {JobName.RE_ENCODING.value}`."
    if is_rebalance_paused:
        return "Run `rucket cluster rebalance --resume`."
    down = [it.name for it in plan.nodes if it.name not in statuses]
    if down and not context.settings.is_one_machine:
        return f"Start {', '.join(down)}."
    if context.machine is not None:
        failed = [it.path for it in context.machine.view().members if not it.state.is_working]
        return f"Mount or replace {', '.join(failed)}." if failed else ""
    if names := [it.name for it in plan.nodes if it.name in degraded]:
        return (
            f"Replace the failed disks of {', '.join(names)}, or free up space on the full disks."
        )
    return ""
