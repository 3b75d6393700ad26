"""Keeps the last node that has undelivered events from being destroyed.

Events wait in the log. A node that joined from a checkpoint lacks the older records, and fetches
them from other nodes (`rucket.cluster.log.cluster_log_reader`).
"""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING, Final

from rucket.model.errors import OperatingError
from rucket.model.records import NodeState
from rucket.service.context import GatewayContext
from rucket.state.delivery.notification_streams import STREAM_PREFIX
from rucket.state.rows import applied_position, cluster_nodes
from rucket.state.rules.stream_rules import stream_positions

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from rucket.ports.index import IndexReader
    from rucket.ports.log import LogReader
    from rucket.service.context import ServiceContext

_EVENT_STREAM: Final = "events"


async def why_events_need(
    context: ServiceContext, index: IndexReader, names: Collection[str]
) -> str:
    """Returns why undelivered events may need the logs of these nodes, or an empty string.

    Nodes that are leaving do not count, so that two nodes never rely on each other.
    """
    with index.snapshot() as snapshot:
        last, _ = applied_position(snapshot)
        positions = [
            (position.sequence_number, name)
            for name, position in stream_positions(snapshot).items()
            if name == _EVENT_STREAM or name.startswith(STREAM_PREFIX)
        ]
        members = {node.name for node in cluster_nodes(snapshot) if node.state is NodeState.MEMBER}
    after, stream = min(positions, default=(last, ""))
    if not names or after >= last:
        return ""
    assert context.cluster is not None, "only the nodes of clusters are checked"
    assert context.repair_backlog is not None, "only the nodes of clusters are checked"
    view, run = await context.cluster.view(), context.tasks.run_blocking
    if not view.uses_raft:  # The log is in the database.
        return ""
    remaining = members - set(names)
    open_log = context.open_log if isinstance(context, GatewayContext) else None
    if view.node in remaining and open_log is not None and await run(_has_record, open_log, after):
        return ""
    if await run(context.repair_backlog.has_peer_with_log, remaining, after):
        return ""
    target = stream.removeprefix(STREAM_PREFIX)
    receiver = "the event stream" if stream == _EVENT_STREAM else f"notification target {target}"
    return (
        f"No remaining node that responds has the oldest undelivered events for {receiver}. "
        "Restore the delivery (see `rucket admin job list`), or remove that receiver from the "
        "settings to give up its events."
    )


def _has_record(open_log: Callable[[], LogReader], after: int) -> bool:
    try:
        with closing(open_log()) as log:
            return bool(log.read(after, after + 1, 1))
    except OperatingError:
        return False
