"""The bytes of a cluster, put together from settings."""

from __future__ import annotations

from contextlib import closing
from typing import TYPE_CHECKING

import pytest

from rucket.cluster.blobs.replicated_blobs import ReplicatedBlobs
from rucket.daemon.membership.identity import identity_of
from rucket.daemon.wiring.build import build_watermark_reader
from rucket.daemon.wiring.replicas import build_replica_repair, connect_cluster, serve_replicas
from rucket.daemon.wiring.system_resources import SystemResources
from rucket.datadir.data_directory import DataDirectory
from rucket.devices.node_devices import open_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.jobs.pacing.throttle import Throttle
from rucket.model.errors import DeviceUnavailableError
from rucket.model.records import ClusterNode, NodeState
from rucket.model.watermark import Watermark
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.store.blobs.mirrors.mirror_compactor import MirrorCompactor
from rucket.store.blobs.summaries.summary_format import DELETED, state_offset_bytes
from rucket.store.index.sqlite_index import SqliteIndexReader
from tests.unit.cluster.loopback_cluster import HOST, read, write
from tests.unit.cluster_fakes import FakeCluster, gateway_of
from tests.unit.daemon.wiring.prepared_nodes import free_pairs, prepared_node
from tests.unit.store.blobs.replica_node import segment_of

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
    blobs = ReplicatedBlobs(own, members, SystemThreads(), SystemRandom(), SystemClock())
    tasks = AsyncioTasks(1)
    throttle = Throttle(SystemClock(), SystemThreads(), 0)
    resources = SystemResources(here)
    keeping = build_replica_repair(here, own, members, tasks, throttle, lambda: True, resources)

    blob_id = await tasks.run_blocking(write, blobs, b"data")
    assert read(others, blob_id) == b"data"
    assert await tasks.run_blocking(members.peers[0].watermark) == Watermark.at(0)
    assert [job.name for job in keeping.jobs] == ["repair", "surplus"]
    for job in keeping.jobs:
        assert max([(await job.step()).pause_s for _ in range(3)]) >= 1

    resources.close()
    await tasks.run_blocking(cluster.close)
    index.close()
    await service.stop(1.0)
    tasks.close()


async def test_a_failed_read_is_compared_with_the_current_nodes(tmp_path):
    peers = tuple(f"{name}={HOST}:{port}" for name, port in zip("abc", free_pairs(3), strict=True))
    settings = prepared_node(tmp_path, "a", peers)
    directory = settings.storage.directory

    with (
        closing(SqliteIndexReader(directory.index)) as index,
        closing(connect_cluster(settings.cluster, index, directory)) as cluster,
    ):
        members = cluster.members
        members.require_all_tried(members.peers, FileNotFoundError())
        with pytest.raises(DeviceUnavailableError, match="cluster: c"):
            members.require_all_tried(members.peers[:1], FileNotFoundError())


@pytest.mark.parametrize("is_needed", [False, True])
async def test_a_summary_cannot_hide_a_replica_of_a_leaving_node(tmp_path, monkeypatch, is_needed):
    monkeypatch.setattr("rucket.cluster.blobs.surplus_deletion.SETTLED_S", 0)
    monkeypatch.setattr(
        "rucket.cluster.blobs.surplus_deletion.SurplusDeletion.remove_surplus",
        lambda *_: [blob_id for blob_id, _ in replicas if is_needed],
    )
    peers = tuple(f"{name}={HOST}:{port}" for name, port in zip("abc", free_pairs(3), strict=True))
    settings, replicas = prepared_node(tmp_path, "a", peers), segment_of([100])
    devices = open_node_devices(settings.storage.directory, settings.storage)
    devices.by_number[0].pack_replicas(replicas)
    mirrors, clock = devices.by_number[0].mirrors, SystemClock()
    list(MirrorCompactor(mirrors, clock, lambda _: iter(())).run_pass())
    with next(tmp_path.rglob("summaries/*")).open("r+b") as summary:
        summary.seek(state_offset_bytes(4096))
        summary.write(DELETED)
    assert not devices.blobs.list_ids(None, 1)
    cluster, tasks = connect_cluster(settings.cluster, None), AsyncioTasks(1)
    nodes = [
        ClusterNode(name, address, state=NodeState.LEAVING if name == "a" else NodeState.MEMBER)
        for name, address in (each.split("=") for each in peers)
    ]
    for unused in cluster.members.update(nodes):
        unused.close()

    with closing(devices), closing(tasks), closing(cluster), SystemResources(settings) as resources:
        throttle = Throttle(clock, SystemThreads(), 0)
        remover = build_replica_repair(
            settings, devices.blobs, cluster.members, tasks, throttle, lambda: True, resources
        ).surplus_remover
        for _ in range(3):
            while remover.step():
                pass

        assert remover.is_drained != is_needed
