"""Decides whether to encrypt a request's data, and provides its encryptors and decryptors."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import OrderedDict
from itertools import accumulate
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.errors import (
    CorruptionError,
    EncryptionKeyError,
    InvalidRequest,
    KMSNotFoundException,
)
from rucket.model.names import BlobId
from rucket.model.objects.encryption import (
    SSE_C,
    SSE_KMS,
    SSE_S3,
    TAG_SIZE_BYTES,
    decode_encryption_record,
    stream_size_bytes,
    streams_of,
)
from rucket.model.objects.part_lookup import derived
from rucket.service.data.blob_span import BlobSpan
from rucket.service.data.reading import ByteSpan
from rucket.service.encryption.chunks import StreamOpener, StreamSealer, encrypted_data
from rucket.service.encryption.key_ring import KeyOrigin, MasterKey, new_data_key

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import Content, Extent, ObjectMetadata, Stream
    from rucket.ports.clock import Clock
    from rucket.ports.key_service import KeyService
    from rucket.ports.random import Random
    from rucket.ports.tasks import Tasks
    from rucket.service.data.reading import Piece
    from rucket.service.encryption.key_ring import DataKey, KeyRing

_STREAM_ID_SIZE_BYTES: Final = 16
_DATA_KEYS_MAX: Final = 1024

KMS_KEY_LIFETIME_S: Final = 10.0
"""How long new requests may use a key from the KMS, which may have revoked the key meanwhile."""


class Wrapping(NamedTuple):
    """The master key used to wrap data keys when a request creates objects."""

    key: MasterKey
    origin: KeyOrigin


class _KeyCaches:
    """The key caches shared by all requests.

    Attributes:
        data_keys: Recently used data keys of SSE-S3 objects, by encryption record.
        kms_keys: Master keys that the KMS has decrypted, by their encrypted form. Each key comes
            with the monotonic time at which it expires.
    """

    __slots__ = ("data_keys", "kms_keys")

    def __init__(self) -> None:
        self.data_keys: OrderedDict[bytes, DataKey] = OrderedDict()
        self.kms_keys: OrderedDict[bytes, tuple[MasterKey, float]] = OrderedDict()


class ObjectEncryption:
    """The encryption settings and keys of a gateway. Without keys, bodies are stored unencrypted.

    Args:
        is_enabled: Whether new objects are encrypted. Requires a key ring.
        clock: Limits how long keys from the KMS are cached. Without it, every read needs the KMS.
        note_kms_failure: Receives the name of a KMS key that fails on an object. The call blocks.
    """

    __slots__ = (
        "_caches",
        "_clock",
        "_customer_keys",
        "_ring",
        "_wrapping",
        "is_enabled",
        "key_service",
        "note_kms_failure",
    )

    def __init__(
        self,
        ring: KeyRing | None = None,
        *,
        is_enabled: bool = False,
        key_service: KeyService | None = None,
        clock: Clock | None = None,
        note_kms_failure: Callable[[str], None] | None = None,
    ) -> None:
        assert ring is not None or not is_enabled, "encryption by default requires a master key"
        self._ring = ring
        self.is_enabled = is_enabled
        self.key_service = key_service
        self.note_kms_failure = note_kms_failure
        self._clock = clock
        self._caches = _KeyCaches()
        self._wrapping: Wrapping | None = None
        self._customer_keys: dict[bytes, MasterKey] = {}

    @property
    def ring(self) -> KeyRing | None:
        """The master keys."""
        return self._ring

    @property
    def key_ids(self) -> tuple[bytes, ...]:
        """The IDs of the master keys, starting with the node's first key."""
        return () if self._ring is None else self._ring.key_ids

    def with_encryption_enabled(self) -> ObjectEncryption:
        """Returns a new instance with encryption enabled, for a request that asks for it."""
        return self._copy_with(is_enabled=True)

    def with_wrapping(self, wrapping: Wrapping) -> ObjectEncryption:
        """Returns a new instance that uses the given master key instead of the server's own key."""
        return self._copy_with(is_enabled=True, wrapping=wrapping)

    def with_kms_key_of(self, record: bytes) -> ObjectEncryption:
        """Returns a new instance that uses the KMS key of a record. Await `load_key` first."""
        found = decode_encryption_record(record)
        origin = KeyOrigin(*(getattr(found, name) for name in KeyOrigin._fields))
        return self.with_wrapping(Wrapping(self._caches.kms_keys[found.sealed_key][0], origin))

    def with_customer_keys(self, *keys: MasterKey) -> ObjectEncryption:
        """Returns a new instance that can also decrypt objects using a request's SSE-C keys."""
        return self._copy_with(is_enabled=self.is_enabled, wrapping=self._wrapping, keys=keys)

    def _copy_with(
        self,
        *,
        is_enabled: bool,
        wrapping: Wrapping | None = None,
        keys: tuple[MasterKey, ...] = (),
    ) -> ObjectEncryption:
        other = ObjectEncryption(self._ring, key_service=self.key_service, clock=self._clock)
        other.is_enabled = is_enabled
        other.note_kms_failure = self.note_kms_failure
        other._caches = self._caches
        other._wrapping = wrapping
        other._customer_keys = {**self._customer_keys, **{key.key_id: key for key in keys}}
        return other

    async def load_key(self, record: bytes | None, tasks: Tasks) -> None:
        """Asks the KMS to decrypt the key that a record needs. Await this before using the record.

        Raises:
            KMSNotFoundException, CorruptionError, KeyServiceUnavailableError …: See
                `KeyService.decrypt_key`.
        """
        if record is None or record in self._caches.data_keys:
            return
        found = decode_encryption_record(record)
        if found.method != SSE_KMS:
            return
        cached = self._caches.kms_keys.get(found.sealed_key)
        if cached and self._clock is not None and self._clock.monotonic_s() < cached[1]:
            self._caches.kms_keys.move_to_end(found.sealed_key)  # The request is about to use it.
            return
        if self.key_service is None:
            raise KMSNotFoundException(f"Key '{found.kms_key_id}' does not exist")
        try:
            key = await tasks.run_blocking(
                self.key_service.decrypt_key, found.kms_key_id, found.sealed_key, found.context
            )
        except CorruptionError:
            if self.note_kms_failure is not None:
                await tasks.run_blocking(self.note_kms_failure, found.kms_key_id)
            raise
        self.cache_kms_key(found.sealed_key, MasterKey(key))

    def cache_kms_key(self, sealed_key: bytes, key: MasterKey) -> None:
        """Caches a master key from the KMS, to avoid another KMS request."""
        expires_s = 0.0 if self._clock is None else self._clock.monotonic_s() + KMS_KEY_LIFETIME_S
        self._caches.kms_keys[sealed_key] = key, expires_s
        self._caches.kms_keys.move_to_end(sealed_key)
        if len(self._caches.kms_keys) > _DATA_KEYS_MAX:
            self._caches.kms_keys.popitem(last=False)

    def new_record(self, random: Random) -> bytes | None:
        """Returns an encryption record with a new data key, or None if encryption is disabled."""
        if not self.is_enabled:
            return None
        record, data_key = self._new_record(random)
        self._cache_data_key(record, data_key)
        return record

    def new_object(self, random: Random) -> tuple[bytes, StreamSealer] | tuple[None, None]:
        """Returns an encryption record and a single-use encryptor for a new object.

        Both are None if encryption is disabled.
        """
        if not self.is_enabled:
            return None, None
        record, data_key = self._new_record(random)
        return record, StreamSealer(data_key)

    def new_part(
        self, record: bytes | None, random: Random
    ) -> tuple[bytes, StreamSealer] | tuple[bytes, None]:
        """Returns a stream ID and a single-use encryptor for a new part of a multipart object.

        `record` is the object's encryption record. For an unencrypted object, the ID is empty and
        the encryptor is None.

        Raises:
            EncryptionKeyError, CorruptionError, UnknownFormatError: See `KeyRing.unwrap`.
            InvalidRequest: The object requires a customer key.
        """
        if record is None:
            return b"", None
        stream_id = random.token_bytes(_STREAM_ID_SIZE_BYTES)
        return stream_id, StreamSealer(self._data_key(record), stream_id)

    def rewrap_with_active_key(self, record: bytes | None, random: Random) -> bytes | None:
        """Rewraps the data key in an encryption record with the active master key.

        This prevents a new row from reintroducing an old master key during a key rotation.

        Raises:
            EncryptionKeyError, CorruptionError, UnknownFormatError: See `KeyRing.unwrap`.
        """
        if record is None or decode_encryption_record(record).method != SSE_S3:
            return record
        return self._require_ring(record).rewrap(record, random)

    def for_copy(self, record: bytes, random: Random) -> bytes:
        """Returns the encryption record for a copy that shares the source's ciphertext.

        The copy has the same data key, wrapped with the master key that the request selects.

        Raises:
            EncryptionKeyError, CorruptionError, UnknownFormatError: See `KeyRing.unwrap`.
            InvalidRequest: The source requires a customer key.
        """
        if self._wrapping is None and decode_encryption_record(record).method == SSE_S3:
            return self._require_ring(record).rewrap(record, random)
        return self._wrap(self._data_key(record), random)

    def sse_s3_data_key(self, record: bytes | None) -> DataKey | None:
        """Returns the data key of an SSE-S3 object, or None for any other object.

        Raises:
            EncryptionKeyError, CorruptionError, UnknownFormatError: See `KeyRing.unwrap`.
        """
        if record is None or decode_encryption_record(record).method != SSE_S3:
            return None
        return self._require_ring(record).unwrap(record)

    def wrap_with_active_key(self, data_key: DataKey, random: Random) -> bytes | None:
        """Wraps an imported data key with the active master key.

        Returns None if no master key is configured.
        """
        return None if self._ring is None else self._ring.active.wrap(data_key, random)

    def opener(self, metadata: ObjectMetadata) -> ObjectOpener | None:
        """Returns the decryptor for an object, or None if the object is not encrypted.

        Raises:
            EncryptionKeyError, CorruptionError, UnknownFormatError: See `KeyRing.unwrap`.
            InvalidRequest: The object requires a customer key.
        """
        if metadata.encryption is None:
            return None
        return ObjectOpener(self._data_key(metadata.encryption), metadata)

    def _new_record(self, random: Random) -> tuple[bytes, DataKey]:
        data_key = new_data_key(random)
        return self._wrap(data_key, random), data_key

    def _wrap(self, data_key: DataKey, random: Random) -> bytes:
        if self._wrapping is not None:
            return self._wrapping.key.wrap(data_key, random, self._wrapping.origin)
        assert self._ring is not None, (
            "requests for encryption are rejected earlier if there is no master key"
        )
        return self._ring.active.wrap(data_key, random)

    def _data_key(self, record: bytes) -> DataKey:
        """Returns the data key of a record, using the cache.

        SSE-C data keys are never cached, because only requests with the customer key may use them.
        Neither are SSE-KMS data keys, because `load_key` must notice when their master key expires.
        """
        data_key = self._caches.data_keys.get(record)
        if data_key is not None:
            return data_key
        found = decode_encryption_record(record)
        if found.method == SSE_C:
            key = self._customer_keys.get(found.key_id)
            if key is None:
                raise InvalidRequest(
                    "The object was stored using a form of Server Side Encryption. The correct "
                    "parameters must be provided to retrieve the object."
                )
            return key.unwrap(found)
        if found.method == SSE_KMS:
            opened = self._caches.kms_keys.get(found.sealed_key)
            if opened is None:
                raise EncryptionKeyError(found.kms_key_id)
            return opened[0].unwrap(found)
        data_key = self._require_ring(record).unwrap(record)
        self._cache_data_key(record, data_key)
        return data_key

    def _cache_data_key(self, record: bytes, data_key: DataKey) -> None:
        if self._wrapping is not None:
            return
        self._caches.data_keys[record] = data_key
        if len(self._caches.data_keys) > _DATA_KEYS_MAX:
            self._caches.data_keys.popitem(last=False)

    def _require_ring(self, record: bytes) -> KeyRing:
        if self._ring is None:
            raise EncryptionKeyError(decode_encryption_record(record).key_id.hex())
        return self._ring


class ObjectOpener:
    """Decrypts a single object. Implements `ContentOpener` from `rucket.service.data.reading`."""

    __slots__ = ("_data_key", "_metadata")

    def __init__(self, data_key: DataKey, metadata: ObjectMetadata) -> None:
        self._data_key = data_key
        self._metadata = metadata

    def open_inline(self, inline: bytes, span: ByteSpan) -> bytes:
        """Decrypts the range `span` of an inline body.

        Raises:
            CorruptionError: The data fails authentication.
        """
        # Another region stores a small multipart object inline, encrypted as its only part.
        stream_id = streams_of(self._metadata)[0].stream_id
        opener = StreamOpener(self._data_key, stream_id, len(inline), span)
        start, stop = opener.sealed_span
        return opener.open(start, inline[start:stop])

    def blob_spans(self, content: Content, span: ByteSpan) -> list[BlobSpan]:
        """Returns the blob ranges of the encrypted chunks that cover a byte range of the object.

        For an empty object, the ranges cover all of its chunks.

        Raises:
            CorruptionError: The extent sizes do not match the object's size.
        """
        metadata, chunk_size_bytes = self._metadata, self._data_key.chunk_size_bytes

        def find_layout() -> tuple[list[tuple[list[Extent], Stream]], list[int]]:
            streams = extents_by_stream(metadata, content, chunk_size_bytes)
            return streams, list(accumulate((each.size_bytes for _, each in streams), initial=0))

        streams, starts = derived(
            ("streams", chunk_size_bytes), (metadata, content), len(content.extents), find_layout
        )
        spans: list[BlobSpan] = []
        start = 0
        if metadata.size_bytes:
            position = bisect_right(starts, span.offset) - 1
            start, streams = starts[position], streams[position : bisect_left(starts, span.end)]
        for extents, stream in streams:
            first, end = max(span.offset, start), min(span.end, start + stream.size_bytes)
            if first < end or not self._metadata.size_bytes:
                wanted = ByteSpan(first - start, max(0, end - first))
                spans += self._stream_spans(extents, stream.stream_id, wanted)
            start += stream.size_bytes
        return spans

    def _stream_spans(
        self, extents: Sequence[Extent], stream_id: bytes, wanted: ByteSpan
    ) -> list[BlobSpan]:
        size_bytes = sum(extent.original_size_bytes for extent in extents)
        opener = StreamOpener(self._data_key, stream_id, size_bytes, wanted)
        first, end = opener.sealed_span
        spans: list[BlobSpan] = []
        start = 0
        for extent in extents:
            if extent.compression is not None:
                spans += self._compressed_spans(extent, start, wanted)
                start += extent.compression.original_size_bytes
                continue
            offset, stop = max(first, start) - start, min(end - start, extent.size_bytes)
            if offset < stop:
                shifted = opener if not start else _ShiftedOpener(opener, start)
                spans.append(
                    BlobSpan(
                        BlobId(extent.blob_id),
                        offset,
                        stop - offset,
                        shifted,
                        extent.size_bytes,
                        self._data_key.chunk_size_bytes,
                    )
                )
            start += extent.size_bytes
        return spans

    def _compressed_spans(self, extent: Extent, position: int, wanted: ByteSpan) -> list[BlobSpan]:
        """Returns the wanted range of an extent whose chunks would start at `position`."""
        data = encrypted_data(self._data_key, extent)
        start = position - TAG_SIZE_BYTES * (position // self._data_key.chunk_size_bytes)
        offset, stop = max(0, wanted.offset - start), min(wanted.end - start, data.size_bytes)
        if offset >= stop:
            return []
        return [BlobSpan(BlobId(extent.blob_id), offset, stop - offset, compressed=data)]


def extents_by_stream(
    metadata: ObjectMetadata, content: Content, chunk_size_bytes: int
) -> list[tuple[list[Extent], Stream]]:
    """Returns the extents of each stream.

    A stream has several extents if it was compressed or transferred in pieces. They correspond to
    whole chunks.

    Raises:
        CorruptionError: The extents do not match the streams.
    """
    remaining = list(reversed(content.extents))
    found: list[tuple[list[Extent], Stream]] = []
    streams = streams_of(metadata)
    for stream in streams:
        missing = stream_size_bytes(stream.size_bytes, chunk_size_bytes)
        extents: list[Extent] = []
        while missing > 0 and remaining and not remaining[-1].offset:
            extents.append(remaining.pop())
            size_bytes = extents[-1].original_size_bytes
            missing -= size_bytes
            if missing and size_bytes % chunk_size_bytes:
                break
        if missing:
            break
        found.append((extents, stream))
    size_bytes = sum(stream.size_bytes for stream in streams)
    if remaining or len(found) != len(streams) or metadata.size_bytes != size_bytes:
        raise CorruptionError(
            "an object's extent list",
            "the stored data layout does not match the object's encryption metadata",
        )
    return found


class _ShiftedOpener:
    """Decrypts a blob that starts in the middle of a stream."""

    __slots__ = ("_opener", "_shift")

    def __init__(self, opener: StreamOpener, shift: int) -> None:
        self._opener = opener
        self._shift = shift

    def open(self, offset: int, sealed: Piece) -> bytes:
        """See `PieceOpener`."""
        return self._opener.open(offset + self._shift, sealed)


NO_ENCRYPTION: Final = ObjectEncryption()
