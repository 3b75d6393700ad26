"""The built-in KMS, which uses named keys from the server configuration."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, override

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from rucket.model.errors import CorruptionError, KMSNotFoundException
from rucket.ports.key_service import KeyService
from rucket.service.encryption.key_ring import KEY_SIZE_BYTES, NONCE_SIZE_BYTES, derive

if TYPE_CHECKING:
    from collections.abc import Mapping

    from rucket.ports.random import Random

_INFO: Final = b"rucket named key v1"


class NamedKeys(KeyService):
    """A KMS that wraps keys with locally configured keys.

    Args:
        keys: The 32-byte keys by name. The first key is the default.
        random: The source of new keys and nonces.
    """

    def __init__(self, keys: Mapping[str, bytes], random: Random) -> None:
        self._ciphers = {name: AESGCM(derive(key, _INFO)) for name, key in keys.items()}
        self._random = random

    @property
    @override
    def default_key_id(self) -> str:
        return next(iter(self._ciphers), "")

    @property
    @override
    def key_ids(self) -> tuple[str, ...]:
        return tuple(self._ciphers)

    @override
    def has_key(self, key_id: str) -> bool:
        return key_id in self._ciphers

    @override
    def generate_key(self, key_id: str, context: bytes) -> tuple[bytes, bytes]:
        key = self._random.token_bytes(KEY_SIZE_BYTES)
        nonce = self._random.token_bytes(NONCE_SIZE_BYTES)
        return key, nonce + self._cipher(key_id).encrypt(nonce, key, key_id.encode() + context)

    @override
    def decrypt_key(self, key_id: str, sealed: bytes, context: bytes) -> bytes:
        nonce, rest = sealed[:NONCE_SIZE_BYTES], sealed[NONCE_SIZE_BYTES:]
        try:
            return self._cipher(key_id).decrypt(nonce, rest, key_id.encode() + context)
        except (InvalidTag, ValueError) as error:
            detail = f"decryption with the key {key_id!r} failed"
            raise CorruptionError("a sealed key", detail) from error

    def _cipher(self, key_id: str) -> AESGCM:
        cipher = self._ciphers.get(key_id)
        if cipher is None:
            raise KMSNotFoundException(f"Key '{key_id}' does not exist")
        return cipher
