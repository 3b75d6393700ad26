"""Raises the cluster version with a logged command, which also converts the rows of old versions.

- The first command of a new store sets the newest version.
- A store that is older than the previous release is raised at least to that release's version.
- A store of the previous release is raised once every node announces the newest version.

The first two cases need only a majority, so a node that is lost for good delays nothing. That is
safe because the handshake refuses the nodes of older releases. When such a node returns with this
release, it applies the same command and reaches the same rows.
"""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, Protocol

from rucket.model.errors import OperatingError
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import NodeState
from rucket.ports.cluster import Membership
from rucket.state.cluster_version import (
    NEWEST_CLUSTER_VERSION,
    PREVIOUS_CLUSTER_VERSION,
    cluster_version,
)
from rucket.state.commands import RaiseClusterVersion
from rucket.state.rows import applied_position, cluster_nodes
from rucket.upgrade import completion

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rucket.model.records import ClusterNode
    from rucket.ports.commits import Committer
    from rucket.ports.index import IndexReader
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks

POLL_INTERVAL_S: Final = 1.0
WARNING_DELAY_S: Final = 10.0
_WARNING_INTERVAL_S: Final = 300.0

_logger = logging.getLogger(__name__)


async def raise_standalone_version(
    store: Committer, index: IndexReader, random: Random, version: int = NEWEST_CLUSTER_VERSION
) -> None:
    """Raises the cluster version of a standalone server to `version`."""
    with index.snapshot() as snapshot:
        current = cluster_version(snapshot)
    if current < version:
        await store.commit(RaiseClusterVersion(random.token_bytes(ID_SIZE_BYTES), version))


class ClusterLog(Membership, Protocol):
    """The log of a cluster node, with Raft or with a metadata database."""

    async def read_barrier(self) -> None:
        """See `Cluster.read_barrier`."""
        ...


@dataclass(frozen=True, slots=True)
class KnownVersions:
    """The cluster versions announced by this node and its peers.

    Attributes:
        versions: the cluster version that each peer announced in its last handshake.
        version: the cluster version that this node announces.
    """

    name: str
    log: ClusterLog
    versions: Mapping[str, int]
    version: int = NEWEST_CLUSTER_VERSION


async def raise_version_in_cluster(
    tasks: Tasks, store: Committer, index: IndexReader, random: Random, node: KnownVersions
) -> None:
    """Runs until the cluster version that this node supports is active.

    Only the leader proposes a version.
    """
    while index.read(cluster_version) < PREVIOUS_CLUSTER_VERSION:
        if node.log.is_leader:
            try:
                await _raise_without_waiting(store, index, random, node)
            except OperatingError as error:
                _logger.debug("cannot raise the cluster version at the moment: %s", error)
        await tasks.sleep(completion.POLL_INTERVAL_S)
    reported: set[str] = set()
    while True:
        await tasks.sleep(POLL_INTERVAL_S)
        with index.snapshot() as snapshot:
            current = cluster_version(snapshot)
            if current >= node.version:
                return
            nodes = cluster_nodes(snapshot)
        if not (node.log.is_leader and nodes):
            continue
        older = {it for it in _peers(nodes, node) if node.versions.get(it, 0) < node.version}
        if not older:
            try:
                commit_id = random.token_bytes(ID_SIZE_BYTES)
                await store.commit(RaiseClusterVersion(commit_id, node.version))
            except OperatingError as error:
                _logger.debug("cannot raise the cluster version at the moment: %s", error)
            else:
                _logger.info(
                    "all nodes support cluster version %d, which is now active",
                    node.version,
                )
        elif older != reported:
            reported = older
            _logger.info(
                "the cluster version stays at %d until these nodes are upgraded: %s. If "
                "storage.finish_upgrades is manual, you must also run `rucket cluster "
                "finish-upgrade`",
                current,
                ", ".join(sorted(older)),
            )


async def _raise_without_waiting(
    store: Committer, index: IndexReader, random: Random, node: KnownVersions
) -> None:
    """Raises a new or an old store to the newest version that no known peer rules out."""
    await node.log.read_barrier()  # A new leader may not have applied the log yet.
    with index.snapshot() as snapshot:
        current, nodes = cluster_version(snapshot), cluster_nodes(snapshot)
        is_new = not applied_position(snapshot)[0]
    if current >= PREVIOUS_CLUSTER_VERSION:
        return
    # An absent node of an old store may still need a rollback to the previous release.
    assumed = node.version if is_new else PREVIOUS_CLUSTER_VERSION
    announced = [node.versions.get(name, assumed) for name in _peers(nodes, node)]
    version = max(PREVIOUS_CLUSTER_VERSION, min([node.version, *announced]))
    await store.commit(RaiseClusterVersion(random.token_bytes(ID_SIZE_BYTES), version))
    if not is_new:
        _logger.info("raised the cluster version from %d to %d", current, version)


def _peers(nodes: Iterable[ClusterNode], node: KnownVersions) -> set[str]:
    """Returns the other nodes whose announcements count.

    These include connected nodes that are not yet in the index, and exclude nodes that have left.
    """
    gone = {each.name for each in nodes if each.state is NodeState.GONE}
    needed = {each.name for each in nodes} | node.versions.keys()
    return (needed - gone | node.log.members) - {node.name}


async def report_wait(tasks: Tasks, index: IndexReader, log: Membership, join_command: str) -> None:
    """Logs what the operator can do while a cluster node waits for its store to be upgraded.

    Args:
        join_command: the command that adds this node to an existing cluster.
    """
    await tasks.sleep(WARNING_DELAY_S)
    while not index.read(completion.is_upgraded):
        if index.read(applied_position)[0]:
            _logger.warning(
                "this node serves nothing until the cluster version has been raised from %d to %d. "
                "%s",
                index.read(cluster_version),
                PREVIOUS_CLUSTER_VERSION,
                _advice(log),
            )
        else:
            _logger.warning(
                "this node has not joined a cluster yet. A new cluster forms once all of its "
                "nodes are running. To add this node to an existing cluster, run `%s` on one "
                "of that cluster's nodes",
                join_command,
            )
        await tasks.sleep(_WARNING_INTERVAL_S)


def _advice(log: Membership) -> str:
    if leader := log.view().leader:
        return (
            f"The leader is {leader}. If it runs the previous release, run `rucket cluster "
            "finish-upgrade` there, or start this release on all nodes. Otherwise, wait until "
            "this node has caught up"
        )
    return (
        "That needs a majority of the nodes. Stop all nodes that run an older release, and start "
        "this release on them. If the majority cannot return, see “When a majority is lost for "
        "good” in disaster-recovery.md"
    )
