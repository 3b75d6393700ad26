"""Tells a machine's supervisor what only the cluster can know.

The supervisor sees which disks are mounted. It adopts an empty disk only after a majority of the
voters has responded, and retires an old disk only after every node has counted its blobs.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

from rucket.cluster.log.voters import target_voter_count
from rucket.model.errors import OperatingError
from rucket.ports.cluster import VOTING_ROLES
from rucket.ports.machine import NodeProgress
from rucket.ports.tasks import next_change_poll

if TYPE_CHECKING:
    from collections.abc import Callable

    from rucket.ports.cluster import Cluster, ClusterView
    from rucket.ports.machine import Machine
    from rucket.service.context import ServiceContext

POLL_INTERVAL_S: Final = 0.5
_WAIT_S_MAX: Final = 5.0


class LocalWork(NamedTuple):
    """The state of this node's jobs. See `NodeProgress`.

    Attributes:
        find_drained: returns whether each draining device is empty. Only this function blocks.
    """

    has_all_blobs: Callable[[], bool]
    has_copied: Callable[[], bool]
    has_encoded: Callable[[], bool]
    find_drained: Callable[[], list[bool]]


async def report_progress(context: ServiceContext, machine: Machine, work: LocalWork) -> NoReturn:
    """Reports this node's progress for as long as the supervisor is waiting for it."""
    cluster, tasks = context.cluster, context.tasks
    assert cluster is not None, "the nodes of a machine form a cluster"
    while True:
        if machine.view().needs_progress:
            asked_s = context.clock.monotonic_s()
            with suppress(OperatingError, TimeoutError):
                view = await tasks.within(_WAIT_S_MAX, _confirmed_view(cluster))
                is_complete = work.has_all_blobs() and _has_all_voters(view)
                has_encoded = view.leader == view.node and work.has_encoded()
                drained = await tasks.run_blocking(work.find_drained)
                states = work.has_copied(), has_encoded, not all(drained), any(drained)
                machine.report(NodeProgress(asked_s, is_complete, *states))
        await next_change_poll(tasks, POLL_INTERVAL_S)


async def _confirmed_view(cluster: Cluster) -> ClusterView:
    await cluster.read_barrier()
    return await cluster.view()


def _has_all_voters(view: ClusterView) -> bool:
    voting_count = sum(each.role in VOTING_ROLES for each in view.voters)
    return voting_count == len(view.voters) >= target_voter_count(len(view.members))
