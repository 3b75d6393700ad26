"""Encrypts secret access keys for storage in the index, bound to their key ID and user.

::

    format_version u8 | nonce, 12 bytes | AES-256-GCM ciphertext and tag

The encryption key is derived from the node's sealing key. The access key ID and the user name are
authenticated, so a sealed secret cannot be moved to another row.

Source: RFC 5869 (HKDF) and NIST SP 800-38D (GCM).
"""

from __future__ import annotations

from collections import OrderedDict
from contextlib import suppress
from functools import lru_cache
from typing import TYPE_CHECKING

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

from rucket.model.errors import CorruptionError, UnknownFormatError
from rucket.model.rotating_key import accepted_keys, rotating_key

if TYPE_CHECKING:
    from rucket.model.records import AccessKey
    from rucket.ports.random import Random

_FORMAT_VERSION = 1
_NONCE_SIZE_BYTES = 12
_KEY_SIZE_BYTES = 32
_KEY_INFO = b"rucket access key secrets v1"
_OPENED_SECRETS_MAX = 1024


class SecretSealer:
    """Encrypts and decrypts secret access keys.

    Args:
        sealing_key: The node's 32-byte sealing key.
    """

    def __init__(self, sealing_key: bytes) -> None:
        self._ciphers = [
            AESGCM(HKDF(SHA256(), _KEY_SIZE_BYTES, salt=None, info=_KEY_INFO).derive(key))
            for key in accepted_keys(sealing_key)
        ]
        self._opened: OrderedDict[tuple[bytes, bytes], str] = OrderedDict()

    def seal(self, secret: str, access_key_id: str, user_name: str, random: Random) -> bytes:
        """Encrypts a secret."""
        nonce = random.token_bytes(_NONCE_SIZE_BYTES)
        owner = _owner(access_key_id, user_name)
        return (
            bytes([_FORMAT_VERSION])
            + nonce
            + self._ciphers[0].encrypt(nonce, secret.encode(), owner)
        )

    def open(self, access_key: AccessKey) -> str:
        """Decrypts the secret of an access key. Recent results are cached.

        Raises:
            UnknownFormatError: The secret was sealed by a newer version of Rucket.
            CorruptionError: The secret was modified, belongs to another access key, or was sealed
                with a different key.
        """
        sealed = access_key.sealed_secret
        user_name = access_key.sealed_for or access_key.user_name
        owner = _owner(access_key.access_key_id, user_name)
        secret = self._opened.get((sealed, owner))
        if secret is None:
            secret = self._decrypt(sealed, owner, access_key.access_key_id)
            self._opened[sealed, owner] = secret
            if len(self._opened) > _OPENED_SECRETS_MAX:
                self._opened.popitem(last=False)
        return secret

    def _decrypt(self, sealed: bytes, owner: bytes, access_key_id: str) -> str:
        if sealed[:1] != bytes([_FORMAT_VERSION]):
            found = sealed[0] if sealed else 0
            raise UnknownFormatError("a sealed secret access key", found, _FORMAT_VERSION)
        nonce, ciphertext = sealed[1 : 1 + _NONCE_SIZE_BYTES], sealed[1 + _NONCE_SIZE_BYTES :]
        for cipher in self._ciphers:
            with suppress(InvalidTag, ValueError):
                return cipher.decrypt(nonce, ciphertext, owner).decode()
        raise CorruptionError(
            f"the secret of access key {access_key_id}",
            "the value cannot be decrypted with this node's sealing key",
        )


def sealer_of(sealing_key: bytes) -> SecretSealer:
    """Returns a cached sealer for a sealing key, because key derivation is slow."""
    return _cached_sealer(accepted_keys(sealing_key))


@lru_cache(maxsize=2)
def _cached_sealer(keys: tuple[bytes, ...]) -> SecretSealer:
    return SecretSealer(rotating_key(keys))


def _owner(access_key_id: str, user_name: str) -> bytes:
    """Returns the associated data. Neither field can contain the NUL separator."""
    return f"{access_key_id}\0{user_name}".encode()
