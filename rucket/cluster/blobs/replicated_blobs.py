"""Implements the `Blobs` port for a cluster, with replicas and fragments on several nodes.

- `create` and `store_all` write to the local devices and to the other holders in parallel. The
  write is acknowledged when enough replicas are durable, and the remaining replicas finish in the
  background.
- `create` sends one fragment of a large blob to each holder
  (`rucket.cluster.blobs.fragment_writers`).
- `open` reads the local replica. If that replica is missing, corrupt or on a lost device, the read
  fails over to another node.
- `delete` removes the local replica and the replicas on the blob's reachable holders.

The node that receives a write assigns the blob ID, and the other nodes store their replicas under
that ID. A node that was down fetches the missed blobs later
(`rucket.cluster.blobs.replica_repair`). Device selection and blob listings are local to each node.

Writes treat a full node like a node that is down. If the local node is full, the blob is stored
only on other nodes.
"""

from __future__ import annotations

import enum
from collections import Counter
from dataclasses import dataclass, field
from functools import partial
from typing import TYPE_CHECKING, Final, override

from rucket import blob_deletion
from rucket.cluster.blobs.coded_blobs import open_coded
from rucket.cluster.blobs.fragment_writers import FragmentWriters, SlotWriters
from rucket.cluster.blobs.replica_readers import (
    FAILOVER_ERRORS,
    CheckedReader,
    ReplicatedReader,
    open_remote_replica,
)
from rucket.cluster.blobs.write_quorum import WriteQuorum
from rucket.cluster.erasure import Profile, coder_for
from rucket.cluster.fragments.hedge_delay import HedgeDelay
from rucket.cluster.members import holders_of, slots_of
from rucket.cluster.slots import node_of, slots_on
from rucket.model.errors import DeviceError, StorageFullError, WriteQuorumError
from rucket.model.identifiers.slot_ids import slot_count_of
from rucket.model.messages.replica_messages import (
    BATCH_OVERHEAD_BYTES,
    BATCH_SIZE_BYTES_MAX,
    CRC,
    encode_batch,
)
from rucket.ports.blobs import RESERVE_DEVICE, Blobs, BlobWriter
from rucket.store.blobs.blob_ids import coding_of, new_coded_blob_id, new_file_blob_id

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from rucket.cluster.fragments.stranded_disks import StrandedDisks
    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.blob_streams import TransferBudget
    from rucket.ports.blobs import BlobReader
    from rucket.ports.clock import Clock
    from rucket.ports.disk import Buffer
    from rucket.ports.random import Random
    from rucket.ports.replicas import BlobPeer, ReplicaStore, ReplicaUpload, SlotSource
    from rucket.ports.threads import Threads


DEFAULT_PROFILE: Final = Profile(8, 4)

_ID_ATTEMPTS_MAX: Final = 32


@enum.unique
class DurabilityLevel(enum.StrEnum):
    """The number of replicas that must be durable before a write is acknowledged.

    The remaining replicas are written in the background without delay.
    """

    LOCAL = "local"
    """Only the replica on the node that received the request must be durable."""

    REPLICATED = "replicated"
    """A majority of the replicas must be durable, with a minimum of two. An erasure-coded blob
    needs one more durable fragment than a read requires. If nodes hold several fragments, the blob
    must also survive the loss of any node, unless a node or a disk is already down.
    """

    DURABLE = "durable"
    """All replicas or fragments must be durable."""


@dataclass(frozen=True, slots=True)
class Redundancy:
    """The redundancy settings for blobs.

    Attributes:
        level: The durability level for storage classes that are not listed in `levels`.
        fragments: The erasure coding profile for large blobs, or None to replicate large blobs too.
            A cluster with fewer nodes uses fewer fragments.
        fragments_from_bytes: The minimum size of an erasure-coded blob.
    """

    level: DurabilityLevel = DurabilityLevel.REPLICATED
    levels: Mapping[str, DurabilityLevel] = field(default_factory=dict)
    fragments: Profile | None = DEFAULT_PROFILE
    fragments_from_bytes: int = 1024 * 1024

    def level_of(self, storage_class: str) -> DurabilityLevel:
        """Returns the durability level of a storage class."""
        return self.levels.get(storage_class, self.level)


DEFAULT_REDUNDANCY: Final = Redundancy()


class ReplicatedBlobs(Blobs):
    """The cluster-wide blob store, as used by one process of a node.

    Args:
        local: The local blob store.
        budget: Limits the buffers for erasure-coded blobs. None means no limit.
        stranded: The last resort for reads on one machine.
    """

    def __init__(
        self,
        local: ReplicaStore,
        members: Members,
        threads: Threads,
        random: Random,
        clock: Clock,
        redundancy: Redundancy = DEFAULT_REDUNDANCY,
        budget: TransferBudget | None = None,
        stranded: StrandedDisks | None = None,
    ) -> None:
        self._stranded = stranded
        self._budget = budget
        self._local = local
        self._members = members
        self._threads = threads
        self._random = random
        self._redundancy = redundancy
        self._hedging = HedgeDelay(clock)

    @override
    def device_of(self, blob_id: BlobId) -> int:
        return self._local.device_of(blob_id)

    @override
    def device_for(self, storage_class: str, busy_devices: Collection[int] = ()) -> int:
        return self._local.device_for(storage_class, busy_devices)

    @override
    def is_placed_for(self, blob_id: BlobId, storage_class: str) -> bool:
        return self._local.is_placed_for(blob_id, storage_class)

    @override
    def space_factor(self, size_bytes_expected: int | None) -> float:
        wanted = self._redundancy.fragments
        if wanted and (size_bytes_expected or 0) >= self._redundancy.fragments_from_bytes:
            profile = self._members.map.profile_for(wanted)
            if profile is not None:
                return profile.fragment_count / profile.data_count
        return self._replica_count

    @override
    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        return self._local.list_ids(after, limit)

    # --- Writing

    @override
    def create(
        self, storage_class: str, size_bytes_expected: int | None, device: int | None = None
    ) -> BlobWriter:
        if device == RESERVE_DEVICE and size_bytes_expected is not None:
            return self._create_in_reserve(size_bytes_expected)
        level = self._redundancy.level_of(storage_class)
        is_large = (size_bytes_expected or 0) >= self._redundancy.fragments_from_bytes
        if size_bytes_expected is not None and is_large:
            writer = self._create_coded(storage_class, size_bytes_expected, device, level)
            if writer is not None:
                return writer
        self._require_reachable_quorum(level)
        try:
            local = self._local.create(storage_class, size_bytes_expected, device)
        except StorageFullError:
            if not self._can_bypass_local(size_bytes_expected or 0, level):
                raise
            blob_id = new_file_blob_id(self._local.device_for(storage_class), self._random)
            local = _SkippedReplica(blob_id)
            return _ReplicatedWriter(self, local, size_bytes_expected, level, is_local=False)
        return _ReplicatedWriter(self, local, size_bytes_expected, level, is_local=True)

    def _create_in_reserve(self, size_bytes: int) -> BlobWriter:
        """Creates a writer that needs every holder, including those that are full for clients."""
        members, wanted = self._members, self._redundancy.fragments
        profile = wanted and members.map.profile_for(wanted)
        if profile is None:
            raise self.quorum_error(DurabilityLevel.DURABLE)
        slot_count = members.map.slot_count_for(profile)
        blob_id = new_coded_blob_id(RESERVE_DEVICE, *profile, self._random, slot_count)
        kind = FragmentWriters if slot_count == 1 else SlotWriters
        writers = kind(
            blob_id, size_bytes, coder_for(profile), self._local, self._threads, self._budget
        )
        return writers.start(members, slots_of(members.map, blob_id), profile.fragment_count)

    def _can_bypass_local(self, size_bytes: int, level: DurabilityLevel) -> bool:
        """Returns whether this whole node is full, and the other nodes alone can form a quorum.

        If only the devices of one storage class are full, the write must fail. Otherwise, the
        peers would store the blob on the devices of another class.
        """
        peers = self._members.peers
        count = sum(peer.space_bytes > size_bytes and not peer.is_unreachable for peer in peers)
        return count > self._needed_count(level) and not self._local.replica_space_bytes()

    def _create_coded(
        self, storage_class: str, size_bytes: int, device: int | None, level: DurabilityLevel
    ) -> BlobWriter | None:
        """Creates a writer for an erasure-coded blob.

        Returns None if the blob must be replicated instead, for example because too many nodes are
        down or full.
        """
        members, wanted = self._members, self._redundancy.fragments
        cluster_map = members.map
        profiles = cluster_map.profiles_for(wanted) if wanted else ()
        if not profiles:
            return None
        if device is None:
            device = self._local.device_for(storage_class)
        for profile in profiles:
            if cluster_map.slot_count_for(profile) == 1:
                return self._create_per_node(profile, size_bytes, device, level)
            disk_counts = self._writable_disk_counts(profile, size_bytes)
            # Fewer fragments make up for a missing disk. For a missing node, replicas are safer.
            if profile == profiles[0] or len(disk_counts) == len(cluster_map.nodes):
                writer = self._create_per_disk(profile, size_bytes, device, level, disk_counts)
                if writer is not None:
                    return writer
        return None

    def _writable_disk_counts(self, profile: Profile, size_bytes: int) -> dict[str, int]:
        """Returns the number of writable disks of each node that can store a fragment."""
        members, fragment_bytes = self._members, coder_for(profile).fragment_size_bytes(size_bytes)
        absent = {
            peer.name
            for peer in members.peers
            if peer.is_unreachable or peer.space_bytes <= fragment_bytes
        }
        return {
            node.name: count
            for node in members.map.nodes
            if node.name not in absent and (count := members.writable_disk_count(node.name))
        }

    def _create_per_disk(
        self,
        profile: Profile,
        size_bytes: int,
        device: int,
        level: DurabilityLevel,
        disk_counts: Mapping[str, int],
    ) -> BlobWriter | None:
        """Returns None unless each available node has a writable disk for each of its fragments."""
        members, slot_count = self._members, self._members.map.slot_count_for(profile)
        is_durable = level is DurabilityLevel.DURABLE
        needed_count = profile.fragment_count if is_durable else profile.data_count + 1
        has_all_nodes = len(disk_counts) == len(members.map.nodes)
        count_min = profile.fragment_count if has_all_nodes else needed_count
        if sum(min(count, slot_count) for count in disk_counts.values()) < count_min:
            return None
        # The ID decides which nodes get more fragments than the others.
        for _ in range(_ID_ATTEMPTS_MAX):
            blob_id = new_coded_blob_id(device, *profile, self._random, slot_count)
            slots = [
                each if node_of(each) in disk_counts else ""
                for each in slots_of(members.map, blob_id)
            ]
            shares = Counter(node_of(each) for each in slots if each)
            if shares.total() >= count_min and shares <= Counter(disk_counts):
                break
        else:
            return None
        coder, survives_node = coder_for(profile), level is not DurabilityLevel.LOCAL
        writers = SlotWriters(blob_id, size_bytes, coder, self._local, self._threads, self._budget)
        try:
            return writers.start(members, slots, needed_count, survives_node=survives_node)
        except WriteQuorumError:
            return None

    def _create_per_node(
        self, profile: Profile, size_bytes: int, device: int, level: DurabilityLevel
    ) -> BlobWriter | None:
        members = self._members
        blob_id = new_coded_blob_id(device, *profile, self._random)
        coder = coder_for(profile)
        fragment_bytes = coder.fragment_size_bytes(size_bytes)
        full = {peer.name for peer in members.peers if peer.space_bytes <= fragment_bytes}
        holders = members.map.fragment_holders(blob_id, profile.fragment_count)
        unreachable = {peer.name for peer in members.peers if peer.is_unreachable}
        needed_count = (
            profile.fragment_count if level is DurabilityLevel.DURABLE else profile.data_count + 1
        )
        while len(set(holders) - full - unreachable - {""}) >= needed_count:
            writers = FragmentWriters(
                blob_id, size_bytes, coder, self._local, self._threads, self._budget
            )
            with_space = ["" if name in full else name for name in holders]
            try:
                return writers.start(members, with_space, needed_count)
            except StorageFullError:
                full.add(members.local_name)  # The next attempt does not use the local devices.
            except DeviceError:
                break  # Replication may choose another device.
        return None

    @override
    def store_all(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None = None
    ) -> list[BlobId]:
        level = self._redundancy.level_of(storage_class)
        self._require_reachable_quorum(level)
        size_bytes = sum(BATCH_OVERHEAD_BYTES + len(body) for body in bodies) + CRC.size
        if size_bytes > BATCH_SIZE_BYTES_MAX:
            return self._store_in_parts(storage_class, bodies, device)
        quorums: list[WriteQuorum] = []

        def on_ids_assigned(blob_ids: list[BlobId]) -> None:
            for quorum in quorums:
                quorum.abort()  # The device failed, so the blobs go to another device.
            quorums[:] = self._send_batches(blob_ids, bodies, level)

        try:
            blob_ids = self._local.store_all(storage_class, bodies, device, on_ids_assigned)
        except BaseException as error:
            for quorum in quorums:
                quorum.abort()
            if isinstance(error, StorageFullError) and self._can_bypass_local(size_bytes, level):
                return [self._stream(storage_class, body, device) for body in bodies]
            raise
        self.wait_for_quorum(quorums, blob_ids, level)
        return blob_ids

    def _send_batches(
        self, blob_ids: Sequence[BlobId], bodies: Sequence[Buffer], level: DurabilityLevel
    ) -> list[WriteQuorum]:
        """Sends small blobs in one batch per set of holders.

        Blobs that are created together usually have the same holders.
        """
        groups: dict[tuple[BlobPeer, ...], list[tuple[BlobId, Buffer]]] = {}
        for blob_id, body in zip(blob_ids, bodies, strict=True):
            holders = tuple(self.write_targets(blob_id, level, len(body)))
            groups.setdefault(holders, []).append((blob_id, body))
        quorums = []
        for targets, blobs in groups.items():
            quorum = self.quorum_for([blob_id for blob_id, _ in blobs], targets, level)
            batch = encode_batch(blobs)
            for peer in targets:
                peer.send_batch(batch, quorum.callback_for(peer), quorum.may_skip(peer))
            quorums.append(quorum)
        return quorums

    def _store_in_parts(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None
    ) -> list[BlobId]:
        """Stores a batch that is too large for one request by splitting or streaming it."""
        if len(bodies) > 1:
            half = len(bodies) // 2
            first = self.store_all(storage_class, bodies[:half], device)
            return first + self.store_all(storage_class, bodies[half:], device)
        return [self._stream(storage_class, bodies[0], device)]

    def _stream(self, storage_class: str, body: Buffer, device: int | None) -> BlobId:
        writer = self.create(storage_class, len(body), device)
        try:
            writer.write(body)
            return writer.finish()
        except BaseException:
            writer.abort()
            raise

    def write_targets(
        self, blob_id: BlobId, level: DurabilityLevel, size_bytes: int, local_count: int = 1
    ) -> list[BlobPeer]:
        """Returns the other nodes that receive a replica of a new blob.

        These are the holders according to the placement. While a holder is unhealthy or full, the
        next node in the ranking substitutes for that holder.

        Args:
            local_count: 1 if this node stores a replica, and otherwise 0.
        """
        ranked = self._members.peers_named(self._members.map.ranked(blob_id))
        reachable = [peer for peer in ranked if not peer.is_unreachable]
        healthy = [
            peer for peer in reachable if peer.space_bytes > size_bytes and not peer.is_unhealthy
        ]
        # The local replica of a leaving node is lost with that node.
        local_count *= self._members.is_staying(self._members.local_name)
        count = self._members.map.policy.replica_count - local_count
        if len(healthy) >= count:
            return healthy[:count]
        others = [peer for peer in reachable if peer not in healthy]
        targets = healthy + [peer for peer in others if peer.space_bytes > size_bytes]
        if local_count + len(targets) <= self._needed_count(level):
            # Without the full nodes, the write is certain to fail, and their reports may be stale.
            targets += [peer for peer in others if peer not in targets]
        return targets[:count]

    def _needed_count(self, level: DurabilityLevel) -> int:
        """Returns how many other nodes must store a replica."""
        replica_count = self._replica_count
        return {
            DurabilityLevel.LOCAL: 0,
            DurabilityLevel.REPLICATED: replica_count // 2,
            DurabilityLevel.DURABLE: replica_count - 1,
        }[level]

    @property
    def _replica_count(self) -> int:
        """The number of nodes that should hold a blob, including this node."""
        return min(self._members.map.policy.replica_count, len(self._members.peers) + 1)

    def _require_reachable_quorum(self, level: DurabilityLevel) -> None:
        """Rejects a write up front if too few nodes are reachable."""
        reachable = [peer for peer in self._members.peers if not peer.is_unreachable]
        if len(reachable) < self._needed_count(level):
            raise self.quorum_error(level)

    def quorum_error(self, level: DurabilityLevel, size_bytes: int | None = 0) -> WriteQuorumError:
        """Returns the error to raise when too few nodes have stored a write."""
        peers = (peer for peer in self._members.peers if not peer.is_unreachable)
        lacks_space = any(peer.space_bytes <= (size_bytes or 0) for peer in peers)
        needed_count = self._needed_count(level) + 1
        return WriteQuorumError(needed_count, self._replica_count, lacks_space=lacks_space)

    def quorum_for(
        self,
        blob_ids: Sequence[BlobId],
        targets: Sequence[BlobPeer],
        level: DurabilityLevel,
        *,
        is_local: bool = True,
    ) -> WriteQuorum:
        """Creates the write quorum for new blobs that are about to be sent to the given nodes."""
        members = self._members
        names = [members.local_name] * is_local + [peer.name for peer in targets]
        return WriteQuorum(self._threads, blob_ids, members, names, self._needed_count(level) + 1)

    def wait_for_quorum(
        self, quorums: Sequence[WriteQuorum], blob_ids: Sequence[BlobId], level: DurabilityLevel
    ) -> None:
        """Waits until enough other nodes have stored blobs that are already durable locally.

        Raises:
            WriteQuorumError: Too few nodes stored the blobs. The blobs are removed from all nodes.
        """
        if all(quorum.wait() for quorum in quorums):
            return
        for quorum in quorums:
            quorum.abort()
        blob_deletion.remove_unpublished(self._local, blob_ids)
        raise self.quorum_error(level)

    @override
    def delete(self, blob_id: BlobId) -> None:
        for peer in self._likely_holders(blob_id):
            peer.queue_delete([blob_id])
        self._local.delete(blob_id)

    def _likely_holders(self, blob_id: BlobId) -> list[BlobPeer]:
        """Returns the other nodes that are likely to have a blob.

        These are the nodes that placement assigns to the blob, and the nodes that would receive the
        blob if it were written now.

        Any other node may still have the blob from an earlier placement. Such a node removes its
        copy when it finds the deletion in the log (`rucket.jobs.reclaiming.missed_deletions`). If
        the blob was never committed, the copy is removed as an orphan.
        """
        members = self._members
        names = {*holders_of(members.map, blob_id), *holders_of(members.full_map, blob_id)}
        if coding_of(blob_id) is None:
            names.update(
                peer.name for peer in self.write_targets(blob_id, self._redundancy.level, 0)
            )
        return members.peers_named(sorted(names))

    @override
    def delete_local(self, blob_id: BlobId) -> None:
        self._local.delete(blob_id)

    # --- Reading

    @override
    def open(self, blob_id: BlobId) -> BlobReader:
        return self.open_at(blob_id, 0, 0)

    @override
    def open_at(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobReader:
        check = partial(self._members.require_all_tried, self._members.peers)
        try:
            return CheckedReader(self._open_anywhere(blob_id, offset, size_bytes), check)
        except FAILOVER_ERRORS as error:
            check(error)
            raise

    def _open_anywhere(self, blob_id: BlobId, offset: int, size_bytes: int) -> BlobReader:
        peers = self._members.peers_for(blob_id)
        coding = coding_of(blob_id)
        if coding is not None:
            sources = peers if slot_count_of(blob_id) == 1 else self._slots_for(blob_id, peers)
            if self._stranded is not None:
                sources = [*sources, *self._stranded.slots_for(blob_id)]
            return open_coded(
                blob_id,
                coder_for(Profile(*coding)),
                self._local,
                sources,
                self._hedging,
                self._budget,
            )
        try:
            reader = self._local.open(blob_id)
        except FAILOVER_ERRORS as error:
            reader = open_remote_replica(peers, blob_id, error, offset, size_bytes)
        return ReplicatedReader(blob_id, reader, peers)

    def _slots_for(self, blob_id: BlobId, peers: Sequence[BlobPeer]) -> Sequence[SlotSource]:
        """Returns all slots of all nodes. The assigned slots of healthy nodes come first."""
        members = self._members
        assigned = set(slots_of(members.map, blob_id))
        unhealthy = {peer.name for peer in peers if peer.is_unhealthy}
        nodes = [members.local_name, *(peer.name for peer in peers)]
        slots = [slot for node in nodes for slot in slots_on(node, blob_id)]
        slots.sort(key=lambda slot: (slot not in assigned, node_of(slot) in unhealthy))
        return members.sources_named(slots, self._local)

    @override
    def open_cached(self, blob_id: BlobId) -> BlobReader | None:
        if coding_of(blob_id) is not None:
            return None
        reader = self._local.open_cached(blob_id)
        if reader is None:
            return None
        members = self._members
        check = partial(members.require_all_tried, members.peers)
        return CheckedReader(ReplicatedReader(blob_id, reader, members.peers_for(blob_id)), check)


class _SkippedReplica(BlobWriter):
    """Stands in for the local replica on a full node, and discards the data."""

    def __init__(self, blob_id: BlobId) -> None:
        self._id = blob_id

    @property
    @override
    def blob_id(self) -> BlobId:
        return self._id

    @override
    def reserve(self) -> BlobId:
        return self._id

    @override
    def write(self, data: Buffer) -> None:
        pass

    @override
    def finish(self) -> BlobId:
        return self._id

    @override
    def abort(self) -> None:
        pass


class _ReplicatedWriter(BlobWriter):
    """Writes a blob locally and sends its replicas to other nodes.

    Args:
        is_local: Whether `local` stores a replica, which then counts toward the quorum.
    """

    def __init__(
        self,
        blobs: ReplicatedBlobs,
        local: BlobWriter,
        size_bytes: int | None,
        level: DurabilityLevel,
        *,
        is_local: bool,
    ) -> None:
        self._is_local = is_local
        self._blobs = blobs
        self._local = local
        self._size_bytes = size_bytes
        self._level = level
        self._quorum: WriteQuorum | None = None
        self._uploads: list[ReplicaUpload] = []
        self._is_finished = False

    @property
    @override
    def blob_id(self) -> BlobId | None:
        return self._local.blob_id

    @override
    def reserve(self) -> BlobId:
        return self._local.reserve()

    @override
    def write(self, data: Buffer) -> None:
        if self._local.blob_id is None:
            self._local.reserve()
        self._send(bytes(data))  # Copy, because the caller may reuse the buffer.
        self._local.write(data)
        if self._quorum is not None and self._quorum.is_impossible:
            raise self._blobs.quorum_error(self._level, self._size_bytes)

    def _start_uploads(self, blob_id: BlobId) -> WriteQuorum:
        if self._quorum is None:
            blobs, level, is_local = self._blobs, self._level, self._is_local
            targets = blobs.write_targets(blob_id, level, self._size_bytes or 0, int(is_local))
            quorum = self._quorum = blobs.quorum_for([blob_id], targets, level, is_local=is_local)
            self._uploads = [
                peer.send(
                    blob_id, self._size_bytes, quorum.callback_for(peer), quorum.may_skip(peer)
                )
                for peer in targets
            ]
        return self._quorum

    def _send(self, chunk: bytes) -> None:
        assert self._local.blob_id is not None, "a blob ID must be reserved first"
        self._start_uploads(self._local.blob_id)
        if chunk:
            for upload in self._uploads:
                upload.write(chunk)

    @override
    def finish(self) -> BlobId:
        for upload in self._uploads:
            upload.finish()
        blob_id = self._local.finish()
        if self._quorum is None:  # The blob is empty.
            self._start_uploads(blob_id)
            for upload in self._uploads:
                upload.finish()
        self._blobs.wait_for_quorum([self._start_uploads(blob_id)], [blob_id], self._level)
        self._is_finished = True
        return blob_id

    @override
    def abort(self) -> None:
        if self._is_finished:
            return
        for upload in self._uploads:
            upload.abort()
        if self._quorum is not None:
            self._quorum.abort()
        self._local.abort()
