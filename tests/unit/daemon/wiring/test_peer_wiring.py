"""The blob link and the shared peer health, as the processes of a node are wired."""

from __future__ import annotations

import asyncio
from contextlib import closing
from typing import TYPE_CHECKING

from rucket.daemon.membership.identity import identity_of
from rucket.daemon.wiring.build import build_gateway, build_maintenance, build_watermark_reader
from rucket.daemon.wiring.replicas import serve_replicas
from rucket.datadir.run_files import peer_health_file
from rucket.devices.node_devices import open_node_devices
from rucket.model.algorithms.health import Health
from rucket.runtime.system import SystemClock
from rucket.store.index.row_versions import SIZE_BYTES, RowVersions
from tests.support.polling import wait_until_async
from tests.unit.cluster.loopback_cluster import HOST, WAIT_S_MAX, write
from tests.unit.cluster_fakes import FakeCluster, gateway_of
from tests.unit.daemon.wiring.prepared_nodes import free_pairs, prepared_node

if TYPE_CHECKING:
    from pathlib import Path

    from rucket.daemon.wiring.build import GatewayParts


def _peers() -> tuple[str, ...]:
    return tuple(f"{name}={HOST}:{port}" for name, port in zip("abc", free_pairs(3), strict=True))


def _close(parts: GatewayParts) -> None:
    parts.cluster.close()
    parts.devices.close()
    parts.tasks.close()
    parts.index.close()


async def test_a_gateway_writes_and_reads_replicas_on_the_link(tmp_path: Path) -> None:
    peers = _peers()
    here, there = (prepared_node(tmp_path, name, peers) for name in "ab")
    tls = identity_of(there.cluster, SystemClock()).server
    with closing(open_node_devices(there.storage.directory, there.storage)) as devices:
        service = await serve_replicas(
            there,
            devices.blobs,
            build_watermark_reader(there),
            tls,
            None,
            gateway_of(FakeCluster()),
        )
        parts = build_gateway(here, RowVersions(bytearray(SIZE_BYTES)))
        run = parts.tasks.run_blocking
        blob_id = await run(write, parts.context.blobs, b"data")
        found = await run(parts.cluster.members.peers[0].read_first, blob_id, 0, 9)
        await asyncio.to_thread(_close, parts)
        await service.stop(WAIT_S_MAX)

    # Only the link returns the data together with the size.
    assert found == (4, b"data")


async def test_only_the_maintenance_process_sends_heartbeats(tmp_path: Path) -> None:
    settings, stamps = (
        prepared_node(tmp_path, "a", _peers()),
        RowVersions(bytearray(SIZE_BYTES)),
    )
    gateway = build_gateway(settings, stamps)
    clients = gateway.cluster.members.peers
    await wait_until_async(
        lambda: all(client.liveness._reported for client in clients), timeout_s=WAIT_S_MAX
    )
    assert not any(client.is_unreachable for client in clients), "nobody has contacted the peers"

    maintenance = build_maintenance(settings, stamps)
    await wait_until_async(
        lambda: all(client.is_unreachable for client in clients), timeout_s=WAIT_S_MAX
    )

    report = peer_health_file(settings.storage.directory).read()
    assert report == dict.fromkeys("bc", Health.FAILED)
    _close(gateway)
    _close(maintenance)
