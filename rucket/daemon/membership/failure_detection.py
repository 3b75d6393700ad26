"""Monitors the nodes, so that the leader can mark unreachable nodes as out and have their data
rebuilt elsewhere (`rucket.cluster.down_nodes`).
"""

from __future__ import annotations

import logging
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from rucket.cluster.down_nodes import is_confirmed_down
from rucket.model.errors import DeviceError, OperatingError
from rucket.model.records import NodeState
from rucket.ports.cluster import UNREACHABLE
from rucket.ports.tasks import next_poll
from rucket.service.commits import new_commit_id
from rucket.state.commands import ChangeClusterNode
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.down_nodes import DownNodeTracker
    from rucket.cluster.members import Members
    from rucket.observe.metrics.repair_metrics import RepairMetrics
    from rucket.ports.cluster import ClusterView, NodeReport
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import DiskUsage
    from rucket.service.context import ServiceContext

POLL_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


class LocalState(NamedTuple):
    """The local state that is needed to decide whether to mark a node as out.

    Attributes:
        disk_usage: returns the used and total space of the node's devices. This call blocks.
        has_storage: returns whether any of the node's devices accepts blobs. This call blocks.
        observer: publishes this node's view, so that the leader can request it.
    """

    disk_usage: Callable[[], DiskUsage]
    has_storage: Callable[[], bool]
    observer: RepairMetrics


async def mark_nodes_out(
    context: ServiceContext,
    index: IndexReader,
    members: Members,
    down_nodes: DownNodeTracker,
    local: LocalState,
) -> NoReturn:
    """Monitors the other nodes. While this node is the leader, it also marks unreachable nodes as
    out, and puts them back in service when they return.
    """
    assert context.cluster is not None, "failure detection runs only in a cluster"
    while True:
        try:
            await _check_nodes(
                context, index, members, down_nodes, local, await context.cluster.view()
            )
        except OperatingError as error:
            _logger.debug(
                "temporarily unable to mark unreachable nodes as out of service: %s", error
            )
        await next_poll(context.tasks, POLL_INTERVAL_S)


async def _check_nodes(
    context: ServiceContext,
    index: IndexReader,
    members: Members,
    down_nodes: DownNodeTracker,
    local: LocalState,
    view: ClusterView,
) -> None:
    run_blocking, is_leader = context.tasks.run_blocking, view.leader == view.node
    unreachable = {member.name for member in view.members if member.role == UNREACHABLE}
    down = unreachable | {member.name for member in members.peers if member.is_unreachable}
    has_storage = await run_blocking(local.has_storage)
    await run_blocking(partial(local.observer.observed, down, has_storage=has_storage))
    if down or not (has_storage and view.leader):
        context.tasks.note_activity()
    if not view.leader:
        down_nodes.reset()
        return
    reports = await run_blocking(_fetch_reports, members) if is_leader else {}
    # A node without a usable device responds, but other nodes must take over its blobs.
    diskless = {name for name, report in reports.items() if not report.has_storage}
    if not has_storage:
        diskless.add(view.node)
    now_s, now_ms = context.clock.monotonic_s(), context.clock.wall_ms()
    with index.snapshot() as snapshot:
        nodes = cluster_nodes(snapshot)
    if diskless or any(each.state is NodeState.LEAVING for each in nodes):
        context.tasks.note_activity()
    down_nodes.update(down | diskless, now_s)
    down_nodes.extend_grace_periods(nodes, now_s, now_ms)
    if not (is_leader and down_nodes.needs_attention(nodes, now_s)):
        return
    reporters = {member.name for member in view.members} - unreachable
    change = down_nodes.next_change(
        nodes,
        members.map.policy.replica_count,
        await run_blocking(_fill_ratio, members, local.disk_usage),
        now_s,
        now_ms,
        lambda name: name in diskless or is_confirmed_down(name, reports, reporters),
    )
    if change is None:
        return
    commit_id = new_commit_id(context)
    await context.commits.commit(ChangeClusterNode(commit_id, change.name, is_out=change.is_out))
    status = (
        "is out, and other nodes are rebuilding its replicas"
        if change.is_out
        else "counts again as an active node"
    )
    _logger.warning("node %s %s, because %s", change.name, status, change.reason)


def _fetch_reports(members: Members) -> dict[str, NodeReport]:
    """Requests a status report from each peer, and omits the peers that do not respond.

    This call blocks.
    """
    reports: dict[str, NodeReport] = {}
    for member in members.peers:
        with suppress(DeviceError):
            reports[member.name] = member.report()
    return reports


def _fill_ratio(members: Members, local_usage: Callable[[], DiskUsage]) -> float | None:
    """Returns the fraction of disk space in use across all reachable nodes. This call blocks.

    The result is None if the usage is unknown.
    """
    usages = [local_usage()]
    for member in members.peers:
        with suppress(DeviceError):
            usages.append(member.disk_usage())
    size_bytes = sum(usage.size_bytes for usage in usages)
    return sum(usage.used_bytes for usage in usages) / size_bytes if size_bytes else None
