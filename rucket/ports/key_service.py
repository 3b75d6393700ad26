"""The port for a key management service (KMS).

A KMS holds named keys that never leave the service, and uses them to encrypt other keys.
"""

from __future__ import annotations

from typing import Protocol


class KeyService(Protocol):
    """A key management service.

    Encrypted keys must stay decryptable for as long as the KMS key exists, which may be years.
    """

    @property
    def default_key_id(self) -> str:
        """The key to use if the client specifies none. Empty if there is no default."""
        ...

    @property
    def key_ids(self) -> tuple[str, ...]:
        """The keys that clients may use, starting with the default key. Does not block."""
        ...

    def has_key(self, key_id: str) -> bool:
        """Whether clients may use this key. Neither this method nor `default_key_id` blocks."""
        ...

    def generate_key(self, key_id: str, context: bytes) -> tuple[bytes, bytes]:
        """Generates a random 32-byte key.

        Returns the plaintext key and an encrypted copy. The copy is encrypted under `key_id` and
        bound to `context`. This call blocks.

        Raises:
            KMSNotFoundException: the KMS key does not exist.
            AccessDenied: the server is not allowed to use the KMS key.
            KeyServiceUnavailableError: the KMS is unreachable.
        """
        ...

    def decrypt_key(self, key_id: str, sealed: bytes, context: bytes) -> bytes:
        """Decrypts a key created by `generate_key`.

        This call blocks. With the wrong context, a KMS may return a different key, which then fails
        to decrypt anything.

        Raises:
            KMSNotFoundException: the KMS key no longer exists.
            AccessDenied: the server is not allowed to use the KMS key.
            CorruptionError: the key was encrypted under a different KMS key or context.
            KeyServiceUnavailableError: the KMS is unreachable.
        """
        ...
