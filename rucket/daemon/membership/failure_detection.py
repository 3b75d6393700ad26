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
from rucket.ports.cluster import UNREACHABLE
from rucket.service.admin.cluster_administration import ABSENCE_VERSION
from rucket.service.commits import new_commit_id
from rucket.state.cluster_version import cluster_version
from rucket.state.commands import ChangeClusterNode
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.cluster.down_nodes import DownNodeTracker
    from rucket.cluster.members import Members
    from rucket.observe.repair_metrics import RepairMetrics
    from rucket.ports.cluster import ClusterView, NodeReport
    from rucket.ports.index import IndexReader
    from rucket.ports.replicas import DiskUsage
    from rucket.service.gateway import ServiceContext

POLL_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


class OwnState(NamedTuple):
    """The local state that is needed to decide whether to mark a node as out.

    Attributes:
        room: returns the used and total space of the node's devices. Blocks.
        has_storage: returns whether any of the node's devices accepts blobs. Blocks.
        observer: publishes this node's view, so that the leader can request it.
    """

    room: Callable[[], DiskUsage]
    has_storage: Callable[[], bool]
    observer: RepairMetrics


async def mark_nodes_out(
    gateway: ServiceContext,
    index: IndexReader,
    members: Members,
    absences: DownNodeTracker,
    own: OwnState,
) -> NoReturn:
    """Monitors the other nodes. While this node is the leader, it also marks unreachable nodes as
    out, and marks them as in again when they return.
    """
    assert gateway.cluster is not None, "failure detection runs only in a cluster"
    while True:
        try:
            await _watch(gateway, index, members, absences, own, await gateway.cluster.view())
        except OperatingError as error:
            _logger.debug(
                "cannot mark unreachable nodes as out of service at the moment: %s", error
            )
        await gateway.tasks.sleep(POLL_INTERVAL_S)


async def _watch(
    gateway: ServiceContext,
    index: IndexReader,
    members: Members,
    absences: DownNodeTracker,
    own: OwnState,
    view: ClusterView,
) -> None:
    run_blocking, is_leader = gateway.tasks.run_blocking, view.leader == view.node
    unreachable = {member.name for member in view.members if member.role == UNREACHABLE}
    down = unreachable | {member.name for member in members.others if member.is_unreachable}
    has_storage = await run_blocking(own.has_storage)
    await run_blocking(partial(own.observer.observed, down, has_storage=has_storage))
    if not view.leader:
        absences.forget()
        return
    reports = await run_blocking(_reports, members) if is_leader else {}
    # A node without a usable device responds, but other nodes must take over its blobs.
    diskless = {name for name, report in reports.items() if report and not report.has_storage}
    if not has_storage:
        diskless.add(view.node)
    now_s, now_ms = gateway.clock.monotonic_s(), gateway.clock.wall_ms()
    with index.snapshot() as snapshot:
        nodes = cluster_nodes(snapshot)
        knows_absence = cluster_version(snapshot) >= ABSENCE_VERSION
    absences.see(down | diskless, now_s)
    absences.defer_awaited(nodes, now_s, now_ms)
    if not (is_leader and knows_absence and absences.concern(nodes, now_s)):
        return
    voices = {member.name for member in view.members} - unreachable
    change = absences.next_change(
        nodes,
        members.map.policy.copy_count,
        await run_blocking(_fill, members, own.room),
        now_s,
        now_ms,
        lambda name: name in diskless or is_confirmed_down(name, reports, voices),
    )
    if change is None:
        return
    commit_id = new_commit_id(gateway)
    await gateway.commits.commit(ChangeClusterNode(commit_id, change.name, is_out=change.is_out))
    what = (
        "is out, and other nodes are rebuilding its replicas"
        if change.is_out
        else "counts again as an active node"
    )
    _logger.warning("node %s %s, because %s", change.name, what, change.why)


def _reports(members: Members) -> dict[str, NodeReport | None]:
    """Requests a status report from each peer, and omits the peers that do not respond. Blocks."""
    reports: dict[str, NodeReport | None] = {}
    for member in members.others:
        with suppress(DeviceError):
            reports[member.name] = member.report()
    return reports


def _fill(members: Members, own_usage: Callable[[], DiskUsage]) -> float | None:
    """Returns the combined fill ratio of the reachable nodes, or None if it is unknown. Blocks."""
    usages = [own_usage()]
    for member in members.others:
        with suppress(DeviceError):
            usages.append(member.room())
    size_bytes = sum(usage.size_bytes for usage in usages)
    return sum(usage.used_bytes for usage in usages) / size_bytes if size_bytes else None
