"""A cluster of three nodes in one process: real blobs and services, over TLS on loopback."""

from __future__ import annotations

import asyncio
import ssl
import threading
from contextlib import ExitStack, contextmanager, nullcontext
from typing import TYPE_CHECKING, Any

import uvloop

from rucket.cluster.blobs.coded_blobs import is_fragment_run
from rucket.cluster.blobs.group_census import GroupDigestVerifier
from rucket.cluster.blobs.replicated_blobs import DEFAULT_REDUNDANCY, Redundancy, ReplicatedBlobs
from rucket.cluster.members import Members
from rucket.disk.os_disk import OsDisk
from rucket.model.algorithms.liveness import PATIENCE_MAX
from rucket.model.errors import LogPositionLostError
from rucket.model.records import ClusterNode, NodeState
from rucket.model.watermark import Watermark
from rucket.net.clients.http_client import HttpClient
from rucket.net.cluster.peer_queries import RESPONSE_TIMEOUT_S
from rucket.net.cluster.replica_client import ReplicaClient
from rucket.net.http.limits import HttpLimits
from rucket.net.http.upgradable_connection import UpgradableServer
from rucket.net.sockets.shared_ports import bind_shared
from rucket.runtime.asyncio_tasks import AsyncioTasks
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.runtime.system_threads import SystemThreads
from rucket.service.data.upload_memory import UploadMemory
from rucket.store.blobs.device_blobs import DeviceBlobs
from rucket.store.blobs.devices.blob_device import BlobDevice
from rucket.store.blobs.devices.device_flags import DeviceFlags
from rucket.store.blobs.files.file_blobs import FileBlobs
from rucket.store.blobs.node_blobs import NodeBlobs
from rucket.store.blobs.packed.packed_blobs import PackedBlobs
from rucket.store.blobs.packed.segment_writer import WriterPorts
from rucket.wire.internode.link_server import LinkService
from rucket.wire.internode.replica_server import ReplicaApp
from rucket.wire.s3.malformed_requests import render_malformed_request
from tests.support.certificates import write_certificate
from tests.unit.fakes import FakeIndex

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Coroutine, Iterable, Iterator, Sequence
    from pathlib import Path

    from rucket.cluster.placement import Policy
    from rucket.model.names import BlobId
    from rucket.ports.blobs import Blobs
    from rucket.ports.log import LogEntry
    from rucket.ports.replicas import BlobPeer


HOST = "127.0.0.1"
LIMITS = HttpLimits(256, 8192, 30.0, 30.0)
WAIT_S_MAX = 20.0


def contexts(directory: Path) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    """Of server and client: all members have the same certificate, and take no other."""
    if not (directory / "cert.pem").exists():
        write_certificate(directory, HOST)
    found = []
    for side in (ssl.PROTOCOL_TLS_SERVER, ssl.PROTOCOL_TLS_CLIENT):
        context = ssl.SSLContext(side)
        context.load_cert_chain(directory / "cert.pem", directory / "key.pem")
        context.load_verify_locations(directory / "cert.pem")
        context.verify_mode = ssl.CERT_REQUIRED
        found.append(context)
    return found[0], found[1]


def nothing_after(after: int) -> Sequence[LogEntry]:
    """A log that lacks all records behind one."""
    raise LogPositionLostError(after, after + 1)


class ServiceLoop:
    """The event loop of all services, on a thread: there is one for each process, and connections
    count on that.
    """

    def __init__(
        self, create_loop: Callable[[], asyncio.AbstractEventLoop] = uvloop.new_event_loop
    ) -> None:
        self._loop = create_loop()
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()
        self._reserved = ExitStack()

    def reserve_port(self) -> int:
        """Returns a port that the kernel assigns to no other socket until `close` is called.

        The port refuses connections while no node listens on it.
        """
        return self._reserved.enter_context(bind_shared(HOST, 0)).getsockname()[1]

    def run[T](self, coroutine: Coroutine[Any, Any, T]) -> T:
        """What comes of it."""
        return asyncio.run_coroutine_threadsafe(coroutine, self._loop).result(WAIT_S_MAX)

    def close(self) -> None:
        """Ends it, and all that still runs on it."""
        self.run(_end_other_tasks())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(WAIT_S_MAX)
        self._loop.close()
        self._reserved.close()


async def _end_other_tasks() -> None:
    """A connection that was cut off takes a moment to end."""
    others = asyncio.all_tasks() - {asyncio.current_task()}
    for task in others:
        task.cancel()
    await asyncio.gather(*others, return_exceptions=True)


def device_in(path: Path, number: int) -> BlobDevice:
    """Prepares a device in a directory."""
    path.mkdir(parents=True, exist_ok=True)
    files = FileBlobs(OsDisk(), str(path), number, SystemRandom())
    packed = PackedBlobs(
        WriterPorts(OsDisk(), SystemRandom(), SystemThreads()),
        SystemClock(),
        str(path / "packed"),
        number,
        64 * 1024 * 1024,
    )
    blobs = DeviceBlobs(files, packed)
    blobs.prepare()
    return BlobDevice(number, str(path), blobs, has_identity=False)


class Node:
    """A node and its service. A single device is the node's directory itself."""

    def __init__(
        self, root: Path, name: str, loop: ServiceLoop | None, disk_count: int = 1
    ) -> None:
        self.name = name
        self._loop = loop
        self.directory = root / name
        self.disks = [self.directory / f"disk-{number}" for number in range(disk_count)]
        if disk_count == 1:
            self.disks = [self.directory]
        devices = [device_in(path, number) for number, path in enumerate(self.disks)]
        self.files = devices[0].blobs.files
        self.marks = marks = DeviceFlags(OsDisk(), str(self.directory / "marks"))
        self.own = NodeBlobs(
            devices, OsDisk(), marks, SystemRandom(), SystemClock(), has_replicas=disk_count > 1
        )
        self.index = FakeIndex()
        self.watermark = Watermark.at(1 << 40)
        self.read_log: Callable[[int], Sequence[LogEntry]] = nothing_after
        self.tls = contexts(root)
        self.port = 0
        self.has_link = True
        self.trusted_network = b""
        self.is_tls_only = False
        self._server: UpgradableServer | None = None
        self._tasks: AsyncioTasks | None = None

    def start(self) -> None:
        """Serves from now on, where it did before."""
        self.port = self.port or self._loop.reserve_port()
        self._loop.run(self._start())

    async def _start(self) -> None:
        self._tasks = AsyncioTasks(4)
        groups = GroupDigestVerifier(self.own, lambda: nullcontext(self.index))
        application = ReplicaApp(
            self.own, self._tasks, lambda: self.watermark, log=self._read_log, groups=groups
        )
        links = self.links = LinkService(
            self.own,
            self._tasks,
            measure_space=self.own.replica_space_bytes,
            trusted_network=self.trusted_network,
            is_tls_only=self.is_tls_only,
        )
        self._server = UpgradableServer(
            links.wrap(application) if self.has_link else application,
            lambda error: render_malformed_request(error.status, error.reason),
            LIMITS,
            SystemClock(),
            UploadMemory(),
        )
        await self._server.listen(HOST, self.port, self.tls[0])

    def _read_log(self, after: int) -> Sequence[LogEntry]:
        return self.read_log(after)

    def stop(self) -> None:
        """Ends its service; harmless where it doesn't run."""
        if self._server is not None:
            self._loop.run(self._server.stop(0.1))
            self._tasks.close()
            self._server = None

    def client(self) -> ReplicaClient:
        """As another member has it; more patient, as all nodes share one process here."""
        return client_of(
            self.name,
            self.port,
            self.tls[1],
            timeout_s=WAIT_S_MAX,
            patience=PATIENCE_MAX,
        )


def client_of(
    name: str,
    port: int,
    tls: ssl.SSLContext,
    server_name: str = "",
    timeout_s: float = RESPONSE_TIMEOUT_S,
    *,
    trusted_network: bytes = b"",
    is_tls_only: bool = False,
    patience: float = 1.0,
) -> ReplicaClient:
    """A node on this machine, as another member has it."""
    clock = SystemClock()
    client = HttpClient(f"https://{HOST}:{port}", timeout_s, tls, server_name, clock)
    return ReplicaClient(
        name,
        client,
        clock,
        is_fragment_run=is_fragment_run,
        trusted_network=trusted_network,
        is_tls_only=is_tls_only,
        patience=lambda: patience,
    )


class Cluster:
    """Nodes, and the blobs of the cluster as each of them sees them.

    Attributes:
        members: for each node, the ways to the others.
    """

    def __init__(self, nodes: list[Node], redundancy: Redundancy = DEFAULT_REDUNDANCY) -> None:
        self.nodes = nodes
        by_name = {node.name: node for node in nodes}
        self.members = [Members(node.name, lambda it: by_name[it.name].client()) for node in nodes]
        self.set_nodes(by_name)
        self.blobs = [
            ReplicatedBlobs(
                node.own, members, SystemThreads(), SystemRandom(), SystemClock(), redundancy
            )
            for node, members in zip(nodes, self.members, strict=True)
        ]

    @property
    def clients(self) -> list[list[ReplicaClient]]:
        """For each node, those of the others."""
        return [list(members.peers) for members in self.members]

    def set_nodes(
        self, names: Iterable[str], leaving: Collection[str] = (), policy: Policy | None = None
    ) -> None:
        """Has these be all nodes, for each of them."""
        counts = {node.name: node.own.disk_counts() for node in self.nodes if len(node.disks) > 1}
        nodes = [
            ClusterNode(
                name,
                name,
                state=NodeState(name in leaving),
                disk_count=total,
                writable_disk_count=writable,
            )
            for name in sorted(names)
            for total, writable in [counts.get(name, (1, 1))]
        ]
        for members in self.members:
            for unused in members.update(nodes, policy):
                unused.close()


def members_of(own: str, clients: Sequence[BlobPeer]) -> Members:
    """A node, and others that are reached by these."""
    by_name = {client.name: client for client in clients}
    members = Members(own, lambda node: by_name[node.name])
    members.update([ClusterNode(name, name) for name in (own, *by_name)])
    return members


@contextmanager
def running_cluster(
    root: Path,
    count: int = 3,
    redundancy: Redundancy = DEFAULT_REDUNDANCY,
    *,
    disk_count: int = 1,
) -> Iterator[Cluster]:
    """A cluster whose nodes are up."""
    loop = ServiceLoop()
    nodes = [Node(root, f"node-{number}", loop, disk_count) for number in range(count)]
    for node in nodes:
        node.start()
    made = Cluster(nodes, redundancy)
    try:
        yield made
    finally:
        made.set_nodes(())
        for node in nodes:
            node.stop()
        loop.close()


def write(blobs: Blobs, data: bytes, *, is_sized: bool = True) -> BlobId:
    """Writes a blob, in pieces of up to a MiB."""
    writer = blobs.create("STANDARD", len(data) if is_sized else None)
    try:
        for start in range(0, len(data), 1024 * 1024):
            writer.write(data[start : start + 1024 * 1024])
        return writer.finish()
    except BaseException:
        writer.abort()
        raise


def read(blobs: Blobs, blob_id: BlobId) -> bytes:
    """A whole blob."""
    reader = blobs.open(blob_id)
    try:
        size_bytes = min(reader.size_bytes, 1024 * 1024)
        return b"".join(
            reader.read(start, min(size_bytes, reader.size_bytes - start))
            for start in range(0, reader.size_bytes, size_bytes or 1)
        )
    finally:
        reader.close()


def damage(server, blob_id, offset):
    path = next(server.directory.rglob(blob_id.hex()))
    content = bytearray(path.read_bytes())
    content[offset] ^= 1
    path.write_bytes(content)
