"""Connections to another member; `tests/unit/cluster/blobs` has clusters."""

from __future__ import annotations

from queue import SimpleQueue
from typing import TYPE_CHECKING, Any

from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.net.cluster.replica_client import ReplicaClient
from tests.unit.cluster.loopback_cluster import WAIT_S_MAX, Node, ServiceLoop

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

    from rucket.net.clients.http_client import Connection


def test_a_connection_is_given_back_once_nobody_waits_on_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else the end of an upload would hide from the watch who waits there next."""
    were_watched: list[bool] = []
    keep = ReplicaClient.release

    def noted_keep(self: ReplicaClient, connection: Connection, **options: Any) -> None:
        were_watched.append(connection in self._busy)
        keep(self, connection, **options)

    monkeypatch.setattr(ReplicaClient, "release", noted_keep)
    loop, has_ended = ServiceLoop(), SimpleQueue[bool]()
    node = Node(tmp_path, "one", loop)
    node.has_link = False
    node.start()
    client = node.client()
    try:
        upload = client.send(BlobId(bytes(ID_SIZE_BYTES)), 4, has_ended.put)
        upload.write(b"data")
        upload.finish()

        assert has_ended.get(timeout=WAIT_S_MAX)
    finally:
        client.close()
        node.stop()
        loop.close()
    assert were_watched
    assert not any(were_watched)
