"""Raises the cluster version once every node announces support for a newer version."""

from __future__ import annotations

import logging
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.names import ID_SIZE_BYTES
from rucket.model.records import NodeState
from rucket.state.cluster_version import NEWEST_CLUSTER_VERSION, cluster_version
from rucket.state.commands import RaiseClusterVersion
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rucket.model.records import ClusterNode
    from rucket.ports.cluster import Membership
    from rucket.ports.commits import Committer
    from rucket.ports.index import IndexReader
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks

POLL_INTERVAL_S: Final = 1.0

_logger = logging.getLogger(__name__)


async def raise_standalone_version(
    store: Committer, index: IndexReader, random: Random, version: int = NEWEST_CLUSTER_VERSION
) -> None:
    """Raises the cluster version of a standalone server to `version`."""
    with index.snapshot() as snapshot:
        current = cluster_version(snapshot)
    if current < version:
        await store.commit(RaiseClusterVersion(random.token_bytes(ID_SIZE_BYTES), version))


@dataclass(frozen=True, slots=True)
class KnownVersions:
    """The cluster versions announced by this node and its peers.

    Attributes:
        versions: the cluster version that each peer announced in its last handshake.
        version: the cluster version that this node announces.
    """

    name: str
    log: Membership
    versions: Mapping[str, int]
    version: int = NEWEST_CLUSTER_VERSION


async def raise_version_in_cluster(
    tasks: Tasks, store: Committer, index: IndexReader, random: Random, node: KnownVersions
) -> None:
    """Runs until the cluster version that this node supports is active.

    If this node is the leader, it proposes that version once all nodes have announced it.
    """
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
        older = _older_nodes(nodes, node)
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


def _older_nodes(nodes: Iterable[ClusterNode], node: KnownVersions) -> set[str]:
    """Returns the nodes that have not announced support for this node's cluster version.

    Only announcements received since this node started are counted.

    The check includes connected nodes that are not yet in the index, and excludes nodes that have
    left.
    """
    gone = {each.name for each in nodes if each.state is NodeState.GONE}
    needed = {each.name for each in nodes} | node.versions.keys()
    needed = (needed - gone | node.log.members) - {node.name}
    return {name for name in needed if node.versions.get(name, 0) < node.version}
