"""The ``[storage.encryption]`` table: default encryption and the master keys.

Keys come from the configuration, preferably through the environment, or from a key file that only
its owner and group can read. The server keeps the keys in memory only.
"""

from __future__ import annotations

import re
import stat
from pathlib import Path
from typing import TYPE_CHECKING, Final, Self

from pydantic import Field, SecretStr, field_validator, model_validator

from rucket.config.tables.section import Section
from rucket.config.tables.vault import VaultSettings
from rucket.config.text_files import read_text
from rucket.model.errors import ConfigurationError
from rucket.service.encryption.key_ring import KeyRing, MasterKey
from rucket.service.encryption.key_services import KeyServices
from rucket.service.encryption.named_keys import NamedKeys

if TYPE_CHECKING:
    from rucket.ports.key_service import KeyService
    from rucket.ports.random import Random

KEY_FILE_SIZE_BYTES_MAX: Final = 64 * 1024
_MASTER_KEY: Final = re.compile(r"[0-9a-fA-F]{64}")
_KMS_KEY_NAME: Final = re.compile(r"[A-Za-z0-9_./-]{1,256}")
# Group read access is allowed, because Kubernetes mounts secrets that way with fsGroup.
_FORBIDDEN_MODE_BITS: Final = stat.S_IWGRP | stat.S_IXGRP | stat.S_IRWXO


class EncryptionSettings(Section):
    """``[storage.encryption]``. Used by the gateway processes, and by the maintenance process to
    rewrap data keys under the active master key. The supervisor reads the key file.

    Attributes:
        enabled: encrypt every new object. Otherwise, an object is encrypted only on request
            (``x-amz-server-side-encryption: AES256``), which requires a master key.
        master_key: master key that encrypts the data keys of new objects, as 64 hexadecimal digits.
        previous_keys: earlier master keys, for objects that key rotation has not reached yet.
        key_file: file with the master keys, as an alternative to `master_key` and `previous_keys`.
            It has one key per line, with the active key first. Only its owner and group may have
            read access.
        kms_keys: KMS keys that clients can select (``aws:kms``), each as a name, a colon and 64
            hexadecimal digits. The first key is the default. These keys are never rotated, so do
            not remove them.
        vault: an external KMS. The keys in `kms_keys` remain available alongside it.
        customer_keys_without_tls: accept customer-provided keys (SSE-C) over plain HTTP, which
            exposes them on the network. Use this only for tests or behind a TLS-terminating proxy.
    """

    enabled: bool = False
    master_key: SecretStr | None = None
    previous_keys: tuple[SecretStr, ...] = ()
    key_file: Path | None = None
    kms_keys: tuple[SecretStr, ...] = ()
    vault: VaultSettings = Field(default_factory=VaultSettings)
    customer_keys_without_tls: bool = False

    @field_validator("kms_keys")
    @classmethod
    def _check_kms_keys(cls, keys: tuple[SecretStr, ...]) -> tuple[SecretStr, ...]:
        names = []
        for key in keys:
            name, _, digits = key.get_secret_value().rpartition(":")
            if _KMS_KEY_NAME.fullmatch(name) is None or _MASTER_KEY.fullmatch(digits) is None:
                raise ValueError(
                    "a KMS key must have the form NAME:KEY. NAME may contain letters, digits, "
                    "-, _, . and /. KEY must be 64 hexadecimal digits. Generate a key with "
                    "`openssl rand -hex 32`"
                )
            names.append(name)
        if len(set(names)) < len(names):
            raise ValueError("two KMS keys have the same name")
        return keys

    @field_validator("master_key")
    @classmethod
    def _check_master_key(cls, key: SecretStr | None) -> SecretStr | None:
        return None if key is None else _validate_master_key(key)

    @field_validator("previous_keys")
    @classmethod
    def _check_previous_keys(cls, keys: tuple[SecretStr, ...]) -> tuple[SecretStr, ...]:
        return tuple(_validate_master_key(key) for key in keys)

    @model_validator(mode="after")
    def _check(self) -> Self:
        if {key.get_secret_value().rpartition(":")[0] for key in self.kms_keys} & {
            *self.vault.keys
        }:
            raise ValueError("a key in `vault` has the same name as a key in `kms_keys`")
        if self.key_file is not None and (self.master_key is not None or self.previous_keys):
            raise ValueError("key_file cannot be combined with master_key or previous_keys")
        if self.master_key is None and self.key_file is None:
            if self.previous_keys:
                raise ValueError("previous_keys requires a master_key")
            if self.enabled:
                raise ValueError(
                    "enabling encryption requires a master_key or a key_file. Generate a key "
                    "with `openssl rand -hex 32`. Keep a copy of the key, because objects "
                    "cannot be read without it"
                )
        return self

    def with_key_file(self) -> EncryptionSettings:
        """Returns a copy of the settings with the keys loaded from `key_file`.

        Raises:
            ConfigurationError: the file is unreadable, has unsafe permissions, or contains no keys.
        """
        if self.key_file is None:
            return self
        keys = _read_key_file(self.key_file)
        previous_keys = (*map(SecretStr, keys[1:]), *self.previous_keys)
        changes = {
            "key_file": None,
            "master_key": SecretStr(keys[0]),
            "previous_keys": previous_keys,
        }
        return self.model_copy(update=changes)

    def named_keys(self) -> dict[str, bytes]:
        """Returns the keys of `kms_keys` by name."""
        entries = (key.get_secret_value().rpartition(":") for key in self.kms_keys)
        return {name: bytes.fromhex(digits) for name, _, digits in entries}

    def key_service(self, random: Random) -> KeyService | None:
        """Returns the KMS for SSE-KMS, or None if none is configured."""
        keys = self.named_keys()
        vault = self.vault.key_service()
        if vault is not None:
            return KeyServices([vault, NamedKeys(keys, random)])
        return NamedKeys(keys, random) if keys else None

    def key_ring(self) -> KeyRing | None:
        """Returns the master keys, or None if there are none. The key file must already be
        loaded.
        """
        assert self.key_file is None, "the supervisor loads the key file before it forks"
        if self.master_key is None:
            return None
        return KeyRing(
            _master_key(self.master_key), tuple(_master_key(key) for key in self.previous_keys)
        )


def _validate_master_key(key: SecretStr) -> SecretStr:
    if _MASTER_KEY.fullmatch(key.get_secret_value()) is None:
        raise ValueError(
            "a master key must be 64 hexadecimal digits. Generate a key with `openssl rand -hex 32`"
        )
    return key


def _master_key(key: SecretStr) -> MasterKey:
    return MasterKey(bytes.fromhex(key.get_secret_value()))


def _read_key_file(path: Path) -> list[str]:
    try:
        text = read_text(path, size_bytes_max=KEY_FILE_SIZE_BYTES_MAX)
        mode = path.stat().st_mode
    except (ConfigurationError, OSError) as error:
        raise ConfigurationError(f"storage.encryption.key_file: {error}") from error
    if mode & _FORBIDDEN_MODE_BITS:
        raise ConfigurationError(
            f"storage.encryption.key_file: {path} has mode {stat.S_IMODE(mode):04o}, which is "
            "too permissive. Only the file's owner may have write access, and only the owner "
            "and group may have read access. Run `chmod 600` on the file, or set `defaultMode: "
            "0400` for a Kubernetes secret"
        )
    lines = [line.partition("#")[0].strip() for line in text.splitlines()]
    keys = [line for line in lines if line]
    if not keys or not all(map(_MASTER_KEY.fullmatch, keys)):
        raise ConfigurationError(
            f"storage.encryption.key_file: {path} must contain one key per line, with the active "
            "key first. A key is 64 hexadecimal digits (`openssl rand -hex 32`), and # starts a "
            "comment"
        )
    return keys
