"""Asks the nodes which replicas and fragments they hold for a list of blobs.

The combined responses for one blob are called a *census*, and every decision about redundancy is
based on them. Only distinct fragment numbers are counted, because two nodes with the same fragment
contribute only one fragment to a read.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

from rucket.cluster.erasure import HEADER_SIZE_BYTES, Profile, coder_for
from rucket.cluster.slots import node_of, slot_name
from rucket.model.errors import CorruptionError, DeviceError
from rucket.model.identifiers.slot_ids import slot_ids
from rucket.ports.replicas import BlobHead
from rucket.store.blobs.blob_ids import coding_of

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Sequence

    from rucket.cluster.members import Members
    from rucket.model.names import BlobId
    from rucket.ports.replicas import BlobPeer, ReplicaStore

BLOBS_PER_CENSUS: Final = 200
"""The number of files per request. Checking this many files takes about two seconds on a hard disk
with a cold cache.
"""

REPLICA: Final = -1
"""The placeholder fragment number for a blob that is not erasure-coded."""


@dataclass(slots=True)
class Census:
    """Records which nodes hold a blob's replicas or fragments.

    Attributes:
        fragment_numbers: maps each slot that holds a readable file to its fragment number, or to
            `REPLICA`. A slot usually has the name of its node (`rucket.cluster.slots`).
        unreachable: the nodes that were asked and did not respond.
        size_bytes: the size of one fragment or replica, or 0 if no node holds any.
    """

    blob_id: BlobId
    fragment_numbers: dict[str, int] = field(default_factory=dict)
    unreachable: set[str] = field(default_factory=set)
    size_bytes: int = 0

    def count(self, without: Collection[str] = ()) -> int:
        """Returns the number of replicas or distinct fragments outside the given nodes or slots."""
        held = [
            number
            for slot, number in self.fragment_numbers.items()
            if not without or not (slot in without or node_of(slot) in without)
        ]
        return len(held) if coding_of(self.blob_id) is None else len(set(held))

    @property
    def nodes(self) -> set[str]:
        """The nodes that hold a readable file."""
        return set(map(node_of, self.fragment_numbers))

    def add(self, other: Census) -> None:
        """Merges in the responses from additional nodes about the same blob."""
        self.fragment_numbers.update(other.fragment_numbers)
        self.unreachable.update(other.unreachable)
        self.size_bytes = self.size_bytes or other.size_bytes

    @property
    def spare_count(self) -> int:
        """The number of fragments or replicas that the blob can lose and still be readable.

        The number is negative if the blob is already unreadable.
        """
        return self.count() - required_count(self.blob_id)

    @property
    def survives_node(self) -> bool:
        """Whether the blob stays readable without any one node and all of its fragments."""
        required = required_count(self.blob_id)
        return min((self.count([node]) for node in self.nodes), default=0) >= required

    @property
    def is_lost(self) -> bool:
        """Whether the blob is unreadable although every node has responded."""
        return self.spare_count < 0 and not self.unreachable

    def is_complete_on(self, names: Sequence[str]) -> bool:
        """Returns whether each of the named slots holds a replica or a distinct fragment."""
        return bool(names) and self.count(without=self.fragment_numbers.keys() - set(names)) == len(
            names
        )


def required_count(blob_id: BlobId) -> int:
    """The number of distinct fragments or replicas needed to read the blob."""
    coding = coding_of(blob_id)
    return 1 if coding is None else coding[0]


def full_spare_count(blob_id: BlobId, replica_count: int) -> int:
    """Returns the number of replicas or fragments that a fully redundant blob can safely lose."""
    coding = coding_of(blob_id)
    return replica_count - 1 if coding is None else coding[1]


def take_census(
    local: ReplicaStore,
    members: Members,
    blob_ids: Sequence[BlobId],
    is_requested: Callable[[str, BlobId], bool] = lambda _name, _blob_id: True,
) -> list[Census]:
    """Asks the nodes which replicas or fragments they hold, and returns one result per blob.

    Blocks for a limited time per node.

    Args:
        local: The local blob store.
        is_requested: Returns whether to ask a node about a blob. By default, all nodes are asked.
    """
    found = [Census(blob_id) for blob_id in blob_ids]
    for census in found:
        if is_requested(members.local_name, census.blob_id):
            try:
                for file_id in slot_ids(census.blob_id):
                    slot = slot_name(members.local_name, file_id)
                    _record(census, slot, _local_head(local, file_id))
            except DeviceError:
                census.unreachable.add(members.local_name)
    for peer in members.peers:
        requested = [
            (census, file_id)
            for census in found
            if is_requested(peer.name, census.blob_id)
            for file_id in slot_ids(census.blob_id)
        ]
        for start in range(0, len(requested), BLOBS_PER_CENSUS):
            _send_request(peer, requested[start : start + BLOBS_PER_CENSUS])
    return found


def stored_fragment_number(local: ReplicaStore, blob_id: BlobId) -> int | None:
    """Returns the number of the fragment that this node holds, or `REPLICA` for a replica.

    Returns None if this node has no readable file with that ID. For a blob with several slots, pass
    the file ID of a slot.

    Raises:
        DeviceError: the process is out of file descriptors or memory, so the result is unknown.
    """
    return fragment_number_of(blob_id, _local_head(local, blob_id))


def _local_head(local: ReplicaStore, blob_id: BlobId) -> BlobHead | None:
    return local.head_of(blob_id, 0 if coding_of(blob_id) is None else HEADER_SIZE_BYTES)


def _send_request(peer: BlobPeer, files: Sequence[tuple[Census, BlobId]]) -> None:
    coded = [each for each in files if coding_of(each[1]) is not None]
    replicated = [each for each in files if coding_of(each[1]) is None]
    try:
        heads = peer.heads([file_id for _, file_id in coded]) if coded else []
        sizes = peer.sizes([file_id for _, file_id in replicated]) if replicated else []
    except DeviceError:
        for census, _ in files:
            census.unreachable.add(peer.name)
        return
    heads += [None if size_bytes is None else BlobHead(size_bytes, b"") for size_bytes in sizes]
    for (census, file_id), head in zip(coded + replicated, heads, strict=True):
        _record(census, slot_name(peer.name, file_id), head)


def _record(census: Census, name: str, head: BlobHead | None) -> None:
    number = fragment_number_of(census.blob_id, head)
    if head is not None and number is not None:
        census.fragment_numbers[name] = number
        census.size_bytes = head.size_bytes


def fragment_number_of(blob_id: BlobId, head: BlobHead | None) -> int | None:
    """Returns the number in a file's header, `REPLICA`, or None if the file is unusable."""
    if head is None:
        return None
    coding = coding_of(blob_id)
    if coding is None:
        return REPLICA
    with suppress(CorruptionError):
        return coder_for(Profile(*coding)).parse_header(head.data).number
    return None
