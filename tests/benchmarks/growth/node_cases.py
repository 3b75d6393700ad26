"""The cases for jobs that every server runs. Each case also checks that its job did the work."""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING, Any

from rucket.backup.cluster_backup import back_up_cluster, open_target
from rucket.cluster.log.snapshot_install import SnapshotPaths, install_snapshot
from rucket.daemon.repair.index_repair import IndexRepair
from rucket.daemon.wiring.job_ports import JobPorts
from rucket.daemon.wiring.storage_jobs import build_compactions, build_scrubber
from rucket.disk.os_disk import OsDisk
from rucket.jobs.keys.key_rotation import KeyRotation
from rucket.jobs.lifecycle.lifecycle_job import LifecyclePass
from rucket.jobs.reclaiming.garbage import GarbageCollector, remove_orphans
from rucket.jobs.reclaiming.garbage_age import measure_garbage
from rucket.model.buckets.configurations import (
    LIFECYCLE,
    LifecycleConfiguration,
    LifecycleExpiration,
    LifecycleRule,
    encode_configuration,
)
from rucket.ports.jobs import JobName
from rucket.runtime.system import SystemRandom
from rucket.service.encryption.key_ring import new_data_key
from rucket.service.s3.buckets import put_configuration
from rucket.store.blobs.blob_ids import new_file_blob_id
from rucket.store.checkpoints.retention import CheckpointManager
from rucket.store.index.sqlite_index import SqliteIndex
from tests.benchmarks.growth.server import Ignored
from tests.unit.service.encryption.keys import ring

if TYPE_CHECKING:
    from tests.benchmarks.growth.server import Server

_PAGE_SIZE = 50


async def collect(server: Server) -> int:
    """Collects all garbage, and returns the number of blobs removed."""
    collector, count = GarbageCollector(server.gateway, lambda: None), 0
    while removed := await collector.step():
        count += removed
    return count


async def garbage(server: Server) -> None:
    """Removes the blobs of half of the objects."""
    await server.put_objects()
    await server.delete_objects(range(0, server.count, 2))
    with server.measured():
        assert await collect(server) == server.count // 2


async def garbage_age(server: Server) -> None:
    """Computes the garbage metrics after all objects have been deleted."""
    await server.put_objects()
    await server.delete_objects(range(server.count))
    with server.measured():
        assert (await measure_garbage(server.gateway))[0] == server.count


async def orphans(server: Server) -> None:
    """Removes an orphan for every ten objects."""
    await server.put_objects()
    server.write_blobs(server.count // 10)
    with server.measured():
        assert await remove_orphans(server.later) == server.count // 10


async def blob_listing(server: Server) -> None:
    """Lists packed blobs and separate files, in small pages."""
    server.write_blobs(server.count // 2)
    files = server.parts.devices.by_number[0].files
    for _ in range(server.count // 2):
        OsDisk().create(files.path(new_file_blob_id(0, SystemRandom()))).close()
    with server.measured():
        assert len(server.stored_ids(_PAGE_SIZE)) == server.count


async def _run_pass(server: Server, name: JobName) -> None:
    parts = server.parts
    ports = JobPorts(parts.context, parts.index, parts.commits, parts.devices, server.resources)
    jobs = build_compactions(server.settings, ports, server.throttle)
    job = next(each for each in jobs if each.name is name)
    with server.measured():
        while (await job.step()).pause_s < 1:
            pass


async def compaction(server: Server) -> None:
    """Compacts all segments after two thirds of their blobs have been deleted."""
    await server.put_objects()
    await server.delete_objects(each for each in range(server.count) if each % 3)
    await collect(server)
    await server.start()  # A segment is compacted only after its writer has closed it.
    await _run_pass(server, JobName.COMPACTION)
    assert server.parts.devices.by_number[0].packed.directory.relocation_map_ids()


async def drain(server: Server) -> None:
    """Moves all blobs to another device."""
    first, second = ({"path": str(server.root / name)} for name in ("first", "second"))
    for device in (first, second):
        OsDisk().make_directory(device["path"])
    await server.start(devices=[first, second])
    number = min(each for each in server.parts.devices.by_number if each)
    await server.put_objects(server.write_blobs(server.count, number))
    await server.start(devices=[first | {"draining": True}, second])
    source = server.parts.devices.by_number[number]
    assert source.list_ids(None, 1)
    await _run_pass(server, JobName.DRAIN)
    assert not source.list_ids(None, 1)


def _keeper(server: Server) -> CheckpointManager:
    directory = server.settings.storage.directory
    return CheckpointManager(OsDisk(), directory.checkpoints, server.resources.open_index())


async def checkpoints(server: Server) -> None:
    """Writes and verifies a second checkpoint."""
    keeper = _keeper(server)
    await server.put_objects()
    keeper.take()
    await server.create_bucket("other")
    with server.measured():
        assert keeper.take().row_count > server.count


async def snapshot_loading(server: Server) -> None:
    """Loads a checkpoint into the empty index of a new node."""
    await server.put_objects()
    checkpoint = _keeper(server).take()
    paths = [server.root / name for name in ("seed", "checkpoints", "log")]
    for path in paths:
        path.mkdir()
    shutil.copy(checkpoint.path, paths[0] / "checkpoint")
    index = server.resources.register(SqliteIndex(str(server.root / "index.db"), OsDisk()))
    with server.measured():
        position = install_snapshot(
            OsDisk(), SnapshotPaths(*map(str, paths)), index, SystemRandom()
        )
    assert position == checkpoint.position


async def scrub(server: Server) -> None:
    """Verifies all rows and blobs once."""
    await server.put_objects()
    repair = IndexRepair(server.settings.storage.directory, OsDisk(), is_member=False)
    scrubber = build_scrubber(
        server.settings, server.gateway, None, server.throttle, server.resources, repair
    )
    with server.measured():
        while scrubber.progress < 1:
            await scrubber.step()


async def lifecycle(server: Server) -> None:
    """Expires all objects."""
    await server.put_objects()
    rule = LifecycleRule(
        id="a", status="Enabled", prefix="", expiration=LifecycleExpiration(days=1)
    )
    document = encode_configuration(LifecycleConfiguration(rule=(rule,)))
    await put_configuration(server.gateway, await server.create_bucket(), LIFECYCLE, document)
    with server.measured():
        assert await LifecyclePass(server.later, Ignored()).run() == server.count


async def key_rotation(server: Server) -> None:
    """Rewraps the data keys of all objects."""
    old, random = ring(1).active, SystemRandom()
    await server.put_objects(encryption=lambda: old.wrap(new_data_key(random), random))
    rotation = KeyRotation(server.gateway, ring(2, 1), Ignored())
    with server.measured():
        while not rotation.is_complete:
            await rotation.step()
    assert rotation.rewrapped_count == server.count


async def backup(server: Server) -> None:
    """Creates a full backup, and then an incremental backup that expires the first."""
    settings, tasks = server.settings, server.gateway.tasks
    await server.put_objects()
    target = open_target(settings.backup, str(server.root / "backup"), tasks)

    async def back_up(gateway: Any) -> Any:
        return await back_up_cluster(settings, gateway, tasks, target, 1, skip_damaged=False)

    with server.measured():
        assert (await back_up(server.gateway)).backup.blob_count == server.count
    await server.delete_objects(range(0, server.count, 10))
    with server.measured():
        assert (await back_up(server.later)).expired
