"""Metrics for the devices that store blobs."""

from __future__ import annotations

import enum
from typing import TYPE_CHECKING

from prometheus_client.core import GaugeMetricFamily
from prometheus_client.registry import Collector

from rucket.observe.metrics.metric_factory import counter, gauge

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.ports.devices import DeviceView


@enum.unique
class DeviceState(enum.StrEnum):
    """The state of a device."""

    OK = "ok"
    FAILED = "failed"
    LOST = "lost"
    DRAINING = "draining"
    DRAINED = "drained"


class DeviceMetrics(Collector):
    """Collects the state and usage of the devices on each scrape.

    Args:
        poll: returns the current device views. Runs on the metrics thread and must be cheap.
        available_bytes: returns the space of a device that new blobs may use.
    """

    def __init__(
        self,
        poll: Callable[[], Sequence[DeviceView]],
        available_bytes: Callable[[DeviceView], int] = lambda device: device.free_bytes,
    ) -> None:
        self._poll = poll
        self._available_bytes = available_bytes

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """Yields the state, free space and used space of each device."""
        state = GaugeMetricFamily(
            "rucket_storage_device_state",
            "State of the device: ok, failed (read-only), lost, draining or drained. The series "
            "for the current state has the value 1.",
            labels=["device", "path", "state"],
        )
        free = GaugeMetricFamily(
            "rucket_storage_device_free_bytes",
            "Free space on the device, in bytes.",
            labels=["device", "path"],
        )
        used = GaugeMetricFamily(
            "rucket_storage_device_used_bytes",
            "Used space on the device in bytes, including files that are not Rucket's.",
            labels=["device", "path"],
        )
        available = GaugeMetricFamily(
            "rucket_storage_device_available_bytes",
            "Free space that new objects may use, in bytes. The rest is kept for deletes.",
            labels=["device", "path"],
        )
        for device in self._poll():
            labels = [str(device.number), device.path]
            for possible in DeviceState:
                state.add_metric([*labels, possible.value], float(possible == device.state))
            free.add_metric(labels, device.free_bytes)
            used.add_metric(labels, device.used_bytes)
            if device.free_bytes + device.used_bytes:
                available.add_metric(labels, max(0, self._available_bytes(device)))
        yield from (state, free, used, available)


class DataDirectoryMetrics:
    """Reports whether the space budget of the data directory refuses writes."""

    def __init__(self) -> None:
        self._full = gauge(
            "rucket_storage_data_directory_full",
            "1 while the node refuses writes, because the free space in its data directory is "
            "kept for deletes and for a checkpoint of the index.",
        )

    def report(self, is_full: bool, /) -> None:  # noqa: FBT001
        """Records the result of the latest check."""
        self._full.set(is_full)


class UnresponsiveDeviceMetrics:
    """Reports the devices that this process considers unresponsive."""

    def __init__(self) -> None:
        self._hanging = gauge(
            "rucket_storage_device_hanging",
            "Number of processes that have stopped using the device because it is unresponsive.",
            "device",
            mode="livesum",
        )

    def report(self, device_number: int, *, hangs: bool) -> None:
        """Records whether a device is unresponsive."""
        self._hanging.labels(str(device_number)).set(hangs)


class DrainMetrics:
    """The progress of device draining, reported by the maintenance process."""

    def __init__(self) -> None:
        self.blobs = counter(
            "rucket_storage_device_drained_blobs_total",
            "Blobs moved to other devices while draining this device.",
            "device",
        )
        self.bytes = counter(
            "rucket_storage_device_drained_bytes_total",
            "Bytes moved to other devices while draining this device.",
            "device",
        )
        self.undrainable = gauge(
            "rucket_storage_device_undrainable",
            "Number of blobs and segments that the last drain pass could not move because of "
            "corruption.",
            "device",
            mode="max",
        )

    def for_device(self, device_number: int) -> DeviceDrainMetrics:
        """Returns the metrics for a device, with all series initialized to zero."""
        return DeviceDrainMetrics(self, str(device_number))


class DeviceDrainMetrics:
    """Drain metrics for a single device (`rucket.store.blobs.evacuation.draining`)."""

    def __init__(self, metrics: DrainMetrics, device: str) -> None:
        self._blobs = metrics.blobs.labels(device)
        self._bytes = metrics.bytes.labels(device)
        self._undrainable = metrics.undrainable.labels(device)

    def moved(self, size_bytes: int) -> None:
        """Records that a blob was moved."""
        self._blobs.inc()
        self._bytes.inc(size_bytes)

    def passed(self, left_count: int) -> None:
        """Records the number of blobs or segments that a completed pass could not move."""
        self._undrainable.set(left_count)


class PackedMetrics:
    """The compactor's statistics on packed blobs, reported by the maintenance process."""

    def __init__(self) -> None:
        self.segments = gauge(
            "rucket_storage_packed_segments",
            "Number of closed segment files. A segment file stores many small blobs.",
            "device",
            mode="max",
        )
        self.live_bytes = gauge(
            "rucket_storage_packed_live_bytes",
            "Bytes of live blobs in closed segments.",
            "device",
            mode="max",
        )
        self.dead_bytes = gauge(
            "rucket_storage_packed_dead_bytes",
            "Bytes of deleted blobs in closed segments. Compaction can free this space.",
            "device",
            mode="max",
        )
        self.copied_bytes = counter(
            "rucket_storage_packed_compacted_bytes_total",
            "Bytes of live blobs that compaction has moved to other segment files.",
            "device",
        )
        self.freed_bytes = counter(
            "rucket_storage_packed_freed_bytes_total", "Bytes that compaction has freed.", "device"
        )

    def for_device(self, device_number: int) -> DevicePackedMetrics:
        """Returns the metrics for a device, with all series initialized to zero."""
        return DevicePackedMetrics(self, str(device_number))


class DevicePackedMetrics:
    """Segment metrics for a single device (`rucket.store.blobs.packed.compactor`)."""

    def __init__(self, metrics: PackedMetrics, device: str) -> None:
        self._segments = metrics.segments.labels(device)
        self._live_bytes = metrics.live_bytes.labels(device)
        self._dead_bytes = metrics.dead_bytes.labels(device)
        self._copied_bytes = metrics.copied_bytes.labels(device)
        self._freed_bytes = metrics.freed_bytes.labels(device)

    def surveyed(self, segment_count: int, live_bytes: int, dead_bytes: int) -> None:
        """Records the totals measured by a compaction pass. Open segments are not counted."""
        self._segments.set(segment_count)
        self._live_bytes.set(live_bytes)
        self._dead_bytes.set(dead_bytes)

    def compacted(self, copied_bytes: int, freed_bytes: int) -> None:
        """Records the live bytes copied and the bytes freed when a segment was removed."""
        self._copied_bytes.inc(copied_bytes)
        self._freed_bytes.inc(freed_bytes)


class UnsyncedMetrics:
    """Metrics for writes that have been acknowledged but not yet synced.

    Such writes exist only if `storage.sync.data` allows syncs to be deferred.
    """

    def __init__(self) -> None:
        self.blobs = gauge(
            "rucket_storage_unsynced_blobs",
            "Number of blobs that are not yet synced to disk and could be damaged by a power "
            "failure. Blobs written by a crashed gateway process are not counted.",
            "device",
            mode="livesum",
        )
        self.bytes = gauge(
            "rucket_storage_unsynced_bytes",
            "Total size of unsynced blobs, in bytes.",
            "device",
            mode="livesum",
        )

    def for_device(self, device_number: int) -> DeviceUnsyncedMetrics:
        """Returns the metrics for a device, with both series initialized to zero."""
        return DeviceUnsyncedMetrics(self, str(device_number))


class DeviceUnsyncedMetrics:
    """Metrics for a device's unsynced blobs (`rucket.store.blobs.deferred_sync`). Thread-safe."""

    def __init__(self, metrics: UnsyncedMetrics, device: str) -> None:
        self._blobs = metrics.blobs.labels(device)
        self._bytes = metrics.bytes.labels(device)

    def unsynced(self, blob_count: int, size_bytes: int) -> None:
        """Records the blobs and bytes that are acknowledged but not yet synced."""
        self._blobs.set(blob_count)
        self._bytes.set(size_bytes)


@enum.unique
class DirectRead(enum.StrEnum):
    """The result of a direct read from the disk of another node on the same machine."""

    OK = "ok"
    NO_DISK = "no_disk"
    MISSING = "missing"
    DAMAGED = "damaged"
    STALLED = "stalled"
    FAILED = "failed"


class DirectReadMetrics:
    """Counts the reads of `rucket.cluster.fragments.sibling_disks`."""

    def __init__(self) -> None:
        reads = counter(
            "rucket_direct_reads_total",
            "Fragment reads from the disks of other nodes on the same machine. Any result other "
            "than ok (no_disk, missing, damaged, stalled or failed) is a fallback to the owner.",
            "result",
        )
        self._counters = {each: reads.labels(each.value) for each in DirectRead}

    def record(self, result: DirectRead) -> None:
        """Counts a read."""
        self._counters[result].inc()


@enum.unique
class DirectWrite(enum.StrEnum):
    """The result of a direct write to the disk of another node on the same machine."""

    OK = "ok"
    UNAVAILABLE = "unavailable"
    BUSY = "busy"
    STALLED = "stalled"
    REFUSED = "refused"
    FAILED = "failed"


class DirectWriteMetrics:
    """Counts the fragments of `rucket.net.cluster.direct_uploads`."""

    def __init__(self) -> None:
        writes = counter(
            "rucket_direct_writes_total",
            "Fragment writes to the disks of other nodes on the same machine. The results "
            "unavailable, busy, stalled and refused are fallbacks to the owner. The result failed "
            "means that the fragment was not stored.",
            "result",
        )
        self._counters = {each: writes.labels(each.value) for each in DirectWrite}

    def record(self, result: DirectWrite) -> None:
        """Counts a fragment."""
        self._counters[result].inc()
