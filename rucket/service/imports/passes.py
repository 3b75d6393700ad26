"""Commits the changes of one pass of an import. Every change can safely be repeated."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING

from msgspec.structs import replace

from rucket.model.errors import InvalidBucketState, NoSuchUpload, NoSuchVersion
from rucket.model.hlc import LOGICAL_BITS, physical_ms_of
from rucket.model.identifiers.imported_ids import imported_id, modified_ms, origin_of
from rucket.model.identifiers.version_ids import NULL_VERSION_ID
from rucket.model.objects.imports import ADDITIONS, PutVersion, import_of
from rucket.model.records import Content, ObjectMetadata
from rucket.service.commits import committed, new_commit_id
from rucket.service.geo.comparison.ranges import immutable_fields
from rucket.service.index_prefetch import look_up_rows
from rucket.service.s3.ingest import commit_new_blobs, discard
from rucket.service.s3.multipart import UploadName, abort_upload, parse_upload_id
from rucket.state.buckets.import_access import (
    bucket_of_insertion,
    importing_region,
    ownership_refusal,
)
from rucket.state.commands import ChangeImportedVersion, ImportTerms, MergeVersion, ObjectChanges
from rucket.state.outcomes import Conflicted, Rejected
from rucket.state.rules.import_rules import find_by_id, null_floor_hlc
from rucket.state.versions.object_lock import NO_RETENTION
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from rucket.model.objects.imports import Change, RemoveVersion, UpdateVersion
    from rucket.model.records import BucketInfo, Record
    from rucket.service.context import ServiceContext


class ImportPass:
    """A pass of an import. Its changes are durable on return, and raise S3Error if rejected."""

    def __init__(self, context: ServiceContext, bucket: BucketInfo, pass_id: str) -> None:
        self.context = context
        self.bucket = bucket
        self._pass_id = pass_id
        self._state = import_of(bucket)
        if pass_id == ADDITIONS:  # The store may have joined other regions since the import.
            self._state = replace(self._state, region=context.index.read(importing_region))

    def check_current(self) -> None:
        """Raises InvalidBucketState if the pass has ended. `apply` repeats this check."""
        identity = self.bucket.bucket_id, self.bucket.name, self._pass_id
        found = self.context.index.read(lambda snapshot: bucket_of_insertion(snapshot, *identity))
        if isinstance(found, Rejected):
            committed(found)

    def new_metadata(
        self, change: PutVersion, content_headers: dict[str, str], user_metadata: dict[str, str]
    ) -> ObjectMetadata:
        """Builds a version's metadata, without its checksum, parts and encryption."""
        random, origin = new_commit_id(self.context), origin_of(self._state.source, change.key)
        return ObjectMetadata(
            imported_id(random, origin, change.modified_ms, change.version_id),
            change.order or change.modified_ms << LOGICAL_BITS or 1,
            change.size_bytes,
            change.etag,
            self.bucket.owner_id,
            content_headers,
            user_metadata,
            storage_class=change.storage_class,
            tags=change.tags,
            retention=change.retention,
            legal_hold=bool(change.legal_hold),
            had_legal_hold=change.legal_hold is not None,
            placement_group=placement_group(self.bucket.bucket_id, change.key),
            home_region=self.context.settings.region,
            is_delete_marker=change.is_delete_marker,
            is_null_version=change.version_id == NULL_VERSION_ID,
        )

    async def put(self, change: PutVersion, new: ObjectMetadata, content: Content) -> bool:
        """Stores a version, or releases its data. Returns whether the bucket has changed."""
        try:
            old = await self._find(change)
            if old is None or not self._is_same(old, new):
                outcome = await self._insert(change, new, content, old)
                # An earlier attempt of the same request may have won a race.
                if not (isinstance(outcome, Conflicted) and await self.has(change, new)):
                    committed(outcome)
                    return True
        finally:
            if not change.upload_id:
                await discard(self.context, content)  # This skips blobs that may be committed.
        if change.upload_id:
            with suppress(NoSuchUpload):
                await abort_upload(self.context, self.upload_of(change))
        return await self.update(change)

    async def has(self, change: PutVersion, new: ObjectMetadata) -> bool:
        """Returns whether a version is already stored, apart from its tags and locks."""
        old = await self._find(change)
        return old is not None and self._is_same(old, new)

    def upload_of(self, change: PutVersion) -> UploadName:
        """Returns the name of the upload that holds a version's data."""
        return UploadName(self.bucket, change.key, parse_upload_id(change.upload_id))

    async def update(self, change: PutVersion | UpdateVersion) -> bool:
        """Sets a version's tags and locks. Returns whether they have changed."""
        old = await self._find(change)
        if old is None:
            raise NoSuchVersion(Key=change.key)
        if self._pass_id == ADDITIONS and isinstance(change, PutVersion):
            return False  # A repeated addition keeps the tags and locks that clients have set.
        is_held = bool(change.legal_hold)
        keeps_hold = is_held == old.legal_hold and (change.legal_hold is None or old.had_legal_hold)
        keeps_retention = change.retention == old.retention
        changes = ObjectChanges(
            tags=None if change.tags == old.tags else change.tags,
            retention=None if keeps_retention else change.retention or NO_RETENTION,
            legal_hold=None if keeps_hold else is_held,
        )
        if changes == ObjectChanges():
            return False
        committed(await self._change(change.key, old, changes))
        return True

    async def remove(self, change: RemoveVersion) -> bool:
        """Deletes a version. Returns whether it existed."""
        old = await self._find(change)
        if old is None:
            return False
        outcome = await self._change(change.key, old, None)
        if isinstance(outcome, Conflicted) and await self._find(change) is None:
            return False
        committed(outcome)
        return True

    async def _find(self, change: Change) -> ObjectMetadata | None:
        place = self.bucket, change.key
        found = await look_up_rows(
            self.context, lambda snapshot: find_by_id(snapshot, *place, change.version_id)
        )
        if found is None:
            return None
        if refusal := ownership_refusal(*place, found[0]):
            committed(refusal)
        return found[0]

    def _is_same(self, old: ObjectMetadata, new: ObjectMetadata) -> bool:
        may_be_raised = new.is_null_version and bool(self._state.region) and old.hlc > new.hlc
        return (
            (old.hlc == new.hlc or may_be_raised or not self.bucket.versioning)
            and modified_ms(old) == modified_ms(new)
            and immutable_fields(old) == immutable_fields(new)
        )

    async def _insert(
        self, change: PutVersion, new: ObjectMetadata, content: Content, old: ObjectMetadata | None
    ) -> Record:
        context, replaced = self.context, None if old is None else name_of(old)
        if new.is_null_version and self._state.region:
            new = replace(new, hlc=await self._null_order(change.key, new.hlc))
        command = MergeVersion(
            new_commit_id(context),
            self.bucket.bucket_id,
            self.bucket.name,
            change.key,
            new,
            content,
            upload_id=parse_upload_id(change.upload_id) if change.upload_id else b"",
            imported=ImportTerms(self._pass_id, replaced, context.clock.wall_ms()),
        )
        return await commit_new_blobs(context, command, Content() if change.upload_id else content)

    async def _null_order(self, key: str, wanted_hlc: int) -> int:
        """Returns a timestamp with which a null version also wins in the other regions."""
        floor_hlc = await look_up_rows(
            self.context, lambda snapshot: null_floor_hlc(snapshot, self.bucket, key)
        )
        if not self.bucket.versioning:
            # Another region may still have a tombstone that this region has purged.
            return max(wanted_hlc, floor_hlc + 1, self._state.started_ms << LOGICAL_BITS)
        if physical_ms_of(floor_hlc) > physical_ms_of(wanted_hlc):
            raise InvalidBucketState(
                "This key has had a newer null version, so other regions would discard the "
                "imported version. Import into a bucket with a new name."
            )
        return max(wanted_hlc, floor_hlc + 1)

    async def _change(self, key: str, old: ObjectMetadata, changes: ObjectChanges | None) -> Record:
        context, bucket = self.context, self.bucket
        place = bucket.bucket_id, bucket.name, key, name_of(old)
        command = ChangeImportedVersion(
            new_commit_id(context), *place, self._pass_id, changes, context.clock.wall_ms()
        )
        return await context.commits.commit(command)
