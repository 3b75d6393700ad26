"""Bulk connections on real sockets, observed through a relay."""

from __future__ import annotations

import asyncio
import random
import socket
import ssl
import struct
import threading
from contextlib import closing, suppress
from queue import SimpleQueue
from types import SimpleNamespace
from typing import TYPE_CHECKING

import pytest
import uvloop

from rucket.config.tables.cluster import ClusterSettings
from rucket.model.errors import DeviceError
from rucket.model.messages.replica_messages import BATCH_SIZE_BYTES_MAX, encode_batch
from rucket.net.clients.http_client import HttpClient
from rucket.net.cluster.bulk_connection import BulkConnection, create_offer
from rucket.net.cluster.link_client import PeerLink
from rucket.net.cluster.peer_watch import PeerMonitor
from rucket.net.cluster.replica_client import ReplicaClient
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.store.blobs.blob_ids import new_file_blob_id
from rucket.wire.internode import link_server
from tests.support.polling import wait_until
from tests.unit.cluster.loopback_cluster import HOST, WAIT_S_MAX, Node, ServiceLoop, client_of

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

MIB = 1024 * 1024
BLOB_ID = new_file_blob_id(0, SystemRandom())
DATA = random.Random(1).randbytes(3 * MIB + 5)
TRUSTED = b"region="


class Relay:
    """Forwards connections to a node, and records their bytes.

    Attributes:
        streams: the bytes of each direction of each connection.
        damages_next: whether to flip one bit in the middle of the next large transfer.
    """

    def __init__(self, port: int) -> None:
        self.streams: list[bytearray] = []
        self.damages_next = False
        self._target = HOST, port
        self._listener = socket.create_server((HOST, 0))
        self.port = self._listener.getsockname()[1]
        self._sockets: list[socket.socket] = []
        self._pumps: list[threading.Thread] = []
        self._acceptor = threading.Thread(target=self._accept)
        self._acceptor.start()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                self._sockets.append(self._listener.accept()[0])
                self._sockets.append(socket.create_connection(self._target))
                for ends in (self._sockets[-2:], self._sockets[:-3:-1]):
                    self._pumps.append(threading.Thread(target=self._pump, args=ends))
                    self._pumps[-1].start()

    def _pump(self, source: socket.socket, target: socket.socket) -> None:
        self.streams.append(stream := bytearray())
        with suppress(OSError):
            while data := bytearray(source.recv(65_536)):
                if self.damages_next and len(stream) <= MIB // 2 < len(stream) + len(data):
                    self.damages_next = False
                    data[MIB // 2 - len(stream)] ^= 1
                stream += data
                target.sendall(data)
        with suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def count(self, data: bytes) -> int:
        return sum(stream.count(data) for stream in self.streams)

    def close(self) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._acceptor.join()
        for sock in self._sockets:
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
        for pump in self._pumps:
            pump.join()
        for sock in (self._listener, *self._sockets):
            sock.close()


@pytest.fixture(params=[uvloop.new_event_loop], ids=["uvloop"])
def node(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Node]:
    with closing(ServiceLoop(request.param)) as loop:
        made = Node(tmp_path, "one", loop)
        yield made
        made.stop()


def _client(node: Node, port: int, trusted_network: bytes = b"") -> closing[ReplicaClient]:
    return closing(
        client_of("one", port, node.tls[1], timeout_s=WAIT_S_MAX, trusted_network=trusted_network)
    )


@pytest.fixture(autouse=True)
def _patient_reads(monkeypatch: pytest.MonkeyPatch) -> None:
    """Prevents a busy machine from failing a read."""
    monkeypatch.setattr("rucket.net.cluster.link_client.READ_STALL_S_MAX", WAIT_S_MAX)
    monkeypatch.setattr("rucket.net.cluster.peer_liveness.WAIT_S_MAX", WAIT_S_MAX)
    monkeypatch.setattr(link_server, "READ_S_MAX", WAIT_S_MAX)


def _upload(client: ReplicaClient) -> bool:
    ended = SimpleQueue[bool]()
    upload = client.send(BLOB_ID, len(DATA), ended.put)
    upload.write(DATA)
    upload.finish()
    return ended.get(timeout=WAIT_S_MAX)


def _uses_bulk(client: ReplicaClient) -> bool:
    (session,) = client._bulk_link._sessions
    return session._is_bulk


def _network(**settings: object) -> bytes:
    return ClusterSettings(**settings).trusted_network


PLAIN = {"encrypt_bulk_data": False}


@pytest.mark.parametrize(
    ("of_client", "of_server", "is_visible"),
    [
        ({}, {}, False),
        (PLAIN, {}, False),
        ({}, PLAIN, False),
        (PLAIN, PLAIN, True),
        (PLAIN | {"location": "region=a,zone=1"}, PLAIN | {"location": "region=a,zone=2"}, True),
        (PLAIN | {"location": "region=a"}, PLAIN | {"location": "region=b"}, False),
    ],
)
def test_data_is_visible_only_if_both_nodes_of_one_region_permit_it(
    node: Node, of_client: dict, of_server: dict, *, is_visible: bool
) -> None:
    node.trusted_network = _network(**of_server)
    node.start()

    with (
        closing(Relay(node.port)) as relay,
        _client(node, relay.port, _network(**of_client)) as client,
    ):
        assert _upload(client)
        assert client.read(BLOB_ID, 0, len(DATA)) == DATA

        assert _uses_bulk(client)
        assert relay.count(DATA[1000:1032]) == (2 if is_visible else 0)
        assert relay.count(BLOB_ID) == 0


@pytest.mark.parametrize("node", [uvloop.new_event_loop, asyncio.new_event_loop], indirect=True)
def test_a_peer_without_bulk_connections_gets_an_ordinary_link(
    node: Node, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(link_server, "_BULK_PATH", b"/unknown")
    node.start()

    with closing(Relay(node.port)) as relay, _client(node, relay.port, TRUSTED) as client:
        assert _upload(client)
        assert client.read(BLOB_ID, 0, len(DATA)) == DATA

        assert not _uses_bulk(client)
        assert relay.count(DATA[1000:1032]) == 0
    assert "node one" not in caplog.text


def test_the_bulk_connections_of_several_peers_share_a_fixed_number_of_threads(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.own.store_replicas([(BLOB_ID, DATA)])
    node.start()
    threads, outcome = set(), PeerLink._outcome

    def observed(*arguments: object) -> object:
        threads.add(threading.current_thread())
        return outcome(*arguments)

    monkeypatch.setattr(PeerLink, "_outcome", observed)
    with closing(PeerMonitor(bulk_thread_count=2)) as watch:
        for name in "abc":
            http = HttpClient(
                f"https://{HOST}:{node.port}", WAIT_S_MAX, node.tls[1], "", SystemClock()
            )
            with closing(ReplicaClient(name, http, SystemClock(), watch)) as client:
                assert client.read(BLOB_ID, 0, MIB) == DATA[:MIB]

    assert [thread.is_alive() for thread in threads] == [False, False]


def _is_tls(stream: bytes) -> bool:
    """Returns whether a stream consists of TLS records. Source: RFC 8446, section 5.1."""
    offset = 0
    while offset + 5 <= len(stream):
        kind, version, size_bytes = struct.unpack_from(">BHH", stream, offset)
        if kind not in range(20, 24) or version not in (0x301, 0x303) or size_bytes > 2**14 + 256:
            return False
        offset += 5 + size_bytes
    return True


@pytest.mark.parametrize("side", ["client", "server", "neither"])
def test_either_node_can_keep_all_traffic_on_standard_tls(node: Node, side: str) -> None:
    node.is_tls_only = side == "server"
    node.start()
    options = {"timeout_s": WAIT_S_MAX, "is_tls_only": side == "client"}
    streamed = SimpleQueue()

    async def stream() -> None:
        client.read_fragment(BLOB_ID, 0, MIB, streamed.put)

    with (
        closing(Relay(node.port)) as relay,
        closing(client_of("one", relay.port, node.tls[1], **options)) as client,
    ):
        assert _upload(client)
        assert client.read(BLOB_ID, 0, len(DATA)) == DATA
        assert client.start_read(BLOB_ID, 0, MIB).wait(WAIT_S_MAX) == DATA[:MIB]
        node._loop.run(stream())
        assert streamed.get(timeout=WAIT_S_MAX).data == DATA[:MIB]

    assert all(map(_is_tls, relay.streams)) == (side != "neither")


def test_standard_tls_excludes_unencrypted_data() -> None:
    with pytest.raises(ValueError, match="contradicts `encrypt_bulk_data = false`"):
        ClusterSettings(tls_only=True, **PLAIN)


def test_the_largest_batch_uses_a_bulk_connection(node: Node) -> None:
    node.start()
    ended = SimpleQueue[bool]()
    overhead_bytes = len(encode_batch([(BLOB_ID, b"")]))
    data = (DATA * 6)[: BATCH_SIZE_BYTES_MAX - overhead_bytes]

    with _client(node, node.port) as client:
        client.send_batch(encode_batch([(BLOB_ID, data)]), ended.put)

        assert ended.get(timeout=WAIT_S_MAX)
        assert _uses_bulk(client)
        assert client.read(BLOB_ID, len(data) - MIB, MIB) == data[-MIB:]


def test_a_failure_after_the_upgrade_falls_back_to_the_link(
    node: Node, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(BulkConnection, "start", BulkConnection.abort)
    node.start()

    with _client(node, node.port) as client:
        assert _upload(client)

        assert not _uses_bulk(client)
    assert "cannot switch to a bulk connection" in caplog.text


def test_a_client_without_a_node_certificate_gets_no_bulk_connection(
    node: Node, tmp_path: Path
) -> None:
    node.trusted_network = TRUSTED
    node.start()
    anonymous = ssl.create_default_context(cafile=tmp_path / "cert.pem")

    with closing(client_of("one", node.port, anonymous, trusted_network=TRUSTED)) as client:
        assert not _upload(client)

    assert node.own.head_of(BLOB_ID, 0) is None


@pytest.mark.parametrize("network", [b"", TRUSTED])
def test_an_upload_that_is_damaged_in_transit_is_not_stored(node: Node, network: bytes) -> None:
    node.trusted_network = network
    node.start()

    with closing(Relay(node.port)) as relay, _client(node, relay.port, network) as client:
        relay.damages_next = True
        assert not _upload(client)

        assert node.own.head_of(BLOB_ID, 0) is None
        wait_until(lambda: node.links.reserved_bytes == 0, timeout_s=WAIT_S_MAX)
        assert _upload(client)


def test_a_read_that_is_damaged_in_transit_is_repeated(
    node: Node, caplog: pytest.LogCaptureFixture
) -> None:
    node.own.store_replicas([(BLOB_ID, DATA)])
    node.start()

    with closing(Relay(node.port)) as relay, _client(node, relay.port) as client:
        relay.damages_next = True
        assert client.read(BLOB_ID, 0, MIB) == DATA[:MIB]

    assert "a record failed authentication" in caplog.text


def test_an_unencrypted_read_that_is_damaged_in_transit_fails(node: Node) -> None:
    node.own.store_replicas([(BLOB_ID, DATA)])
    node.trusted_network = TRUSTED
    node.start()

    with closing(Relay(node.port)) as relay, _client(node, relay.port, TRUSTED) as client:
        relay.damages_next = True
        with pytest.raises(DeviceError, match="corrupted in transit"):
            client.read(BLOB_ID, 0, MIB)


def test_a_reset_behind_unread_data_closes_the_connection() -> None:
    async def receive(sock: socket.socket) -> None:
        closed = asyncio.Event()
        handler = SimpleNamespace(
            opened_bulk=lambda *_, **__: None,
            writable=lambda: None,
            received_messages=lambda _: None,
            closed=closed.set,
        )
        BulkConnection(sock, create_offer(b""), create_offer(b""), handler, is_client=True).start()
        await asyncio.wait_for(closed.wait(), WAIT_S_MAX)

    with (
        socket.create_server((HOST, 0)) as listener,
        socket.create_connection(listener.getsockname()) as sock,
        closing(ServiceLoop(uvloop.new_event_loop)) as loop,
    ):
        with listener.accept()[0] as peer:
            peer.sendall(b"\0")
            peer.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        loop.run(receive(sock))


def test_concurrent_reads_may_exceed_the_socket_buffers_and_the_window(node: Node) -> None:
    node.own.store_replicas([(BLOB_ID, DATA)])
    node.start()

    with closing(Relay(node.port)) as relay, _client(node, relay.port) as client:
        reads = [client.start_read(BLOB_ID, offset, 2 * MIB) for offset in range(12)]

        for offset, read in enumerate(reads):
            assert read.wait(WAIT_S_MAX) == DATA[offset : offset + 2 * MIB]
        wait_until(lambda: node.links.reserved_bytes == 0, timeout_s=WAIT_S_MAX)


@pytest.mark.parametrize("node", [uvloop.new_event_loop, asyncio.new_event_loop], indirect=True)
def test_a_stopping_node_completes_an_upload_and_then_closes(
    node: Node, caplog: pytest.LogCaptureFixture
) -> None:
    node.start()
    ended = SimpleQueue[bool]()

    with _client(node, node.port) as client:
        upload = client.send(BLOB_ID, len(DATA), ended.put)
        upload.write(DATA[:MIB])
        wait_until(lambda: client._bulk_link.queued_bytes == 0, timeout_s=WAIT_S_MAX)
        (session,) = client._bulk_link._sessions
        stopping = asyncio.run_coroutine_threadsafe(node._server.stop(WAIT_S_MAX), node._loop._loop)
        wait_until(lambda: not session.accepts_calls, timeout_s=WAIT_S_MAX)
        upload.write(DATA[MIB:])
        upload.finish()

        assert ended.get(timeout=WAIT_S_MAX)
        stopping.result(WAIT_S_MAX)
    assert "cut off" not in caplog.text
