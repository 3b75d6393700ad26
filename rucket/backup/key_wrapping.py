"""Encrypts a backup's sealing key with the secrets that the operator keeps anyway.

The sealing key decrypts every stored access key, and signs console cookies and monitoring sessions.
A backup therefore contains it only under AES key wrap (RFC 5649). The wrapping key comes from the
root secret key through Argon2id, because that secret may be a password, or from the master key
through HKDF. The salt depends on the sealing key's ID, so it is unique to a store.
"""

from __future__ import annotations

import hashlib
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache
from typing import TYPE_CHECKING, Final

from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.argon2 import Argon2id
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.keywrap import (
    InvalidUnwrap,
    aes_key_unwrap_with_padding,
    aes_key_wrap_with_padding,
)

from rucket.model.errors import ConfigurationError
from rucket.model.rotating_key import sealing_key_id
from rucket.store.wrapped_keys import WrappedKeys
from rucket.validation.weak_secrets import is_weak_secret

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.config.settings import Settings

_KEY_SIZE_BYTES: Final = 32
_PURPOSE: Final = b"rucket backup key v1"


@dataclass(frozen=True, slots=True)
class OperatorSecrets:
    """The secrets that are available to a backup or a restore.

    Attributes:
        root_secrets, master_keys: A backup uses the first of each, and a restore tries all.
        sealing_key: The value of ``auth.sealing_key``, which no backup contains.
        allows_plain_key: The value of ``backup.plain_sealing_key``.
    """

    root_secrets: tuple[str, ...] = field(default=(), repr=False)
    master_keys: tuple[bytes, ...] = field(default=(), repr=False)
    sealing_key: bytes | None = field(default=None, repr=False)
    allows_plain_key: bool = False


NO_SECRETS: Final = OperatorSecrets()


def operator_secrets(settings: Settings) -> OperatorSecrets:
    """Returns the secrets in the settings. A secret that anyone can guess is left out."""
    auth, encryption = settings.auth, settings.storage.encryption
    with suppress(ConfigurationError):  # A data directory backup works without the key file.
        encryption = encryption.with_key_file()
    root_secret = auth.secret_key.get_secret_value()
    master_keys = filter(None, (encryption.master_key, *encryption.previous_keys))
    return OperatorSecrets(
        () if is_weak_secret(root_secret) else (root_secret,),
        tuple(bytes.fromhex(key.get_secret_value()) for key in master_keys),
        auth.sealing_key_bytes if auth.operator_has_sealing_key else None,
        settings.backup.plain_sealing_key,
    )


def wrap(content: bytes, sealing_keys: Sequence[bytes], secrets: OperatorSecrets) -> WrappedKeys:
    """Encrypts `content`, which contains the given keys. This call blocks."""
    key_ids = tuple(map(sealing_key_id, sealing_keys))
    by_root_secret = by_master_key = b""
    if secrets.root_secrets:
        key = _from_root_secret(secrets.root_secrets[0], key_ids[0])
        by_root_secret = aes_key_wrap_with_padding(key, content)
    if secrets.master_keys:
        key = _from_master_key(secrets.master_keys[0], key_ids[0])
        by_master_key = aes_key_wrap_with_padding(key, content)
    return WrappedKeys(key_ids, by_root_secret.hex(), by_master_key.hex())


def unwrap(wrapped: WrappedKeys, secrets: OperatorSecrets) -> bytes | None:
    """Returns the content, or None if none of the secrets decrypts it. This call blocks."""
    key_id = wrapped.key_ids[0]
    for ciphertext, keys in (
        (wrapped.by_master_key, (_from_master_key(it, key_id) for it in secrets.master_keys)),
        (wrapped.by_root_secret, (_from_root_secret(it, key_id) for it in secrets.root_secrets)),
    ):
        for key in keys if ciphertext else ():
            with suppress(InvalidUnwrap):
                return aes_key_unwrap_with_padding(key, bytes.fromhex(ciphertext))
    return None


def name_secrets(wrapped: WrappedKeys | None) -> str:
    """Names the secrets that recover a backup's sealing key. Empty if there are none."""
    if wrapped is None:
        return "the sealing key (auth.sealing_key)"
    names = {
        "the root secret key (auth.secret_key)": wrapped.by_root_secret,
        "the master key (storage.encryption)": wrapped.by_master_key,
    }
    return " or ".join(name for name, ciphertext in names.items() if ciphertext)


def describe_lost_keys(wrapped: WrappedKeys | None) -> str:
    """Tells the operator why a restore leaves out the access keys, and what to do."""
    advice = (
        "Create new keys with `rucket admin access-key create USER` for an account and `aws iam "
        "create-access-key --user-name USER` for an IAM user"
    )
    if not (names := name_secrets(wrapped)):
        return f"the backup does not contain the sealing key. {advice}"
    return (
        f"decrypting them needs {names} of the backed-up store. {advice}. Alternatively, repeat "
        "the restore into an empty store with that secret in the settings"
    )


@lru_cache(maxsize=4)
def _from_root_secret(secret: str, key_id: str) -> bytes:
    """The parameters are the second recommendation of RFC 9106. They are part of the format."""
    derivation = Argon2id(
        salt=_salt(key_id), length=_KEY_SIZE_BYTES, iterations=3, lanes=4, memory_cost=64 * 1024
    )
    return derivation.derive(secret.encode(errors="surrogateescape"))


def _from_master_key(master_key: bytes, key_id: str) -> bytes:
    return HKDF(SHA256(), _KEY_SIZE_BYTES, _salt(key_id), _PURPOSE).derive(master_key)


def _salt(key_id: str) -> bytes:
    return hashlib.sha256(_PURPOSE + key_id.encode()).digest()
