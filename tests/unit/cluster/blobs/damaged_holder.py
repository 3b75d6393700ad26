"""A cluster node with a scrubber and a quarantine."""

import random
from dataclasses import replace

from rucket.cluster.blobs.replica_readers import LocalBlobs
from rucket.cluster.blobs.replica_repair import ReplicaRepairer
from rucket.cluster.blobs.replicated_blobs import DurabilityLevel, Redundancy
from rucket.cluster.erasure import Profile, coder_for
from rucket.disk.os_disk import OsDisk
from rucket.jobs.scrubbing.blob_scrubbing import HeldBlobs
from rucket.jobs.scrubbing.scrubber import Scrubber, ScrubPace
from rucket.runtime.system import SystemRandom
from rucket.store.blobs.blob_ids import new_coded_blob_id
from rucket.store.blobs.quarantine import FileQuarantine, NodeQuarantine
from tests.unit.cluster.keeping import Keeping
from tests.unit.jobs.scrubbing.scrub_world import BYTES_PER_S_MAX, CYCLE_S, ScrubWorld

SIZE_BYTES = 3 * 1024 * 1024
DATA = random.Random(0).randbytes(SIZE_BYTES)
REPLICAS = Redundancy(level=DurabilityLevel.DURABLE, fragments=None)


class Holder(Keeping):
    """The last node of a cluster, with its scrubber and its quarantine."""

    def __init__(self, cluster, root):
        self.directory, self.unrecoverable = root / "quarantine", []
        device = cluster.nodes[-1].own._table.devices[0].blobs
        quarantines = {0: FileQuarantine(OsDisk(), device, str(self.directory))}
        self.quarantine = NodeQuarantine(lambda _: 0, quarantines)
        self.world = ScrubWorld(is_member=True)
        super().__init__(cluster, root)

    def start(self):
        return ReplicaRepairer(
            replace(
                super().start()._ports,
                on_replaced=self.quarantine.retire_replaced,
                on_unrecoverable=self.unrecoverable.append,
            )
        )

    def refer_to(self, blob_id, size_bytes=SIZE_BYTES):
        self.put("key", blob_id, size_bytes)
        self.world.put_naming("key", blob_id, size_bytes)
        self.run()

    def scrubber(self):
        ports = replace(
            self.world.scrubber()._ports,
            blobs=LocalBlobs(self.own, needs_complete_blobs=False),
            whole_blobs=LocalBlobs(self.own, needs_complete_blobs=True),
            held=HeldBlobs(self.world.world.index, self.own.list_ids),
            quarantine=self.quarantine,
            replace=self.repairer.queue_replacement,
        )
        return Scrubber(ports, ScrubPace(CYCLE_S, BYTES_PER_S_MAX))

    def scrub(self):
        self.world.cycle(self.scrubber())

    def repair(self):
        assert not all(self.repairer.step() for _ in range(200)), "repair does not come to rest"


def store_fragments(holder):
    blob_id, coder = new_coded_blob_id(0, 2, 2, SystemRandom()), coder_for(Profile(2, 2))
    step = coder.stripe_size_bytes
    stripes = [coder.encode(DATA[start : start + step]) for start in range(0, len(DATA), step)]
    names = holder.members.map.fragment_holders(blob_id, 4)
    for server in holder.cluster.nodes:
        fragment = b"".join(pieces[names.index(server.name)] for pieces in stripes)
        server.own.store_replicas([(blob_id, fragment)])
    holder.refer_to(blob_id)
    return blob_id
