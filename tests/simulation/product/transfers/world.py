"""A gateway that writes and streams erasure-coded blobs over simulated blob links.

The nodes have no metadata and keep their fragments in memory, so a run takes milliseconds.
"""

from __future__ import annotations

from contextlib import closing
from types import SimpleNamespace

from rucket.cluster.blobs.fragment_writers import FragmentWriters
from rucket.cluster.erasure import Profile, coder_for
from rucket.cluster.fragments.open_fragments import OPEN_S_MAX, OpenFragments
from rucket.cluster.fragments.streams import FragmentStreams
from rucket.cluster.members import Members, holders_of
from rucket.model.errors import CorruptionError
from rucket.model.records import ClusterNode
from rucket.service.data.upload_memory import TransferMemory, UploadMemory
from rucket.store.blobs.blob_ids import new_coded_blob_id
from rucket.wire.internode.link_server import LinkService
from tests.simulation.product.world.deployment import Deployment
from tests.simulator.links import InlineLink, ScheduledLink
from tests.simulator.process import Process, SimulatedClock, SimulatedRandom, SimulatedTasks
from tests.simulator.threads import SimulatedThreads
from tests.simulator.trace import Trace
from tests.unit.net.cluster.link_world import Store


class _Reader:
    def __init__(self, node, data):
        self._node, self._data, self.size_bytes = node, data, len(data)
        node.readers.add(self)

    def read(self, offset, size_bytes):
        assert self in self._node.readers
        assert offset + size_bytes <= self.size_bytes
        if offset <= self._node.damaged_offset < offset + size_bytes:
            raise CorruptionError("a fragment", "checksum mismatch")
        return self._data[offset : offset + size_bytes]

    def read_cached(self, offset, size_bytes):
        is_cached = self._node.random.random() < self._node.cached_share
        return self.read(offset, size_bytes) if is_cached else None

    def close(self):
        self._node.readers.remove(self)


class Node(Store):
    """A node's store and link server, and the gateway's `BlobPeer` for that node."""

    is_unreachable = is_unhealthy = is_partitioned = False
    fault_rate = 0.0
    cached_share = 0.7
    damaged_offset = -1

    def __init__(self, world, name):
        super().__init__()
        self.name, self.random = name, world.random
        self.readers, self.hung_devices, self.open_count = set(), set(), 0
        self.process = Process(world.scheduler, name)
        tasks = SimulatedTasks(self.process, hanging_devices=self.hung_devices)
        self.service = LinkService(self, tasks, fragments=OpenFragments(self, tasks))
        self.link = ScheduledLink(world.process, self, world.clock, world.random)
        self.read_fragment = self.link.read_fragment

    def open(self, name):
        super().open(name)
        self.open_count += 1
        return _Reader(self, self.blobs[name])

    def link_service(self):
        return (self.process, self.service) if self.process.alive else None

    def is_routed(self):
        return not self.is_partitioned

    def is_fault_due(self):
        return self.random.random() < self.fault_rate

    def mark_down(self, _):
        self.is_unreachable = self.is_unhealthy = True

    def send(self, blob_id, size_bytes, on_done, _):
        link, chunks = InlineLink(self.name, self, self.is_fault_due), []
        self.chunks = chunks
        return SimpleNamespace(
            write_parts=chunks.append,
            abort=chunks.clear,
            finish=lambda: on_done(link.upload(blob_id, size_bytes, chunks)),
        )

    def start_read(self, *arguments):
        link = InlineLink(self.name, self, self.is_fault_due)
        return SimpleNamespace(
            wait=lambda _: None if self.is_partitioned else link.read(*arguments)
        )


class TransferWorld(Deployment):
    """The nodes, and a gateway on the first node."""

    def __init__(self, seed=0, profile=(4, 2), spare_count=0, memory_bytes=1 << 30, listener=None):
        super().__init__(seed, Trace(listener))
        self.random = self.scheduler.random_stream("transfers")
        self.process, self.clock = self.observer, SimulatedClock(self.scheduler, "")
        self.coder = coder_for(Profile(*profile))
        names = [f"n{number}" for number in range(sum(profile) + spare_count)]
        self.nodes = {name: Node(self, name) for name in names}
        self.local = self.nodes["n0"]
        self.members = Members("n0", lambda node: self.nodes[node.name])
        self.members.update(ClusterNode(name, name) for name in names)
        self.memory = UploadMemory(memory_bytes)
        self._threads = SimulatedThreads(self.process)
        self._tokens = SimulatedRandom(self.scheduler, "ids")
        self.budget = TransferMemory(self.memory, self._threads.lock())
        self.streams = FragmentStreams(
            self.local.service.fragments, self.members, self.tasks, self.clock, self.budget
        )

    @property
    def transferred_bytes(self):
        return sum(node.link.transferred_bytes for node in self.nodes.values())

    def start_write(self, size_bytes):
        blob_id = new_coded_blob_id(0, *self.coder.profile, self._tokens)
        holders = holders_of(self.members.map, blob_id)
        writer = FragmentWriters(
            blob_id, size_bytes, self.coder, self.local, self._threads, self.budget
        )
        return writer.start(self.members, holders, len(holders))

    def write(self, data):
        writer = self.start_write(len(data))
        step = self.random.randint(1, 3 * self.coder.stripe_size_bytes)
        for start in range(0, len(data), step):
            writer.write(data[start : start + step])
        return writer.finish()

    def remote_holders(self, blob_id):
        """Returns the holders other than the gateway's node, starting with the data fragments."""
        return self.members.peers_named(holders_of(self.members.map, blob_id))

    def shuffle(self, blob_id):
        """Moves the fragments to arbitrary nodes, as membership changes can."""
        fragments = [node.blobs.pop(blob_id, None) for node in self.nodes.values()]
        self.random.shuffle(fragments)
        for node, fragment in zip(self.nodes.values(), fragments, strict=True):
            if fragment is not None:
                node.blobs[blob_id] = fragment

    async def read(self, *ranges, pause_s=0.0, on_part=lambda: None):
        data = bytearray()
        with closing(self.streams.open(ranges)) as stream:
            while len(data) < sum(each.size_bytes for each in ranges):
                data += await stream.read()
                assert self.memory.transfer_bytes <= self.memory.size_bytes_max
                on_part()
                if pause_s:
                    await self.tasks.sleep(pause_s)
        return data

    def check_nothing_is_held(self):
        """Ends the faults, and checks that all buffers and files are released."""
        for node in self.nodes.values():
            node.process.resume()
            node.hung_devices.clear()
            node.is_partitioned = False
        self.run(self.tasks.sleep(4 * OPEN_S_MAX))
        assert self.memory.transfer_bytes == 0, "memory was not released"
        for node in self.nodes.values():
            if node.process.alive:
                assert (node.service.reserved_bytes, node.readers) == (0, set())
            for task in node.process.dropped_tasks:
                task.coroutine.close()
