"""Reads and writes the declared rate limits, account quotas and compression choices."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final
from urllib.parse import quote

from rucket_platform.topology.model import COMPRESSION_FIELDS, QUOTA_LIMITS, RATES

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from rucket_platform.clients.admin import AdminClient

_RATE_LIMITS: Final = "rate_limits"
_FLAT_DOCUMENTS: Final = {"quota": QUOTA_LIMITS, "compression": COMPRESSION_FIELDS}
_DEFAULTS: Final[Mapping[str, Any]] = {_RATE_LIMITS: {}, "compress_encrypted": False}


class Limits:
    """The limits of one bucket, account or IAM user, under their names in a stack file."""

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
        if _RATE_LIMITS in names:
            found = self._admin.setting(f"{self._path}/rate-limits")
            observed[_RATE_LIMITS] = {rate: found[rate] for rate in RATES if found.get(rate)}
        for document, fields in _FLAT_DOCUMENTS.items():
            if keys := [key for key in fields if key in names]:
                found = self._admin.setting(f"{self._path}/{document}")
                observed |= {key: found.get(fields[key], _DEFAULTS.get(key)) for key in keys}
        return observed

    def configure(self, settings: Mapping[str, Any]) -> None:
        """Apply the given settings, and keep all others. None removes a setting.

        An unchanged setting is not written, because a region refuses every write until its upgrade
        is finalized. Removing a declaration that the region has refused must still succeed.
        """
        current = self.observe(settings)
        wanted = {key: _DEFAULTS.get(key) if it is None else it for key, it in settings.items()}
        changes: dict[str, Any] = {
            key: value for key, value in wanted.items() if value != current[key]
        }
        if _RATE_LIMITS in changes:
            rates = {rate: changes[_RATE_LIMITS].get(rate) for rate in RATES}
            self._admin.change_setting(f"{self._path}/rate-limits", rates)
        for document, fields in _FLAT_DOCUMENTS.items():
            if values := {field: changes[key] for key, field in fields.items() if key in changes}:
                self._admin.change_setting(f"{self._path}/{document}", values)
