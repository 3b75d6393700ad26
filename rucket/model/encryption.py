"""How an encrypted object says that it is, and where its bytes are: pure, and without any key.

An encrypted body is a **stream** of chunks. A chunk is `chunk_size_bytes` on disk, the last one
maybe shorter: ciphertext as long as the plaintext, then a tag. Even an empty body has one chunk, so
that nothing can be cut down to nothing unseen. The object's row has an `EncryptionRecord`; who has
the master key gets the data key out of it (`rucket.service.encryption`).
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from rucket.model.errors import CorruptionError
from rucket.model.formats import unknown_format
from rucket.model.records import UNDECODABLE, Id, Record, Stream

if TYPE_CHECKING:
    from rucket.model.records import ObjectMetadata

ENCRYPTION_FORMAT_VERSION: Final = 1
CHUNK_SIZE_BYTES: Final = 64 * 1024
TAG_SIZE_BYTES: Final = 16
_PREFIX = bytes([ENCRYPTION_FORMAT_VERSION])

KeyId = Annotated[bytes, msgspec.Meta(min_length=8, max_length=8)]
"""Names a master key. It follows from the key, so that no two keys ever share one."""

_WrappedKey = Annotated[bytes, msgspec.Meta(min_length=60, max_length=60)]
_ChunkSize = Annotated[int, msgspec.Meta(ge=4096, le=1024 * 1024)]


class EncryptionRecord(Record, frozen=True):
    """The keys and parameters that an object is read with, besides the master key.

    Attributes:
        key_id: the master key that the data key is wrapped under.
        object_id: the object's UUID: chosen with the data key, kept by whoever shares its blobs.
        wrapped_key: nonce (12 bytes), then data key (32) and tag (16) by AES-256-GCM.
        chunk_size_bytes: of a chunk with its tag; a power of two.
        method: whose the master key is: one of `SSE_S3`, `SSE_KMS`, `SSE_C`.
        kms_key_id: for SSE-KMS, the key of the key service that has sealed the master key.
        sealed_key: for SSE-KMS, the master key as the key service has sealed it.
        context: for SSE-KMS, what the client has bound it to.
        has_bucket_key: for SSE-KMS, whether the client was told of a bucket key.
        kms_key_arn: for SSE-KMS, the ARN that the client named the key by; empty for a bare name.
    """

    key_id: KeyId
    object_id: Id
    wrapped_key: _WrappedKey
    chunk_size_bytes: _ChunkSize = CHUNK_SIZE_BYTES
    method: str = ""
    kms_key_id: str = ""
    sealed_key: bytes = b""
    context: bytes = b""
    has_bucket_key: bool = False
    kms_key_arn: str = ""


SSE_S3: Final = ""
"""The key is the server's own."""

SSE_KMS: Final = "aws:kms"
"""The key is sealed by a key service."""

SSE_C: Final = "customer"
"""The key is the client's, who sends it with every request; nothing of it is kept."""

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[EncryptionRecord] = msgspec.msgpack.Decoder(EncryptionRecord)


def encode_encryption_record(record: EncryptionRecord) -> bytes:
    """One byte of format_version, then the record as MessagePack."""
    return _PREFIX + _encoder.encode(record)


def decode_encryption_record(encoded: bytes) -> EncryptionRecord:
    """The inverse of `encode_encryption_record`.

    Raises:
        UnknownFormatError: a newer Rucket wrote it.
        CorruptionError: it isn't what was written.
    """
    if encoded[:1] != _PREFIX:
        found = encoded[0] if encoded else 0
        raise unknown_format("an encryption record", found, [ENCRYPTION_FORMAT_VERSION])
    try:
        record = _decoder.decode(memoryview(encoded)[1:])
    except UNDECODABLE as error:
        raise CorruptionError("an encryption record", str(error)) from error
    if record.chunk_size_bytes & (record.chunk_size_bytes - 1):
        detail = f"{record.chunk_size_bytes} bytes are no size of a chunk"
        raise CorruptionError("an encryption record", detail)
    return record


def hides_content(encoded: bytes | None) -> bool:
    """Whether an object with this record is to show nothing of its bytes to who lacks its key, not
    even their MD5: who may list could find out by it which known file it is.
    """
    return encoded is not None and decode_encryption_record(encoded).method != SSE_S3


def streams_of(metadata: ObjectMetadata) -> tuple[Stream, ...]:
    """The streams that an encrypted object consists of, in order: one for each part that its bytes
    were uploaded in, or one, without an id, for all.
    """
    if metadata.streams:
        return metadata.streams
    if metadata.parts and metadata.parts[0].stream_id:
        return tuple(Stream(part.stream_id, part.size_bytes) for part in metadata.parts)
    return (Stream(b"", metadata.size_bytes),)


def chunk_count(plain_size_bytes: int, chunk_size_bytes: int) -> int:
    """How many chunks a body of this size becomes; at least one."""
    return max(1, -(-plain_size_bytes // (chunk_size_bytes - TAG_SIZE_BYTES)))


def stream_size_bytes(plain_size_bytes: int, chunk_size_bytes: int) -> int:
    """How long the stream of a body of this size is."""
    return plain_size_bytes + TAG_SIZE_BYTES * chunk_count(plain_size_bytes, chunk_size_bytes)


def plain_size_bytes(stream_size: int, chunk_size_bytes: int) -> int | None:
    """How long the body of a stream of this size is; None if no stream has that size."""
    plain = stream_size - TAG_SIZE_BYTES * -(-stream_size // chunk_size_bytes)
    if plain < 0 or stream_size_bytes(plain, chunk_size_bytes) != stream_size:
        return None
    return plain
