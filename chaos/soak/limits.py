"""The gauges of the soak test, with limits that do not depend on the length of the run."""

import shutil
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

from chaos.soak.clients import MIB
from loadtests.bench.hardware.processes import ProcessTree
from loadtests.bench.servers.rucket import metric_total


@dataclass(frozen=True, slots=True)
class Gauge:
    """A value that must stay at or below `limit`, and the metric that reports it, if any."""

    title: str
    limit: float
    metric: str = ""


MEMORY = Gauge("Memory of a node (MiB)", 400)
DESCRIPTORS = Gauge("Open descriptors of a node", 1000)
DISK_USE = Gauge("Disk use of a node (%)", 85)
GARBAGE = Gauge("Garbage blobs", 5000, "rucket_garbage_blobs")
MISSING = Gauge("Blobs that need repair", 5000, "rucket_repair_missing_blobs")
EXPIRY_DELAY = Gauge("Age of the oldest expiring object (s)", 180)
GAUGES = (
    MEMORY,
    DESCRIPTORS,
    DISK_USE,
    GARBAGE,
    Gauge("Age of the oldest garbage (s)", 300, "rucket_garbage_oldest_age_seconds"),
    MISSING,
    Gauge("Log records that repair has not read", 5000, "rucket_repair_backlog_records"),
    Gauge("Surplus blobs", 5000, "rucket_repair_surplus_blobs"),
    Gauge("Unfinished uploads", 500, "rucket_multipart_uploads_active"),
    EXPIRY_DELAY,
)


def read_node(pid: int, disk: Path, metrics: str) -> Mapping[Gauge, float]:
    """Return a running node's values. A metric that the node did not report is left out."""
    usage = shutil.disk_usage(disk)
    values = {
        MEMORY: ProcessTree(pid).pss_bytes() / MIB,
        DESCRIPTORS: _descriptor_count(pid),
        DISK_USE: 100 * usage.used / usage.total,
    }
    for gauge in GAUGES:
        value = metric_total(metrics, gauge.metric) if gauge.metric else None
        if value is not None and value >= 0:  # NaN means that the node does not know.
            values[gauge] = value
    return values


def _descriptor_count(pid: int) -> float:
    supervisor, count = psutil.Process(pid), 0
    for process in (supervisor, *supervisor.children(recursive=True)):
        with suppress(psutil.NoSuchProcess):
            count += process.num_fds()
    return count
