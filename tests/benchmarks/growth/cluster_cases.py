"""The cases for jobs of cluster nodes. All peers share one blob store in this process."""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from rucket.cluster.blobs.group_census import GroupDigestVerifier
from rucket.cluster.blobs.missing_replicas import MissingReplicaCounter
from rucket.cluster.blobs.repair_backlog import ClusterRepairBacklog
from rucket.cluster.blobs.repair_ports import RepairPorts
from rucket.cluster.blobs.replica_repair import ReplicaRepairer
from rucket.cluster.blobs.surplus_deletion import SETTLED_S
from rucket.cluster.blobs.surplus_replicas import SurplusReplicaPorts, SurplusReplicaRemover
from rucket.cluster.members import Members
from rucket.cluster.placement import GROUP_COUNT
from rucket.config.settings import Settings
from rucket.devices.node_devices import open_node_devices, prepare_node_devices
from rucket.disk.os_disk import OsDisk
from rucket.jobs.reclaiming.missed_deletions import MissedDeletions
from rucket.jobs.redundancy.reencoding import ReencodeJob
from rucket.model.messages.group_messages import (
    BULK_READ_SIZE_BYTES_MAX,
    confirmation_of,
    decode_bulk_read,
    encode_bulk_read,
)
from rucket.model.records import ClusterNode
from rucket.ports.cluster import NodeReport
from rucket.service.admin.redundancy_survey import find_lost_objects
from rucket.state.commands import ChangeClusterNode, ForgetGarbage
from rucket.store.blobs.blob_ids import RECORD_ALIGNMENT_BYTES, PackedOrigin, packed_blob_id
from rucket.store.log_cursors import LogCursors
from tests.benchmarks.growth.server import BODY, Ignored
from tests.unit.fakes import FakeClock

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from rucket.model.messages.group_messages import BulkRead, GroupDigest
    from rucket.model.names import BlobId
    from tests.benchmarks.growth.server import Server

_BLOBS_PER_SEGMENT = 50
_OWN = "a"


class _Peer:
    """The requests of `BlobPeer` that these jobs use."""

    is_unreachable = is_unhealthy = False
    space_bytes = 1 << 40

    def __init__(self, name: str, store: Any, groups: GroupDigestVerifier) -> None:
        self.name, self._store, self._groups = name, store, groups

    def sizes(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        return [head and head.size_bytes for head in (self._store.head_of(x, 0) for x in blob_ids)]

    def read_bulk(self, blob_ids: Sequence[BlobId]) -> BulkRead:
        bodies = self._store.read_bulk(blob_ids, BULK_READ_SIZE_BYTES_MAX)
        return decode_bulk_read(encode_bulk_read(blob_ids, bodies), blob_ids)

    def confirm_groups(self, digests: Sequence[GroupDigest]) -> list[int | None]:
        groups = self._groups
        return [
            confirmation_of(groups.fragment_numbers_of(each)) for each in groups.blobs_of(digests)
        ]


class PeerCluster:
    """The server as a node of a cluster in which the peers have all blobs."""

    def __init__(self, server: Server, names: str) -> None:
        self.server, self.clock = server, FakeClock()
        peers = Settings(storage={"data_dir": str(server.root / "peers")}).storage
        prepare_node_devices(peers)
        self.store = self._open_blobs(peers)
        server.own = self._open_blobs(server.settings.storage)
        index = server.resources.open_index()
        groups = GroupDigestVerifier(self.store, lambda: nullcontext(index))
        self.members = Members(_OWN, lambda node: _Peer(node.name, self.store, groups))
        self.set_nodes(names)

    def _open_blobs(self, storage: Any) -> Any:
        devices = open_node_devices(
            storage.directory,
            storage,
            has_peers=True,
        )
        for device in devices.by_number.values():
            self.server.resources.register(device)
        return devices.blobs

    def set_nodes(self, names: str) -> None:
        self.members.update([ClusterNode(name, name) for name in names])
        for group in range(GROUP_COUNT):  # This cost does not depend on the number of objects.
            self.members.map.holders_in(group)

    async def put_objects(self, *, is_holder: bool, is_stored: bool) -> None:
        """Creates objects that all belong on this node, or that all belong on other nodes."""
        server, blob_ids = self.server, []
        while len(blob_ids) < server.count:
            segment_id = server.random.randbytes(6)
            if self.members.should_hold_token(segment_id) == is_holder:
                offsets = (RECORD_ALIGNMENT_BYTES * (n + 1) for n in range(_BLOBS_PER_SEGMENT))
                some = [packed_blob_id(PackedOrigin(0, segment_id, each)) for each in offsets]
                for store in (self.store, server.own) if is_stored else (self.store,):
                    store.store_replicas([(each, BODY) for each in some])
                blob_ids += some
        await server.put_objects(blob_ids)

    def repairer(self) -> ReplicaRepairer:
        resources = self.server.resources
        cursors = LogCursors(OsDisk(), resources.directory.log_cursors)
        readers = resources.open_index(), resources.open_log_outline()
        return ReplicaRepairer(
            RepairPorts(self.server.own, self.members, *readers, cursors, Ignored(), self.clock)
        )


def _finish(job: Any) -> None:
    """Runs until a whole pass finds nothing. Repair ends a pass when its list is full."""
    while job.step() or job.step():
        pass


async def refill(server: Server) -> None:
    """Refills an empty node."""
    cluster = PeerCluster(server, "abc")
    await cluster.put_objects(is_holder=True, is_stored=False)
    with server.measured():
        _finish(cluster.repairer())
    assert len(server.stored_ids()) == server.count


async def comparison(server: Server) -> None:
    """Compares the blobs of a complete node with the references, as after a restart."""
    cluster = PeerCluster(server, "abc")
    await cluster.put_objects(is_holder=True, is_stored=True)
    with server.measured():
        _finish(cluster.repairer())


async def rebalance(server: Server) -> None:
    """Fetches the share of a node that was removed."""
    cluster = PeerCluster(server, "abcd")
    await cluster.put_objects(is_holder=False, is_stored=False)
    repairer = cluster.repairer()
    _finish(repairer)
    cluster.set_nodes("abc")
    with server.measured():
        _finish(repairer)
    assert len(server.stored_ids()) == server.count


async def surplus(server: Server) -> None:
    """Removes all blobs of the node, after the holders have confirmed them."""
    cluster = PeerCluster(server, "abcd")
    await cluster.put_objects(is_holder=False, is_stored=True)
    index, clock = server.resources.open_index(), cluster.clock
    remover = SurplusReplicaRemover(
        SurplusReplicaPorts(server.own, cluster.members, index, Ignored(), clock, set, print)
    )
    clock.now_ms += round(SETTLED_S * 1000)
    with server.measured():
        _finish(remover)
    assert not server.stored_ids()


class _Absent:
    def __init__(self) -> None:
        self.by_node: Mapping[str, int] = {}

    def are_absent(self, by_node: Mapping[str, int], _charged: int) -> None:
        self.by_node = by_node


async def absent_replicas(server: Server) -> None:
    """Counts the replicas of a node that is down."""
    cluster, absent = PeerCluster(server, "abc"), _Absent()
    await server.put_objects()
    cluster.members.peers[0].is_unreachable = True
    index = server.resources.open_index()
    with server.measured():
        _finish(
            MissingReplicaCounter(cluster.members, index, lambda _: False, absent, cluster.clock)
        )
    assert absent.by_node == {"b": server.count}


async def redundancy_survey(server: Server) -> None:
    """Searches a healthy cluster for lost objects."""
    cluster = PeerCluster(server, "abcd")
    await server.commit_all(ChangeClusterNode(server.new_id(), name, name) for name in "abcd")
    await cluster.put_objects(is_holder=True, is_stored=True)
    backlog = ClusterRepairBacklog(cluster.members, NodeReport, dict, server.own)
    gateway = replace(server.gateway, cluster=server.node.store, repair_backlog=backlog)
    with server.measured():
        assert not (await find_lost_objects(gateway, b"")).objects


async def missed_deletions(server: Server) -> None:
    """Deletes half of the blobs, which the leader has collected."""
    blob_ids = (await server.put_objects())[::2]
    await server.delete_objects(range(0, server.count, 2))
    await server.commit_all(
        ForgetGarbage(server.new_id(), tuple(blob_ids[start : start + 25]))
        for start in range(0, len(blob_ids), 25)
    )
    job = MissedDeletions(server.gateway, server.resources.open_log_outline(), tuple, lambda: True)
    with server.measured():
        while (await job.step()).done_count:
            pass
    assert len(server.stored_ids()) == server.count // 2


class _Layouts:
    """A `LayoutCheck` for which the given blobs are too wide."""

    nodes = "unchanged"

    def __init__(self, blob_ids: Sequence[BlobId]) -> None:
        self.prefix = blob_ids[0][:1]
        self.is_too_wide = set(blob_ids).__contains__

    def is_as_safe(self, *_: BlobId) -> bool:
        return True


async def re_encoding(server: Server) -> None:
    """Rewrites the blob of every tenth object."""
    layouts = _Layouts((await server.put_objects())[::10])
    job = ReencodeJob(server.gateway, layouts, Ignored(), 1 << 40)
    with server.measured():
        while not (await job.step()).slack_s:
            pass
    assert len(server.stored_ids()) == server.count + server.count // 10
