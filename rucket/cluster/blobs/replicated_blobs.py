"""The `Blobs` port in a cluster: blobs in replicas and fragments on several nodes.

::

    create, store_all ── own devices ───────────────┐ side by side; answered once enough have it
                      └─ the others that keep it ───┘ durably, and the rest get it meanwhile
    create, if large  ── a fragment to each that keeps one (`rucket.cluster.blobs.coded_blobs`)
    open ── own copy ── missing, damaged, on a lost device ──> another member's
    delete ── own copy, and those of all that can be reached

A copied blob is born on the node that was asked to write it, and has its id from there; the others
keep it under that. A node that was away gets what it missed later
(`rucket.cluster.blobs.replica_repair`). Which devices there are, and which blobs are listed, is a
matter of the own node.
"""

from __future__ import annotations

import enum
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from typing_extensions import override

from rucket import removal
from rucket.cluster.blobs.coded_blobs import FragmentWriters, open_coded
from rucket.cluster.blobs.replica_readers import UNREADABLE, ReplicatedReader, open_copy
from rucket.cluster.blobs.write_quorum import WriteQuorum
from rucket.cluster.erasure import Profile, coder_for
from rucket.model.copy_messages import BATCH_COST_BYTES, BATCH_SIZE_BYTES_MAX, CRC, encode_batch
from rucket.model.errors import DeviceError, StorageFullError, WriteQuorumError
from rucket.ports.blobs import Blobs, BlobWriter
from rucket.store.blobs.blob_ids import coding_of, new_coded_blob_id

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.blobs import BlobReader
    from rucket.ports.copies import CopyStore, CopyUpload, Member
    from rucket.ports.disk import Buffer
    from rucket.ports.random import Random
    from rucket.ports.threads import Threads


FRAGMENTS: Final = Profile(8, 4)


@enum.unique
class Level(enum.StrEnum):
    """Replicas of a blob that are durable before its write is answered; the rest follow at once."""

    LOCAL = "local"
    """That of the node that was asked."""

    REPLICATED = "replicated"
    """More than half, and two at least. Of fragments, one more than are needed to read."""

    DURABLE = "durable"
    """All."""


@dataclass(frozen=True, slots=True)
class Redundancy:
    """How blobs are kept.

    Attributes:
        level: that of a storage class which `levels` doesn't name.
        fragments: of large blobs; None: they are copied as well. With fewer nodes there are fewer.
        fragments_from_bytes: a blob is large from here on.
    """

    level: Level = Level.REPLICATED
    levels: Mapping[str, Level] = field(default_factory=dict)
    fragments: Profile | None = FRAGMENTS
    fragments_from_bytes: int = 1024 * 1024

    def level_of(self, storage_class: str) -> Level:
        """The level of a storage class."""
        return self.levels.get(storage_class, self.level)


DEFAULT: Final = Redundancy()


class ReplicatedBlobs(Blobs):
    """The blobs of the cluster, as a process of a node uses them.

    Args:
        own: the blobs of this node alone.
    """

    def __init__(
        self,
        own: CopyStore,
        members: Members,
        threads: Threads,
        random: Random,
        redundancy: Redundancy = DEFAULT,
    ) -> None:
        self._own = own
        self._members = members
        self._threads = threads
        self._random = random
        self._redundancy = redundancy

    @override
    def device_of(self, blob_id: BlobId) -> int:
        return self._own.device_of(blob_id)

    @override
    def device_for(self, storage_class: str, crowded: Collection[int] = ()) -> int:
        return self._own.device_for(storage_class, crowded)

    @override
    def is_placed_for(self, blob_id: BlobId, storage_class: str) -> bool:
        return self._own.is_placed_for(blob_id, storage_class)

    @override
    def list_ids(self, after: BlobId | None, limit: int) -> list[tuple[BlobId, int]]:
        return self._own.list_ids(after, limit)

    # --- writing

    @override
    def create(
        self, storage_class: str, size_bytes_expected: int | None, device: int | None = None
    ) -> BlobWriter:
        level = self._redundancy.level_of(storage_class)
        is_large = (size_bytes_expected or 0) >= self._redundancy.fragments_from_bytes
        if size_bytes_expected is not None and is_large:
            writer = self._create_coded(storage_class, size_bytes_expected, device, level)
            if writer is not None:
                return writer
        self._refuse_if_too_few(level)
        own = self._own.create(storage_class, size_bytes_expected, device)
        return _ReplicatedWriter(self, own, size_bytes_expected, level)

    def _create_coded(
        self, storage_class: str, size_bytes: int, device: int | None, level: Level
    ) -> BlobWriter | None:
        """None where copies are what there is to be had, as while too many nodes are away."""
        members, wanted = self._members, self._redundancy.fragments
        profile = wanted and members.map.profile_for(wanted)
        if profile is None:
            return None
        if device is None:
            device = self._own.device_for(storage_class)
        blob_id = new_coded_blob_id(device, *profile, self._random)
        holders = members.map.fragment_holders(blob_id, profile.fragment_count)
        away = {member.name for member in members.others if member.is_away}
        there_count = sum(name != "" and name not in away for name in holders)
        needed_count = profile.fragment_count if level is Level.DURABLE else profile.data_count + 1
        if there_count < needed_count:
            return None
        writers = FragmentWriters(blob_id, size_bytes, coder_for(profile), self._own, self._threads)
        try:
            return writers.start(members, holders, needed_count)
        except (DeviceError, StorageFullError):
            return None  # where copies go, it may be another device

    @override
    def store_all(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None = None
    ) -> list[BlobId]:
        level = self._redundancy.level_of(storage_class)
        self._refuse_if_too_few(level)
        size_bytes = sum(BATCH_COST_BYTES + len(body) for body in bodies) + CRC.size
        if size_bytes > BATCH_SIZE_BYTES_MAX:
            return self._store_in_parts(storage_class, bodies, device)
        quorums: list[WriteQuorum] = []

        def named(blob_ids: list[BlobId]) -> None:
            for quorum in quorums:
                quorum.give_up()  # the device failed, and another one has taken them
            quorums[:] = self._send_together(blob_ids, bodies, level)

        try:
            blob_ids = self._own.store_all(storage_class, bodies, device, named)
        except BaseException:
            for quorum in quorums:
                quorum.give_up()
            raise
        self.await_enough(quorums, blob_ids, level)
        return blob_ids

    def _send_together(
        self, blob_ids: Sequence[BlobId], bodies: Sequence[Buffer], level: Level
    ) -> list[WriteQuorum]:
        """Sends small blobs in one batch to all that keep the same: most are born side by side."""
        groups: dict[tuple[Member, ...], list[tuple[BlobId, Buffer]]] = {}
        for blob_id, body in zip(blob_ids, bodies, strict=True):
            groups.setdefault(tuple(self.keepers_of(blob_id)), []).append((blob_id, body))
        quorums = []
        for keepers, blobs in groups.items():
            quorum = self.quorum_for([blob_id for blob_id, _ in blobs], keepers, level)
            batch = encode_batch(blobs)
            for member in keepers:
                member.send_batch(batch, quorum.told_by(member))
            quorums.append(quorum)
        return quorums

    def _store_in_parts(
        self, storage_class: str, bodies: Sequence[Buffer], device: int | None
    ) -> list[BlobId]:
        """The same for more than fits into a request."""
        if len(bodies) > 1:
            half = len(bodies) // 2
            first = self.store_all(storage_class, bodies[:half], device)
            return first + self.store_all(storage_class, bodies[half:], device)
        writer = self.create(storage_class, len(bodies[0]), device)
        try:
            writer.write(bodies[0])
            return [writer.finish()]
        except BaseException:
            writer.abort()
            raise

    def keepers_of(self, blob_id: BlobId) -> list[Member]:
        """The other nodes that get a replica of a new blob: those of its placement, and the next
        ones for a node that is unwell, until it is back.
        """
        ranked = self._members.of(self._members.map.ranked(blob_id))
        there = [member for member in ranked if not member.is_away]
        well = [member for member in there if not member.is_unwell]
        unwell = [member for member in there if member not in well]
        # The local replica of a leaving node is lost with that node.
        own_count = int(self._members.is_staying(self._members.own))
        return (well + unwell)[: self._members.map.policy.copy_count - own_count]

    def _needed_count(self, level: Level) -> int:
        """How many others have to have a copy."""
        copy_count = self._copy_count
        return {Level.LOCAL: 0, Level.REPLICATED: copy_count // 2, Level.DURABLE: copy_count - 1}[
            level
        ]

    @property
    def _copy_count(self) -> int:
        """How many nodes a blob belongs on, this one among them."""
        return min(self._members.map.policy.copy_count, len(self._members.others) + 1)

    def _refuse_if_too_few(self, level: Level) -> None:
        """Before anything is written in vain."""
        there = [member for member in self._members.others if not member.is_away]
        if len(there) < self._needed_count(level):
            raise self.quorum_missed(level)

    def quorum_missed(self, level: Level) -> WriteQuorumError:
        """The error of a write that too few nodes take."""
        return WriteQuorumError(self._needed_count(level) + 1, self._copy_count)

    def quorum_for(
        self, blob_ids: Sequence[BlobId], keepers: Sequence[Member], level: Level
    ) -> WriteQuorum:
        """Counts the copies of new blobs that others are about to get."""
        members = self._members
        names = [members.own, *(member.name for member in keepers)]
        return WriteQuorum(self._threads, blob_ids, members, names, self._needed_count(level) + 1)

    def await_enough(
        self, quorums: Sequence[WriteQuorum], blob_ids: Sequence[BlobId], level: Level
    ) -> None:
        """Returns once enough other nodes have blobs that are durable here.

        Raises:
            WriteQuorumError: too few have, and no node keeps them.
        """
        if all(quorum.wait() for quorum in quorums):
            return
        for quorum in quorums:
            quorum.give_up()
        removal.remove_unpublished(self._own, blob_ids)
        raise self.quorum_missed(level)

    @override
    def delete(self, blob_id: BlobId) -> None:
        for member in self._members.others:
            member.delete_soon([blob_id])
        self._own.delete(blob_id)

    @override
    def delete_local(self, blob_id: BlobId) -> None:
        self._own.delete(blob_id)

    # --- reading

    @override
    def open(self, blob_id: BlobId) -> BlobReader:
        others = self._members.others_for(blob_id)
        coding = coding_of(blob_id)
        if coding is not None:
            return open_coded(blob_id, coder_for(Profile(*coding)), self._own, others)
        try:
            reader = self._own.open(blob_id)
        except UNREADABLE as error:
            reader = open_copy(others, blob_id, error)
        return ReplicatedReader(blob_id, reader, others)

    @override
    def open_cached(self, blob_id: BlobId) -> BlobReader | None:
        if coding_of(blob_id) is not None:
            return None
        reader = self._own.open_cached(blob_id)
        if reader is None:
            return None
        return ReplicatedReader(blob_id, reader, self._members.others_for(blob_id))


class _ReplicatedWriter(BlobWriter):
    """Writes a blob here, and sends its replicas to other nodes."""

    def __init__(
        self, blobs: ReplicatedBlobs, own: BlobWriter, size_bytes: int | None, level: Level
    ) -> None:
        self._blobs = blobs
        self._own = own
        self._size_bytes = size_bytes
        self._level = level
        self._quorum: WriteQuorum | None = None
        self._uploads: list[CopyUpload] = []
        self._is_finished = False

    @property
    @override
    def blob_id(self) -> BlobId | None:
        return self._own.blob_id

    @override
    def reserve(self) -> BlobId:
        return self._own.reserve()

    @override
    def write(self, data: Buffer) -> None:
        if self._own.blob_id is None:
            self._own.reserve()
        self._send(bytes(data))  # which the caller may change while it is on its way
        self._own.write(data)
        if self._quorum is not None and self._quorum.is_hopeless:
            raise self._blobs.quorum_missed(self._level)

    def _begin(self, blob_id: BlobId) -> WriteQuorum:
        if self._quorum is None:
            keepers = self._blobs.keepers_of(blob_id)
            quorum = self._quorum = self._blobs.quorum_for([blob_id], keepers, self._level)
            self._uploads = [
                member.send(blob_id, self._size_bytes, quorum.told_by(member)) for member in keepers
            ]
        return self._quorum

    def _send(self, piece: bytes) -> None:
        assert self._own.blob_id is not None, "it is reserved"
        self._begin(self._own.blob_id)
        if piece:
            for upload in self._uploads:
                upload.write(piece)

    @override
    def finish(self) -> BlobId:
        for upload in self._uploads:
            upload.finish()
        blob_id = self._own.finish()
        if self._quorum is None:  # an empty one
            self._begin(blob_id)
            for upload in self._uploads:
                upload.finish()
        self._blobs.await_enough([self._begin(blob_id)], [blob_id], self._level)
        self._is_finished = True
        return blob_id

    @override
    def abort(self) -> None:
        if self._is_finished:
            return
        for upload in self._uploads:
            upload.abort()
        if self._quorum is not None:
            self._quorum.give_up()
        self._own.abort()
