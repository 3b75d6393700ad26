"""Encrypts and authenticates the messages of a bulk connection. Performs no I/O.

::

    record = header size (u16), body size (u32), sealed header, body

A *sealed* field is AES-256-GCM ciphertext followed by its 16-byte tag. The two sizes are big-endian
and are the associated data of each sealed field. The body is sealed too, unless it is empty or the
connection is unencrypted. Each direction has its own key, and its nonce counts the sealed fields.

The threat model is in docs/internals/decisions/0020-bulk-connections.md.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING, Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF, HKDFExpand

from rucket.model.encoding.raw_buffers import page_aligned, uninitialized
from rucket.model.messages.bulk_handshake import BULK_PROTOCOL, SECRET_SIZE_BYTES
from rucket.model.messages.replica_messages import BATCH_SIZE_BYTES_MAX, MalformedMessageError

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.disk import Buffer

SIZES: Final = struct.Struct(">HI")
TAG_SIZE_BYTES: Final = 16
HEADER_SIZE_BYTES_MAX: Final = 4096
BODY_SIZE_BYTES_MAX: Final = BATCH_SIZE_BYTES_MAX

KEY_USAGE_BYTES_MAX: Final = 1 << 36
"""A key is replaced before it has sealed more than this. RFC 8446, section 5.5 allows 2^38.5."""

_FIELD_COST_BYTES: Final = 16 * 1024
"""The least that a field counts toward a key's usage, which also limits the number of fields."""

_KEY_SIZE_BYTES: Final = 32
_NONCE_SIZE_BYTES: Final = 12
_STAGING_BYTES: Final = 16 * 1024

_ALIGNED_BODY_BYTES_MIN: Final = 256 * 1024
"""A body of this size starts on a page, so that a disk can write it without another copy."""


def create_record_layer(
    client_secret: bytes, server_secret: bytes, *, is_client: bool, is_encrypted: bool
) -> tuple[RecordWriter, RecordReader]:
    """Returns one side's writer and reader. This side's secret must never be used again."""
    assert len(client_secret) == len(server_secret) == SECRET_SIZE_BYTES, "the sizes are fixed"
    mode = "encrypted" if is_encrypted else "unencrypted"

    def keys_of(sender: str) -> _Keys:
        info = f"{BULK_PROTOCOL} {mode} {sender}".encode()
        derivation = HKDF(SHA256(), _KEY_SIZE_BYTES, salt=None, info=info)
        return _Keys(derivation.derive(client_secret + server_secret))

    own, other = ("client", "server") if is_client else ("server", "client")
    return (
        RecordWriter(keys_of(own), is_encrypted=is_encrypted),
        RecordReader(keys_of(other), is_encrypted=is_encrypted),
    )


class _Keys:
    """The key and the nonces of one direction.

    Both sides count the same fields, so they replace the key at the same point without a message.
    """

    def __init__(self, secret: bytes) -> None:
        self._field_count = 0
        self._use(secret)

    def _use(self, secret: bytes) -> None:
        self._secret, self._used_bytes = secret, 0
        self.key = self._expand(b"key")
        self.cipher = AESGCM(self.key)

    def _expand(self, label: bytes) -> bytes:
        return HKDFExpand(SHA256(), _KEY_SIZE_BYTES, label).derive(self._secret)

    def next_nonce(self, size_bytes: int) -> bytes:
        """Returns the nonce for a field. Call this first, because it may replace the key."""
        cost_bytes = max(size_bytes, _FIELD_COST_BYTES)
        if self._used_bytes + cost_bytes > KEY_USAGE_BYTES_MAX:
            self._use(self._expand(b"update"))
        self._used_bytes += cost_bytes
        self._field_count += 1
        return self._field_count.to_bytes(_NONCE_SIZE_BYTES, "big")


class RecordWriter:
    """Turns messages into records, which must be sent in the same order."""

    def __init__(self, keys: _Keys, *, is_encrypted: bool) -> None:
        self._keys = keys
        self._is_encrypted = is_encrypted

    def seal(self, header: Buffer, body: Sequence[Buffer]) -> list[Buffer]:
        """Returns the buffers of a record. An unencrypted body is not copied."""
        keys, body_bytes = self._keys, sum(map(len, body))
        assert len(header) <= HEADER_SIZE_BYTES_MAX, "the header is too large"
        assert body_bytes <= BODY_SIZE_BYTES_MAX, "the body is too large"
        sizes, nonce = SIZES.pack(len(header), body_bytes), keys.next_nonce(len(header))
        start = sizes + keys.cipher.encrypt(nonce, header, sizes)
        if not (self._is_encrypted and body_bytes):
            return [start, *body]
        nonce = keys.next_nonce(body_bytes)
        sealed = memoryview(uninitialized(body_bytes + TAG_SIZE_BYTES))
        # Unlike `AESGCM`, this interface accepts the parts without joining them first.
        encryptor = Cipher(algorithms.AES(keys.key), modes.GCM(nonce)).encryptor()
        encryptor.authenticate_additional_data(sizes)
        end = 0
        for part in body:
            end += encryptor.update_into(part, sealed[end:])
        encryptor.finalize()
        sealed[end:] = encryptor.tag
        return [start, sealed]


class RecordReader:
    """Turns records into messages. A body is received and decrypted in its final buffer.

    That buffer is allocated only after the header has authenticated its size.
    """

    def __init__(self, keys: _Keys, *, is_encrypted: bool) -> None:
        self._keys = keys
        self._is_encrypted = is_encrypted
        self._staging = memoryview(bytearray(_STAGING_BYTES))
        self._staged_bytes = 0
        # These attributes describe the message whose body is arriving.
        self._message: memoryview | None = None
        self._sizes = b""
        self._missing = memoryview(bytearray())

    def spaces(self) -> list[memoryview]:
        """Returns the buffers that the next bytes of the stream must fill, in order."""
        return [self._missing, self._staging[self._staged_bytes :]]

    def advance(self, size_bytes: int) -> list[memoryview]:
        """Consumes bytes that were written to `spaces`, and returns the completed messages.

        Each message is a header followed by its body.

        Raises:
            MalformedMessageError: a record is invalid. The stream must not be read any further.
        """
        body_bytes = min(size_bytes, len(self._missing))
        self._missing = self._missing[body_bytes:]
        staged = self._staging[: self._staged_bytes + size_bytes - body_bytes]
        messages = []
        try:
            while not self._missing:
                if self._message is not None:
                    messages.append(self._end_message(self._message))
                if not (used_bytes := self._begin_message(staged)):
                    break
                staged = staged[used_bytes:]
        except InvalidTag:
            raise MalformedMessageError(
                "a record failed authentication, so it was damaged or altered in transit"
            ) from None
        self._staged_bytes = len(staged)
        self._staging[: len(staged)] = staged
        return messages

    def _begin_message(self, staged: memoryview) -> int:
        """Returns the number of bytes consumed, which is 0 if the header is incomplete."""
        if len(staged) < SIZES.size:
            return 0
        sizes: tuple[int, ...] = SIZES.unpack_from(staged)
        header_bytes, body_bytes = sizes
        if header_bytes > HEADER_SIZE_BYTES_MAX or body_bytes > BODY_SIZE_BYTES_MAX:
            raise MalformedMessageError(
                f"a record has an invalid header size ({header_bytes} bytes) or body size "
                f"({body_bytes} bytes)"
            )
        end = SIZES.size + header_bytes + TAG_SIZE_BYTES
        if len(staged) < end:
            return 0
        self._sizes, nonce = bytes(staged[: SIZES.size]), self._keys.next_nonce(header_bytes)
        header = self._keys.cipher.decrypt(nonce, staged[SIZES.size : end], self._sizes)
        if self._is_encrypted and body_bytes:
            body_bytes += TAG_SIZE_BYTES
        self._message = message = _new_message(header_bytes, body_bytes)
        arrived = staged[end : end + body_bytes]
        message[:header_bytes] = header
        message[header_bytes : header_bytes + len(arrived)] = arrived
        self._missing = message[header_bytes + len(arrived) :]
        return end + len(arrived)

    def _end_message(self, message: memoryview) -> memoryview:
        self._message, self._missing = None, memoryview(bytearray())
        header_bytes, body_bytes = SIZES.unpack(self._sizes)
        if not (self._is_encrypted and body_bytes):
            return message
        sealed, nonce = message[header_bytes:], self._keys.next_nonce(body_bytes)
        plain = _new_message(header_bytes, body_bytes)
        plain[:header_bytes] = message[:header_bytes]
        self._keys.cipher.decrypt_into(nonce, sealed, self._sizes, plain[header_bytes:])
        return plain


def _new_message(header_bytes: int, body_bytes: int) -> memoryview:
    if body_bytes >= _ALIGNED_BODY_BYTES_MIN:
        return page_aligned(header_bytes + body_bytes, header_bytes)
    return memoryview(uninitialized(header_bytes + body_bytes))
