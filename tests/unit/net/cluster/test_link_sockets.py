"""The blob link on real TLS connections."""

from __future__ import annotations

import ssl
from contextlib import closing
from queue import SimpleQueue
from typing import TYPE_CHECKING

import pytest

from rucket.model.errors import DeviceUnavailableError
from rucket.model.messages.replica_messages import encode_batch
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import new_file_blob_id
from tests.unit.cluster.loopback_cluster import WAIT_S_MAX, Node, ServiceLoop, client_of

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from rucket.net.cluster.replica_client import ReplicaClient

BLOB_ID = new_file_blob_id(0, SystemRandom())


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Node]:
    with closing(ServiceLoop()) as loop:
        made = Node(tmp_path, "one", loop)
        yield made
        made.stop()


def _stores(client: ReplicaClient) -> bool:
    ended = SimpleQueue[bool]()
    client.send_batch(encode_batch([(BLOB_ID, b"data")]), ended.put)
    return ended.get(timeout=WAIT_S_MAX)


def test_a_client_without_a_node_certificate_gets_no_link(node: Node, tmp_path: Path) -> None:
    node.start()
    anonymous = ssl.create_default_context(cafile=tmp_path / "cert.pem")

    with closing(client_of("one", node.port, anonymous, timeout_s=WAIT_S_MAX)) as client:
        assert not _stores(client)

    assert node.own.head_of(BLOB_ID, 0) is None


def test_a_node_that_refuses_the_link_is_reported_but_not_marked_down(
    node: Node, caplog: pytest.LogCaptureFixture
) -> None:
    node.has_link = False
    node.start()

    with closing(client_of("one", node.port, node.tls[1], timeout_s=WAIT_S_MAX)) as client:
        with pytest.raises(DeviceUnavailableError):
            client.read(BLOB_ID, 0, 1)
        assert not client.is_unreachable

    assert (
        "node one refused the connection for blob transfers: "
        "unexpected response to the protocol upgrade: HTTP/1.1 404" in caplog.text
    )


def test_closing_a_client_completes_its_writes(node: Node) -> None:
    node.start()
    ended = SimpleQueue[bool]()

    with closing(node.client()) as client:
        client.send_batch(encode_batch([(BLOB_ID, b"data")]), ended.put)

    assert ended.get_nowait()
    assert not _stores(client)
