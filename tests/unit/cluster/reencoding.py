"""What the node that leads does to have blobs fit the nodes that there are."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

from rucket.cluster.stripe_layout import StripeLayoutCheck
from rucket.jobs.redundancy.reencoding import ReencodeJob
from tests.unit.collecting import collect_garbage
from tests.unit.fakes import Node

if TYPE_CHECKING:
    from rucket.jobs.redundancy.reencoding import Widening
    from rucket.model.records import Record
    from rucket.state.outcomes import Outcome
    from tests.unit.cluster.loopback_cluster import Cluster
    from tests.unit.state.applied_log import AppliedLog


class _CommitsToLog:
    """The `Commits` port over a log that all members have."""

    def __init__(self, log: AppliedLog) -> None:
        self._log = log

    async def commit(self, command: Record) -> Outcome:
        """See `Commits.commit`."""
        return self._log.apply(command)

    async def sync(self) -> None:
        """See `Commits.sync`."""

    async def ready(self) -> bool:
        """See `Commits.ready`."""
        return True


class _Left:
    """Remembers what is left to do."""

    def __init__(self) -> None:
        self.counts: list[int] = []

    def is_unfit(self, blob_count: int) -> None:
        """See `RepairMetrics.is_unfit`."""
        self.counts.append(blob_count)

    def refitted(self, size_bytes: int) -> None:
        """See `RepairMetrics.refitted`."""


def refit(
    made: Cluster, log: AppliedLog, number: int = 0, widening: Widening | None = None
) -> list[int]:
    """Has a node do all there is to do, and collect the garbage; says what was left, and when."""
    left = _Left()

    async def scenario() -> None:
        node = Node()
        commits = _CommitsToLog(log)
        gateway = replace(node.gateway, index=log.index, commits=commits, blobs=made.blobs[number])
        fit = StripeLayoutCheck(made.nodes[number].own, made.members[number])
        job = ReencodeJob(gateway, fit, left, bytes_per_s_max=1 << 40, widening=widening)
        while (await job.step()).pause_s < 1:
            pass
        await collect_garbage(gateway)
        node.tasks.close()

    asyncio.run(scenario())
    return left.counts
