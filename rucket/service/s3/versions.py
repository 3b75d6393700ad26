"""Looks up and modifies object versions.

Commands carry the bucket's versioning state as the gateway saw it. If that state has changed,
`commit_to_bucket` retries the command, so that the client need not upload its data again.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import (
    MethodNotAllowed,
    NoSuchKey,
    NoSuchVersion,
)
from rucket.model.identifiers.commit_ids import is_unreplicated_id
from rucket.model.identifiers.imported_ids import modified_ms
from rucket.model.identifiers.version_ids import format_version_id, version_id_of
from rucket.service.authorization.decision import authorize
from rucket.service.commits import committed, new_commit_id
from rucket.service.s3.resource_account import resolve_owner_account
from rucket.state.commands import (
    ChangeObject,
    CompleteMultipartUpload,
    DeleteObject,
    ObjectChanges,
    PutObject,
)
from rucket.state.outcomes import Committed, Conflicted
from rucket.state.rows import find_bucket, find_object, find_object_with_content
from rucket.state.versions.object_versions import find_version

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Content, ObjectMetadata, Record, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access
    from rucket.service.context import ServiceContext

ATTEMPTS_MAX = 5
_NEWEST_VERSION_ACTIONS = frozenset(
    f"s3:{name}"
    for name in "DeleteObjectTagging GetObjectTagging PutObjectAcl PutObjectTagging".split()
)
"""Actions that address the newest version, and that fail if that version is a delete marker."""

_WITH_VERSIONING = (PutObject, CompleteMultipartUpload, DeleteObject)


def accessible_metadata(
    snapshot: Snapshot, access: Access, bucket: BucketInfo, version: VersionName | None
) -> ObjectMetadata:
    """Looks up and authorizes the requested version. A `version` of None means the current version.

    Raises:
        NoSuchKey, NoSuchVersion: The object or version does not exist.
        MethodNotAllowed: The version is a delete marker.
        AccessDenied: The request is not allowed, or the requester may not learn that the object is
            missing.
    """
    if version is None:
        metadata = find_object(snapshot, bucket.bucket_id, access.key or "")
    else:
        found = find_version(snapshot, bucket.bucket_id, access.key or "", version)
        metadata = None if found is None else found[0]
    return _require_accessible(snapshot, access, bucket, version, metadata)


def accessible_object(
    snapshot: Snapshot, access: Access, bucket: BucketInfo, version: VersionName | None
) -> tuple[ObjectMetadata, Content]:
    """Like `accessible_metadata`, but also returns the content."""
    if version is None:
        found = find_object_with_content(snapshot, bucket.bucket_id, access.key or "")
    else:
        found = find_version(snapshot, bucket.bucket_id, access.key or "", version)
    metadata = _require_accessible(
        snapshot, access, bucket, version, None if found is None else found[0]
    )
    assert found is not None, "a missing object was rejected earlier"
    return metadata, found[1]


def _require_accessible(
    snapshot: Snapshot,
    access: Access,
    bucket: BucketInfo,
    version: VersionName | None,
    metadata: ObjectMetadata | None,
) -> ObjectMetadata:
    resolve_owner_account(snapshot, access, bucket)
    if metadata is not None:
        authorize(access, bucket, metadata)
        if not metadata.is_delete_marker:
            return metadata
        raise _delete_marker_error(metadata)
    authorize(msgspec.structs.replace(access, action="s3:ListBucket", key=None), bucket)
    if version is not None:
        raise NoSuchVersion(Key=access.key or "")
    missing = NoSuchKey(Key=access.key or "")
    if bucket.versioning:
        marker = find_version(snapshot, bucket.bucket_id, access.key or "", None)
        missing.delete_marker_id = None if marker is None else version_id_of(marker[0])
        if marker is not None and access.action in _NEWEST_VERSION_ACTIONS:
            raise _delete_marker_error(marker[0])
    raise missing


def _delete_marker_error(marker: ObjectMetadata) -> MethodNotAllowed:
    refused = MethodNotAllowed(ResourceType="DeleteMarker")
    refused.delete_marker_id = version_id_of(marker)
    refused.delete_marker_ms = modified_ms(marker)
    return refused


async def commit_to_bucket(context: ServiceContext, command: Record) -> Record:
    """Commits a command, retrying if the bucket's versioning state has changed."""
    outcome = await context.commits.commit(command)
    for _ in range(ATTEMPTS_MAX):
        if not isinstance(outcome, Conflicted) or not isinstance(command, _WITH_VERSIONING):
            break
        with context.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, command.bucket_name)
        if bucket is None or bucket.versioning == command.versioning:
            break
        command = msgspec.structs.replace(
            command,
            commit_id=new_commit_id(
                context, is_replicated=not is_unreplicated_id(command.commit_id)
            ),
            versioning=bucket.versioning,
        )
        outcome = await context.commits.commit(command)
    return outcome


def written_version_id(outcome: Committed) -> str | None:
    """Returns the version ID to report for a new version, or None for a null version."""
    if outcome.is_null_version:
        return None
    return format_version_id(outcome.hlc, outcome.version_id, is_null_version=False)


async def change_object(
    context: ServiceContext,
    bucket: BucketInfo,
    key: str,
    version: VersionName | None,
    changes: ObjectChanges,
    *,
    bypasses_governance: bool = False,
    is_replicated: bool = True,
) -> Committed:
    """Changes the tags, ACL, retention or legal hold of a version, or restores it from the archive.

    A `version` of None means the current version. The change is durable on return.

    Raises:
        InvalidObjectState, RestoreAlreadyInProgress: The version is not archived, or is already
            being restored.
        NoSuchKey, NoSuchVersion, AccessDenied, MethodNotAllowed: `apply` rejected the change.
    """
    command = ChangeObject(
        commit_id=new_commit_id(context, is_replicated=is_replicated),
        bucket_id=bucket.bucket_id,
        key=key,
        version=version,
        changes=changes,
        bypasses_governance=bypasses_governance,
        bucket_name=bucket.name,
        asked_at_ms=context.clock.wall_ms(),
    )
    return committed(await context.commits.commit(command))
