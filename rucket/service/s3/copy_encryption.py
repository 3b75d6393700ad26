"""Keeps the copies of encrypted objects encrypted, as in Amazon S3.

If neither the request, the bucket nor the server selects an encryption, such a copy uses SSE-S3.

SDKs copy a large object in parts, and CreateMultipartUpload does not name the source. The first
part that is copied from an encrypted object therefore encrypts the whole upload. Parts that were
stored before that have no stream ID, and the completion encrypts them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import InvalidRequest
from rucket.model.feature_versions import ENCRYPTED_COPIES_VERSION
from rucket.service.commits import committed_or_conflicted, new_commit_id
from rucket.service.node_versions import await_startup_version, require_version
from rucket.state.commands import RewrapDataKey

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata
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
