"""An operator who acts at once on `ok-to-stop`, `safe-to-destroy` and a drained device.

Each claim comes from the production check, and is compared with the simulated disks first.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from rucket.model.identifiers.slot_ids import slot_count_of
from rucket.observe.metrics.device_metrics import DeviceState
from rucket.ports.jobs import JobName
from tests.simulation.cluster.cluster import NoAnswerError
from tests.simulation.cluster.safety import needed_to_read
from tests.simulation.cluster.situations import Situation
from tests.simulator.errors import SimulationError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Collection

    from rucket.jobs.runner import Job, StepResult
    from rucket.model.names import BlobId
    from tests.simulation.cluster.cluster import Cluster
    from tests.simulation.cluster.node import Node


class FalseClaimError(SimulationError):
    """Rucket approved an action that puts a blob at risk."""


async def stop_if_approved(cluster: Cluster, node: Node) -> bool:
    """Halts a node if `ok-to-stop` approves, and returns whether it did."""
    if not await _is_approved(cluster, node, cluster.is_ok_to_stop, needed_to_read):
        return False
    node.halt()
    cluster.note(Situation.STOP_APPROVED)
    return True


async def destroy_if_approved(cluster: Cluster, node: Node) -> bool:
    """Replaces a node's disk if `safe-to-destroy` approves, and returns whether it did."""

    def needed_with_spare(blob_id: BlobId) -> int:
        return min(needed_to_read(blob_id) + 1, cluster.checker.target(blob_id) - 1)

    if not await _is_approved(cluster, node, cluster.is_safe_to_destroy, needed_with_spare):
        return False
    node.replace_disk()
    cluster.note(Situation.DESTRUCTION_APPROVED)
    return True


async def _is_approved(
    cluster: Cluster,
    node: Node,
    check: Callable[[Collection[str]], Awaitable[bool]],
    needed_count: Callable[[BlobId], int],
) -> bool:
    """Runs a check. Its result is void if a fault destroyed data while the check was running."""
    checker = cluster.checker
    if node.is_retired:
        return False
    stored = checker.live & checker.inventories[node.name].copies.keys()
    loss_count, running = checker.loss_count, set(cluster.running)
    if not await check([node.name]):
        cluster.note(Situation.APPROVAL_REFUSED)
        return False
    if checker.loss_count != loss_count or node.is_retired:
        return False
    others = (running | cluster.running.keys()) - {node.name}
    for blob_id in sorted(stored & checker.live):
        count, needed = checker.count_on(blob_id, others), needed_count(blob_id)
        if count < needed:
            raise FalseClaimError(
                f"{check.__name__} approved node {node.name}, but the other running nodes have "
                f"{count} of the {needed} required copies of {checker.describe(blob_id)}"
            )
    return True


async def drain_device(cluster: Cluster, node: Node, path: str) -> None:
    """Drains a device, and destroys it directly after the step that reports it as drained."""

    def destroy_if_drained() -> None:
        if (
            on_step in node.on_job_step
            and not node.is_retired
            and node.device_states().get(path) == DeviceState.DRAINED
        ):
            node.on_job_step.remove(on_step)
            cluster.checker.inventories[node.name].discard(f"{path}/")
            node.destroy_device(path)
            cluster.note(Situation.DEVICE_DRAINED)

    def on_step(job: Job, _: StepResult) -> None:
        if job.name is JobName.DRAIN:
            cluster.scheduler.call_later(0.0, destroy_if_drained)

    node.on_job_step.append(on_step)
    node.start_drain(path)
    wait = partial(
        cluster.until,
        lambda: node.is_retired or on_step not in node.on_job_step,
        f"end of the drain of {path} on node {node.name}",
    )
    try:
        await wait()
    except NoAnswerError:
        # A failed upload's fragment for which no other disk is free stays until it is collected.
        copies = cluster.checker.inventories[node.name].copies
        left = [each for each in copies if any(it.startswith(f"{path}/") for it in copies[each])]
        if not left or any(it in cluster.checker.live or slot_count_of(it) == 1 for it in left):
            raise
        cluster.age_orphans()
        await wait()
