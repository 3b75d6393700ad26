"""Checks which nodes hold the blobs of a placement group.

The request contains a count and a digest instead of a list of IDs.

A node confirms a group only if its own index references the same blobs, it has just opened each of
them, and all of them have the same fragment number. A confirmation is therefore as reliable as a
separate check of each blob. Nothing is cached, so the check detects replicas that have been lost or
damaged since an earlier confirmation. A node that does not confirm a group is asked about each
blob. A confirmation has only one fragment number, so it does not cover blobs with several slots.
"""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Final, override

from rucket.cluster.blobs.census import stored_fragment_number, take_census
from rucket.cluster.blobs.group_references import (
    group_holders,
    references_in_group,
    shape_of,
)
from rucket.cluster.placement import group_of
from rucket.model.errors import DeviceError
from rucket.model.identifiers.slot_ids import slot_count_of
from rucket.model.messages.group_messages import GroupDigest, digest_of
from rucket.model.messages.replica_messages import IDS_PER_REQUEST_MAX
from rucket.ports.groups import LocalGroups
from rucket.ports.index import read_ahead

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence
    from contextlib import AbstractContextManager

    from rucket.cluster.blobs.census import Census
    from rucket.cluster.members import Members
    from rucket.cluster.placement import ClusterMap
    from rucket.model.names import BlobId
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.ports.replicas import ReplicaStore

DIGEST_BLOBS_MIN: Final = 5
"""A digest is sent only for at least this many blobs. Below that, listing their IDs is cheaper."""

_ROWS_PER_BLOB_MAX: Final = 8
"""The maximum number of index rows to read per blob when verifying a digest. This limits the work
if the digest's ID range contains many unrelated references.
"""

_Key = tuple[int, int]
"""A placement group and a shape."""


def census_of_holders(
    local: ReplicaStore,
    members: Members,
    cluster_map: ClusterMap,
    blob_ids: Sequence[BlobId],
    is_requested: Callable[[str], bool] = lambda _: True,
) -> list[Census]:
    """Asks the holders of each blob which replicas or fragments they have.

    Unlike `take_census`, this function skips the other nodes and may report a size of 0.

    Args:
        blob_ids: At most `IDS_PER_REQUEST_MAX` blobs. Digests save work only if the list has no
            gaps, meaning that it includes all of a group's referenced blobs within an ID range.
        is_requested: Returns whether to ask a given holder.
    """
    assert len(blob_ids) <= IDS_PER_REQUEST_MAX, "the digests must fit in one request"
    keys = {each: (group_of(each), shape_of(each)) for each in blob_ids}
    by_key: dict[_Key, list[BlobId]] = {}
    for blob_id in sorted(keys):
        by_key.setdefault(keys[blob_id], []).append(blob_id)
    unconfirmed = {
        key: set(filter(is_requested, group_holders(cluster_map, *key))) for key in by_key
    }
    confirmed: dict[_Key, dict[str, int]] = {key: {} for key in by_key}
    digests = [
        GroupDigest(
            *key,
            group_blob_ids[0],
            group_blob_ids[-1],
            len(group_blob_ids),
            digest_of(group_blob_ids),
        )
        for key, group_blob_ids in by_key.items()
        if len(group_blob_ids) >= DIGEST_BLOBS_MIN and slot_count_of(group_blob_ids[0]) == 1
    ]
    for peer in members.peers:
        requested = [each for each in digests if peer.name in unconfirmed[each[:2]]]
        with suppress(DeviceError):  # The census below records the node as unreachable.
            numbers = peer.confirm_groups(requested) if requested else []
            for digest, number in zip(requested, numbers, strict=True):
                if number is not None:
                    confirmed[digest[:2]][peer.name] = number
                    unconfirmed[digest[:2]].remove(peer.name)
    found = take_census(
        local, members, blob_ids, lambda name, each: name in unconfirmed[keys[each]]
    )
    for census in found:
        census.fragment_numbers.update(confirmed[keys[census.blob_id]])
    return found


class GroupDigestVerifier(LocalGroups):
    """Implements the `LocalGroups` port.

    Args:
        open_index: Opens an index reader for a single request.
    """

    def __init__(
        self, local: ReplicaStore, open_index: Callable[[], AbstractContextManager[IndexReader]]
    ) -> None:
        self._local = local
        self._open_index = open_index

    @override
    def blobs_of(self, digests: Sequence[GroupDigest]) -> list[list[BlobId]]:
        with self._open_index() as index, index.snapshot() as snapshot:
            return [_blobs_of(snapshot, each) for each in read_ahead(snapshot, digests, _blobs_of)]

    @override
    def fragment_numbers_of(self, blob_ids: Sequence[BlobId]) -> list[int | None]:
        return [stored_fragment_number(self._local, each) for each in blob_ids]


def _blobs_of(snapshot: Snapshot, digest: GroupDigest) -> list[BlobId]:
    rows_max = _ROWS_PER_BLOB_MAX * digest.blob_count
    found = references_in_group(snapshot, digest.group, digest.first, digest.last, rows_max)
    blob_ids = [each for each in found or () if shape_of(each) == digest.fragment_count]
    is_same = len(blob_ids) == digest.blob_count and digest_of(blob_ids) == digest.digest
    return blob_ids if is_same else []
