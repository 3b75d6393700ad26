"""The ``[storage]`` configuration tables."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Annotated, Final, Literal, Self

from pydantic import AfterValidator, Field, model_validator

from rucket.config.tables.compression import CompressionSettings
from rucket.config.tables.encryption import EncryptionSettings
from rucket.config.tables.rates import RateOrAutomatic
from rucket.config.tables.section import Section
from rucket.datadir.data_directory import DataDirectory
from rucket.disk.os_disk import OsDisk
from rucket.model.objects.storage_classes import ARCHIVE_CLASSES, STORAGE_CLASSES
from rucket.store.sync_strategy import SyncMode, SyncStrategy

_MS_PER_S = 1000
DEVICES_MAX: Final = 255
OLD_DEVICES_MAX: Final = 64


def absolute_path(path: Path) -> Path:
    """Validates a configured path, and makes it absolute without following links."""
    if "\0" in str(path):
        raise ValueError("a path must not contain null characters")
    absolute = os.path.abspath(path)  # noqa: PTH100 -- Path.resolve would follow links
    try:
        absolute.encode()
    except UnicodeEncodeError as error:  # SQLite accepts only UTF-8 paths
        raise ValueError(f"{absolute!r} is not valid UTF-8") from error
    return Path(absolute)


def _storage_class(text: str) -> str:
    if text not in STORAGE_CLASSES | ARCHIVE_CLASSES:
        known = ", ".join(sorted(STORAGE_CLASSES | ARCHIVE_CLASSES))
        raise ValueError(f"{text!r} is not a storage class. Choose from {known}")
    return text


class WalSettings(Section):
    """``[storage.wal]``. Used by the node process. The maintenance process uses the checkpoint
    settings.

    Attributes:
        segment_size_bytes: size of a write-ahead log segment. Segments are smaller on a disk that
            cannot hold 128 of them.
        segment_age_s: age at which the next write starts a new segment. This allows old segments to
            be deleted even when little is written.
        recovery: how much is checked at startup. ``light`` reads the newest segment and the records
            that the index has not applied. ``full`` reads the whole log and index and compares
            them.
        checkpoint_log_bytes: log growth that triggers a new index checkpoint. The log must also
            have grown by at least the size of the index. Checkpoints are written earlier on a small
            or almost full disk.
        checkpoint_max_bytes_per_s: maximum rate for writing and reading a checkpoint.
        stream_backlog_bytes_max: maximum amount of log that is retained for unreachable regions and
            replication targets. A target that falls further behind needs a slower comparison of all
            objects. The limit is lower on a small or almost full disk.
        trim_without_checkpoint: let a single server remove old log records if its disk has no space
            for a checkpoint or for further deletes. Deletes can then continue, but a damaged index
            cannot be rebuilt until a checkpoint fits again. Set this only if you cannot add space.
    """

    segment_size_bytes: int = Field(default=64 * 1024 * 1024, ge=1024 * 1024, le=1024**3)
    segment_age_s: float = Field(default=3600.0, ge=1, le=365 * 24 * 3600)
    recovery: Literal["light", "full"] = "light"
    checkpoint_log_bytes: int = Field(default=256 * 1024 * 1024, ge=1024 * 1024, le=1 << 40)
    checkpoint_max_bytes_per_s: int = Field(default=64 * 1024 * 1024, ge=64 * 1024, le=1 << 40)
    stream_backlog_bytes_max: int = Field(default=4 * 1024**3, ge=1024 * 1024, le=1 << 50)
    trim_without_checkpoint: bool = False


class SyncSettings(Section):
    """``[storage.sync]``. The gateways use `data`, the node process uses `metadata`, and both use
    the remaining settings. docs/reference/consistency.md describes the data that each strategy can
    lose.

    Attributes:
        data: when blobs are synced. ``always`` syncs before the response is sent.
        metadata: when the write-ahead log is synced. ``always`` syncs before the response is sent.
        period_ms: interval between syncs, for ``periodic``.
        threshold_bytes: maximum unsynced bytes, for ``threshold``.
        threshold_operations: maximum unsynced writes, for ``threshold``.
        idle_ms: idle time after which the remaining writes are synced, for ``threshold``.
    """

    data: SyncMode = SyncMode.ALWAYS
    metadata: SyncMode = SyncMode.ALWAYS
    period_ms: int = Field(default=1000, ge=1, le=3_600_000)
    threshold_bytes: int = Field(default=10 * 1024 * 1024, ge=1, le=1024**3)
    threshold_operations: int = Field(default=100, ge=1, le=1_000_000)
    idle_ms: int = Field(default=5000, ge=1, le=3_600_000)

    @property
    def is_always(self) -> bool:
        """Whether both data and metadata are synced before every response."""
        return self.data is self.metadata is SyncMode.ALWAYS

    def strategy(self, mode: SyncMode) -> SyncStrategy:
        """Builds the strategy for `mode` with the configured limits."""
        return SyncStrategy(
            mode,
            period_s=self.period_ms / _MS_PER_S,
            threshold_bytes=self.threshold_bytes,
            threshold_operations=self.threshold_operations,
            idle_s=self.idle_ms / _MS_PER_S,
        )


class ScrubSettings(Section):
    """``[storage.scrub]``. Used by the maintenance process.

    Attributes:
        enabled: periodically read all stored data to detect corruption.
        cycle_days: interval between the starts of consecutive scrub cycles.
        max_bytes_per_s: maximum read rate of the scrubber. 0 chooses a rate that completes each
            cycle in time, and is at least 16 MiB/s.
    """

    enabled: bool = True
    cycle_days: float = Field(default=7.0, gt=0, le=365)
    max_bytes_per_s: RateOrAutomatic = Field(default=0, ge=0, le=1 << 40)


class PackedSettings(Section):
    """``[storage.packed]``. Used by the gateways and the maintenance process.

    Attributes:
        blob_size_bytes_max: maximum size of blobs that are packed into segments. The default is 1
            MiB plus encryption overhead. Larger blobs are stored as separate files. 0 disables
            packing.
        segment_size_bytes: size of a segment, if the device has enough free space.
        compaction_dead_ratio_min: fraction of deleted data at which a segment is compacted.
        compaction_max_bytes_per_s: maximum read and write rate of compaction, for all devices
            together. 0 compacts all devices at the same time, each at 32 MiB/s or for half of the
            time, whichever is faster.
    """

    blob_size_bytes_max: int = Field(default=1024 * 1024 + 4096, ge=0, le=8 * 1024 * 1024)
    segment_size_bytes: int = Field(default=64 * 1024 * 1024, ge=1024 * 1024, le=1024**3)
    compaction_dead_ratio_min: float = Field(default=0.4, gt=0, le=1)
    compaction_max_bytes_per_s: RateOrAutomatic = Field(default=0, ge=0, le=1 << 40)


class GarbageSettings(Section):
    """``[storage.garbage]``. Used by the gateways and the maintenance process.

    Attributes:
        reader_lease_s: maximum time that a read or an unresponsive process can delay the garbage
            collection of deleted blobs. Reads that take longer may fail.
    """

    reader_lease_s: float = Field(default=6 * 60 * 60.0, ge=10, le=7 * 24 * 60 * 60)


class DeviceSettings(Section):
    """``[[storage.devices]]``. The supervisor uses `path` and `draining` to prepare the device and
    record its state. Every process that writes blobs uses the remaining settings.

    Attributes:
        path: directory on the device. The directory must be reserved for Rucket.
        weight: relative share of new blobs that the device receives. 0 means no new blobs.
        storage_classes: storage classes to store on this device. Default: all classes that no
            device lists. The archive classes GLACIER and DEEP_ARCHIVE are available only if a
            device lists them.
        draining: stop writing new blobs to the device and move its blobs to other devices.
    """

    path: Annotated[Path, AfterValidator(absolute_path)]
    weight: float = Field(default=1.0, ge=0, le=1_000_000)
    storage_classes: tuple[Annotated[str, AfterValidator(_storage_class)], ...] = ()
    draining: bool = False


class DrainSettings(Section):
    """``[storage.drain]``. Used by the maintenance process.

    Attributes:
        max_bytes_per_s: maximum read and write rate for draining a device. 0 drains as fast as the
            disks and the clients' latency allow.
    """

    max_bytes_per_s: RateOrAutomatic = Field(default=0, ge=0, le=1 << 40)


class ArchiveSettings(Section):
    """``[storage.archive]``. Used by the gateway processes.

    Attributes:
        restore_s: how long an archived object takes to become readable after RestoreObject.
    """

    restore_s: float = Field(default=0.0, ge=0, le=7 * 86_400)


class LifecycleSettings(Section):
    """``[storage.lifecycle]``. Used by the maintenance process.

    Attributes:
        interval_s: pause between passes over the objects in buckets with lifecycle rules.
        idle_upload_s: time without a new part after which a multipart upload is aborted, in buckets
            that expire uploads (`server.expire_uploads`). A lifecycle rule for the upload takes
            precedence. 0 keeps idle uploads in all buckets.
        day_s: length of a day in lifecycle rules. Change this only for tests.
    """

    interval_s: float = Field(default=3600.0, ge=0.1, le=86_400)
    idle_upload_s: float = Field(default=86_400.0, ge=0, le=100 * 365 * 86_400)
    day_s: float = Field(default=86_400.0, ge=0.1, le=86_400)


class AccessLogSettings(Section):
    """``[storage.access_logs]``, for the logs that PutBucketLogging enables. Used by the gateway
    processes.

    Attributes:
        interval_s: how long each gateway process collects log lines before they are delivered.
        object_size_bytes: lines are delivered early once their total size across all buckets
            reaches this value.
        backlog_bytes_max: maximum size of undelivered lines. Additional lines are dropped.
    """

    interval_s: float = Field(default=300.0, ge=0.1, le=86_400)
    object_size_bytes: int = Field(default=8 * 1024 * 1024, ge=4096, le=64 * 1024 * 1024)
    backlog_bytes_max: int = Field(default=1024**3, ge=1024**2, le=1 << 40)


class StorageSettings(Section):
    """``[storage]``. Every process uses `data_dir`, which is converted to an absolute path.

    Attributes:
        data_dir: data directory, which holds the metadata. It also holds the blobs unless `devices`
            is set.
        devices: devices for blobs. Default: the ``blobs`` directory in `data_dir`.
        old_devices: directories of a cluster node's devices whose disks have been replaced. The
            node reads blobs from them and copies those blobs to its devices. It never writes to
            them.
        finish_upgrades: controls when a new release starts writing formats that the previous
            release cannot read. With ``auto``, each node switches on its first start. With
            ``manual``, you can roll back until you run ``rucket cluster finish-upgrade``.
        inline_size_bytes_max: maximum size of new objects that are stored with the metadata, and
            therefore on every node. Default: 8 KiB, or 1 KiB in a cluster of more than five nodes.
        warn_without_redundancy: report a problem for as long as a single server spreads objects
            over several devices, none of which may fail. ``rucket server`` turns this on if you
            pass several directories. Set it to false to acknowledge the problem.
        assume_separate_disks: count every device as a separate disk, even if devices share a
            physical disk. Use this only for tests, because one disk failure can then destroy data
            that Rucket reports as protected.
    """

    data_dir: Annotated[Path, AfterValidator(absolute_path)] = Field(
        default=Path("data"), validate_default=True
    )
    devices: tuple[DeviceSettings, ...] = Field(default=(), max_length=DEVICES_MAX)
    old_devices: tuple[Annotated[Path, AfterValidator(absolute_path)], ...] = Field(
        default=(), max_length=OLD_DEVICES_MAX
    )
    finish_upgrades: Literal["auto", "manual"] = "auto"
    inline_size_bytes_max: int | None = Field(default=None, ge=0, le=8 * 1024)
    warn_without_redundancy: bool = False
    assume_separate_disks: bool = False
    sync: SyncSettings = Field(default_factory=SyncSettings)
    wal: WalSettings = Field(default_factory=WalSettings)
    packed: PackedSettings = Field(default_factory=PackedSettings)
    drain: DrainSettings = Field(default_factory=DrainSettings)
    scrub: ScrubSettings = Field(default_factory=ScrubSettings)
    encryption: EncryptionSettings = Field(default_factory=EncryptionSettings)
    compression: CompressionSettings = Field(default_factory=CompressionSettings)
    garbage: GarbageSettings = Field(default_factory=GarbageSettings)
    archive: ArchiveSettings = Field(default_factory=ArchiveSettings)
    lifecycle: LifecycleSettings = Field(default_factory=LifecycleSettings)
    access_logs: AccessLogSettings = Field(default_factory=AccessLogSettings)

    @property
    def directory(self) -> DataDirectory:
        """The paths of the files and subdirectories in `data_dir`."""
        return DataDirectory(str(self.data_dir), OsDisk())

    @property
    def finalizes_upgrades(self) -> bool:
        """Whether upgrades are finalized automatically."""
        return self.finish_upgrades == "auto"

    @property
    def archive_classes(self) -> frozenset[str]:
        """The archive storage classes for which a writable device is configured."""
        listed_classes = {
            name
            for device in self.devices
            if device.weight > 0 and not device.draining
            for name in device.storage_classes
        }
        return ARCHIVE_CLASSES & listed_classes

    @model_validator(mode="after")
    def _check_devices(self) -> Self:
        paths = [*(device.path for device in self.devices), *self.old_devices]
        for path in paths:
            if paths.count(path) > 1:
                raise ValueError(f"two devices have the path {path}")
            inner = [other for other in paths if other != path and other.is_relative_to(path)]
            if inner:
                raise ValueError(
                    f"the device directory {inner[0]} is inside the device directory {path}"
                )
        if self.devices and not any(
            device.weight > 0 and not device.draining for device in self.devices
        ):
            raise ValueError(
                "no device can accept blobs, because all devices have weight 0 or are draining. "
                "At least one device must accept new data"
            )
        return self
