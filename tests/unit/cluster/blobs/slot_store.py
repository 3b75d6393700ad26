"""A cluster whose nodes hold one fragment on each disk."""

import random
from contextlib import contextmanager

from rucket.cluster.blobs.census import take_census
from rucket.cluster.blobs.replicated_blobs import Redundancy
from rucket.cluster.placement import Policy
from rucket.disk.os_disk import OsDisk
from rucket.ports.index import Table
from rucket.runtime.system import SystemClock, SystemRandom
from rucket.store.blobs.node_blobs import NodeBlobs
from tests.unit.cluster.keeping import Keeping
from tests.unit.cluster.loopback_cluster import running_cluster, write

PER_DISK = Policy(is_nested=True, is_per_disk=True)
REDUNDANCY = Redundancy(fragments_from_bytes=1)
DATA = random.Random(1).randbytes(1024 * 1024 + 777)


class Store:
    """A cluster with one object, and the repair of each node."""

    def __init__(self, cluster, root, node_count, policy):
        self.cluster = cluster
        self.nodes = cluster.nodes
        self.publish(node_count, policy)
        first = Keeping(cluster, root, number=0)
        others = [Keeping(cluster, root, first.log, n) for n in range(1, len(self.nodes))]
        self.keepers = [first, *others]
        self.log = first.log

    def publish(self, node_count=None, policy=PER_DISK):
        self.cluster.set_nodes([node.name for node in self.nodes[:node_count]], policy=policy)

    def put(self):
        blob_id = write(self.cluster.blobs[0], DATA)
        self.keepers[0].put("key", blob_id, len(DATA))
        return blob_id

    def repair(self, node_count=None):
        for _ in range(3):
            for keeper in self.keepers[:node_count]:
                keeper.run()

    def census(self, blob_id):
        return take_census(self.nodes[0].own, self.cluster.members[0], [blob_id])[0]

    def file_counts(self, blob_id):
        """The number of the blob's files on each disk of each node."""
        return [
            [len(list(disk.rglob(f"{blob_id.hex()[:20]}*"))) for disk in node.disks]
            for node in self.nodes
        ]

    def live_blob(self):
        with self.log.index.snapshot() as snapshot:
            ((blob_id, _),) = snapshot.scan(Table.BLOB_REFERENCES, b"", None, 9)
        return blob_id

    def unmount(self, node_number, disk_number):
        node = self.nodes[node_number]
        node.disks[disk_number].rename(node.directory / f"unmounted-{disk_number}")
        assert disk_number in node.own.lost_devices()

    def forget(self, node_number, disk_number):
        """Removes a disk for good, as a restart does after `rucket admin device forget`."""
        self.unmount(node_number, disk_number)
        node = self.nodes[node_number]
        devices = [each for each in node.own._table.devices.values() if each.number != disk_number]
        ports = OsDisk(), node.marks, SystemRandom(), SystemClock()
        NodeBlobs.__init__(node.own, devices, *ports, has_replicas=True)

    def mount(self, node_number, disk_number, *, is_empty):
        node = self.nodes[node_number]
        (node.directory / f"unmounted-{disk_number}").rename(node.disks[disk_number])
        if is_empty:
            for path in list(node.disks[disk_number].rglob("b3" + "?" * 30)):
                path.unlink()
        node.marks.clear_all()
        node.own._space._free_bytes.clear()
        node.own.lost_devices()


@contextmanager
def running_store(root, disk_count=4, *, spare_node_count=0, policy=PER_DISK):
    with running_cluster(root, 3 + spare_node_count, REDUNDANCY, disk_count=disk_count) as cluster:
        yield Store(cluster, root, 3, policy)
