"""Replication to other buckets on the same server. Replicas share the blobs of their originals.

Replicas are created on behalf of the source bucket's owner, who needs permission on the destination
bucket.
"""

from __future__ import annotations

from contextlib import contextmanager
from typing import TYPE_CHECKING

import msgspec

from rucket.jobs.bucket_replication.sender import key_versions
from rucket.model.buckets.configurations import OBJECT_LOCK
from rucket.model.errors import (
    ConditionalRequestConflict,
    CorruptionError,
    EncryptionKeyError,
    InvalidBucketState,
    InvalidRequest,
    OperatingError,
    S3Error,
)
from rucket.model.identifiers.version_ids import version_id_of
from rucket.model.objects.content_sizes import check_not_truncated
from rucket.model.records import REPLICA, ReplicationStatus
from rucket.policy.access_control_list import stored_acl
from rucket.policy.requester import Requester
from rucket.service.authorization.decision import (
    EMPTY_CONTEXT,
    OWNER_ENFORCED,
    Access,
    decide,
    object_ownership,
)
from rucket.service.bucket_replication.targets import (
    ReplicaRefusedError,
    TargetUnavailableError,
    TargetVersion,
)
from rucket.service.commits import committed_or_conflicted, new_commit_id
from rucket.service.identity.users import account_id_of
from rucket.service.s3.buckets import authorized_bucket, existing_bucket
from rucket.service.s3.content_moving import move_to_class
from rucket.service.s3.new_objects import (
    NO_ACL,
    ObjectDescription,
    RequestedAcl,
    make_acl,
    new_metadata,
)
from rucket.service.s3.objects import Deletion, delete_object
from rucket.service.s3.versions import change_object, commit_to_bucket
from rucket.state.commands import ObjectChanges, PutObject
from rucket.state.outcomes import Committed
from rucket.state.regions.causality import REPLICATED_MUTABLE_ATTRIBUTES, history_of_copy
from rucket.state.versions.object_lock import NO_RETENTION, is_stricter
from rucket.state.versions.object_versions import VERSIONING_ENABLED, find_version, name_of
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from rucket.model.buckets.replication import DestinationBucket, ReplicationRule
    from rucket.model.records import BucketInfo, Content, ObjectMetadata, Retention, VersionName
    from rucket.ports.index import Snapshot
    from rucket.service.bucket_replication.targets import SourceVersion
    from rucket.service.context import ServiceContext
    from rucket.state.versions.object_versions import Version

_ATTEMPTS_MAX = 5


class LocalTarget:
    """The `ReplicaTarget` for buckets on this server."""

    def __init__(self, context: ServiceContext) -> None:
        self._context = context

    async def put_version(
        self, source: SourceVersion, destination: DestinationBucket, rule: ReplicationRule
    ) -> None:
        """See `ReplicaTarget.put_version`."""
        with _translate_errors(), self._context.readers.begin():
            for _ in range(_ATTEMPTS_MAX):
                if await self._put(source, destination, rule):
                    return
            raise ConditionalRequestConflict

    def _find_target(
        self, snapshot: Snapshot, source: SourceVersion, destination: DestinationBucket, action: str
    ) -> tuple[BucketInfo, Version | None]:
        """Authorizes an action, and returns the destination bucket and the key's newest version."""
        bucket = _destination_bucket(self._context, snapshot, source, destination, action)
        return bucket, find_version(snapshot, bucket.bucket_id, source.key, None)

    async def _put(
        self, source: SourceVersion, destination: DestinationBucket, rule: ReplicationRule
    ) -> bool:
        """Creates the replica. Returns False if the source changed concurrently and a retry is
        needed.
        """
        context, key = self._context, source.key
        bucket_id, name = source.bucket.bucket_id, name_of(source.metadata)
        found = await context.index.look_up(find_version, bucket_id, key, name)
        if found is None:
            return True  # The version and its data have been permanently deleted.
        target_bucket, newest = await context.index.look_up(
            self._find_target, source, destination, "s3:ReplicateObject"
        )
        origin = _origin(source)
        if newest is not None and newest[0].replication_status == origin:
            replica, current_class = name_of(newest[0]), newest[0].storage_class
        else:
            outcome = await self._commit(source, target_bucket, found, rule, origin)
            if outcome is None:
                return False
            replica, current_class = outcome, found[0].storage_class
        desired = rule.destination.storage_class or current_class
        if desired != current_class:
            await move_to_class(context, target_bucket, key, replica, desired)
        return True

    async def _commit(
        self,
        source: SourceVersion,
        target_bucket: BucketInfo,
        found: tuple[ObjectMetadata, Content],
        rule: ReplicationRule,
        origin: ReplicationStatus,
    ) -> VersionName | None:
        context, (metadata, content) = self._context, found
        check_not_truncated(metadata, content)
        is_translated = rule.destination.access_control_translation is not None
        if object_ownership(source.bucket) == OWNER_ENFORCED:
            metadata = msgspec.structs.replace(metadata, owner_id=source.bucket.owner_id, acl=None)
        owner_id = target_bucket.owner_id if is_translated else metadata.owner_id
        description = ObjectDescription(
            acl=NO_ACL if is_translated else _replica_acl(target_bucket, metadata),
            retention=metadata.retention,
            legal_hold=metadata.legal_hold or (False if metadata.had_legal_hold else None),
        )
        base_metadata = new_metadata(
            context, target_bucket, Requester(owner_id, "", ""), description
        )
        replica = msgspec.structs.replace(
            metadata,
            owner_id=base_metadata.owner_id,
            acl=base_metadata.acl,
            retention=base_metadata.retention,
            legal_hold=base_metadata.legal_hold,
            had_legal_hold=base_metadata.had_legal_hold,
            encryption=context.encryption.rewrap_with_active_key(
                metadata.encryption, context.random
            ),
            placement_group=placement_group(target_bucket.bucket_id, source.key),
            home_region=context.settings.region,
            replication_status=origin,
            restoration=None,
            history=history_of_copy(metadata),
        )
        command = PutObject(
            commit_id=new_commit_id(context, is_replicated=False),
            bucket_id=target_bucket.bucket_id,
            key=source.key,
            metadata=replica,
            content=content,
            shares_blobs=bool(content.extents),
            bucket_name=target_bucket.name,
            is_copy=True,
            versioning=target_bucket.versioning,
        )
        outcome = committed_or_conflicted(await commit_to_bucket(context, command))
        if not isinstance(outcome, Committed):
            return None
        return name_of(
            msgspec.structs.replace(replica, hlc=outcome.hlc, version_id=outcome.version_id)
        )

    async def put_delete_marker(
        self, source: SourceVersion, destination: DestinationBucket
    ) -> None:
        """See `ReplicaTarget.put_delete_marker`."""
        with _translate_errors():
            target_bucket, newest = await self._context.index.look_up(
                self._find_target, source, destination, "s3:ReplicateDelete"
            )
            if newest is not None and newest[0].is_delete_marker:
                return
            deletion = Deletion(
                source.key, requester_id=source.metadata.owner_id, is_replicated=False
            )
            await delete_object(self._context, target_bucket, deletion)

    async def change_version(self, source: SourceVersion, destination: DestinationBucket) -> None:
        """See `ReplicaTarget.change_version`."""
        context = self._context
        with _translate_errors():
            with context.index.snapshot() as snapshot:
                target_bucket = _destination_bucket(
                    context, snapshot, source, destination, "s3:ReplicateTags"
                )
            may_bypass = _may_bypass_governance(context, source, target_bucket)
            for version in await key_versions(context, target_bucket.bucket_id, source.key):
                if not _is_replica_pair(source, target_bucket, version):
                    continue
                changes = _changes(source, target_bucket, version)
                if changes != ObjectChanges():
                    await change_object(
                        context,
                        target_bucket,
                        source.key,
                        name_of(version),
                        changes,
                        bypasses_governance=may_bypass,
                        is_replicated=False,
                    )
                return

    async def newest_of(
        self, sources: Sequence[SourceVersion], destination: DestinationBucket
    ) -> SourceVersion | None:
        """See `ReplicaTarget.newest_of`."""

        def find(snapshot: Snapshot) -> Version | None:
            target_bucket = existing_bucket(snapshot, destination.bucket)
            return find_version(snapshot, target_bucket.bucket_id, sources[0].key, None)

        with _translate_errors():
            newest = await self._context.index.look_up(find)
        origin = None if newest is None else newest[0].replication_status
        return next((source for source in sources if _origin(source) == origin), None)

    async def list_versions(
        self, destination: DestinationBucket, key: str
    ) -> Sequence[TargetVersion]:
        """See `ReplicaTarget.list_versions`."""
        with _translate_errors():
            with self._context.index.snapshot() as snapshot:
                bucket_id = existing_bucket(snapshot, destination.bucket).bucket_id
            return [
                TargetVersion(version.etag, version_id_of(version), version.is_delete_marker)
                for version in await key_versions(self._context, bucket_id, key)
            ]


def _origin(source: SourceVersion) -> ReplicationStatus:
    """Returns the replication status that identifies a replica of this version."""
    return ReplicationStatus(REPLICA, (source.bucket.name,), source.metadata.hlc)


@contextmanager
def _translate_errors() -> Iterator[None]:
    """Converts errors to the exception types documented by `ReplicaTarget`."""
    try:
        yield
    except S3Error as error:
        raise ReplicaRefusedError(f"{error.code}: {error}") from error
    except (CorruptionError, EncryptionKeyError) as error:
        raise ReplicaRefusedError(str(error)) from error
    except ReplicaRefusedError, TargetUnavailableError:
        raise
    except OperatingError as error:
        raise TargetUnavailableError(str(error)) from error


def _destination_bucket(
    context: ServiceContext,
    snapshot: Snapshot,
    source: SourceVersion,
    destination: DestinationBucket,
    action: str,
) -> BucketInfo:
    """Returns the destination bucket, after authorizing the source bucket's owner for `action`."""
    owner_id = source.bucket.owner_id
    account_id = account_id_of(context.settings, snapshot, owner_id)
    access = Access(
        Requester(owner_id, "", "", account_id=account_id), action, source.key, EMPTY_CONTEXT
    )
    target_bucket = authorized_bucket(snapshot, access, destination.bucket)
    if target_bucket.versioning != VERSIONING_ENABLED:
        raise InvalidBucketState("Destination bucket must have versioning enabled.")
    return target_bucket


def _replica_acl(target_bucket: BucketInfo, metadata: ObjectMetadata) -> RequestedAcl:
    if metadata.acl is None or object_ownership(target_bucket) == OWNER_ENFORCED:
        return NO_ACL
    return RequestedAcl(grants=stored_acl(metadata.acl, metadata.owner_id).grants)


def _is_replica_pair(
    source: SourceVersion, target_bucket: BucketInfo, version: ObjectMetadata
) -> bool:
    """Returns whether either version is a replica of the other."""
    original, replica = (source.bucket.name, source.metadata), (target_bucket.name, version)
    if source.metadata.replication_status.state == REPLICA:
        original, replica = replica, original
    status = ReplicationStatus(REPLICA, (original[0],), original[1].hlc)
    return replica[1].replication_status == status


def _may_bypass_governance(
    context: ServiceContext, source: SourceVersion, target_bucket: BucketInfo
) -> bool:
    """Returns whether the source bucket's owner may bypass governance retention at the
    destination.
    """
    owner_id = source.bucket.owner_id
    with context.index.snapshot() as snapshot:
        account_id = account_id_of(context.settings, snapshot, owner_id)
    owner = Requester(owner_id, "", "", account_id=account_id)
    access = Access(owner, "s3:BypassGovernanceRetention", source.key, EMPTY_CONTEXT)
    return source.may_bypass_governance and decide(access, target_bucket).is_allowed


def _changes(
    source: SourceVersion, target_bucket: BucketInfo, replica: ObjectMetadata
) -> ObjectChanges:
    """Returns the changes that bring a replica up to date."""
    metadata = source.metadata
    changed = source.changed or REPLICATED_MUTABLE_ATTRIBUTES
    acl = None
    if (
        "acl" in changed
        and object_ownership(source.bucket) != OWNER_ENFORCED
        and metadata.owner_id == replica.owner_id
        and object_ownership(target_bucket) != OWNER_ENFORCED
    ):
        desired = stored_acl(metadata.acl, metadata.owner_id)
        if desired != stored_acl(replica.acl, replica.owner_id):
            acl = make_acl(target_bucket, replica.owner_id, RequestedAcl(grants=desired.grants))
    changes = ObjectChanges(
        tags=metadata.tags if "tags" in changed and metadata.tags != replica.tags else None,
        acl=acl,
        retention=_changed_retention(source, replica),
        legal_hold=_changed_legal_hold(source, replica),
    )
    if (
        changes.retention or changes.legal_hold
    ) and OBJECT_LOCK not in target_bucket.configurations:
        raise InvalidRequest("Bucket is missing Object Lock Configuration")
    return changes


def _changed_legal_hold(source: SourceVersion, replica: ObjectMetadata) -> bool | None:
    desired = source.metadata.legal_hold
    is_known = "legal_hold" in source.changed or (desired and not source.changed)
    return desired if is_known and desired != replica.legal_hold else None


def _changed_retention(source: SourceVersion, replica: ObjectMetadata) -> Retention | None:
    desired, current = source.metadata.retention, replica.retention
    if desired == current:
        return None
    if "retention" in source.changed:
        return desired or NO_RETENTION
    if source.changed or desired is None or not is_stricter(desired, current):
        return None
    return desired
