"""Keeps the settings of a deleted bucket out of the bucket that has replaced it. No I/O.

A region that has missed a deletion can still configure the old bucket. Such a change is newer than
the deletion, so its timestamp does not show that it is outdated. A document therefore belongs to
the creation of the bucket on which it was written, and is dropped once that creation is deleted.

Two creations can merge before a deletion between them arrives. The register of each document that
only the older creation has written then stores the timestamp of that creation in `detail`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.buckets.configurations import (
    OBJECT_LOCK,
)
from rucket.state.access.access_effects import revokes_document
from rucket.state.buckets.last_access_settings import ACCESS_DOCUMENTS, is_carried_over
from rucket.state.cluster_version import cluster_version
from rucket.state.regions.registers import RegisterKind, find_register, put_register
from rucket.state.replay_versions import RECREATION_VERSION

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot, Transaction


def is_recreated(snapshot: Snapshot, state: BucketState, removed_hlc: int) -> bool:
    """Returns whether a bucket was created after a deletion, and was not merely restored."""
    if cluster_version(snapshot) < RECREATION_VERSION or not 0 < removed_hlc < state.hlc:
        return False
    return not any(is_carried_over(state, name) for name in ACCESS_DOCUMENTS)


def without_outdated(
    state: BucketState, creations: Mapping[str, int], removed_hlc: int, *, has_objects: bool
) -> BucketState:
    """Drops the documents that were written on a deleted creation of a bucket.

    Objects that survive the deletion keep Object Lock, and the revocations since the deletion.

    Args:
        creations: The creation of each document, if it is older than `state.hlc`.
    """
    bucket = state.bucket
    assert bucket is not None, "the bucket must exist"

    def protects_objects(name: str, hlc: int) -> bool:
        return name == OBJECT_LOCK or (hlc > removed_hlc and revokes_document(bucket, name))

    changed = {
        name: hlc
        for name, hlc in state.changed.items()
        if creations.get(name, state.hlc) > removed_hlc
        or (has_objects and protects_objects(name, hlc))
    }
    documents = {name: value for name, value in bucket.configurations.items() if name in changed}
    return replace(state, bucket=replace(bucket, configurations=documents), changed=changed)


def older_creations(snapshot: Snapshot, state: BucketState) -> dict[str, int]:
    """Returns the creation of each local document that only an older creation has written."""
    registers = {
        name: find_register(snapshot, RegisterKind.DOCUMENT, state.name, name)
        for name in state.changed
    }
    return {name: int(each.detail) for name, each in registers.items() if each and each.detail}


def merged_creations(snapshot: Snapshot, local: BucketState, remote: BucketState) -> dict[str, int]:
    """Returns `older_creations` as they will be after a merge."""
    if cluster_version(snapshot) < RECREATION_VERSION:
        return {}
    for state in (local, remote):
        assert state.bucket is not None, "the bucket must exist"
        if state.bucket.created_hlc <= local.removed.get(state.bucket.owner_id, 0):
            return {}  # The timestamp of a restored bucket does not identify a creation.
    creations = dict.fromkeys(local.changed, local.hlc) | older_creations(snapshot, local)
    creations |= {name: max(creations.get(name, 0), remote.hlc) for name in remote.changed}
    creations.pop(OBJECT_LOCK, None)  # Clients may already rely on it in the merged bucket.
    return {name: hlc for name, hlc in creations.items() if hlc < max(local.hlc, remote.hlc)}


def record_creations(transaction: Transaction, bucket: str, creations: Mapping[str, int]) -> None:
    """Stores `older_creations`. A later write of a document discards its entry."""
    for name, hlc in creations.items():
        register = find_register(transaction, RegisterKind.DOCUMENT, bucket, name)
        assert register is not None, "the merged bucket has been written"
        marked = replace(register, detail=str(hlc))
        put_register(transaction, RegisterKind.DOCUMENT, bucket, marked, name)
