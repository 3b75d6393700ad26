"""Master keys, and the keys derived from them.

A key's ID is derived from the key itself. Operators therefore need no list of key names, and a
different key cannot be mistaken for a lost key.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Final, NamedTuple

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from rucket.model.errors import CorruptionError, EncryptionKeyError
from rucket.model.objects.encryption import (
    CHUNK_SIZE_BYTES,
    ENCRYPTION_FORMAT_VERSION,
    SSE_S3,
    EncryptionRecord,
    decode_encryption_record,
    encode_encryption_record,
)

if TYPE_CHECKING:
    from rucket.ports.random import Random

KEY_SIZE_BYTES: Final = 32
KEY_ID_SIZE_BYTES: Final = 8
OBJECT_ID_SIZE_BYTES: Final = 16
NONCE_SIZE_BYTES: Final = 12
_KEY_ID_INFO: Final = b"rucket master key id v1"
_KEY_ENCRYPTION_INFO: Final = b"rucket key encryption key v1"
_NEW_KEY_SIZE_BYTES: Final = OBJECT_ID_SIZE_BYTES + KEY_SIZE_BYTES


def derive(key: bytes, info: bytes, size_bytes: int = KEY_SIZE_BYTES) -> bytes:
    """Derives a key with HKDF-SHA256. No salt is needed, because the input is uniformly random."""
    return HKDF(algorithm=SHA256(), length=size_bytes, salt=None, info=info).derive(key)


@dataclass(frozen=True, slots=True)
class DataKey:
    """The data key of an object.

    Attributes:
        object_id: A 16-byte ID. See `EncryptionRecord`.
        key: The 32-byte key.
    """

    object_id: bytes
    chunk_size_bytes: int
    key: bytes = field(repr=False)


class KeyOrigin(NamedTuple):
    """Describes who manages a master key and how to retrieve it. See `EncryptionRecord`."""

    method: str = SSE_S3
    kms_key_id: str = ""
    sealed_key: bytes = b""
    context: bytes = b""
    has_bucket_key: bool = False
    kms_key_arn: str = ""


SERVER_KEY_ORIGIN: Final = KeyOrigin()


class MasterKey:
    """A key that wraps data keys.

    Args:
        key: The 32-byte key.

    Attributes:
        key_id: An 8-byte ID that is derived from the key and reveals nothing about it.
    """

    __slots__ = ("_key", "key_id")

    def __init__(self, key: bytes) -> None:
        if len(key) != KEY_SIZE_BYTES:
            raise ValueError(f"a master key must be {KEY_SIZE_BYTES} bytes long")
        self._key = key
        self.key_id = derive(key, _KEY_ID_INFO, KEY_ID_SIZE_BYTES)

    def wrap(
        self, data_key: DataKey, random: Random, origin: KeyOrigin = SERVER_KEY_ORIGIN
    ) -> bytes:
        """Wraps a data key and returns the encryption record. `origin` describes this master
        key.
        """
        nonce = random.token_bytes(NONCE_SIZE_BYTES)
        context = _context(self.key_id, data_key.object_id, data_key.chunk_size_bytes)
        wrapped = self._cipher(data_key.object_id).encrypt(nonce, data_key.key, context)
        return encode_encryption_record(
            EncryptionRecord(
                self.key_id,
                data_key.object_id,
                nonce + wrapped,
                data_key.chunk_size_bytes,
                origin.method,
                origin.kms_key_id,
                origin.sealed_key,
                origin.context,
                origin.has_bucket_key,
                origin.kms_key_arn,
            )
        )

    def unwrap(self, record: EncryptionRecord) -> DataKey:
        """Unwraps the data key in a record that this master key produced.

        Raises:
            CorruptionError: The record has been modified.
        """
        nonce = record.wrapped_key[:NONCE_SIZE_BYTES]
        wrapped = record.wrapped_key[NONCE_SIZE_BYTES:]
        context = _context(record.key_id, record.object_id, record.chunk_size_bytes)
        try:
            key = self._cipher(record.object_id).decrypt(nonce, wrapped, context)
        except InvalidTag as error:
            detail = f"the data key cannot be decrypted with master key {self.key_id.hex()}"
            raise CorruptionError("an encryption record", detail) from error
        return DataKey(record.object_id, record.chunk_size_bytes, key)

    def _cipher(self, object_id: bytes) -> AESGCM:
        return AESGCM(derive(self._key, _KEY_ENCRYPTION_INFO + object_id))


def new_data_key(random: Random) -> DataKey:
    """Generates a data key with a new object ID."""
    random_bytes = random.token_bytes(_NEW_KEY_SIZE_BYTES)
    return DataKey(
        random_bytes[:OBJECT_ID_SIZE_BYTES], CHUNK_SIZE_BYTES, random_bytes[OBJECT_ID_SIZE_BYTES:]
    )


class KeyRing:
    """The master keys of a node.

    Args:
        active: The node's first key. It wraps new data keys once all nodes agree on it
            (`rucket.service.settings_checks.active_key`).
        previous: Older keys that are still accepted for unwrapping.
    """

    def __init__(self, active: MasterKey, previous: tuple[MasterKey, ...] = ()) -> None:
        self.active = active
        self._by_id = {key.key_id: key for key in (*previous, active)}

    @property
    def key_ids(self) -> tuple[bytes, ...]:
        """The IDs of all keys, starting with the active key."""
        previous_ids = sorted(key_id for key_id in self._by_id if key_id != self.active.key_id)
        return (self.active.key_id, *previous_ids)

    def unwrap(self, encoded: bytes) -> DataKey:
        """Unwraps the data key in a record, using the matching key of the ring.

        Raises:
            EncryptionKeyError: The ring does not contain the record's master key.
            CorruptionError: The record is corrupt.
            UnknownFormatError: The record was written by a newer version of Rucket.
        """
        record = decode_encryption_record(encoded)
        master_key = self._by_id.get(record.key_id)
        if master_key is None:
            raise EncryptionKeyError(record.key_id.hex())
        if record.has_bucket_key:
            # This is the only unauthenticated bit that could have been flipped.
            raise CorruptionError(
                "an encryption record",
                "the bucket key flag is set, but the object is not encrypted with SSE-KMS",
            )
        return master_key.unwrap(record)

    def rewrap(self, encoded: bytes, random: Random, key_id: bytes | None = None) -> bytes:
        """Rewraps a data key with the given key of the ring, by default the active key.

        A record that already uses that key is unchanged.

        Raises:
            EncryptionKeyError, CorruptionError, UnknownFormatError: See `unwrap`.
        """
        key = self.active if key_id is None else self._by_id[key_id]
        if decode_encryption_record(encoded).key_id == key.key_id:
            return encoded
        return key.wrap(self.unwrap(encoded), random)


def _context(key_id: bytes, object_id: bytes, chunk_size_bytes: int) -> bytes:
    """Returns the associated data of a wrapped key, which authenticates the record's fields."""
    version = bytes([ENCRYPTION_FORMAT_VERSION])
    return version + key_id + object_id + chunk_size_bytes.to_bytes(4, "big")
