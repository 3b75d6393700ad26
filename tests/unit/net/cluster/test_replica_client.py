"""Connections to another member; `tests/unit/cluster/blobs` has clusters."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket.model.names import ID_SIZE_BYTES, BlobId
from rucket.net.cluster.peer_liveness import PeerLiveness
from tests.unit.cluster.loopback_cluster import Node, ServiceLoop

if TYPE_CHECKING:
    from pathlib import Path

    import pytest

    from rucket.net.clients.http_client import Connection


def test_a_connection_is_given_back_once_nobody_waits_on_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Else the end of a request would hide from the watch who waits there next."""
    were_watched: list[bool] = []
    keep = PeerLiveness.release

    def noted_keep(self: PeerLiveness, connection: Connection, **options: Any) -> None:
        were_watched.append(connection in self._busy)
        keep(self, connection, **options)

    monkeypatch.setattr(PeerLiveness, "release", noted_keep)
    loop = ServiceLoop()
    node = Node(tmp_path, "one", loop)
    node.start()
    client = node.client()
    try:
        assert client.sizes([BlobId(bytes(ID_SIZE_BYTES))]) == [None]
    finally:
        client.close()
        node.stop()
        loop.close()
    assert were_watched
    assert not any(were_watched)
