"""Reports how far a change of the cluster secret has progressed.

Operators discard secrets because of this report. It therefore uses the running nodes' own statuses
and decrypts the current rows. A node that does not respond may still accept any secret.
"""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import InvalidRequest
from rucket.model.records import NodeState
from rucket.model.rotating_key import sealing_key_id
from rucket.service.admin.node_queries import query_nodes
from rucket.service.identity.resealing import find_stale_secrets, successors
from rucket.state.rows import cluster_nodes

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from rucket.ports.monitoring import Monitoring, NodeStatus
    from rucket.service.context import GatewayContext, ServiceContext

_LISTED_KEYS_MAX: Final = 10


@enum.unique
class SecretState(enum.StrEnum):
    """The states of a cluster's secrets."""

    WAITING = "waiting"
    REMOVABLE = "removable"
    """All nodes accept the same secrets, and nothing needs any but the first."""
    COMPLETE = "complete"
    """All nodes accept only one secret, which encrypts all stored keys."""


class SecretReport(msgspec.Struct, frozen=True):
    """The secrets of a cluster.

    Attributes:
        nodes: The IDs of each node's secrets, starting with the one it uses. Empty if unknown.
        retired: The IDs of the secrets that were replaced, and that no node is known to accept.
    """

    state: SecretState
    waiting_for: str
    nodes: dict[str, tuple[str, ...]]
    retired: tuple[str, ...] = ()


async def secret_statuses(
    context: ServiceContext, monitoring: Monitoring
) -> dict[str, NodeStatus | None]:
    """Returns the status of every node, or None for a node whose secrets are unknown."""
    registered = context.index.read(cluster_nodes)
    removed = {each.name for each in registered if each.state is NodeState.GONE}
    names = sorted({*monitoring.nodes(), *(each.name for each in registered)} - removed)
    found = await query_nodes(context, names, monitoring.status)
    return {name: it if (it := found.get(name)) and it.secret_ids else None for name in names}


async def report_secrets(context: GatewayContext) -> SecretReport:
    """Returns the state of the cluster's secrets.

    Raises:
        InvalidRequest: This server is not a cluster node.
        OperatingError: The cluster has no majority.
    """
    if context.cluster is None or context.monitoring is None:
        raise InvalidRequest("This server is not part of a cluster, so it has no cluster secret.")
    statuses = await secret_statuses(context, context.monitoring)
    await context.cluster.read_barrier()  # The rows must be at least as new as the statuses.
    nodes = {name: () if each is None else each.secret_ids for name, each in statuses.items()}
    if obstacle := disagreement(statuses) or await _obstacle(context, statuses):
        return SecretReport(SecretState.WAITING, obstacle, nodes)
    accepted = next(iter(nodes.values()))
    retired = tuple(each for each in context.index.read(successors) if each not in accepted)
    state = SecretState.REMOVABLE if accepted[1:] else SecretState.COMPLETE
    return SecretReport(state, "", nodes, retired)


def disagreement(statuses: Mapping[str, NodeStatus | None]) -> str:
    """Returns what must happen before all nodes are known to have the same secrets, if anything."""
    if unknown := [name for name, each in statuses.items() if each is None]:
        return f"a report of the secrets on {', '.join(unknown)}. Start or remove each node"
    if len({each.secret_ids for each in statuses.values() if each is not None}) > 1:
        return "all nodes to restart with the same value of cluster.active_secrets"
    return ""


async def _obstacle(context: ServiceContext, statuses: Mapping[str, NodeStatus | None]) -> str:
    known = {name: each for name, each in statuses.items() if each is not None}
    first, *others = next(iter(known.values())).secret_ids
    sealing_key, noted = context.settings.sealing_key, context.index.read(successors)
    if (key_id := sealing_key_id(sealing_key)) != first and key_id in {*others, *noted}:
        return "the removal of auth.sealing_key, because an earlier secret reveals that key"
    if not others and noted.get(first, first) != first:
        return "a change to another secret, because the nodes use a secret that was replaced"
    stale = await context.index.query(find_stale_secrets, sealing_key, context.random)
    if stale.unreadable:
        return (
            f"the secret that encrypted the keys {_some_of(stale.unreadable)}. Add that secret to "
            "cluster.active_secrets, or delete the keys"
        )
    if stale.resealed:
        return f"{len(stale.resealed):,} stored keys to be encrypted with the first secret"
    if any(noted.get(each) != first for each in others):
        return "the cluster to record its first secret"
    if behind := [name for name, each in known.items() if each.needs_other_secrets]:
        return f"{', '.join(behind)} to release the other secrets"
    return ""


def _some_of(key_ids: Iterable[str]) -> str:
    listed = sorted(key_ids)
    hidden_count = len(listed) - _LISTED_KEYS_MAX
    return ", ".join(listed[:_LISTED_KEYS_MAX]) + f" and {hidden_count:,} more" * (hidden_count > 0)
