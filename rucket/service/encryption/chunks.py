"""Encrypts a body as a stream of chunks, and decrypts the chunks that cover a byte range."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from rucket.model.errors import CorruptionError
from rucket.model.objects.encryption import (
    TAG_SIZE_BYTES,
    chunk_count,
    plain_size_bytes,
    stream_size_bytes,
)
from rucket.service.data.compressed_extents import CompressedData
from rucket.service.data.reading import ByteSpan
from rucket.service.encryption.key_ring import NONCE_SIZE_BYTES, DataKey, derive

if TYPE_CHECKING:
    from rucket.model.records import Extent, Stream
    from rucket.ports.disk import Buffer
    from rucket.service.data.compressed_extents import Read

_STREAM_KEY_INFO: Final = b"rucket stream key v1"
_INDEX_SIZE_BYTES: Final = 8
_IS_LAST: Final = (b"\0", b"\1")


class _StreamCipher:
    """Encrypts and decrypts the chunks of a stream by index."""

    __slots__ = ("_aad", "_cipher")

    def __init__(self, data_key: DataKey, stream_id: bytes) -> None:
        self._aad = data_key.object_id + stream_id
        self._cipher = AESGCM(derive(data_key.key, _STREAM_KEY_INFO + self._aad))

    def seal_into(self, index: int, is_last: bool, plain: Buffer, chunk: memoryview) -> None:  # noqa: FBT001 - of the AAD
        nonce, aad = self._nonce_and_aad(index, is_last)
        self._cipher.encrypt_into(nonce, plain, aad, chunk)

    def open(self, index: int, is_last: bool, chunk: Buffer) -> bytes:  # noqa: FBT001 - of the AAD
        nonce, aad = self._nonce_and_aad(index, is_last)
        try:
            return self._cipher.decrypt(nonce, chunk, aad)
        except (InvalidTag, ValueError) as error:
            detail = f"chunk {index} failed authentication"
            raise CorruptionError("an encrypted object", detail) from error

    def _nonce_and_aad(self, index: int, is_last: bool) -> tuple[bytes, bytes]:  # noqa: FBT001
        number = index.to_bytes(_INDEX_SIZE_BYTES, "big")
        return number.rjust(NONCE_SIZE_BYTES, b"\0"), self._aad + number + _IS_LAST[is_last]


class StreamSealer:
    """Encrypts a single body incrementally.

    Args:
        stream_id: The ID of the part, or empty for a single-part object. Must never have been used
            with this data key.
    """

    __slots__ = (
        "_buffered",
        "_cipher",
        "_data_key",
        "_index",
        "_is_ended",
        "_plaintext_size_bytes",
    )

    def __init__(self, data_key: DataKey, stream_id: bytes = b"") -> None:
        self._cipher = _StreamCipher(data_key, stream_id)
        self._data_key = data_key
        self._plaintext_size_bytes = data_key.chunk_size_bytes - TAG_SIZE_BYTES
        self._index = 0
        self._buffered: Buffer = b""
        self._is_ended = False

    def sealed_size_bytes(self, size_bytes: int) -> int:
        """Returns the encrypted size of a body of `size_bytes`."""
        return stream_size_bytes(size_bytes, self._plaintext_size_bytes + TAG_SIZE_BYTES)

    def whole_chunks_within(self, size_bytes: int) -> int:
        """Returns the plaintext size of the chunks that fit into `size_bytes`, or of one chunk."""
        return max(1, size_bytes // self._data_key.chunk_size_bytes) * self._plaintext_size_bytes

    def for_stream(self, stream_id: bytes) -> StreamSealer:
        """Returns an encryptor with the same data key. `stream_id` must be new and random."""
        return StreamSealer(self._data_key, stream_id)

    def skip(self, size_bytes: int) -> None:
        """Starts the stream after some whole chunks, whose plaintext is stored elsewhere."""
        assert self._index == len(self._buffered) == 0, "nothing has been encrypted yet"
        self._index, remainder = divmod(size_bytes, self._plaintext_size_bytes)
        assert not remainder, "an extent ends with a whole chunk"

    def seal(self, plain: Buffer, *, is_last: bool) -> memoryview:
        """Appends `plain` to the buffered data and encrypts all complete chunks.

        A chunk is held back until it is known whether more data follows, because the tag covers the
        last-chunk flag.
        """
        assert not self._is_ended, "encrypting a second body with this key would reuse nonces"
        pieces = self._split_plaintext(memoryview(plain), is_last=is_last)
        size_bytes = sum(map(len, pieces)) + TAG_SIZE_BYTES * len(pieces)
        sealed = memoryview(bytearray(size_bytes))
        start = 0
        for position, piece in enumerate(pieces, 1):
            end = start + len(piece) + TAG_SIZE_BYTES
            self._cipher.seal_into(
                self._index, is_last and position == len(pieces), piece, sealed[start:end]
            )
            self._index += 1
            start = end
        self._is_ended = is_last
        return sealed

    def _split_plaintext(self, plain: memoryview, *, is_last: bool) -> list[Buffer]:
        """Returns the plaintext of each chunk that can be encrypted now."""
        size_bytes = self._plaintext_size_bytes
        pieces: list[Buffer] = []
        start = 0
        if len(self._buffered):
            start = min(size_bytes - len(self._buffered), len(plain))
            self._buffered = bytes(self._buffered) + plain[:start]
            if start == len(plain):
                plain, start = memoryview(self._buffered), 0
            else:
                pieces.append(self._buffered)
        while len(plain) - start > size_bytes:
            pieces.append(plain[start : start + size_bytes])
            start += size_bytes
        self._buffered = b""
        if is_last:
            pieces.append(plain[start:])
        else:
            self._buffered = bytes(plain[start:])
        return pieces


def reseal(data_key: DataKey, stream: Stream, offset: int, plain: Buffer) -> memoryview:
    """Reproduces the chunks that begin at `offset` in an existing encrypted stream.

    The nonces are those of the original chunks, so `plain` must be the original plaintext. The
    caller must verify this first, because two ciphertexts with one nonce break AES-GCM.
    """
    cipher, chunk_size_bytes = _StreamCipher(data_key, stream.stream_id), data_key.chunk_size_bytes
    step, last = chunk_size_bytes - TAG_SIZE_BYTES, chunk_count(stream.size_bytes, chunk_size_bytes)
    view = memoryview(plain)
    sealed = memoryview(bytearray(stream_size_bytes(len(view), chunk_size_bytes)))
    for number in range(chunk_count(len(view), chunk_size_bytes)):
        index, chunk = offset // chunk_size_bytes + number, sealed[number * chunk_size_bytes :]
        piece = view[number * step : (number + 1) * step]
        cipher.seal_into(index, index + 1 == last, piece, chunk[:chunk_size_bytes])
    return sealed


def encrypted_data(data_key: DataKey, extent: Extent) -> CompressedData:
    """Describes a compressed extent of an encrypted object.

    Raises:
        CorruptionError: The extent does not describe an encrypted stream.
    """
    assert extent.compression is not None, "the extent is compressed"
    stream_id, stored_bytes = extent.compression.stream_id, extent.size_bytes
    plain_bytes = plain_size_bytes(extent.original_size_bytes, data_key.chunk_size_bytes)
    compressed_bytes = plain_size_bytes(stored_bytes, data_key.chunk_size_bytes)
    if plain_bytes is None or compressed_bytes is None or not stream_id:
        detail = "the compressed extent does not match the object's encryption metadata"
        raise CorruptionError("an object's extent list", detail)

    def decrypting(read: Read) -> Read:
        def read_plain(offset: int, size_bytes: int) -> bytes:
            opener = StreamOpener(data_key, stream_id, stored_bytes, ByteSpan(offset, size_bytes))
            start, stop = opener.sealed_span
            return opener.open(start, read(start, min(stop, stored_bytes) - start))

        return read_plain

    return CompressedData(extent, plain_bytes, compressed_bytes, decrypting)


class StreamOpener:
    """Decrypts a byte range of the body, using only the chunks that overlap the range.

    Args:
        stream_id: The ID of the part, or empty for a single-part object.
        stream_size_bytes: The encrypted size, which determines the last chunk.
        wanted: The plaintext range, which must lie within the body.

    Raises:
        CorruptionError: The size is not a valid stream size.
    """

    __slots__ = ("_chunk_size_bytes", "_cipher", "_data_key", "_last", "_stream_id", "_wanted")

    def __init__(
        self, data_key: DataKey, stream_id: bytes, stream_size_bytes: int, wanted: ByteSpan
    ) -> None:
        size_bytes = plain_size_bytes(stream_size_bytes, data_key.chunk_size_bytes)
        if size_bytes is None or wanted.end > size_bytes:
            detail = f"a stream of {stream_size_bytes} bytes cannot contain {wanted}"
            raise CorruptionError("an encrypted object", detail)
        self._chunk_size_bytes = data_key.chunk_size_bytes
        self._data_key = data_key
        self._stream_id = stream_id
        self._last = chunk_count(size_bytes, self._chunk_size_bytes) - 1
        self._wanted = wanted
        self._cipher: _StreamCipher | None = None

    @property
    def sealed_span(self) -> tuple[int, int]:
        """The range of the needed chunks in the stream. The end may exceed the stream's size."""
        plaintext_size = self._chunk_size_bytes - TAG_SIZE_BYTES
        first = self._wanted.offset // plaintext_size
        stop = max(first + 1, -(-self._wanted.end // plaintext_size))
        return first * self._chunk_size_bytes, stop * self._chunk_size_bytes

    def open(self, offset: int, sealed: Buffer) -> bytes:
        """Decrypts chunks and returns the requested bytes that they contain.

        Args:
            offset: The offset of the first chunk in the stream.
            sealed: One or more complete chunks.

        Raises:
            CorruptionError: A chunk fails authentication.
        """
        if self._cipher is None:
            self._cipher = _StreamCipher(self._data_key, self._stream_id)
        chunk_size, view = self._chunk_size_bytes, memoryview(sealed)
        first, remainder = divmod(offset, chunk_size)
        assert not remainder, "chunks begin at multiples of their size"
        plain = [
            self._cipher.open(
                first + position, first + position == self._last, view[start : start + chunk_size]
            )
            for position, start in enumerate(range(0, len(view), chunk_size))
        ]
        return self._trimmed(first * (chunk_size - TAG_SIZE_BYTES), plain)

    def _trimmed(self, offset: int, plain: list[bytes]) -> bytes:
        """Trims the plaintext to the requested range. `plain` starts at `offset` in the body."""
        size_bytes = sum(map(len, plain))
        before = max(0, self._wanted.offset - offset)
        after = max(0, offset + size_bytes - self._wanted.end)
        if after:
            plain[-1] = plain[-1][: len(plain[-1]) - after]
        if before:
            plain[0] = plain[0][before:]
        return plain[0] if len(plain) == 1 else b"".join(plain)
