"""Finds out how some keys differ from another region, without waiting for the data of the changes.

A stream can be far behind, or stalled because this region's disks are full. It also never reports
a deletion whose tombstone has been purged. A job that is about to delete data therefore asks the
other region for all rows of the affected keys, and compares them with the local rows. Neither
region stores anything, and the cost depends only on the requested keys, however large the backlog
is.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.buckets.compatibility import COMPATIBILITY
from rucket.model.buckets.configurations import LIFECYCLE, OBJECT_LOCK, PLACEMENT
from rucket.model.buckets.replication import REPLICATION
from rucket.model.messages.comparison_messages import Offer, Verdict
from rucket.model.messages.key_messages import HistoryPosition, KeyReply
from rucket.model.messages.region_messages import Batch, SentRemoval, SentVersion
from rucket.model.objects.imports import IMPORT
from rucket.model.records import NULL_VERSION
from rucket.ports.index import Table, read_ahead
from rucket.service.geo.comparison.verdicts import assess_offer
from rucket.service.geo.membership.rejoining import origin_of
from rucket.state.regions.causality import is_newer
from rucket.state.rows import OBJECT, TOMBSTONE, find_object, prefix_end, versions_prefix
from rucket.state.rules.bucket_merging import bucket_state, is_merge_needed
from rucket.state.rules.version_merging import MergeNeed, merge_need_of
from rucket.state.versions.object_versions import find_version, name_of
from rucket.state.versions.tombstones import decode_history_key, history_key, is_deleted_by

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from rucket.model.messages.key_messages import KeyRequest, ObjectRef
    from rucket.model.records import BucketInfo, BucketState, ObjectMetadata, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceSettings

ROWS_PER_PAGE: Final = 1000

_SIZE_BYTES_MAX: Final = 256 * 1024
"""Keeps a page within the timeout of its request, even on a slow link."""

_DECIDING_CONFIGURATIONS: Final = (
    LIFECYCLE,
    PLACEMENT,
    REPLICATION,
    OBJECT_LOCK,
    IMPORT,
    COMPATIBILITY,
)
"""The configurations that determine whether data may be deleted."""


def read_histories(snapshot: Snapshot, region: str, request: KeyRequest) -> KeyReply:
    """Returns a page of the versions and tombstones of the requested keys, without any data."""
    assert request.history_from is not None, "the request asks for histories"
    state = bucket_state(snapshot, request.bucket_name)
    bucket = None if state is None else state.bucket
    page = _Page(snapshot, request.bucket_name, bucket, origin_of(snapshot, region))
    position, count = request.history_from, 0

    def rehearse(rows: Snapshot, ref: ObjectRef) -> None:
        _Page(rows, request.bucket_name, bucket, None).add_key(ref.key, HistoryPosition())

    for ref in read_ahead(snapshot, request.objects, rehearse):
        if (stopped_at := page.add_key(ref.key, position)) is not None:
            position = stopped_at
            break
        position, count = HistoryPosition(), count + 1
    buckets = () if state is None else (state,)
    batch = Batch(region, buckets, tuple(page.changes))
    return KeyReply((), batch, count, "", position)


class _Page:
    def __init__(
        self, snapshot: Snapshot, name: str, bucket: BucketInfo | None, origin: str | None
    ) -> None:
        self._origin = origin
        self._snapshot = snapshot
        self._name = name
        self._bucket = bucket
        self._size_bytes = 0
        self.changes: list[SentVersion | SentRemoval] = []

    def add_key(self, key: str, position: HistoryPosition) -> HistoryPosition | None:
        """Adds a key's rows from a position onwards. Returns the next position if any remain."""
        if self._is_full():
            return position
        if self._bucket is not None:
            bucket_id = self._bucket.bucket_id
            # Every page repeats the current version, which a deletion can move between the tables.
            if (current := find_object(self._snapshot, bucket_id, key)) is not None:
                self._add_version(key, current)
                self._size_bytes += len(OBJECT.encode(current))
            if not position.is_in_tombstones:
                prefix = versions_prefix(bucket_id, key)
                if rest := self._add_rows(Table.OBJECT_VERSIONS, key, prefix, position.suffix):
                    return HistoryPosition(suffix=rest)
        suffix = position.suffix if position.is_in_tombstones else b""
        rest = self._add_rows(Table.TOMBSTONES, key, history_key(self._name, key), suffix)
        return HistoryPosition(is_in_tombstones=True, suffix=rest) if rest else None

    def _add_rows(self, table: Table, key: str, prefix: bytes, suffix: bytes) -> bytes:
        """Returns the suffix at which the next page starts, or nothing if all rows were added."""
        rows = self._snapshot.scan(table, prefix + suffix, prefix_end(prefix), ROWS_PER_PAGE)
        for row_key, value in rows:
            self._size_bytes += len(row_key) + len(value)
            if table is Table.TOMBSTONES:
                removal = SentRemoval(*decode_history_key(row_key), TOMBSTONE.decode(value))
                self.changes.append(removal)
            else:
                self._add_version(key, OBJECT.decode(value))
            if self._is_full():
                return row_key[len(prefix) :] + b"\0"
        return b""

    def _add_version(self, key: str, metadata: ObjectMetadata) -> None:
        origin = "" if self._origin is None else self._origin or metadata.home_region
        self.changes.append(SentVersion(0, key, metadata, origin=origin))

    def _is_full(self) -> bool:
        return len(self.changes) >= ROWS_PER_PAGE or self._size_bytes >= _SIZE_BYTES_MAX


@dataclass(slots=True)
class Differences:
    """What another region knows about the keys of a bucket.

    Attributes:
        has_newer_settings: Whether a change to the bucket's settings has not arrived here.
        changed_keys: The keys with a version, attribute or deletion that has not arrived here.
        revised_keys: The changed keys in which a change affects a version that is here. The other
            changed keys only have additional versions.
        undecided_keys: The keys with a version that one of the regions may have deleted long ago.
        newest: The other region's newest version or delete marker of each key.
        tombstones: The other region's tombstones, for the keys whose tombstones were requested.
    """

    has_newer_settings: bool = False
    changed_keys: set[str] = field(default_factory=set)
    revised_keys: set[str] = field(default_factory=set)
    undecided_keys: set[str] = field(default_factory=set)
    newest: dict[str, ObjectMetadata] = field(default_factory=dict)
    tombstones: set[tuple[str, VersionName]] = field(default_factory=set)
    _versions: set[tuple[str, VersionName]] = field(default_factory=set)

    def add_page(
        self,
        snapshot: Snapshot,
        bucket: BucketInfo,
        page: Batch,
        tombstones_of: Collection[str],
        settings: ServiceSettings,
        now_ms: int,
    ) -> None:
        """Compares a page of the other region's `read_histories` with the local rows."""
        local = bucket_state(snapshot, bucket.name)
        self.has_newer_settings |= any(
            _is_newer(each, local) and is_merge_needed(snapshot, each, is_needed=False)
            for each in page.buckets
        )
        changes = [each for each in page.changes if isinstance(each, SentVersion | SentRemoval)]
        additions = []

        def rehearse(rows: Snapshot, change: SentVersion | SentRemoval) -> None:
            if _is_missing(rows, bucket, change):
                _is_addition(rows, bucket, change)

        for change in read_ahead(snapshot, changes, rehearse):
            if _is_missing(snapshot, bucket, change):
                self.changed_keys.add(change.key)
                if _is_addition(snapshot, bucket, change):
                    additions.append(change)
                else:
                    self.revised_keys.add(change.key)
            if isinstance(change, SentVersion):
                self._versions.add((change.key, name_of(change.metadata)))
                if is_newer(change.metadata, self.newest.setdefault(change.key, change.metadata)):
                    self.newest[change.key] = change.metadata
            elif change.key in tombstones_of:
                self.tombstones.add((change.key, change.version))
        if additions:
            offer = Offer(msgspec.structs.replace(page, changes=tuple(additions)), 0)
            verdicts = assess_offer(snapshot, offer, now_ms, settings)
            self.undecided_keys |= undecided_keys(offer.batch, verdicts)

    def absent_from_peer(self, page: Batch) -> Batch:
        """Reduces a page of the local `read_histories` to the versions that no added page had."""
        absent = tuple(
            each
            for each in page.changes
            if isinstance(each, SentVersion)
            and (each.key, name_of(each.metadata)) not in self._versions
        )
        return msgspec.structs.replace(page, changes=absent)


def undecided_keys(offered: Batch, verdicts: Sequence[Verdict]) -> set[str]:
    """Returns the keys of the offered versions that are undecided."""
    return {
        change.key
        for change, verdict in zip(offered.changes, verdicts, strict=True)
        if isinstance(change, SentVersion) and verdict is Verdict.UNDECIDED
    }


def _is_newer(remote: BucketState, local: BucketState | None) -> bool:
    if local is None or local.bucket is None:
        return True
    owner_id = local.bucket.owner_id
    return (
        remote.hlc > local.hlc
        or remote.versioning_hlc > local.versioning_hlc
        or remote.removed.get(owner_id, 0) > local.removed.get(owner_id, 0)
        or any(
            remote.changed.get(name, 0) > local.changed.get(name, 0)
            for name in _DECIDING_CONFIGURATIONS
        )
    )


def _is_addition(snapshot: Snapshot, bucket: BucketInfo, change: SentVersion | SentRemoval) -> bool:
    if isinstance(change, SentRemoval):
        return False
    name = NULL_VERSION if change.metadata.is_null_version else name_of(change.metadata)
    return find_version(snapshot, bucket.bucket_id, change.key, name) is None


def _is_missing(snapshot: Snapshot, bucket: BucketInfo, change: SentVersion | SentRemoval) -> bool:
    if isinstance(change, SentVersion):
        location = bucket.bucket_id, bucket.name, change.key
        return merge_need_of(snapshot, location, change.metadata) is not MergeNeed.NOTHING
    found = find_version(snapshot, bucket.bucket_id, change.key, change.version)
    return found is not None and is_deleted_by(snapshot, found[0], change.tombstone)
