"""Versions of objects: finds, changes and deletes them.

Commands name the versioning of their bucket as the gateway saw it. Where that has changed on the
way, `commit_to_bucket` looks again, so that no client has to send its bytes twice.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.commit_ids import is_unreplicated_id
from rucket.model.errors import (
    AccessDenied,
    MethodNotAllowed,
    NoSuchKey,
    NoSuchVersion,
)
from rucket.model.hlc import physical_ms_of
from rucket.model.version_ids import format_version_id, version_id_of
from rucket.service.authorization.decision import authorize, may
from rucket.service.commits import committed, new_commit_id
from rucket.state.commands import (
    ChangeObject,
    CompleteMultipartUpload,
    DeleteObject,
    ObjectChanges,
    PutObject,
)
from rucket.state.object_versions import find_version
from rucket.state.outcomes import Committed, Conflicted
from rucket.state.rows import find_bucket, find_object, find_object_with_content

if TYPE_CHECKING:
    from rucket.model.records import BucketInfo, Content, ObjectMetadata, Record, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.authorization.decision import Access
    from rucket.service.gateway import Gateway

ATTEMPTS_MAX = 5
_ABOUT_NEWEST_VERSION = frozenset(
    f"s3:{name}"
    for name in "DeleteObjectTagging GetObjectTagging PutObjectAcl PutObjectTagging".split()
)
"""Actions on the newest version even if that is a delete marker, which refuses them all."""

_WITH_VERSIONING = (PutObject, CompleteMultipartUpload, DeleteObject)


def accessible_metadata(
    snapshot: Snapshot, access: Access, bucket: BucketInfo, version: VersionName | None
) -> ObjectMetadata:
    """The version of an object that a request is about; None is the current one.

    Raises:
        NoSuchKey, NoSuchVersion: it isn't there.
        MethodNotAllowed: it is a delete marker.
        AccessDenied: the requester may not do this, or not even know that it isn't there.
    """
    if version is None:
        metadata = find_object(snapshot, bucket.bucket_id, access.key or "")
    else:
        found = find_version(snapshot, bucket.bucket_id, access.key or "", version)
        metadata = None if found is None else found[0]
    return _checked(snapshot, access, bucket, version, metadata)


def accessible_object(
    snapshot: Snapshot, access: Access, bucket: BucketInfo, version: VersionName | None
) -> tuple[ObjectMetadata, Content]:
    """The same, and where its bytes are."""
    if version is None:
        found = find_object_with_content(snapshot, bucket.bucket_id, access.key or "")
    else:
        found = find_version(snapshot, bucket.bucket_id, access.key or "", version)
    metadata = _checked(snapshot, access, bucket, version, None if found is None else found[0])
    assert found is not None, "what isn't there was refused"
    return metadata, found[1]


def _checked(
    snapshot: Snapshot,
    access: Access,
    bucket: BucketInfo,
    version: VersionName | None,
    metadata: ObjectMetadata | None,
) -> ObjectMetadata:
    if metadata is not None:
        authorize(access, bucket, metadata)
        if not metadata.is_delete_marker:
            return metadata
        raise _is_delete_marker(metadata)
    if not may(access, "s3:ListBucket", bucket):
        raise AccessDenied
    if version is not None:
        raise NoSuchVersion(Key=access.key or "")
    missing = NoSuchKey(Key=access.key or "")
    if bucket.versioning:
        marker = find_version(snapshot, bucket.bucket_id, access.key or "", None)
        missing.delete_marker_id = None if marker is None else version_id_of(marker[0])
        if marker is not None and access.action in _ABOUT_NEWEST_VERSION:
            raise _is_delete_marker(marker[0])
    raise missing


def _is_delete_marker(marker: ObjectMetadata) -> MethodNotAllowed:
    refused = MethodNotAllowed(ResourceType="DeleteMarker")
    refused.delete_marker_id = version_id_of(marker)
    refused.delete_marker_ms = physical_ms_of(marker.hlc)
    return refused


async def commit_to_bucket(gateway: Gateway, command: Record) -> Record:
    """The outcome of a command, repeated where the versioning of its bucket has changed."""
    outcome = await gateway.commits.commit(command)
    for _ in range(ATTEMPTS_MAX):
        if not isinstance(outcome, Conflicted) or not isinstance(command, _WITH_VERSIONING):
            break
        with gateway.index.snapshot() as snapshot:
            bucket = find_bucket(snapshot, command.bucket_name)
        if bucket is None or bucket.versioning == command.versioning:
            break
        command = msgspec.structs.replace(
            command,
            commit_id=new_commit_id(
                gateway, is_replicated=not is_unreplicated_id(command.commit_id)
            ),
            versioning=bucket.versioning,
        )
        outcome = await gateway.commits.commit(command)
    return outcome


def written_version_id(outcome: Committed) -> str | None:
    """The version id in the answer on a new version; None where it has no id."""
    if outcome.is_null_version:
        return None
    return format_version_id(outcome.hlc, outcome.version_id, is_null_version=False)


async def change_object(
    gateway: Gateway,
    bucket: BucketInfo,
    key: str,
    version: VersionName | None,
    changes: ObjectChanges,
    *,
    bypasses_governance: bool = False,
    is_replicated: bool = True,
) -> Committed:
    """Changes tags, ACL, retention or legal hold of a version, or restores it; None is the current
    one. Durable when this returns.

    Raises:
        InvalidObjectState, RestoreAlreadyInProgress: it isn't archived, or is being restored.
        NoSuchKey, NoSuchVersion, AccessDenied, MethodNotAllowed: by `apply`; nothing happened.
    """
    command = ChangeObject(
        commit_id=new_commit_id(gateway, is_replicated=is_replicated),
        bucket_id=bucket.bucket_id,
        key=key,
        version=version,
        changes=changes,
        bypasses_governance=bypasses_governance,
        bucket_name=bucket.name,
        asked_at_ms=gateway.clock.wall_ms(),
    )
    return committed(await gateway.commits.commit(command))
