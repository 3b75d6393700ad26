"""Checks another region's rows against the purge horizon, for acceptance and for comparisons."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.identifiers.imported_ids import written_hlc
from rucket.model.records import NULL_VERSION
from rucket.service.geo.comparison.notes import recorded_horizon
from rucket.state.regions.causality import change_timestamps, is_newer
from rucket.state.regions.registers import RegisterKind, find_register
from rucket.state.rows import find_bucket
from rucket.state.versions.expirations import EXPIRED
from rucket.state.versions.late_versioning import PRESERVED
from rucket.state.versions.lock_history import last_locked_hlc
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import find_tombstone

if TYPE_CHECKING:
    from rucket.model.messages.region_messages import SentVersion
    from rucket.model.records import BucketState
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings


class HorizonCheck:
    """Checks the rows from one sender against this region's purge horizon."""

    def __init__(self, snapshot: Snapshot, settings: ServiceSettings, sender: str) -> None:
        self._snapshot = snapshot
        self._sender = sender
        self._horizon = recorded_horizon(snapshot, settings)

    def is_old(self, sent: SentVersion) -> bool:
        """Returns whether a purged tombstone may have covered a version."""
        metadata = sent.metadata
        # The marker of an expiration is backdated, and a preserved version returns on purpose.
        changed = change_timestamps(metadata)
        marked_hlc = max(changed.get(EXPIRED, 0), changed.get(PRESERVED, 0))
        if max(written_hlc(metadata), marked_hlc) > self._horizon.hlc:
            return False
        # The home region proves nothing, because a server without peers has a region name too.
        return not {self._sender, *sent.origin.split(",")}.isdisjoint(self._horizon.regions)

    def may_have_deleted(self, state: BucketState, sent: SentVersion) -> bool:
        """Returns whether a version is old, and no row here proves that it is live or deleted."""
        if not self.is_old(sent):
            return False
        snapshot, new = self._snapshot, sent.metadata
        name = NULL_VERSION if new.is_null_version else name_of(new)
        bucket = find_bucket(snapshot, state.name)
        if bucket is not None:
            if state.bucket is None or bucket.owner_id != state.bucket.owner_id:
                return True
            # Deleting a null version would also have removed an older null version.
            found = find_version(snapshot, bucket.bucket_id, sent.key, name)
            if found is not None:
                # No purged deletion can have seen a later lock, which wins against an overwrite.
                return is_newer(found[0], new) and last_locked_hlc(new) <= self._horizon.hlc
        tombstone = find_tombstone(snapshot, state.name, sent.key, name)
        return tombstone is None or tombstone.hlc < new.hlc

    def is_revival(self, state: BucketState) -> bool:
        """Returns whether the sender may have restored a deleted bucket for deleted versions."""
        theirs = state.bucket
        if theirs is None or theirs.created_hlc > self._horizon.hlc:
            return False
        ours = find_bucket(self._snapshot, state.name)
        if ours is not None and ours.owner_id == theirs.owner_id:
            return False
        return theirs.created_hlc <= last_deleted_hlc(self._snapshot, state) < state.hlc


def last_deleted_hlc(snapshot: Snapshot, state: BucketState) -> int:
    """Returns when this region last knew a remote bucket to be deleted, or 0."""
    assert state.bucket is not None, "the bucket exists in the sending region"
    removal = find_register(snapshot, RegisterKind.REMOVAL, state.name, state.bucket.owner_id)
    return 0 if removal is None else removal.hlc
