"""Records the state against which a PUT was authorized, and reauthorizes the PUT if that state
changes.

A PUT carries the authorization epoch that the gateway read before it checked the request
(`rucket.state.access.authorization_epoch`). If `apply` finds a newer epoch, the gateway checks the
request again. By then, the rejected command has been applied to the gateway's index, so the index
is current. The command is then retried without an epoch, so frequent changes to identities cannot
starve a PUT.

The authorization therefore reflects every change that was committed before the body was fully
received.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import msgspec

from rucket.model.errors import DeviceUnavailableError
from rucket.service.commits import new_commit_id
from rucket.service.data.reading import ByteSpan, open_content
from rucket.service.s3.compressing import wants_compression
from rucket.service.s3.ingest import discard, entity_tag, ingest
from rucket.service.s3.stored_payload import StoredPayload
from rucket.state.access.authorization_epoch import membership_changed_since
from rucket.state.versions.placement import placement_group

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.model.records import BucketInfo, ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.state.commands import PutObject


class WritePlan(NamedTuple):
    """The properties of a PUT that depend on the requester and on the bucket's configuration."""

    bucket: BucketInfo
    metadata: ObjectMetadata
    encryption: ObjectEncryption


class AuthorizedState(NamedTuple):
    """The state against which a PUT was authorized.

    Attributes:
        is_provisional: Whether the index may have been stale when the request arrived, because no
            read barrier preceded the request.
        renew: Authenticates and authorizes the request again, and raises S3Error to refuse it. The
            new plan has the same `encryption` object unless the bucket's default has changed.
    """

    epoch: int
    is_provisional: bool
    renew: Callable[[], Awaitable[WritePlan]]


async def reauthorize(
    context: ServiceContext, authorized: AuthorizedState, plan: WritePlan, command: PutObject
) -> tuple[BucketInfo, PutObject]:
    """Reauthorizes a PUT that `apply` has rejected because of a stale epoch.

    Returns the bucket and the command to commit instead. Any blobs that the new command does not
    use are discarded, and all blobs are discarded on failure.

    Raises:
        S3Error: The request is no longer allowed.
    """
    try:
        renewed = await authorized.renew()
        command = msgspec.structs.replace(
            command, commit_id=new_commit_id(context), authorization_epoch=0
        )
        if not authorized.is_provisional:
            # The first plan was current when the request arrived, so it remains a valid choice.
            return plan.bucket, command
        has_stale_placement = bool(command.content.extents) and context.index.read(
            lambda snapshot: membership_changed_since(snapshot, authorized.epoch)
        )
        if has_stale_placement or renewed.encryption is not plan.encryption:
            command = await _rewrite_body(context, command, plan.encryption, renewed)
    except Exception:
        await discard(context, command.content)
        raise
    return renewed.bucket, _apply_plan(command, renewed)


async def _rewrite_body(
    context: ServiceContext, command: PutObject, old: ObjectEncryption, new: WritePlan
) -> PutObject:
    """Rewrites the stored body with new encryption settings and the current blob placement."""
    metadata = command.metadata
    full_span, opener = ByteSpan(0, metadata.size_bytes), old.opener(metadata)
    try:
        body = await open_content(context.blobs, context.tasks, command.content, full_span, opener)
    except FileNotFoundError as error:
        raise DeviceUnavailableError(
            "the cluster or the bucket's encryption settings changed during the upload, and the "
            f"uploaded data could not be read back for conversion: {error}. Nothing was stored, "
            "so retry the write"
        ) from error
    payload = StoredPayload(body, metadata.size_bytes, ())
    record, sealer = new.encryption.new_object(context.random)
    compresses = wants_compression(context, new.bucket, command.key, metadata, record)
    async with payload:
        ingested = await ingest(
            context, payload, metadata.storage_class, sealer=sealer, compresses=compresses
        )
    await discard(context, command.content)
    etag = entity_tag(ingested.md5, record, context.random)
    metadata = msgspec.structs.replace(metadata, etag=etag, encryption=record)
    return msgspec.structs.replace(command, metadata=metadata, content=ingested.content)


def _apply_plan(command: PutObject, plan: WritePlan) -> PutObject:
    """Applies a new plan's bucket, owner, ACL and locks to a command. The body is unchanged."""
    bucket, stored = plan.bucket, command.metadata
    metadata = msgspec.structs.replace(
        plan.metadata,
        size_bytes=stored.size_bytes,
        etag=stored.etag,
        checksum=stored.checksum,
        placement_group=placement_group(bucket.bucket_id, command.key),
        home_region=stored.home_region,
        encryption=stored.encryption,
    )
    return msgspec.structs.replace(
        command, bucket_id=bucket.bucket_id, metadata=metadata, versioning=bucket.versioning
    )
