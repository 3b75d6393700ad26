"""Reads the file that `rucketctl secrets` writes, and derives server settings from it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from rucket_platform.errors import UnreadableFile
from rucket_platform.settings_file.server_config import render_sections
from rucket_platform.settings_file.text_file import read_text

if TYPE_CHECKING:
    from pathlib import Path

_FORMAT_VERSION = 1
_ENCRYPTION = "storage.encryption"
_RESTORE_SECTIONS = ("backup", _ENCRYPTION, "storage.encryption.vault", "outbound")


class SavedRegion(msgspec.Struct, frozen=True):
    """The secrets of one region.

    Attributes:
        settings: Sections of `rucket.toml`.
    """

    s3_region: str
    access_key_id: str
    secret_access_key: str
    settings: dict[str, dict[str, Any]] = {}

    @property
    def backup_target(self) -> str:
        """The location of the backups, or an empty string if the region has none."""
        return str(self.settings.get("backup", {}).get("target") or "")

    @property
    def key_file(self) -> str:
        """The path of the file with the master keys, or an empty string if the region has none."""
        return str(self.settings.get(_ENCRYPTION, {}).get("key_file") or "")

    def with_key_file(self, path: Path) -> SavedRegion:
        """Return the region with another path for its key file, if it has one."""
        if not self.key_file:
            return self
        section = self.settings[_ENCRYPTION] | {"key_file": str(path)}
        return msgspec.structs.replace(self, settings=self.settings | {_ENCRYPTION: section})

    def restore_settings(self) -> str:
        """Return the `rucket.toml` of a server that can restore the region's backups.

        The settings name no peer, webhook or backup target, so that server sends data nowhere.
        """
        sections = {name: dict(self.settings.get(name, {})) for name in _RESTORE_SECTIONS}
        sections["backup"]["target"] = None
        sections["server"] = {"region": self.s3_region}
        sections["auth"] = {
            "access_key": self.access_key_id,
            "secret_key": self.secret_access_key,
            "sealing_key": self.settings.get("auth", {}).get("sealing_key"),
        }
        return render_sections(
            {
                name: {key: value for key, value in values.items() if value is not None}
                for name, values in sections.items()
            }
        ).lstrip()


class _Versioned(msgspec.Struct, frozen=True):
    format_version: int


class SavedSecrets(_Versioned, frozen=True):
    """The contents of the file."""

    stack: str
    regions: dict[str, SavedRegion]


def read_secrets(path: Path) -> SavedSecrets:
    """Read and validate a secrets file.

    Raises:
        UnreadableFile: The file is invalid. The message quotes no secret.
    """
    text = read_text(path)
    try:
        version = msgspec.json.decode(text, type=_Versioned).format_version
        if version != _FORMAT_VERSION:
            raise UnreadableFile(
                f"{path} has format version {version}, but this release reads version "
                f"{_FORMAT_VERSION}. Use the Rucket release that wrote the file."
            )
        return msgspec.json.decode(text, type=SavedSecrets)
    except (msgspec.DecodeError, RecursionError) as error:
        raise UnreadableFile(
            f"{path} is not a valid secrets file: {error}. Pass the file that `rucketctl secrets` "
            "has written."
        ) from None
