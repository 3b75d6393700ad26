"""Reads and writes the declared settings that the admin API manages."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from rucket_platform.topology.admin_settings import ADMIN_SETTINGS

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket_platform.clients.admin import AdminClient
    from rucket_platform.topology.admin_settings import AdminSetting


class Limits:
    """The admin settings of one bucket, account or IAM user, under their names in a stack file."""

    def __init__(self, admin: AdminClient, *segments: str) -> None:
        self._admin = admin
        self._path = "".join(f"/{quote(each, safe='')}" for each in segments)

    @classmethod
    def of_bucket(cls, admin: AdminClient, name: str) -> Limits:
        """Return the limits of a bucket."""
        return cls(admin, "buckets", name)

    @classmethod
    def of_user(cls, admin: AdminClient, name: str, *, is_iam: bool) -> Limits:
        """Return the limits of an IAM user in the root account, or of a separate account."""
        return cls(admin, "accounts", *(("root", "users", name) if is_iam else (name,)))

    def observe(self, names: Collection[str]) -> dict[str, Any]:
        """Return the current value of each named setting."""
        observed: dict[str, Any] = {}
        for setting in ADMIN_SETTINGS:
            if keys := [key for key in _keys(setting) if key in names]:
                found = self._admin.setting(f"{self._path}/{setting.name}")
                values = {
                    key: found.get(field, _absent(setting, key))
                    for key, field in setting.fields.items()
                }
                if setting.table:
                    given = {
                        key: it for key, it in values.items() if it is not _absent(setting, key)
                    }
                    values = {setting.table: given}
                observed |= {key: values[key] for key in keys}
        return observed

    def configure(self, settings: Mapping[str, Any]) -> None:
        """Apply the given settings, and keep all others. None removes a setting.

        An unchanged setting is not written, because a region refuses every write until its upgrade
        is finalized. Removing a declaration that the region has refused must still succeed.
        """
        current = self.observe(settings)
        for setting in ADMIN_SETTINGS:
            wanted = {
                key: _absent(setting, key) if settings[key] is None else settings[key]
                for key in _keys(setting)
                if key in settings
            }
            changes = {key: value for key, value in wanted.items() if value != current[key]}
            if setting.table in changes:
                changes = {key: changes[setting.table].get(key) for key in setting.fields}
            if changes:
                fields = {setting.fields[key]: value for key, value in changes.items()}
                self._admin.change_setting(f"{self._path}/{setting.name}", fields)


def _keys(setting: AdminSetting) -> list[str]:
    return [setting.table] if setting.table else list(setting.fields)


def _absent(setting: AdminSetting, key: str) -> Any:
    """Return the value of a key that is not set."""
    return {} if key == setting.table else False if key in setting.switches else None
