"""Builds the jobs that check, rewrite, delete and back up stored data."""

from __future__ import annotations

import hashlib
from functools import partial
from typing import TYPE_CHECKING

from rucket.cluster.blobs.replica_readers import LocalBlobs
from rucket.cluster.gc_watermark import cluster_watermark
from rucket.cluster.members import slots_of
from rucket.cluster.slots import slot_name
from rucket.daemon.wiring.build import build_watermark_reader
from rucket.datadir.key_registry import KeyRegistry
from rucket.devices.node_devices import (
    DeviceCompaction,
    DeviceDrainer,
    DeviceWatch,
    open_node_devices,
)
from rucket.jobs.keys.key_rotation import rotation_job
from rucket.jobs.keys.master_key_watch import MasterKeyWatch
from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.jobs.pacing.concurrent_steps import CONCURRENCY_MAX
from rucket.jobs.reclaiming.compaction import PacedCompaction, referenced_blobs
from rucket.jobs.reclaiming.garbage import GarbageCollector, garbage_job
from rucket.jobs.reclaiming.parallel_compaction import ParallelCompaction
from rucket.jobs.scrubbing.blob_scrubbing import HeldBlobs
from rucket.jobs.scrubbing.scrub_findings import FindingKind
from rucket.jobs.scrubbing.scrubber import Scrubber, ScrubPace, ScrubPorts
from rucket.model.identifiers.slot_ids import blob_of
from rucket.model.jobs.holds import Hold, HoldReason
from rucket.observe.metrics.device_metrics import DrainMetrics, PackedMetrics
from rucket.observe.metrics.job_metrics import (
    BackupMetrics,
    LifecycleMetrics,
    RotationMetrics,
    ScrubMetrics,
)
from rucket.observe.metrics.master_key_metrics import MasterKeyMetrics
from rucket.ports.jobs import JobName
from rucket.service.suspect_blobs import SuspectQueue
from rucket.state.rows import referenced_among
from rucket.store.blobs.blob_ids import is_packed, packed_id_prefix
from rucket.store.blobs.evacuation.old_device_copy import OldDeviceCopy
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.packed.compactor import Compactor
from rucket.store.blobs.placement import UNKNOWN_CLASSES
from rucket.store.scrub_cursor_file import ScrubCursorFile

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Sequence

    from rucket.cluster.members import Members
    from rucket.config.settings import Settings
    from rucket.daemon.wiring.job_ports import JobPorts
    from rucket.daemon.wiring.job_resources import JobResources
    from rucket.daemon.wiring.regions import StreamParts
    from rucket.jobs.pacing.governor import Governor
    from rucket.jobs.pacing.throttle import Throttle
    from rucket.jobs.runner import Job
    from rucket.jobs.scrubbing.scrubber import IndexRepairer
    from rucket.model.names import BlobId
    from rucket.model.watermark import Watermark
    from rucket.service.context import ServiceContext
    from rucket.service.geo.recovery.old_state import OldStateGuard
    from rucket.store.blobs.device_blobs import DeviceBlobs
    from rucket.store.blobs.devices.device_flags import DeviceFlags

_SECONDS_PER_DAY = 24 * 60 * 60
_STRUCTURE_CHECKED_BYTES_MAX = 1 << 30  # takes a few seconds and cannot be throttled


def build_garbage_job(settings: Settings, ports: JobPorts) -> Job:
    """Builds the garbage collection job, which is suspended during backups."""
    lowest_watermark: Callable[[], Watermark | None] = build_watermark_reader(
        settings, ports.resources.host
    ).lowest_watermark
    if ports.cluster is not None:
        # The limit also applies to a node that cannot be marked out, as in a three-node cluster.
        unreachable_s_max = min(
            settings.storage.garbage.reader_lease_s, settings.cluster.out_after_s
        )
        members, awake_s = ports.cluster.members, ports.resources.host.awake_s
        lowest_watermark = cluster_watermark(
            lowest_watermark, members, ports.context.clock, unreachable_s_max, awake_s
        )
    collector = GarbageCollector(ports.context, lowest_watermark)

    backup = [Hold(HoldReason.BACKUP_RUNNING, "a running backup may still need deleted data")]
    is_open = True

    async def collect() -> int:
        nonlocal is_open
        with ports.resources.try_lock_for_gc() as is_open:
            return await collector.step() if is_open else 0

    return garbage_job(collect, holds=lambda: collector.holds() if is_open else backup)


def build_lifecycle_job(settings: Settings, ports: JobPorts, streams: Sequence[StreamParts]) -> Job:
    """Builds the job that applies bucket lifecycle rules."""
    streams_by_region = {each.region: each.stream for each in streams}
    lifecycle_settings = settings.storage.lifecycle
    lifecycle_pass = LifecyclePass(
        ports.context,
        LifecycleMetrics(),
        round(lifecycle_settings.day_s * 1000),
        lambda region: streams_by_region[region].replicated,
        list(ports.resources.connect_regions().values()),
        ports.resources.create_tasks(1, is_awaited=False) if streams else None,
    )
    return lifecycle_pass.job(lifecycle_settings.interval_s)


def build_scrubber(
    settings: Settings,
    context: ServiceContext,
    replace: Callable[[BlobId], None] | None,
    throttle: Throttle,
    resources: JobResources,
    index_repair: IndexRepairer,
    members: Members | None = None,
    report_missing: Callable[[BlobId], None] | None = None,
    scans_rows: Callable[[], bool] = lambda: True,
    flags: DeviceFlags | None = None,
) -> Scrubber:
    """Builds the scrubber for the maintenance process.

    `replace` repairs a damaged blob from other nodes. `report_missing` is called for each replica
    that belongs on this node but is missing. On a standalone server, `replace` and `members` are
    None. `flags` are the device flags of this process.
    """

    def is_holder(blob_id: BlobId) -> bool:
        return members is None or members.local_name in members.map.holders(blob_id)

    directory, index = resources.directory, resources.open_index()
    devices = open_node_devices(
        directory,
        settings.storage,
        has_peers=settings.cluster.is_enabled,
        host=resources.host,
        reads_all_headers=True,
        flags=flags,
        reported_classes=UNKNOWN_CLASSES if members is None else members.reported_classes,
    )
    has_regions = bool(context.settings.other_regions)
    has_several_devices = len(devices.by_number) > 1
    ports = ScrubPorts(
        index=index,
        index_problems=lambda: index.structure_problems(_STRUCTURE_CHECKED_BYTES_MAX),
        blobs=devices.blobs
        if replace is None
        else LocalBlobs(devices.blobs, needs_complete_blobs=False),
        whole_blobs=(
            devices.blobs
            if replace is None
            else LocalBlobs(
                devices.blobs,
                needs_complete_blobs=True,
                is_holder=is_holder,
                on_missing=report_missing,
            )
        ),
        held=None if replace is None else HeldBlobs(index, devices.blobs.list_files),
        may_be_unlisted=lambda blob_id: replace is not None and is_packed(blob_id),
        tasks=resources.create_tasks(CONCURRENCY_MAX) if has_several_devices else context.tasks,
        device_of=devices.blobs.device_of if has_several_devices else None,
        clock=context.clock,
        cursors=ScrubCursorFile(resources.disk, directory.scrub_cursor),
        quarantine=devices.quarantine,
        observer=ScrubMetrics(FindingKind),
        replace=replace,
        start_fraction=_hash_fraction(settings.cluster.node_id)
        if settings.cluster.is_enabled
        else 0.0,
        index_repair=index_repair,
        scans_rows=scans_rows,
        verify_summaries=devices.verify_summaries,
        report_losses=context.singleton(SuspectQueue).record if has_regions else None,
    )
    scrub, views = settings.storage.scrub, DeviceWatch(directory.root, resources.disk)
    pace = ScrubPace(
        scrub.cycle_days * _SECONDS_PER_DAY,
        scrub.max_bytes_per_s,
        throttle,
        lambda: sum(each.used_bytes for each in views()),
    )
    return Scrubber(ports, pace)


def _hash_fraction(name: str) -> float:
    """Hashes a name to a uniformly distributed number between 0 and 1."""
    return int.from_bytes(hashlib.sha256(name.encode()).digest()[:4], "big") / (1 << 32)


def build_rotation(ports: JobPorts, guard: OldStateGuard) -> Job | None:
    """Builds the job that rewraps data keys. Returns None if the node has no master key."""
    return rotation_job(ports.context, guard, RotationMetrics())


def build_master_key_watch(ports: JobPorts, guard: OldStateGuard) -> MasterKeyWatch:
    """Builds the monitor that declares this node's master keys and maintains its key registry."""
    registry = KeyRegistry(ports.resources.disk, ports.resources.directory.key_registry)
    return MasterKeyWatch(ports.context, guard, registry, MasterKeyMetrics())


def build_old_device_copies(ports: JobPorts, is_current: Callable[[], bool]) -> list[OldDeviceCopy]:
    """Builds the work that copies this node's blobs from each of its old devices."""
    if ports.cluster is None or not ports.devices.old:
        return []
    index, members = ports.resources.open_index(), ports.cluster.members

    def select(file_ids: Sequence[BlobId]) -> list[BlobId]:
        referenced = set(referenced_among(index, map(blob_of, file_ids)))
        # A node that has just returned is still marked out, but will get its blobs back.
        return [
            each
            for each in file_ids
            if blob_of(each) in referenced
            and slot_name(members.local_name, each) in slots_of(members.full_map, blob_of(each))
        ]

    return [OldDeviceCopy(it, ports.devices.blobs, select, is_current) for it in ports.devices.old]


def build_compactions(
    settings: Settings,
    ports: JobPorts,
    throttle: Throttle,
    governor: Governor | None = None,
    copies: Sequence[OldDeviceCopy] = (),
) -> list[Job]:
    """Builds the jobs that free space: compaction and, if there is work for it, the drain job."""
    devices, index = ports.devices, ports.resources.open_index()
    metrics = PackedMetrics()
    clock, index_lock = ports.context.clock, ports.resources.threads.lock()

    def referenced(prefix: bytes) -> Iterator[bytes]:
        with index_lock:  # The compactors of all devices share the connection.
            return iter(list(referenced_blobs(index, prefix)))

    def compactor(number: int, blobs: DeviceBlobs) -> DeviceCompaction:
        compactor = Compactor(
            blobs.packed,
            clock,
            lambda segment_id: referenced(packed_id_prefix(number, segment_id)),
            settings.storage.packed.compaction_dead_ratio_min,
            metrics.for_device(number),
            MirrorCompactor(blobs.mirrors, clock, referenced),
        )
        return DeviceCompaction(compactor, devices.flags, number)

    draining = {device.number for device in devices.draining}
    compactors = [
        compactor(number, blobs)
        for number, blobs in devices.by_number.items()
        if number not in draining
    ]
    tasks = ports.context.tasks
    if bytes_per_s_max := settings.storage.packed.compaction_max_bytes_per_s:
        paced = PacedCompaction(tasks, compactors, bytes_per_s_max, throttle=throttle, clock=clock)
        jobs = [paced.job(JobName.COMPACTION)]
    else:
        if len(compactors) > 1:
            tasks = ports.resources.create_tasks(len(compactors))
        jobs = [ParallelCompaction(tasks, clock, compactors, throttle).job()]
    if devices.draining or copies:
        jobs.append(_build_drain(settings, ports, throttle, governor, copies))
    return jobs


def _build_drain(
    settings: Settings,
    ports: JobPorts,
    throttle: Throttle,
    governor: Governor | None,
    copies: Sequence[OldDeviceCopy],
) -> Job:
    """Builds the job that drains devices and copies old devices."""
    index, metrics = ports.resources.open_index(), DrainMetrics()

    def is_counted(file_id: BlobId, header: bytes) -> bool:
        if ports.cluster is None:
            return False
        from rucket.cluster.blobs import surplus_deletion

        return surplus_deletion.is_counted(
            ports.devices.blobs, ports.cluster.members, ports.context.clock, file_id, header
        )

    def is_surplus(file_id: BlobId) -> bool:
        if ports.cluster is None:
            return False
        from rucket.cluster.blobs import surplus_deletion

        return surplus_deletion.is_surplus(ports.devices.blobs, ports.cluster.members, file_id)

    drains = [
        DeviceDrainer(
            ports.devices,
            device,
            ports.resources.directory,
            partial(referenced_blobs, index),
            metrics.for_device(device.number),
            ports.is_converting,
            is_one_machine=settings.is_one_machine,
            is_counted=is_counted,
            is_surplus=is_surplus,
        )
        for device in ports.devices.draining
    ]
    bytes_per_s_max = settings.storage.drain.max_bytes_per_s
    return PacedCompaction(
        ports.context.tasks,
        [*drains, *copies],
        bytes_per_s_max,
        throttle=throttle,
        clock=ports.context.clock,
        governor=governor,
    ).job(JobName.DRAIN)


def build_backup_job(settings: Settings, ports: JobPorts) -> Job:
    """Builds the job that creates scheduled backups."""
    from rucket.backup.scheduled_backups import ConfiguredBackups
    from rucket.jobs.backups import BackupSchedule
    from rucket.store.backups import creation

    context, resources = ports.context, ports.resources
    metrics = BackupMetrics(settings.backup.interval_s)
    tasks = resources.create_tasks(creation.THREAD_COUNT, is_awaited=False)
    backups = ConfiguredBackups(
        settings, context, tasks, metrics, resources.host, resources.open_backup_target
    )
    return BackupSchedule(backups, context.clock, metrics, settings.backup.interval_s).job()
