"""Finalizes an upgrade, after which the new release writes its own formats."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidRequest
from rucket.model.records import NodeState
from rucket.ports.cluster import UNREACHABLE
from rucket.service.commits import committed, new_commit_id
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.commands import RaiseClusterVersion
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from rucket.ports.cluster import ClusterView
    from rucket.service.context import ServiceContext


class Upgrade(msgspec.Struct, frozen=True):
    """The state of an upgrade.

    Attributes:
        is_finished: Whether the upgrade is finalized, so that a rollback is no longer possible.
        hindrance: The reason why the upgrade cannot be finalized now, or an empty string.
        cluster_version: The active cluster version.
        newest_version: The newest cluster version that this release supports.
    """

    is_finished: bool
    hindrance: str
    cluster_version: int
    newest_version: int

    def __str__(self) -> str:
        if self.is_finished:
            return ""
        detail = self.hindrance or "run rucket cluster finish-upgrade to finalize it"
        return f"not finished: {detail}"


async def get_upgrade(context: ServiceContext) -> Upgrade:
    """Reports whether the upgrade to this release is finalized or can be finalized."""
    view = None if context.cluster is None else await context.cluster.view()
    return upgrade_of(context, view)


def upgrade_of(context: ServiceContext, view: ClusterView | None) -> Upgrade:
    """Computes the upgrade state from a cluster view, which is None for a standalone server."""
    with context.index.snapshot() as snapshot:
        version = cluster_version(snapshot)
        nodes = cluster_nodes(snapshot)
    is_finished = version >= NEWEST_CLUSTER_VERSION
    hindrance = ""
    if view is not None and not is_finished:
        gone = {node.name for node in nodes if node.state is NodeState.GONE}
        names = {node.name for node in nodes} | {member.name for member in view.members}
        hindrance = _blocking_reason(view, names - gone)
    return Upgrade(is_finished, hindrance, version, NEWEST_CLUSTER_VERSION)


def _blocking_reason(view: ClusterView, names: set[str]) -> str:
    members = {member.name: member for member in view.members}
    unresponsive = {
        name for name in names if name not in members or members[name].role == UNREACHABLE
    }
    older = {
        name
        for name in names - unresponsive
        if members[name].newest_version < NEWEST_CLUSTER_VERSION
    }
    reasons = []
    if older:
        reasons.append(f"these nodes run an earlier release: {', '.join(sorted(older))}")
    if unresponsive:
        reasons.append(f"these nodes are not responding: {', '.join(sorted(unresponsive))}")
    return "; ".join(reasons)


async def finish_upgrade(context: ServiceContext) -> Upgrade:
    """Finalizes the upgrade on all nodes. Does nothing if it is already finalized.

    Raises:
        InvalidRequest: Some nodes run an earlier release or are unreachable.
    """
    upgrade = await get_upgrade(context)
    if upgrade.is_finished:
        return upgrade
    if upgrade.hindrance:
        raise InvalidRequest(
            f"The upgrade cannot be finalized now: {upgrade.hindrance}. Upgrade or start those "
            "nodes, or remove them from the cluster, and try again."
        )
    committed(
        await context.commits.commit(
            RaiseClusterVersion(new_commit_id(context), NEWEST_CLUSTER_VERSION)
        )
    )
    return await get_upgrade(context)
