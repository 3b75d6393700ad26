"""Translates MinIO's static KMS key, which serves both SSE-S3 and SSE-KMS.

Source: MinIO, ``internal/kms/secret-key.go``.
"""

from __future__ import annotations

import base64
from typing import TYPE_CHECKING, Final

from pydantic import SecretStr, ValidationError

from rucket.config.tables.encryption import EncryptionSettings
from rucket.model.errors import ConfigurationError

if TYPE_CHECKING:
    from rucket.config.settings import Settings

KEY_VARIABLE: Final = "MINIO_KMS_SECRET_KEY"
AUTO_ENCRYPTION_VARIABLE: Final = "MINIO_KMS_AUTO_ENCRYPTION"


def with_static_key(settings: Settings, text: str, *, encrypts_all: bool) -> Settings:
    """Adds the key to the configured keys, which stay in use because objects may need them.

    The same bytes can be a master key and a KMS key, because each use derives a different key.

    Args:
        text: The value of `KEY_VARIABLE`, or an empty string.

    Raises:
        ConfigurationError: The key is invalid, or is missing although objects must be encrypted.
    """
    encryption = settings.storage.encryption
    has_master_key = encryption.master_key is not None or encryption.key_file is not None
    changes: dict[str, object] = {"enabled": encryption.enabled or encrypts_all}
    if text:
        name, digits = _parse(text)
        known = encryption.named_keys().get(name)
        if name in encryption.vault.keys or known not in (None, bytes.fromhex(digits)):
            raise ConfigurationError(
                f"{KEY_VARIABLE} and [storage.encryption] define different keys with the name "
                f"{name}. Rename or remove the key that no object uses"
            )
        if known is None:
            changes["kms_keys"] = (*encryption.kms_keys, SecretStr(f"{name}:{digits}"))
        if has_master_key:
            changes["previous_keys"] = (*encryption.previous_keys, SecretStr(digits))
        else:
            changes["master_key"] = SecretStr(digits)
    elif not encrypts_all:
        return settings
    elif not has_master_key:
        raise ConfigurationError(
            f"{AUTO_ENCRYPTION_VARIABLE} asks for encryption, but the server has no key. Set "
            f"{KEY_VARIABLE}"
        )
    storage = settings.storage.model_copy(
        update={"encryption": encryption.model_copy(update=changes)}
    )
    return settings.model_copy(update={"storage": storage})


def _parse(text: str) -> tuple[str, str]:
    """Returns the key's name and its hexadecimal digits."""
    name, _, encoded = text.strip().partition(":")
    try:
        digits = base64.b64decode(encoded, validate=True).hex()
        EncryptionSettings(kms_keys=(SecretStr(f"{name}:{digits}"),))
    except ValidationError, ValueError:
        raise ConfigurationError(
            f"{KEY_VARIABLE} must have the form NAME:KEY, without quotes. NAME may contain "
            "letters, digits and the symbols -_./, and KEY must be 32 bytes in Base64. Generate a "
            "key with `openssl rand -base64 32`"
        ) from None
    return name, digits
