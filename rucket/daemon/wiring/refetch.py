"""Builds the jobs that find lost object data and fetch that data from other regions."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.refetch_space import RefetchSpace
from rucket.daemon.wiring.checkpoints import data_directory_budget
from rucket.jobs.pacing.throttle import Throttle
from rucket.jobs.regions.refetch.fetcher import CONCURRENCY, RefetchJob
from rucket.jobs.regions.refetch.scans import DigestCheck, PresenceCheck, SuspectSearch
from rucket.jobs.regions.refetch.watch import LossWatch
from rucket.observe.metrics.refetch_metrics import RefetchMetrics
from rucket.service.geo.refetch.fetching import VersionFetcher
from rucket.service.geo.refetch.sources import DataSources
from rucket.store.blobs.devices.device_flags import DeviceFlag

if TYPE_CHECKING:
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_ports import JobPorts
    from rucket.jobs.runner import Job


def build_refetch(
    settings: Settings, ports: JobPorts, throttle: Throttle
) -> tuple[list[Job], LossWatch]:
    """Builds the jobs and the monitor of a region that has peers."""
    context, resources, devices = ports.context, ports.resources, ports.devices
    metrics, peers = RefetchMetrics(), resources.connect_regions()
    bandwidth = Throttle(context.clock, resources.threads, settings.geo.max_bytes_per_s)
    transfers = resources.create_tasks(CONCURRENCY, is_awaited=False)
    sources = DataSources(context, transfers, peers, bandwidth.pause_s)
    members = None if ports.cluster is None else ports.cluster.members
    data_directory = data_directory_budget(settings, resources.disk, resources.index_size_bytes)
    space = RefetchSpace(devices.blobs.budgets, data_directory, members, context.clock)
    readers = resources.create_tasks(3)

    def describe_devices() -> str:
        if ports.cluster is not None:
            return ""
        lost = [each for each in devices.by_number if devices.flags.has(each, DeviceFlag.LOST)]
        returns = devices.flags.return_count
        return f"{lost} {len(devices.forgotten)}" + (f" {returns}" if returns else "")

    jobs = [
        RefetchJob(context, VersionFetcher(context, sources, space.reserve), metrics).job(),
        SuspectSearch(context, readers).job(),
        PresenceCheck(context, readers).job(),
        DigestCheck(context, readers, throttle).job(),
    ]
    return jobs, LossWatch(context, metrics, describe_devices)
