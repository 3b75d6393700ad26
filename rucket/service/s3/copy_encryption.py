"""Keeps the copies of encrypted objects encrypted, as in Amazon S3.

If neither the request, the bucket nor the server selects an encryption, such a copy uses SSE-S3. A
server without a master key uses the source's KMS key instead.

SDKs copy a large object in parts, and CreateMultipartUpload does not name the source. The first
part that is copied from an encrypted object therefore encrypts the whole upload. Parts that were
stored before that have no stream ID, and the completion encrypts them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidRequest
from rucket.model.feature_versions import ENCRYPTED_COPIES_VERSION
from rucket.model.objects.encryption import SSE_KMS, decode_encryption_record
from rucket.service.commits import committed_or_conflicted, new_commit_id
from rucket.service.node_versions import require_version
from rucket.state.commands import RewrapDataKey

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
    from rucket.service.context import ServiceContext
    from rucket.service.encryption.object_encryption import ObjectEncryption
    from rucket.service.s3.multipart import UploadName


async def encryption_of_copy(
    context: ServiceContext, selected: ObjectEncryption, source: ObjectMetadata
) -> ObjectEncryption:
    """Returns the encryption of a copy, and loads the key of its source.

    Raises:
        InvalidRequest: The source uses SSE-C, and nothing can encrypt the copy.
        EncryptionKeyError: The source needs a master key, but the server has none.
    """
    await selected.load_key(source.encryption, context.tasks)
    if source.encryption is None or selected.is_enabled:
        return selected
    if selected.ring is not None:
        return selected.with_encryption_enabled()
    if decode_encryption_record(source.encryption).method == SSE_KMS:
        return selected.with_kms_key_of(source.encryption)
    selected.sse_s3_data_key(source.encryption)  # Reports a missing master key by its ID.
    raise InvalidRequest(
        "The source is encrypted, and this server has no master key with which to encrypt the "
        "copy. Specify the server-side encryption of the copy."
    )


async def encrypt_upload(context: ServiceContext, name: UploadName, source: ObjectMetadata) -> None:
    """Gives an unencrypted upload a data key, unless the upload has changed meanwhile.

    Raises:
        InvalidRequest: Nothing can encrypt the upload, or the upgrade is not finalized.
    """
    encryption = await encryption_of_copy(context, context.encryption, source)
    record = encryption.new_record(context.random)
    assert record is not None, "the source is encrypted"
    await context.index.look_up(require_version, ENCRYPTED_COPIES_VERSION)
    command = RewrapDataKey(
        new_commit_id(context), name.bucket.bucket_id, name.key, b"", b"", record, name.upload_id
    )
    committed_or_conflicted(await context.commits.commit(command))
