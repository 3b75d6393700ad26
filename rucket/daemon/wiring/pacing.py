"""Builds the governor, which paces the jobs that move data."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.jobs.pacing.concurrent_steps import CONCURRENCY_MAX
from rucket.jobs.pacing.governor import POLL_CONCURRENCY, Governor

if TYPE_CHECKING:
    from rucket.cluster.members import Members
    from rucket.daemon.wiring.job_resources import JobResources

_TRANSFERS_PER_DEVICE: Final = 4
"""A transfer alternates between the network, the CPU, a write and a sync."""


def build_governor(resources: JobResources, members: Members | None) -> Governor:
    """Builds the governor. The caller must spawn `Governor.run`."""
    device_count = max(1, len(resources.settings.storage.devices))
    usual_count = min(_TRANSFERS_PER_DEVICE * device_count, CONCURRENCY_MAX)
    return Governor(
        resources.create_tasks(POLL_CONCURRENCY),
        resources.host.clock,
        resources.client_latencies(members),
        resources.settings.server.memory_share.background_transfers(usual_count),
    )
