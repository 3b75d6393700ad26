"""The metadata and chunk layout of encrypted objects. Handles no keys and performs no I/O.

An encrypted body is a **stream** of chunks. Each chunk takes `chunk_size_bytes` on disk, except
that the last chunk may be shorter. A chunk is ciphertext of the same length as the plaintext,
followed by an authentication tag. An empty body still has one chunk, so that truncation to zero
bytes is detected. The object's row holds an `EncryptionRecord`, from which
`rucket.service.encryption` unwraps the data key with the master key.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Final

import msgspec

from rucket.model.encoding.decoders import msgpack_decoder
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
"""Identifies a master key. The ID is derived from the key, so different keys have different IDs."""

_WrappedKey = Annotated[bytes, msgspec.Meta(min_length=60, max_length=60)]
_ChunkSize = Annotated[int, msgspec.Meta(ge=4096, le=1024 * 1024)]


class EncryptionRecord(Record, frozen=True):
    """The wrapped data key and the parameters needed to decrypt an object.

    Attributes:
        key_id: the master key that wraps the data key.
        object_id: a UUID generated with the data key. Objects that share blobs keep the same UUID.
        wrapped_key: the AES-256-GCM nonce (12 bytes), encrypted data key (32) and tag (16).
        chunk_size_bytes: the size of a chunk including its tag. Always a power of two.
        method: the source of the master key: `SSE_S3`, `SSE_KMS` or `SSE_C`.
        kms_key_id: for SSE-KMS, the KMS key that encrypted the master key.
        sealed_key: for SSE-KMS, the master key as encrypted by the KMS.
        context: for SSE-KMS, the client's encryption context.
        has_bucket_key: for SSE-KMS, whether the response reported a bucket key.
        kms_key_arn: for SSE-KMS, the key ARN that the client gave. Empty if the client gave only a
            key name.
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
"""The server manages the master key."""

SSE_KMS: Final = "aws:kms"
"""The master key is encrypted by a KMS."""

SSE_C: Final = "customer"
"""The client sends the key with every request, and the server never stores it."""

_encoder = msgspec.msgpack.Encoder()
_decoder: msgspec.msgpack.Decoder[EncryptionRecord] = msgpack_decoder(EncryptionRecord)


def encode_encryption_record(record: EncryptionRecord) -> bytes:
    """Encodes a record as a format_version byte followed by MessagePack."""
    return _PREFIX + _encoder.encode(record)


def decode_encryption_record(encoded: bytes) -> EncryptionRecord:
    """Decodes the output of `encode_encryption_record`.

    Raises:
        UnknownFormatError: a newer release wrote the record.
        CorruptionError: the record is corrupt.
    """
    if encoded[:1] != _PREFIX:
        found = encoded[0] if encoded else 0
        raise unknown_format("an encryption record", found, [ENCRYPTION_FORMAT_VERSION])
    try:
        record = _decoder.decode(memoryview(encoded)[1:])
    except UNDECODABLE as error:
        raise CorruptionError("an encryption record", str(error)) from error
    if record.chunk_size_bytes & (record.chunk_size_bytes - 1):
        detail = f"invalid chunk size of {record.chunk_size_bytes} bytes"
        raise CorruptionError("an encryption record", detail)
    return record


def hides_content(encoded: bytes | None) -> bool:
    """Whether the object's content, including its MD5, must be hidden from clients without the key.

    The MD5 would let anyone who can list the bucket check whether the object is a file that they
    already know.
    """
    return encoded is not None and decode_encryption_record(encoded).method != SSE_S3


def has_md5_etag(metadata: ObjectMetadata) -> bool:
    """Returns whether an object's ETag is known to be the MD5 of its data."""
    return not (metadata.parts or metadata.streams or hides_content(metadata.encryption))


def streams_of(metadata: ObjectMetadata) -> tuple[Stream, ...]:
    """Returns the streams of an encrypted object in order.

    A multipart object has a stream per part. Other objects have a single stream without an ID.
    """
    if metadata.streams:
        return metadata.streams
    if metadata.parts and metadata.parts[0].stream_id:
        return tuple(Stream(part.stream_id, part.size_bytes) for part in metadata.parts)
    return (Stream(b"", metadata.size_bytes),)


def chunk_count(plain_size_bytes: int, chunk_size_bytes: int) -> int:
    """Returns the number of chunks for a body of this size. Even an empty body has one chunk."""
    return max(1, -(-plain_size_bytes // (chunk_size_bytes - TAG_SIZE_BYTES)))


def stream_size_bytes(plain_size_bytes: int, chunk_size_bytes: int) -> int:
    """Returns the encrypted size of a body."""
    return plain_size_bytes + TAG_SIZE_BYTES * chunk_count(plain_size_bytes, chunk_size_bytes)


def plain_size_bytes(stream_size: int, chunk_size_bytes: int) -> int | None:
    """Returns the plaintext size of a stream, or None if `stream_size` is invalid."""
    plain = stream_size - TAG_SIZE_BYTES * -(-stream_size // chunk_size_bytes)
    if plain < 0 or stream_size_bytes(plain, chunk_size_bytes) != stream_size:
        return None
    return plain
