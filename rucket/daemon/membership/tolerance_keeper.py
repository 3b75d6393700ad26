"""Keeps an added disk from lowering the number of nodes or disks that may fail.

More disks allow a wider erasure coding profile, which may put several fragments on one node. Before
a node reports an added disk, it records the current tolerance. `ClusterMap` then offers only the
profiles that keep this tolerance, both to new writes and to re-encoding.

A disk that is harmless by itself needs the record too, because other nodes may be reporting their
disks at the same time.
"""

from __future__ import annotations

import logging
from functools import lru_cache
from typing import TYPE_CHECKING

import msgspec

from rucket.cluster.placement import ClusterMap, Tolerance, agreed_policy, placement_nodes
from rucket.ports.index import Table
from rucket.service.commits import new_commit_id
from rucket.state.kept_tolerance import keep_tolerance, kept_tolerance
from rucket.state.rows import agreed_placement, cluster_nodes
from rucket.state.rules.cluster_rules import NODE_COUNT_MIN

if TYPE_CHECKING:
    from rucket.cluster.erasure import Profile
    from rucket.config.tables.cluster import ClusterSettings
    from rucket.model.records import AgreedPlacement, ClusterNode
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.service.context import ServiceContext
    from rucket.state.commands import ChangeClusterNode

_logger = logging.getLogger(__name__)


class ToleranceKeeper:
    """Checks this node's reports of its disks before they are committed."""

    def __init__(
        self, context: ServiceContext, index: IndexReader, cluster: ClusterSettings
    ) -> None:
        self._context = context
        self._index = index
        self._cluster = cluster
        self._has_warned = False

    async def apply_setting(self) -> None:
        """Lowers the recorded tolerance to `cluster.accepted_tolerance`."""
        with self._index.snapshot() as snapshot:
            choice = agreed_placement(snapshot).choice
            kept = Tolerance(*kept_tolerance(snapshot, choice))
        if choice is not None and self._required(kept) != kept:
            command = keep_tolerance(new_commit_id(self._context), choice, self._required(kept))
            await self._context.commits.commit(command)

    async def prepare(self, report: ChangeClusterNode, recorded: ClusterNode) -> None:
        """Records the tolerance if necessary. Await this before committing the report."""
        context = self._context
        if (report.disk_count or 0) <= recorded.disk_count:
            return
        if context.cluster is not None:
            await context.cluster.read_barrier()
        with self._index.snapshot() as snapshot:
            placement = agreed_placement(snapshot)
            policy = agreed_policy(placement.choice, kept_tolerance(snapshot, placement.choice))
            nodes = placement_nodes(cluster_nodes(snapshot), include_out=True)
        if placement.choice is None or policy is None or not policy.is_per_disk:
            return
        if await self._is_forming(placement):
            return
        grown = [
            msgspec.structs.replace(each, disk_count=report.disk_count)
            if each.name == recorded.name
            else each
            for each in nodes
        ]
        preferred = self._cluster.redundancy.fragments
        before, after = await context.tasks.run_blocking(
            lambda: [_tolerance(ClusterMap(each, policy), preferred) for each in (nodes, grown)]
        )
        required = self._required(before)
        if Tolerance(1, 0).covers(required):  # Every layout survives the loss of one node.
            return
        if not after.covers(required):
            self._warn(before, after)
        command = keep_tolerance(new_commit_id(context), placement.choice, required)
        await context.commits.commit(command)

    def _required(self, current: Tolerance) -> Tolerance:
        accepted = self._cluster.accepted_tolerance
        return Tolerance(min(current.node_count, accepted), 0) if accepted else current

    async def _is_forming(self, placement: AgreedPlacement) -> bool:
        """Returns whether the nodes of a new or restored cluster are making their first reports.

        A node declares its placement settings only after it has reported its disks.
        """
        if self._cluster.node_id in placement.by_node:
            return False
        is_established = len(placement.by_node) >= NODE_COUNT_MIN
        return not (is_established and await self._context.index.look_up(_has_blobs))

    def _warn(self, before: Tolerance, after: Tolerance) -> None:
        if not self._has_warned:
            self._has_warned = True
            _logger.warning(
                "this node has more disks now, but the cluster does not use the widest possible "
                "layout. That layout would survive the loss of %d nodes or %d disks, instead of "
                "%d nodes or %d disks. To accept this and save space, set "
                "cluster.accepted_tolerance to %d on any node",
                *after,
                *before,
                after.node_count,
            )


@lru_cache(maxsize=2)
def _tolerance(cluster_map: ClusterMap, preferred: Profile | None) -> Tolerance:
    return cluster_map.tolerance(preferred and cluster_map.profile_for(preferred))


def _has_blobs(snapshot: Snapshot) -> bool:
    return bool(snapshot.scan(Table.BLOB_REFERENCES, b"", None, 1))
