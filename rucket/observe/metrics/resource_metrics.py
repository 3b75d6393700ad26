"""Metrics for the CPU time, memory, disk operations and network traffic of a server.

The kernel keeps all of these counters, and they are read only during a scrape. They therefore cost
requests and idle servers nothing, and wake no disk. A value that cannot be read has no series.

Source: proc_pid_stat(5), proc_pid_statm(5), and Linux, Documentation/block/stat.rst.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final, override

from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily
from prometheus_client.registry import Collector

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator

    from prometheus_client import Metric

    from rucket.observe.metrics.metric_memory import ServerProcess

_UNREADABLE: Final = (OSError, ValueError, LookupError)
_SECTOR_BYTES: Final = 512
"""The unit of the kernel's statistics, whatever the size of a disk's sectors."""
_USER_TICKS, _SYSTEM_TICKS, _START_TICKS = 11, 12, 19
"""Positions in ``/proc/PID/stat``, counted from the field that follows the process name."""


class ResourceMetrics(Collector):
    """Collects the resource usage on each scrape.

    Args:
        processes: returns the running processes of the server.
        paths: returns the data directory and the directories of the usable devices.
        cores: returns the number of cores that the server may use.
    """

    def __init__(
        self,
        processes: Callable[[], Iterable[ServerProcess]],
        paths: Callable[[], Iterable[str]],
        cores: Callable[[], float],
        root: Path = Path("/"),
    ) -> None:
        self._processes = processes
        self._paths = paths
        self._cores = cores
        self._proc = root / "proc"
        self._block_devices = root / "sys/dev/block"

    @override
    def collect(self) -> Iterator[Metric]:
        yield from self._collect_processes()
        yield from self._collect_disks()
        with suppress(*_UNREADABLE):
            yield from self._collect_network()
        with suppress(*_UNREADABLE):
            yield self._collect_host()
        yield GaugeMetricFamily(
            "rucket_cpu_limit_cores",
            "Cores that the server may use, according to its CPU affinity and its cgroups.",
            value=self._cores(),
        )

    def _collect_processes(self) -> list[Metric]:
        cpu = CounterMetricFamily(
            "process_cpu_seconds_total",
            "User and system CPU time of each server process. The role `node` is the metadata "
            "writer, which can use about one core.",
            labels=["role", "process"],
        )
        started = GaugeMetricFamily(
            "process_start_time_seconds",
            "Unix time at which each server process started.",
            labels=["role", "process"],
        )
        resident = GaugeMetricFamily(
            "process_resident_memory_bytes",
            "Resident memory of each server process, including mapped files and shared memory.",
            labels=["role", "process"],
        )
        anonymous = GaugeMetricFamily(
            "rucket_process_anonymous_memory_bytes",
            "Resident memory of each server process, without mapped files and shared memory. "
            "Pages that are inherited from the supervisor count in every process.",
            labels=["role", "process"],
        )
        ticks_per_s, page_bytes = os.sysconf("SC_CLK_TCK"), os.sysconf("SC_PAGE_SIZE")
        boot_s = None
        with suppress(*_UNREADABLE):
            boot_s = int((self._proc / "stat").read_text().split("\nbtime ")[1].split()[0])
        for process in self._processes():
            labels, directory = [process.role, process.slot], self._proc / str(process.pid)
            with suppress(*_UNREADABLE):
                fields = (directory / "stat").read_bytes().rpartition(b") ")[2].split()
                ticks = int(fields[_USER_TICKS]) + int(fields[_SYSTEM_TICKS])
                cpu.add_metric(labels, ticks / ticks_per_s)
                if boot_s is not None:
                    started.add_metric(labels, boot_s + int(fields[_START_TICKS]) / ticks_per_s)
                _, pages, shared_pages, *_ = map(int, (directory / "statm").read_bytes().split())
                if pages:  # A process that is exiting reports no memory.
                    resident.add_metric(labels, pages * page_bytes)
                    anonymous.add_metric(labels, (pages - shared_pages) * page_bytes)
        return [cpu, started, resident, anonymous]

    def _collect_disks(self) -> list[Metric]:
        operations = CounterMetricFamily(
            "rucket_disk_operations_total",
            "Completed reads and writes of the block devices that hold the data directory and the "
            "devices, including those of other programs. File systems without a block device of "
            "their own, such as ZFS, btrfs and NFS, have no series.",
            labels=["disk", "direction"],
        )
        transferred = CounterMetricFamily(
            "rucket_disk_bytes_total",
            "Bytes of the reads and writes that rucket_disk_operations_total counts.",
            labels=["disk", "direction"],
        )
        disks = set()
        for path in self._paths():
            with suppress(OSError):
                number = Path(path).stat().st_dev
                link = self._block_devices / f"{os.major(number)}:{os.minor(number)}"
                disks.add(link.resolve(strict=True))
        for disk in sorted(disks):
            with suppress(*_UNREADABLE):
                reads, _, read_sectors, _, writes, _, written_sectors, *_ = map(
                    int, (disk / "stat").read_bytes().split()
                )
                operations.add_metric([disk.name, "read"], reads)
                operations.add_metric([disk.name, "write"], writes)
                transferred.add_metric([disk.name, "read"], read_sectors * _SECTOR_BYTES)
                transferred.add_metric([disk.name, "write"], written_sectors * _SECTOR_BYTES)
        return [operations, transferred]

    def _collect_network(self) -> list[Metric]:
        """Counts IP packets, because stacked interfaces such as bonds would count them twice."""
        lines = (self._proc / "self/net/netstat").read_text().splitlines()
        names, values = (line.split()[1:] for line in lines if line.startswith("IpExt:"))
        counts = dict(zip(names, map(int, values), strict=True))
        received, sent = counts["InOctets"], counts["OutOctets"]
        with suppress(FileNotFoundError):  # The kernel has no IPv6.
            words = (self._proc / "self/net/snmp6").read_text().split()
            received += int(words[words.index("Ip6InOctets") + 1])
            sent += int(words[words.index("Ip6OutOctets") + 1])
        return [
            CounterMetricFamily(
                "process_network_receive_bytes_total",
                "Bytes received by all programs in the server's network namespace.",
                value=received,
            ),
            CounterMetricFamily(
                "process_network_transmit_bytes_total",
                "Bytes sent by all programs in the server's network namespace.",
                value=sent,
            ),
        ]

    def _collect_host(self) -> Metric:
        host = GaugeMetricFamily(
            "rucket_host_info",
            "Always 1. Nodes with the same `boot_id` share their disk counters. If they also have "
            "the same `network_namespace`, they share their network counters.",
            labels=["boot_id", "network_namespace"],
        )
        boot_id = (self._proc / "sys/kernel/random/boot_id").read_text().strip()
        host.add_metric([boot_id, str((self._proc / "self/ns/net").stat().st_ino)], 1)
        return host
