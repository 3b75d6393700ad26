"""CloneObject and MoveObject, which have no size limit and never replace an existing object.

A move within an unversioned bucket is normally an atomic rename. Any other move commits the copy
first, and then deletes the source only if it is unchanged. An interruption can therefore leave both
objects, but never neither. The two halves name each other, so that the same holds in other regions
(`rucket.state.versions.moves`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from rucket.model.errors import (
    ConditionalRequestConflict,
    InvalidArgument,
    PreconditionFailed,
    S3Error,
)
from rucket.model.records import CopiedVersion, Move, VersionName
from rucket.policy.requester import ANONYMOUS
from rucket.service.authorization.decision import decide
from rucket.service.geo.requests.global_moves import prepare_global_move
from rucket.service.index_prefetch import look_up_rows, read_index
from rucket.service.s3.buckets import existing_bucket
from rucket.service.s3.copying import CopyPlan, copy_object
from rucket.service.s3.guarded_deletion import check_keeps_null_version, delete_unchanged
from rucket.service.s3.lifecycle_rules import comes_under_new_rule
from rucket.service.s3.new_objects import ObjectDescription, new_metadata
from rucket.service.s3.renaming import RenameTargets, rename_object
from rucket.service.s3.rewriting import Rewrite, commit_rewrite, concurrent_change_error
from rucket.service.s3.versions import written_version_id
from rucket.state.commands import WriteCondition
from rucket.state.regions.causality import history_of_copy
from rucket.state.regions.restore_notes import records_changes
from rucket.state.rows import find_object
from rucket.state.rules.object_rules import ANY_ETAG
from rucket.state.versions.moves import former_name
from rucket.state.versions.object_versions import name_of
from rucket.state.versions.placement import placement_group
from rucket.state.versions.revisions import GUARD, revision_of
from rucket.wire.s3.extensions.responses import json_response
from rucket.wire.s3.extensions.rewrite_access import authorize_write, implied_request
from rucket.wire.s3.objects.copy_request import CopySourceRequest
from rucket.wire.s3.objects.object_request import bucket_in, key_of
from rucket.wire.s3.protocol.checksums import DEFAULT_ALGORITHM, ComputedChecksum
from rucket.wire.s3.protocol.error_document import message_of
from rucket.wire.s3.protocol.request_conditions import access_of
from rucket.wire.s3.protocol.server_side_encryption import (
    default_encryption_headers,
    encryption_of_write,
)

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.state.versions.object_versions import Version
    from rucket.wire.s3.protocol.operation import S3Request, S3Response

_SOURCE: Final = "x-amz-copy-source"


async def transfer_object(request: S3Request, context: ServiceContext) -> S3Response:
    """Copies or moves the current version of an object to a key that has no object."""
    return json_response({"version_id": await _Transfer(request, context).run()})


async def preview_transfer(request: S3Request, context: ServiceContext) -> S3Response:
    """Fails as the copy or move would, or reports whether it would publish a private object."""
    transfer = _Transfer(request, context)
    return json_response({"becomes_public": await read_index(context, transfer.becomes_public)})


class _Transfer:
    """A single copy or move."""

    def __init__(self, request: S3Request, context: ServiceContext) -> None:
        self._context, self._key = context, key_of(request)
        self._is_move = "x-rucket-move" in request.query
        self._read = CopySourceRequest(request, context.settings, copies_tags=True)
        source = self._read.source
        has_options = any(name.startswith(("if-", f"{_SOURCE}-")) for name in request.headers)
        if has_options or source.version_id is not None or "versionId" in request.query:
            raise InvalidArgument(
                "This operation does not accept version IDs, conditions or SSE-C keys. Use "
                "CopyObject instead."
            )
        self._write = implied_request(request, "PUT", request.bucket or "", self._key)
        self._delete = implied_request(request, "DELETE", source.bucket, source.key)
        self._headers = {_SOURCE: request.headers[_SOURCE], "if-none-match": ANY_ETAG}
        self._is_rename = self._is_move and source.bucket == request.bucket
        self._is_replicated = bool(context.settings.other_regions)
        self._revision: str | None = None

    async def run(self) -> str | None:
        """Returns the ID of the new version, or None for a null version."""
        context, source_key = self._context, self._read.source.key
        if self._is_move and not self._is_replicated:
            # A region that runs without `[geo]` replicates the move when it rejoins.
            self._is_replicated = await look_up_rows(context, records_changes)
        source_bucket, source, planned = await read_index(context, self._plan)
        # A rename keeps the object's date, so a rule for the new key could expire it at once.
        if (
            self._is_rename
            and not source_bucket.versioning
            and not comes_under_new_rule(source_bucket, source_key, self._key)
        ):
            await rename_object(
                context,
                lambda snapshot, _: RenameTargets(*self._plan(snapshot)[:2], None),
                source_key,
                self._key,
                "",
            )
            return None
        self._revision = revision_of(source)
        version_id, name = await self._copy(planned.bucket)
        if self._is_move:
            owner_id = self._write.requester.canonical_id
            move = None
            if planned.moved_from is not None:
                shares_data = not self._new_encryption_headers(planned.bucket)
                move = Move(name_of(source), planned.bucket.name, self._key, name, shares_data)
            try:
                if move is not None:
                    await prepare_global_move(context, source_bucket, source_key, move)
                await delete_unchanged(context, source_bucket, source_key, source, owner_id, move)
            except (PreconditionFailed, ConditionalRequestConflict) as error:
                raise ConditionalRequestConflict(
                    "The object was copied, but the source changed during the move and was not "
                    "deleted. Compare the two objects."
                ) from error
            except S3Error as error:
                raise type(error)(
                    "The object was copied, but the source was not deleted. To finish the move, "
                    f"delete the source. The deletion failed with this error: {message_of(error)}"
                ) from error
        return version_id

    def becomes_public(self, snapshot: Snapshot) -> bool:
        """Checks the transfer, and returns whether only the new object is readable anonymously."""
        source_bucket, source, planned = self._plan(snapshot)
        anonymous = replace(self._write, method="GET", requester=ANONYMOUS, trail=None)

        def is_public(bucket: BucketInfo, key: str, metadata: ObjectMetadata) -> bool:
            access = access_of(anonymous, "s3:GetObject", key=key)
            return decide(access, bucket, metadata).is_allowed

        was_public = is_public(source_bucket, self._read.source.key, source)
        return not was_public and is_public(planned.bucket, self._key, planned.metadata)

    def _plan(self, snapshot: Snapshot) -> tuple[BucketInfo, ObjectMetadata, Rewrite]:
        """Checks the whole transfer. Returns the source's bucket, the source and the new object."""
        source, content = self._read.find(snapshot)
        if self._revision not in {None, revision_of(source)}:
            raise concurrent_change_error()
        source_bucket = existing_bucket(snapshot, self._read.source.bucket)
        if self._is_move:
            bucket_in(snapshot, self._delete, "DeleteObject")
            check_keeps_null_version(snapshot, source_bucket, self._read.source.key)
        bucket = existing_bucket(snapshot, self._write.bucket or "")
        metadata = replace(
            source,
            retention=None,
            legal_hold=False,
            had_legal_hold=False,
            placement_group=placement_group(bucket.bucket_id, self._key),
        )
        if not self._is_rename:
            owner_id = self._new_metadata(bucket, source).owner_id
            metadata = replace(metadata, owner_id=owner_id, acl=None)
        encryption = self._new_encryption_headers(bucket)
        written = replace(metadata, encryption=None) if encryption else metadata
        authorize_write(snapshot, self._write, bucket, written, self._headers | encryption)
        if find_object(snapshot, bucket.bucket_id, self._key) is not None:
            raise PreconditionFailed(
                "The destination already has an object with this name. Choose another name, or "
                "delete that object first."
            )
        check_keeps_null_version(snapshot, bucket, self._key)
        location = source_bucket.name, self._read.source.key
        moved_from = copied_from = None
        if not self._is_move:
            copied_from = CopiedVersion(*location, name_of(source))
        elif self._is_replicated:
            moved_from = former_name(*location, name_of(source), bucket.name)
        return source_bucket, source, Rewrite(bucket, metadata, content, moved_from, copied_from)

    def _new_encryption_headers(self, bucket: BucketInfo) -> dict[str, str]:
        """Describes the encryption that replaces the source's encryption, if there is one."""
        return {} if bucket.name == self._read.source.bucket else default_encryption_headers(bucket)

    async def _copy(self, bucket: BucketInfo) -> tuple[str | None, VersionName]:
        """Returns the ID and the name of the new version."""
        context = self._context
        if self._new_encryption_headers(bucket):
            encryption = await encryption_of_write(self._write, context, bucket)
            return await self._copy_encrypted(bucket, encryption)
        outcome = await commit_rewrite(
            context, self._write.requester, self._key, lambda snapshot: self._plan(snapshot)[2]
        )
        return written_version_id(outcome), VersionName(outcome.hlc, outcome.version_id)

    async def _copy_encrypted(
        self, bucket: BucketInfo, encryption: ObjectEncryption
    ) -> tuple[str | None, VersionName]:
        """Applies another bucket's default encryption, which may require rewriting the data."""

        def find(snapshot: Snapshot) -> Version:
            _, source, planned = self._plan(snapshot)
            return source, planned.content

        def plan_copy(source: ObjectMetadata) -> CopyPlan:
            self._read.check(source, size_bytes=0)
            checksum = (lambda: ComputedChecksum(DEFAULT_ALGORITHM)) if source.parts else None
            return CopyPlan(self._new_metadata(bucket, source), checksum)

        condition = WriteCondition(if_none_match=(ANY_ETAG, GUARD))
        stored = await copy_object(
            self._context,
            find,
            bucket,
            self._key,
            plan_copy,
            condition,
            encryption,
            source_name=(self._read.source.bucket, self._read.source.key),
            pace=self._read.pace,
        )
        assert stored.name is not None, "a copy has a name"
        return stored.version_id, stored.name

    def _new_metadata(self, bucket: BucketInfo, source: ObjectMetadata) -> ObjectMetadata:
        description = ObjectDescription(
            source.content_headers, source.user_metadata, source.storage_class, source.tags
        )
        metadata = new_metadata(self._context, bucket, self._write.requester, description)
        return replace(metadata, history=history_of_copy(source))
