"""Lets a machine with parity serve reads after it has lost the majority of its nodes.

A cluster cannot do this, because the unreachable nodes may still accept writes. The nodes of a
machine share memory, in which each node records how far it has applied the log.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import MajorityLostError
from rucket.state.rows import applied_position, cluster_nodes

if TYPE_CHECKING:
    from rucket.service.context import GatewayContext


def may_read_without_majority(context: GatewayContext) -> bool:
    """Returns whether the index has every acknowledged write, or the operator accepts less."""
    machine = context.machine
    if machine is None or not (view := machine.view()).may_lack_majority:
        return False
    required = machine.required_position()
    with context.index.snapshot() as snapshot:
        applied, _ = applied_position(snapshot)
        nodes = {each.name for each in cluster_nodes(snapshot)}
    # A new disk's empty index would deny that any object exists.
    if not nodes:
        return False
    if context.allows_outdated_reads:
        return True
    is_alone = nodes <= {each.node for each in view.members}  # Other machines record nothing here.
    return is_alone and required is not None and applied >= required


async def await_readable(context: GatewayContext) -> None:
    """A read barrier for requests that only read. It proves nothing about the majority.

    Raises:
        OperatingError: see `Cluster.read_barrier`.
    """
    try:
        if context.cluster is not None:
            await context.cluster.read_barrier()
    except MajorityLostError:
        if not may_read_without_majority(context):
            raise
