"""The ``[storage]`` tables of the configuration."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Annotated, Final, Literal, Self

from pydantic import AfterValidator, Field, model_validator

from rucket.config.encryption import EncryptionSettings
from rucket.config.section import Section
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.storage_classes import ARCHIVE_CLASSES, STORAGE_CLASSES
from rucket.store.sync_strategy import SyncMode, SyncStrategy

_MS_PER_S = 1000
DEVICES_MAX: Final = 255


def _absolute(path: Path) -> Path:
    if "\0" in str(path):
        raise ValueError("a path has no null characters")
    absolute = os.path.abspath(path)  # noqa: PTH100 -- Path.resolve would follow links
    try:
        absolute.encode()
    except UnicodeEncodeError as error:  # SQLite takes no other path
        raise ValueError(f"{absolute!r} isn't written in UTF-8") from error
    return Path(absolute)


def _storage_class(text: str) -> str:
    if text not in STORAGE_CLASSES | ARCHIVE_CLASSES:
        known = ", ".join(sorted(STORAGE_CLASSES | ARCHIVE_CLASSES))
        raise ValueError(f"{text!r} is not a storage class; there are {known}")
    return text


class WalSettings(Section):
    """``[storage.wal]``; obeyed by the node process, checkpoints by the maintenance process.

    Attributes:
        segment_size_bytes: size of a segment of the write-ahead log. Segments are smaller on a disk
            that cannot hold 32 of them.
        segment_age_s: age of a segment at which the next write begins another one, so that old
            segments can be removed though little is written.
        recovery: what a start reads. ``light``: the newest segment, and what the index lacks.
            ``full``: all of log and index, and compares them.
        checkpoint_log_bytes: growth of the log after which the index gets a new checkpoint, if it
            is also as much as the index's size.
        checkpoint_max_bytes_per_s: rate at which a checkpoint is written and read at most.
        stream_backlog_bytes_max: backlog of the log that is kept for regions and replication
            targets that can't be reached. For one that is further behind, all objects are compared,
            which takes longer.
    """

    segment_size_bytes: int = Field(default=64 * 1024 * 1024, ge=1024 * 1024, le=1024**3)
    segment_age_s: float = Field(default=3600.0, ge=1, le=365 * 24 * 3600)
    recovery: Literal["light", "full"] = "light"
    checkpoint_log_bytes: int = Field(default=256 * 1024 * 1024, ge=1024 * 1024, le=1 << 40)
    checkpoint_max_bytes_per_s: int = Field(default=64 * 1024 * 1024, ge=64 * 1024, le=1 << 40)
    stream_backlog_bytes_max: int = Field(default=4 * 1024**3, ge=1024 * 1024, le=1 << 50)


class SyncSettings(Section):
    """``[storage.sync]``; data is obeyed by the gateways, metadata by the node process, the figures
    by both. What each strategy may lose stands in docs/consistency.md.

    Attributes:
        data: when blobs are synced; ``always``: before the answer.
        metadata: when the log is synced, likewise.
        period_ms: with ``periodic``, time between syncs.
        threshold_bytes: with ``threshold``, unsynced bytes at most.
        threshold_operations: with ``threshold``, unsynced writes at most.
        idle_ms: with ``threshold``, time without writes after which the rest is synced.
    """

    data: SyncMode = SyncMode.ALWAYS
    metadata: SyncMode = SyncMode.ALWAYS
    period_ms: int = Field(default=1000, ge=1, le=3_600_000)
    threshold_bytes: int = Field(default=10 * 1024 * 1024, ge=1, le=1024**3)
    threshold_operations: int = Field(default=100, ge=1, le=1_000_000)
    idle_ms: int = Field(default=5000, ge=1, le=3_600_000)

    @property
    def is_always(self) -> bool:
        """Whether answers wait for every sync."""
        return self.data is self.metadata is SyncMode.ALWAYS

    def strategy(self, mode: SyncMode) -> SyncStrategy:
        """A strategy with these figures."""
        return SyncStrategy(
            mode,
            period_s=self.period_ms / _MS_PER_S,
            threshold_bytes=self.threshold_bytes,
            threshold_operations=self.threshold_operations,
            idle_s=self.idle_ms / _MS_PER_S,
        )


class ScrubSettings(Section):
    """``[storage.scrub]``; obeyed by the maintenance process.

    Attributes:
        enabled: the scrubber reads everything stored, in cycles, to find damage.
        cycle_days: time from the begin of one cycle to the next.
        max_bytes_per_s: rate at which the scrubber reads at most; 16 MiB/s is 9 TiB in 7 days.
    """

    enabled: bool = True
    cycle_days: float = Field(default=7.0, gt=0, le=365)
    max_bytes_per_s: int = Field(default=16 * 1024 * 1024, ge=64 * 1024, le=1 << 40)


class PackedSettings(Section):
    """``[storage.packed]``; obeyed by the gateways and the maintenance process.

    Attributes:
        blob_size_bytes_max: size up to which blobs are packed into segments (a MiB, and what
            encryption adds to it); larger ones are files of their own. 0: all are.
        segment_size_bytes: size of a segment, where the device has room for it.
        compaction_dead_ratio_min: share of dead blobs at which a segment is compacted.
        compaction_max_bytes_per_s: rate at which compaction reads and writes at most.
    """

    blob_size_bytes_max: int = Field(default=1024 * 1024 + 4096, ge=0, le=8 * 1024 * 1024)
    segment_size_bytes: int = Field(default=64 * 1024 * 1024, ge=1024 * 1024, le=1024**3)
    compaction_dead_ratio_min: float = Field(default=0.4, gt=0, le=1)
    compaction_max_bytes_per_s: int = Field(default=32 * 1024 * 1024, ge=64 * 1024, le=1 << 40)


class GarbageSettings(Section):
    """``[storage.garbage]``; obeyed by every gateway process and the maintenance process.

    Attributes:
        reader_lease_s: time for which a read, or a process that doesn't answer, keeps deleted blobs
            from being removed. Longer reads may be broken off.
    """

    reader_lease_s: float = Field(default=6 * 60 * 60.0, ge=10, le=7 * 24 * 60 * 60)


class DeviceSettings(Section):
    """``[[storage.devices]]``; path and draining are obeyed by the supervisor, which prepares the
    device and notes for all that it drains, the others by every process that writes blobs.

    Attributes:
        path: directory on the device, for Rucket alone.
        weight: share of new blobs, relative to other devices; 0: none.
        storage_classes: storage classes of the device's blobs. Default: all that no device names.
            The archives GLACIER and DEEP_ARCHIVE exist only where a device names them.
        draining: the device gets no new blobs, and its own are moved to others.
    """

    path: Annotated[Path, AfterValidator(_absolute)]
    weight: float = Field(default=1.0, ge=0, le=1_000_000)
    storage_classes: tuple[Annotated[str, AfterValidator(_storage_class)], ...] = ()
    draining: bool = False


class DrainSettings(Section):
    """``[storage.drain]``; obeyed by the maintenance process.

    Attributes:
        max_bytes_per_s: rate at which draining reads and writes at most.
    """

    max_bytes_per_s: int = Field(default=64 * 1024 * 1024, ge=64 * 1024, le=1 << 40)


class ArchiveSettings(Section):
    """``[storage.archive]``; obeyed by every gateway process.

    Attributes:
        restore_s: time from RestoreObject until an archived object can be read.
    """

    restore_s: float = Field(default=0.0, ge=0, le=7 * 86_400)


class LifecycleSettings(Section):
    """``[storage.lifecycle]``; obeyed by the maintenance process.

    Attributes:
        interval_s: pause between two passes over all objects with lifecycle rules.
        day_s: length of a day in lifecycle rules, for tests.
    """

    interval_s: float = Field(default=3600.0, ge=0.1, le=86_400)
    day_s: float = Field(default=86_400.0, ge=0.1, le=86_400)


class AccessLogSettings(Section):
    """``[storage.access_logs]``: the logs that buckets have by PutBucketLogging; obeyed by every
    gateway process.

    Attributes:
        interval_s: time from a log's first line until it is delivered, for each gateway process.
        object_size_bytes: size of all buckets' lines together at which they are delivered earlier.
        backlog_bytes_max: backlog of lines that can't be delivered; further ones are dropped.
    """

    interval_s: float = Field(default=300.0, ge=0.1, le=86_400)
    object_size_bytes: int = Field(default=8 * 1024 * 1024, ge=4096, le=64 * 1024 * 1024)
    backlog_bytes_max: int = Field(default=1024**3, ge=1024**2, le=1 << 40)


class StorageSettings(Section):
    """``[storage]``; data_dir is obeyed by every process. Made absolute when it is read.

    Attributes:
        data_dir: data directory: metadata, and blobs unless there are devices.
        devices: devices for blobs. Default: the directory ``blobs`` of data_dir.
        finish_upgrades: when a new release begins to write its own formats, which the release
            before can't read: ``auto``: on each node from its first start on; ``manual``: at
            ``rucket cluster finish-upgrade``, and until then the release before can be used again.
    """

    data_dir: Annotated[Path, AfterValidator(_absolute)] = Field(
        default=Path("data"), validate_default=True
    )
    devices: tuple[DeviceSettings, ...] = Field(default=(), max_length=DEVICES_MAX)
    finish_upgrades: Literal["auto", "manual"] = "auto"
    sync: SyncSettings = Field(default_factory=SyncSettings)
    wal: WalSettings = Field(default_factory=WalSettings)
    packed: PackedSettings = Field(default_factory=PackedSettings)
    drain: DrainSettings = Field(default_factory=DrainSettings)
    scrub: ScrubSettings = Field(default_factory=ScrubSettings)
    encryption: EncryptionSettings = Field(default_factory=EncryptionSettings)
    garbage: GarbageSettings = Field(default_factory=GarbageSettings)
    archive: ArchiveSettings = Field(default_factory=ArchiveSettings)
    lifecycle: LifecycleSettings = Field(default_factory=LifecycleSettings)
    access_logs: AccessLogSettings = Field(default_factory=AccessLogSettings)

    @property
    def directory(self) -> DataDirectory:
        """The paths in `data_dir`."""
        return DataDirectory(str(self.data_dir), OsDisk())

    @property
    def finishes_upgrades(self) -> bool:
        """Whether a new release writes its own formats without being told."""
        return self.finish_upgrades == "auto"

    @property
    def archive_classes(self) -> frozenset[str]:
        """The archives that there are: what is written to them has a device to go to."""
        named = {
            name
            for device in self.devices
            if device.weight > 0 and not device.draining
            for name in device.storage_classes
        }
        return ARCHIVE_CLASSES & named

    @model_validator(mode="after")
    def _check_devices(self) -> Self:
        paths = [device.path for device in self.devices]
        for path in paths:
            if paths.count(path) > 1:
                raise ValueError(f"two devices have the path {path}")
            inner = [other for other in paths if other != path and other.is_relative_to(path)]
            if inner:
                raise ValueError(f"the device {inner[0]} lies in the device {path}")
        if paths and not any(device.weight > 0 and not device.draining for device in self.devices):
            raise ValueError(
                "all devices have the weight 0 or are draining, so none takes anything"
            )
        return self
