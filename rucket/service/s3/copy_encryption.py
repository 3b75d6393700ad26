"""Keeps the copies of encrypted objects encrypted, as in Amazon S3.

If neither the request, the bucket nor the server selects an encryption, such a copy uses SSE-S3.

SDKs copy a large object in parts, and CreateMultipartUpload does not name the source. The first
part that is copied from an encrypted object therefore encrypts the whole upload. Parts that were
stored before that have no stream ID, and the completion encrypts them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from rucket.model.errors import InvalidRequest
from rucket.model.feature_versions import ENCRYPTED_COPIES_VERSION
from rucket.service.commits import committed_or_conflicted, new_commit_id
from rucket.service.node_versions import await_startup_version, require_version
from rucket.service.reading import ByteSpan, open_content
from rucket.service.s3.compressing import wants_compression
from rucket.service.s3.ingest import commit_new_blobs, ingest
from rucket.service.s3.stored_payload import StoredPayload
from rucket.state.commands import PutPart, RewrapDataKey

if TYPE_CHECKING:
    from rucket.model.records import Content, ObjectMetadata, Part
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.service.s3.multipart import UploadName


def encryption_of_copy(selected: ObjectEncryption, source: ObjectMetadata) -> ObjectEncryption:
    """Returns the selected encryption, or SSE-S3 if that would leave an encrypted source exposed.

    Raises:
        InvalidRequest: SSE-S3 is needed, but the server has no master key.
        EncryptionKeyError: The source needs a master key too.
    """
    if source.encryption is None or selected.is_enabled:
        return selected
    if selected.ring is None:
        selected.sse_s3_data_key(source.encryption)  # Reports a missing master key by its ID.
        raise InvalidRequest(
            "The source is encrypted, and this server has no master key with which to encrypt "
            "the copy. Specify the server-side encryption of the copy."
        )
    return selected.with_encryption_enabled()


async def encrypt_upload(context: ServiceContext, name: UploadName, source: ObjectMetadata) -> None:
    """Gives an unencrypted upload a data key, unless the upload has changed meanwhile.

    Raises:
        InvalidRequest: The server has no master key, or its upgrade is not finalized.
    """
    record = encryption_of_copy(context.encryption, source).new_record(context.random)
    assert record is not None, "the source is encrypted"
    await await_startup_version(context)
    await context.index.look_up(require_version, ENCRYPTED_COPIES_VERSION)
    command = RewrapDataKey(
        new_commit_id(context), name.bucket.bucket_id, name.key, b"", b"", record, name.upload_id
    )
    committed_or_conflicted(await context.commits.commit(command))


async def encrypt_part(
    context: ServiceContext,
    name: UploadName,
    template: ObjectMetadata,
    part_number: int,
    stored: tuple[Part, Content],
) -> None:
    """Replaces a plaintext part of an encrypted upload, unless the part has changed meanwhile.

    The part keeps its ETag and its checksum.

    Raises:
        FileNotFoundError: The part's data was deleted.
        NoSuchUpload: The upload has ended.
    """
    part, content = stored
    body = await open_content(
        context.blobs,
        context.tasks,
        content,
        ByteSpan(0, part.size_bytes),
        None,
        context.blob_streams,
    )
    payload = StoredPayload(body, part.size_bytes, ())
    async with payload:
        stream_id, sealer = context.encryption.new_part(template.encryption, context.random)
        ingested = await ingest(
            context,
            payload,
            template.storage_class,
            may_be_inline=False,
            sealer=sealer,
            compresses=wants_compression(
                context, name.bucket, name.key, template, template.encryption
            ),
        )
    command = PutPart(
        new_commit_id(context),
        name.bucket.bucket_id,
        name.key,
        name.upload_id,
        part_number,
        msgspec.structs.replace(part, stream_id=stream_id),
        ingested.content,
        replaces=part.version_id,
    )
    committed_or_conflicted(await commit_new_blobs(context, command, ingested.content))
