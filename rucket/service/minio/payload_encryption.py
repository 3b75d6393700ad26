"""The encryption that MinIO's admin clients apply to request and response bodies.

::

    salt (32 bytes) | scheme (1) | nonce prefix (8) | fragment | fragment | …

The key is derived from the caller's secret access key and the salt. Each fragment holds up to
16 KiB and an authentication tag. Its nonce is the prefix and a little-endian counter that starts
at 1. Its associated data is a byte that marks the last fragment, followed by the tag of an empty
message with counter 0.

Argon2id takes 64 MiB of memory and about 0.1 s of CPU time, so the server runs it through a
`KeyDerivationQueue`. PBKDF2 takes a few milliseconds, but not all clients support it.
"""

from __future__ import annotations

import enum
import hashlib
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM, ChaCha20Poly1305
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id

from rucket.model.errors import InvalidArgument

RANDOM_BYTES: Final = 40
"""The number of random bytes that `encrypt` needs for the salt and the nonce prefix."""

_SALT_BYTES: Final = 32
_HEADER_BYTES: Final = RANDOM_BYTES + 1
_KEY_BYTES: Final = 32
_TAG_BYTES: Final = 16
_FRAGMENT_BYTES: Final = 16 * 1024
_PBKDF2_ITERATIONS: Final = 8192
_ARGON2_MEMORY_KIB: Final = 64 * 1024
_ARGON2_LANES: Final = 4


class Scheme(enum.IntEnum):
    """The combinations of a key derivation function and a cipher."""

    ARGON2ID_AES_GCM = 0
    ARGON2ID_CHACHA20_POLY1305 = 1
    PBKDF2_AES_GCM = 2


class _Stream:
    def __init__(self, secret: str, header: bytes) -> None:
        salt, scheme = header[:_SALT_BYTES], header[_SALT_BYTES]
        if scheme == Scheme.PBKDF2_AES_GCM:
            key = hashlib.pbkdf2_hmac("sha256", secret.encode(), salt, _PBKDF2_ITERATIONS)
        else:
            key = Argon2id(
                salt=salt,
                length=_KEY_BYTES,
                iterations=1,
                lanes=_ARGON2_LANES,
                memory_cost=_ARGON2_MEMORY_KIB,
            ).derive(secret.encode())
        is_chacha = scheme == Scheme.ARGON2ID_CHACHA20_POLY1305
        self._cipher = ChaCha20Poly1305(key) if is_chacha else AESGCM(key)
        self._prefix = header[_SALT_BYTES + 1 :]
        self._tag = self._cipher.encrypt(self._nonce(0), b"", None)

    def _nonce(self, counter: int) -> bytes:
        return self._prefix + counter.to_bytes(4, "little")

    def transform(self, data: bytes, *, encrypts: bool) -> bytes:
        run = self._cipher.encrypt if encrypts else self._cipher.decrypt
        step = _FRAGMENT_BYTES if encrypts else _FRAGMENT_BYTES + _TAG_BYTES
        pieces = []
        for counter, start in enumerate(range(0, len(data) or 1, step), start=1):
            flag = b"\x80" if start + step >= len(data) else b"\0"
            pieces.append(run(self._nonce(counter), data[start : start + step], flag + self._tag))
        return b"".join(pieces)


def encrypt(
    secret: str, plaintext: bytes, random: bytes, scheme: Scheme = Scheme.PBKDF2_AES_GCM
) -> bytes:
    """Encrypts a body. `random` must be `RANDOM_BYTES` new random bytes."""
    assert len(random) == RANDOM_BYTES
    header = random[:_SALT_BYTES] + bytes([scheme]) + random[_SALT_BYTES:]
    return header + _Stream(secret, header).transform(plaintext, encrypts=True)


def response_scheme(request_body: bytes) -> Scheme:
    """Chooses a response scheme that the client can decrypt. The request body may be empty."""
    uses_pbkdf2 = request_body[_SALT_BYTES : _SALT_BYTES + 1] == bytes([Scheme.PBKDF2_AES_GCM])
    return Scheme.PBKDF2_AES_GCM if uses_pbkdf2 else Scheme.ARGON2ID_AES_GCM


def decrypt(secret: str, body: bytes) -> bytes:
    """Decrypts a body.

    Raises:
        InvalidArgument: The body is malformed, or it was encrypted with another secret.
    """
    if len(body) >= _HEADER_BYTES + _TAG_BYTES and body[_SALT_BYTES] <= max(Scheme):
        try:
            stream = _Stream(secret, body[:_HEADER_BYTES])
            return stream.transform(body[_HEADER_BYTES:], encrypts=False)
        except InvalidTag:
            pass
    raise InvalidArgument(
        "The request body could not be decrypted. Encrypt it with the secret key that signs the "
        "request, as mc does."
    )
