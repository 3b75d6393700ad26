"""The bytes of a cluster, put together from settings."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.blobs.replicated_blobs import ReplicatedBlobs
from rucket.daemon.wiring.build import build_watermark_reader
from rucket.daemon.wiring.replicas import build_replica_repair, connect_cluster, serve_replicas
from rucket.daemon.wiring.replicated_log import identity_of
from rucket.daemon.wiring.system_resources import SystemResources
from rucket.datadir.data_directory import DataDirectory
from rucket.devices.node_devices import open_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.jobs.throttle import Throttle
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.store.index.sqlite_index import SqliteIndexReader
from tests.unit.cluster.loopback_cluster import HOST, read, write
from tests.unit.cluster_fakes import FakeCluster, gateway_of
from tests.unit.daemon.wiring.prepared_nodes import free_pairs, prepared_node

if TYPE_CHECKING:
    from pathlib import Path


async def test_members_keep_and_answer_each_other(tmp_path: Path) -> None:
    """Two of three, from nothing but their settings."""
    peers = tuple(f"{name}={HOST}:{port}" for name, port in zip("abc", free_pairs(3), strict=True))

    here, there = (prepared_node(tmp_path, name, peers) for name in "ab")
    own, others = (
        open_node_devices(DataDirectory(str(each.storage.data_dir), OsDisk()), each.storage).blobs
        for each in (here, there)
    )
    identity = identity_of(there.cluster, SystemClock())
    gateway = gateway_of(FakeCluster())
    service = await serve_replicas(
        there, others, build_watermark_reader(there), identity.server, None, gateway
    )
    index = SqliteIndexReader(DataDirectory(str(here.storage.data_dir), OsDisk()).index)
    cluster = connect_cluster(here.cluster, index)
    assert cluster is not None
    members = cluster.members
    blobs = ReplicatedBlobs(own, members, SystemThreads(), SystemRandom())
    tasks = AsyncioTasks(1)
    throttle = Throttle(SystemClock(), SystemThreads(), 0)
    resources = SystemResources(here)
    keeping = build_replica_repair(here, own, members, tasks, throttle, lambda: True, resources)

    blob_id = await tasks.run_blocking(write, blobs, b"data")
    assert read(others, blob_id) == b"data"
    assert await tasks.run_blocking(members.peers[0].watermark_hlc) == 0
    assert [job.name for job in keeping.jobs] == ["repair", "surplus"]
    for job in keeping.jobs:
        assert max([(await job.step()).pause_s for _ in range(3)]) >= 1

    resources.close()
    await tasks.run_blocking(cluster.close)
    index.close()
    await service.stop(1.0)
    tasks.close()
