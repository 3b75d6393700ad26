"""The ``[storage.encryption.vault]`` table: an external KMS for SSE-KMS."""

from __future__ import annotations

import ipaddress
import re
from pathlib import Path
from typing import Final, Self

from pydantic import Field, SecretStr, field_validator, model_validator

from rucket.config.tables.endpoints import read_secret_file, read_server_url, tls_for
from rucket.config.tables.section import Section
from rucket.net.services.vault_transit import VaultTarget, VaultTransit

_URL_ADVICE: Final = (
    "expected a URL such as https://vault.example.com:8200, without a user name or query. Plain "
    "HTTP is allowed only for a server on this machine, because keys would otherwise cross the "
    "network unencrypted"
)
_KEY_NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,255}")
_MOUNT: Final = re.compile(r"[A-Za-z0-9_-]+(/[A-Za-z0-9_-]+)*")


class VaultSettings(Section):
    """``[storage.encryption.vault]``. Used by the gateway processes.

    Attributes:
        url: URL of a HashiCorp Vault or OpenBao server whose transit engine holds the KMS keys
            (``aws:kms``). It must use ``https`` unless the server is on this machine. Leave empty
            to disable Vault.
        keys: names of the transit keys that clients may use. The first key is the default.
        mount: mount path of the transit engine.
        token: token for authenticating to Vault.
        token_file: file that contains the token, as an alternative to `token`. The file is read for
            every Vault request, so that an agent can renew the token.
        ca_file: CA certificates (PEM) that verify Vault, instead of the system's CAs.
        timeout_s: timeout for connecting to Vault and for each response.
    """

    url: str = ""
    keys: tuple[str, ...] = ()
    mount: str = "transit"
    token: SecretStr = SecretStr("")
    token_file: Path | None = None
    ca_file: Path | None = None
    timeout_s: float = Field(default=5.0, gt=0, le=60)

    @field_validator("url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        if url:
            parts = read_server_url(url, _URL_ADVICE)
            if parts.scheme == "http" and not _is_loopback(parts.hostname or ""):
                raise ValueError(_URL_ADVICE)
        return url

    @field_validator("keys")
    @classmethod
    def _check_keys(cls, keys: tuple[str, ...]) -> tuple[str, ...]:
        if not all(map(_KEY_NAME.fullmatch, keys)):
            raise ValueError(
                "a key name may contain only letters, digits, underscores, periods and hyphens"
            )
        return keys

    @field_validator("mount")
    @classmethod
    def _check_mount(cls, mount: str) -> str:
        if _MOUNT.fullmatch(mount) is None:
            raise ValueError(
                "invalid Vault mount path: use a path such as 'transit', without a leading or "
                "trailing slash"
            )
        return mount

    @model_validator(mode="after")
    def _check(self) -> Self:
        if not self.url:
            return self
        if not self.keys:
            raise ValueError(
                "if `url` is set, `keys` must list the names of the keys that clients may use"
            )
        if bool(self.token.get_secret_value()) == (self.token_file is not None):
            raise ValueError("if url is set, exactly one of token and token_file must be set")
        return self

    def key_service(self) -> VaultTransit | None:
        """Returns the Vault client, or None if Vault is not configured.

        Raises:
            ConfigurationError: the certificates in `ca_file` cannot be loaded.
        """
        if not self.url:
            return None
        tls = tls_for(self.url, self.ca_file, "storage.encryption.vault.ca_file:")
        return VaultTransit(
            VaultTarget(self.url, self.mount, self.keys, self.read_token, self.timeout_s, tls)
        )

    def read_token(self) -> str:
        """Returns the current token.

        Raises:
            ConfigurationError: the token file is unreadable or contains no token.
        """
        if self.token_file is None:
            return self.token.get_secret_value()
        setting = "storage.encryption.vault.token_file"
        return read_secret_file(self.token_file, setting, "token")


def _is_loopback(host: str) -> bool:
    try:
        return host == "localhost" or ipaddress.ip_address(host).is_loopback
    except ValueError:
        return False
