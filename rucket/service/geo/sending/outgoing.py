"""Converts local changes into messages for a peer (`rucket.model.messages.region_messages`).

All rows are read from a single snapshot, which is released before any blob is read. Small bodies
are included in the message. For a large body, only the row is sent, and the other region requests
the data.

A missing blob does not prove that its version was deleted, because lifecycle transitions and
re-encoding replace blobs. The row is therefore read again whenever a read fails.
"""

from __future__ import annotations

from contextlib import nullcontext
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple, NoReturn

import msgspec

from rucket.model.errors import (
    CorruptionError,
    DeviceError,
    EncryptionKeyError,
    MissingBlobError,
    RegionRejectedError,
)
from rucket.model.messages.region_messages import (
    CHANGES_PER_BATCH_MAX,
    Batch,
    SentAccessKey,
    SentBucket,
    SentEntity,
    SentKey,
    SentRemoval,
    SentUser,
    SentVersion,
)
from rucket.model.names import BlobId
from rucket.ports.index import read_ahead
from rucket.service.geo.comparison.notes import PURGED
from rucket.service.geo.membership.rejoining import origin_of
from rucket.service.geo.original_bytes import locate_extents
from rucket.service.geo.permissions.ended_acls import ended_acls
from rucket.service.geo.progress.new_items import withholding_regions
from rucket.service.geo.progress.pending import PendingVersion
from rucket.service.geo.receiving.move_guard import awaited_moves
from rucket.service.identity.key_wrapping import export_entity, has_secret
from rucket.service.identity.sealed_secrets import sealer_of
from rucket.state.buckets.incarnations import former_names
from rucket.state.changes import (
    AccessKeyChange,
    BucketChange,
    EntityChange,
    RemovalChange,
    UserChange,
    VersionChange,
    find_changed_bucket,
    find_changed_versions,
    find_removal,
)
from rucket.state.grants.pending_lists import pending_changes
from rucket.state.grants.request_recording import attached_requests
from rucket.state.iam.kinds import entities_to_replicate
from rucket.state.iam.user_facts import DELETION, stored_facts
from rucket.state.regions.entities import find_entity
from rucket.state.regions.registers import RegisterKind, recorded_changes
from rucket.state.rows import find_access_key, find_user, find_user_name
from rucket.state.rules.bucket_merging import bucket_state
from rucket.state.rules.overtaking_deletions import overtaking_deletion
from rucket.state.users.legacy_users import with_receipts
from rucket.state.users.user_merging import access_key_changed_hlc, user_changed_hlc
from rucket.state.users.user_view import is_converted
from rucket.state.versions.copies import without_copies
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.tombstones import conflict_winner

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.model.entities import Entity
    from rucket.model.errors import OperatingError
    from rucket.model.messages.region_messages import SentChange
    from rucket.model.records import BucketState, Content, ObjectMetadata
    from rucket.ports.blobs import ReadableBlobs
    from rucket.ports.index import IndexReader, Snapshot
    from rucket.ports.threads import Lock
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.service.geo.original_bytes import CompressedExtent
    from rucket.state.changes import Change

SMALL_SIZE_BYTES_MAX: Final = 1024 * 1024
"""The largest body that is sent without asking whether the other region needs it."""

BATCH_SIZE_BYTES_MAX: Final = 4 * 1024 * 1024
ROW_SIZE_BYTES: Final = 500

READ_ERRORS: Final = (CorruptionError, DeviceError, FileNotFoundError)
MOVES_MAX: Final = 3
"""How often a read follows a version to new blobs before it reports the version as unreadable."""


class LargeVersion(NamedTuple):
    """A version that must be sent in pieces.

    `batch` contains only this version, and `content` locates its data.
    """

    batch: Batch
    content: Content

    def as_pending(self, reason: str) -> PendingVersion:
        """Describes the version as undelivered."""
        return _as_pending(self.batch.buckets, self.batch.changes[0], reason)


class Unreadable(NamedTuple):
    """A version that exists, but whose data or data key cannot be read."""

    version: PendingVersion
    error: OperatingError


class OutgoingBatch(NamedTuple):
    """A batch of messages built from a list of changes.

    Attributes:
        contents: The content of each message's version, or None if the message has no data.
        sources: The index of the change from which each message was built.
        change_count: The number of changes that these messages cover.
        unreadable: The versions among those changes that have no message and still have to be sent.
    """

    batch: Batch
    contents: list[Content | None]
    sources: list[int]
    change_count: int
    unreadable: tuple[Unreadable, ...] = ()

    @property
    def size_bytes(self) -> int:
        """The approximate size of the uncompressed message."""
        versions = [each for each in self.batch.changes if isinstance(each, SentVersion)]
        data_bytes = sum(len(each.data or b"") for each in versions)
        return data_bytes + ROW_SIZE_BYTES * len(self.batch.changes)

    def as_unordered(self) -> OutgoingBatch:
        """Returns the batch for a path that may overtake the deletions of objects."""
        return self._replace(batch=msgspec.structs.replace(self.batch, is_unordered=True))

    def check_complete(self) -> None:
        """Raises the error of the first unreadable version, if any."""
        if self.unreadable:
            raise self.unreadable[0].error

    def as_pending(self, index: int, reason: str) -> PendingVersion:
        """Describes the version at `index` as undelivered."""
        return _as_pending(self.batch.buckets, self.batch.changes[index], reason)

    def as_premature(self, index: int) -> PendingVersion:
        """Describes a change that the other region has refused with `NEEDS_REPLACEMENT`."""
        sent = self.batch.changes[index]
        assert isinstance(sent, SentVersion | SentRemoval), "only objects can be moved"
        if not sent.awaited:
            raise RegionRejectedError("the other region waits for a move that was not reported")
        move = sent.awaited[0]
        reason = (
            f"the object was moved or copied to {move.bucket_name}/{move.key}, which must arrive "
            "first. If no region has that object, move or delete the old name in the receiving "
            "region. In a versioned bucket, copy the data if you need it, and delete the moved "
            "version by its ID"
        )
        if isinstance(sent, SentVersion):
            return self.as_pending(index, reason)
        return PendingVersion(
            0,
            sent.bucket_name,
            sent.key,
            move.version,
            0,
            reason,
            is_removal=True,
            removed=sent.version,
        )

    def is_small(self, index: int) -> bool:
        """Returns whether a version's data is small enough to include in a batch."""
        content = self.contents[index]
        return content is None or size_of(content) <= SMALL_SIZE_BYTES_MAX

    def extract_version(self, index: int) -> LargeVersion:
        """Builds a separate batch for the version at `index`, so that it can be sent in pieces."""
        sent, content = self.batch.changes[index], self.contents[index]
        assert isinstance(sent, SentVersion), "only object versions have data"
        assert content is not None, "delete markers have no data"
        bucket = self.batch.buckets[sent.bucket]
        version = msgspec.structs.replace(sent, bucket=0, data=None)
        batch = msgspec.structs.replace(self.batch, buckets=(bucket,), changes=(version,))
        return LargeVersion(batch, content)


class OutgoingChanges:
    """Builds replication messages from a region's changes.

    The methods are blocking. They may be called from any thread, but only one at a time unless
    there is a lock.

    Args:
        index: A dedicated reader.
        sealing_key: The key that encrypts the stored secret access keys. Without it, no messages
            are built for the access keys, service keys and session keys that exist.
        lock: Guards `index`. Blobs are read without it.
    """

    def __init__(
        self,
        region: str,
        index: IndexReader,
        blobs: ReadableBlobs,
        encryption: ObjectEncryption,
        sealing_key: bytes | None,
        lock: Lock | None = None,
    ) -> None:
        self._lock = lock or nullcontext()
        self._region = region
        self._index = index
        self._blobs = blobs
        self._encryption = encryption
        self._sealing_key = sealing_key

    def build_batch(
        self,
        changes: Sequence[Change],
        *,
        with_data: bool,
        data_size_bytes_max: int | None = None,
        lane_page_hlc: int | None = None,
    ) -> OutgoingBatch:
        """Builds messages for as many changes as fit in a batch. Deleted versions are skipped.

        Args:
            data_size_bytes_max: The largest body to include. The default is `SMALL_SIZE_BYTES_MAX`.
                Such bodies count toward the size of the batch even if they are left out.
            lane_page_hlc: Set by the restriction lane if the other region can order grants. It is
                the start of the batch's page of pending grants.
        """
        if data_size_bytes_max is None:
            data_size_bytes_max = SMALL_SIZE_BYTES_MAX
        limit_bytes = data_size_bytes_max if with_data else -1
        count = 0
        with self._lock, self._index.snapshot() as snapshot:
            origin = origin_of(snapshot, self._region)
            builder = _BatchBuilder(self._region, origin, self._sealing_key, data_size_bytes_max)

            def rehearse(rows: Snapshot, change: Change) -> None:
                _BatchBuilder(self._region, origin, self._sealing_key, 0).add_change(
                    rows, change, 0
                )

            for source, change in enumerate(read_ahead(snapshot, changes, rehearse, _READ_AHEAD)):
                builder.add_change(snapshot, change, source)
                if lane_page_hlc is not None and isinstance(change, VersionChange):
                    builder.add_ended_acls(snapshot, change, source)
                count += 1
                if builder.size_bytes > BATCH_SIZE_BYTES_MAX or len(builder.sent) > _CHANGES_MAX:
                    break
            builder.add_name_winners(snapshot)
            buckets = tuple(builder.buckets.values())
            pending = pending_changes(
                snapshot,
                buckets,
                builder.sent,
                page_from_hlc=lane_page_hlc,
                is_backup=not self._region,
            )
            requests = attached_requests(snapshot, buckets, builder.sent)
            withheld_from = withholding_regions(snapshot, buckets, builder.sent)
        included: dict[int, SentChange] = {}
        unreadable = []
        for index, (sent, content) in enumerate(zip(builder.sent, builder.contents, strict=True)):
            try:
                message = self._attach_data(buckets, sent, content, limit_bytes)
            except (CorruptionError, DeviceError, EncryptionKeyError) as error:
                unreadable.append(Unreadable(_as_pending(buckets, sent, str(error)), error))
                continue
            if message is not None:
                included[index] = message
        return OutgoingBatch(
            Batch(
                self._region,
                buckets,
                tuple(included.values()),
                pending=pending,
                requests=requests,
                withheld_from=withheld_from,
            ),
            [builder.contents[index] for index in included],
            [builder.sources[index] for index in included],
            count,
            tuple(unreadable),
        )

    def _attach_data(
        self,
        buckets: Sequence[BucketState],
        sent: SentChange,
        content: Content | None,
        limit_bytes: int,
    ) -> SentChange | None:
        """Returns the complete message, or None if the version has been deleted in the meantime."""
        if content is None or not isinstance(sent, SentVersion):
            return sent
        sent = self.with_key(sent)
        if size_of(content) > limit_bytes:
            return sent
        move_count = 0
        while content is not None:
            try:
                return msgspec.structs.replace(sent, data=self.read(content, sent.metadata))
            except READ_ERRORS as error:
                current = self.reread(_as_pending(buckets, sent, "").change)
                if current == content or move_count == MOVES_MAX:
                    if sent.former_names:
                        return sent  # The receiver may have the data under a former name.
                    raise_unreadable(sent.key, error)
                content, move_count = current, move_count + 1
        return None

    def reread(self, change: VersionChange) -> Content | None:
        """Returns the current content of a version, or None if the version no longer exists."""
        with self._lock:
            return current_content(self._index, change)

    def with_key(self, sent: SentVersion) -> SentVersion:
        """Attaches the unwrapped data key to an SSE-S3 version.

        The stored data key is wrapped with a local master key, which the other region may not have.
        """
        key = self._encryption.sse_s3_data_key(sent.metadata.encryption)
        if key is None:
            return sent
        return msgspec.structs.replace(
            sent, data_key=SentKey(key.object_id, key.chunk_size_bytes, key.key)
        )

    def read(self, content: Content, metadata: ObjectMetadata | None = None) -> bytes:
        """Reads all bytes of a small or medium object, encrypted as stored but not compressed.

        Args:
            metadata: The version, which is required if its data is encrypted and compressed.

        Raises:
            FileNotFoundError: A blob is missing. The version may still exist.
        """
        if content.inline is not None:
            return content.inline
        return b"".join(
            self.read_range(extent.blob_id, extent.offset, extent.original_size_bytes, compressed)
            for extent, compressed in locate_extents(content, metadata)
        )

    def read_range(
        self,
        blob_id: bytes,
        offset: int,
        size_bytes: int,
        compressed: CompressedExtent | None = None,
    ) -> bytes:
        """Reads and verifies a range of a blob, or of the original bytes of a compressed blob."""
        if compressed is not None:
            return compressed.read_original(self._blobs, self._encryption, offset, size_bytes)
        reader = self._blobs.open(BlobId(blob_id))
        try:
            return reader.read(offset, size_bytes)
        finally:
            reader.close()


_READ_AHEAD: Final = 256
_CHANGES_MAX: Final = CHANGES_PER_BATCH_MAX // 2
"""The message count above which no more changes are added to a batch.

This is half the maximum batch size, because a single change can produce several messages.
"""


def size_of(content: Content) -> int:
    """Returns the size in which the content is sent."""
    return content.original_size_bytes


def current_content(index: IndexReader, change: VersionChange) -> Content | None:
    """Returns the content of a version in a new snapshot, or None if the version is not there."""
    with index.snapshot() as snapshot:
        found = find_changed_versions(snapshot, change)
    return found[0][1] if found else None


def raise_unreadable(key: str, error: Exception) -> NoReturn:
    """Raises the read error of a version that still exists, as an `OperatingError`."""
    if isinstance(error, FileNotFoundError):
        raise MissingBlobError(f"object {key}", error) from error
    raise error


def _as_pending(buckets: Sequence[BucketState], sent: SentChange, reason: str) -> PendingVersion:
    assert isinstance(sent, SentVersion), "only object versions can be pending"
    bucket, metadata = buckets[sent.bucket].bucket, sent.metadata
    assert bucket is not None, "a version is sent with its bucket"
    return PendingVersion(
        bucket.bucket_id, bucket.name, sent.key, name_of(metadata), metadata.size_bytes, reason
    )


class _BatchBuilder:
    """Collects the changed rows, without object data."""

    def __init__(
        self, region: str, origin: str | None, sealing_key: bytes | None, data_size_bytes_max: int
    ) -> None:
        self._data_size_bytes_max = data_size_bytes_max
        self._region = region
        self._origin = origin
        self._sealing_key = sealing_key
        self.buckets: dict[str, BucketState] = {}
        self.sent: list[SentChange] = []
        self.contents: list[Content | None] = []
        self.sources: list[int] = []
        self.size_bytes = 0

    def _add(self, sent: SentChange, source: int, content: Content | None = None) -> None:
        self.sent.append(sent)
        self.contents.append(content)
        self.sources.append(source)
        self.size_bytes += ROW_SIZE_BYTES
        if isinstance(sent, SentVersion | SentRemoval):
            self.size_bytes += sum(ROW_SIZE_BYTES + 2 * len(each.key) for each in sent.awaited[1:])
        if content is not None and size_of(content) <= self._data_size_bytes_max:
            self.size_bytes += size_of(content)

    def add_change(self, snapshot: Snapshot, change: Change, source: int) -> None:
        """Adds the messages for a change."""
        horizon = partial(PURGED.read, snapshot)
        match change:
            case VersionChange():
                state = self._state(snapshot, change.bucket_name)
                if state is None or state.bucket is None:
                    return
                if state.bucket.bucket_id != change.bucket_id:
                    return  # The bucket was deleted or renamed, which is replicated separately.
                bucket, origin = self._bucket_index(state), self._origin
                for metadata, content in find_changed_versions(snapshot, change):
                    if self._region and overtaking_deletion(metadata) is not None:
                        continue  # Only this region and its backups keep such data.
                    version_content = None if metadata.is_delete_marker else content
                    version_ref = change.bucket_name, change.key, name_of(metadata)
                    winner = conflict_winner(snapshot, *version_ref)
                    sent = SentVersion(
                        bucket,
                        change.key,
                        without_copies(metadata),
                        winner=winner,
                        former_names=change.former_names,
                        origin="" if origin is None else origin or metadata.home_region,
                        awaited=awaited_moves(snapshot, version_ref[:2], metadata, horizon),
                        is_compressed=content.is_compressed,
                    )
                    self._add(sent, source, version_content)
            case RemovalChange():
                removal = find_removal(snapshot, change)
                if removal is not None:
                    location = change.bucket_name, change.key
                    awaited = awaited_moves(snapshot, location, removal[1], horizon)
                    self._add(SentRemoval(*location, *removal, awaited), source)
            case BucketChange():
                state = find_changed_bucket(snapshot, change)
                if state is not None:
                    self._add(SentBucket(self._bucket_index(state)), source)
            case UserChange():
                if (user := sent_user(snapshot, change)) is not None:
                    self._add(user, source)
                    self.size_bytes += len(msgspec.msgpack.encode(user))
            case EntityChange():
                if (entity := find_entity(snapshot, change.key)) is not None:
                    for each in entities_to_replicate(snapshot, entity):
                        self._add_entity(each, source)
            case AccessKeyChange():
                if (access_key := self._access_key(snapshot, change.access_key_id)) is not None:
                    self._add(access_key, source)

    def _add_entity(self, entity: Entity, source: int) -> None:
        if self._sealing_key is not None:
            self._add(SentEntity(export_entity(entity, self._sealing_key)), source)
        elif not has_secret(entity):
            self._add(SentEntity(entity), source)
        self.size_bytes += len(entity.value or b"")

    def add_ended_acls(self, snapshot: Snapshot, change: VersionChange, source: int) -> None:
        """Adds the ACL of a change for which `add_change` has found no version."""
        if change.acl is None or self.sources[-1:] == [source]:
            return
        state = self._state(snapshot, change.bucket_name)
        if state is None or state.bucket is None or state.bucket.bucket_id != change.bucket_id:
            return
        for each in ended_acls(snapshot, change):
            self._add(
                SentVersion(self._bucket_index(state), change.key, each, is_acl_only=True), source
            )

    def add_name_winners(self, snapshot: Snapshot) -> None:
        """Adds the buckets that have taken the names of the batch's renamed buckets.

        A receiver that still has such a bucket under its former name must rename it first.
        Otherwise, it would create a second bucket, without the deletions of the first.
        """
        for name in [name for state in self.buckets.values() for name in former_names(state)]:
            winner = self._state(snapshot, name)
            if winner is not None and winner.bucket is not None and not winner.removed:
                self._bucket_index(winner)

    def _state(self, snapshot: Snapshot, name: str) -> BucketState | None:
        return self.buckets.get(name) or bucket_state(snapshot, name)

    def _bucket_index(self, state: BucketState) -> int:
        """Adds a bucket to the batch if necessary, and returns its index."""
        self.buckets.setdefault(state.name, state)
        return list(self.buckets).index(state.name)

    def _access_key(self, snapshot: Snapshot, access_key_id: str) -> SentAccessKey | None:
        changed_hlc = access_key_changed_hlc(snapshot, access_key_id)
        access_key = find_access_key(snapshot, access_key_id)
        if access_key is None:
            return SentAccessKey(access_key_id, "", "", 0, changed_hlc)
        if self._sealing_key is None:
            return None
        secret = sealer_of(self._sealing_key).open(access_key)
        user = find_user(snapshot, access_key.user_name)
        return SentAccessKey(
            access_key_id,
            access_key.user_name,
            secret,
            access_key.created_hlc,
            changed_hlc,
            "" if user is None else user.canonical_id,
            access_key.user_created_hlc,
        )


def sent_user(snapshot: Snapshot, change: UserChange) -> SentUser | None:
    """Returns the current state of a user, or None if the user is deleted and the name is unknown.

    The message has the whole record for regions with earlier cluster versions, and the individually
    replicated attributes (`facts`) for newer regions. The receiver merges the attributes in a
    single command, so the user never exists there without their restrictions.
    """
    name = find_user_name(snapshot, "canonical_id", change.canonical_id) or change.name
    if change.access_key_id and (key := find_access_key(snapshot, change.access_key_id)):
        name = key.user_name
    if not name:
        return None
    user, removed = (
        find_user(snapshot, name),
        recorded_changes(snapshot, RegisterKind.USER_REMOVAL, name),
    )
    facts = []
    if user is not None and is_converted(snapshot, user.canonical_id):
        facts = stored_facts(snapshot, user.canonical_id)
        user = with_receipts(user, facts)
    for user_id in removed:
        facts += [each for each in DELETION.entities_of(snapshot, user_id) if each not in facts]
    changed_hlc = max([user_changed_hlc(snapshot, name), *(fact.newest_hlc for fact in facts)])
    return SentUser(name, user, changed_hlc, removed, tuple(facts))
