"""Which requests a node sends to its peers, and what it does about a peer that lags."""

from __future__ import annotations

import asyncio
import random
import threading
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

import pytest

from rucket.cluster.blobs.replicated_blobs import Redundancy
from rucket.cluster.blobs.write_quorum import WriteQuorum
from rucket.cluster.members import holders_of
from rucket.model.records import Content, Extent
from rucket.net.cluster import link_client
from rucket.net.cluster.link_client import PeerLink
from rucket.net.cluster.replica_client import ReplicaClient
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system_threads import SystemThreads
from rucket.service.data.reading import ByteSpan, open_content
from tests.support.polling import wait_until
from tests.unit.cluster.loopback_cluster import WAIT_S_MAX, members_of, running_cluster, write

if TYPE_CHECKING:
    from pathlib import Path

MIB = 1024 * 1024
DATA = random.Random(2).randbytes(3 * MIB)


def _record(monkeypatch: pytest.MonkeyPatch, owner: Any, name: str, calls: list[Any]) -> None:
    original = getattr(owner, name)

    def recorded(self: Any, *arguments: Any) -> Any:
        calls.append(self)
        return original(self, *arguments)

    monkeypatch.setattr(owner, name, recorded)


@pytest.mark.parametrize("span", [ByteSpan(0, 65_536), ByteSpan(2 * MIB + 5, MIB - 5)])
def test_a_remote_read_takes_one_request(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, span: ByteSpan
) -> None:
    async def get() -> object:
        tasks = AsyncioTasks(1)
        try:
            content = Content(extents=(Extent(blob_id, len(DATA)),))
            return await open_content(made.blobs[0], tasks, content, span)
        finally:
            tasks.close()

    with running_cluster(tmp_path) as made:
        blob_id = write(made.blobs[0], DATA)
        wait_until(
            lambda: all(node.own.head_of(blob_id, 0) for node in made.nodes), timeout_s=WAIT_S_MAX
        )
        made.nodes[0].own.delete(blob_id)
        requests: list[object] = []
        _record(monkeypatch, PeerLink, "read", requests)
        _record(monkeypatch, ReplicaClient, "sizes", requests)

        assert asyncio.run(get()) == DATA[span.offset : span.end]
        assert len(requests) == 1


def test_a_deletion_reaches_the_holders_and_spares_other_nodes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ReplicaClient, "is_unhealthy", False)
    with running_cluster(tmp_path, 6, Redundancy(fragments=None)) as made:
        blob_id = write(made.blobs[0], b"data")
        wait_until(
            lambda: sum(bool(node.own.head_of(blob_id, 0)) for node in made.nodes) == 3,
            timeout_s=WAIT_S_MAX,
        )
        asked: list[ReplicaClient] = []
        _record(monkeypatch, ReplicaClient, "queue_delete", asked)

        made.blobs[0].delete(blob_id)

        holders = set(holders_of(made.members[0].map, blob_id))
        assert {client.name for client in asked} == holders - {"node-0"}
        wait_until(
            lambda: not any(node.own.head_of(blob_id, 0) for node in made.nodes),
            timeout_s=WAIT_S_MAX,
        )


def test_writes_continue_past_a_peer_whose_disk_hangs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(link_client, "WINDOW_BYTES", MIB)
    recovered = threading.Event()
    with running_cluster(tmp_path) as made:
        hanging = made.nodes[2].own
        monkeypatch.setattr(hanging, "store_replicas", lambda _: recovered.wait())
        try:
            blob_ids = [made.blobs[0].store_all("STANDARD", [DATA[:MIB]])[0] for _ in range(4)]

            assert all(made.nodes[1].own.head_of(blob_id, 0) for blob_id in blob_ids)
            assert MIB < made.clients[0][1]._link.queued_bytes < 2 * MIB
        finally:
            recovered.set()


@pytest.mark.parametrize(
    ("other_backlog_s", "other_ends", "needed_count", "is_skipped"),
    [
        (0.1, None, 2, True),
        (1.5, None, 2, False),
        (1.5, True, 2, True),
        (0.1, False, 2, False),
        (0.1, None, 3, False),
        (1.5, None, 1, False),
    ],
)
def test_a_lagging_peer_is_skipped_only_if_faster_nodes_form_the_quorum(
    *, other_backlog_s: float, other_ends: bool | None, needed_count: int, is_skipped: bool
) -> None:
    lagging = SimpleNamespace(name="lagging", backlog_s=2.0)
    other = SimpleNamespace(name="other", backlog_s=other_backlog_s)
    members = members_of("own", [lagging, other])
    quorum = WriteQuorum(SystemThreads(), [], members, ["own", "lagging", "other"], needed_count)
    if other_ends is not None:
        quorum.callback_for(other)(other_ends)

    assert quorum.may_skip(lagging)() == is_skipped
