"""Reads the accounts of an external server from a TOML file.

[[users]]
name = "main"
access_key = "…"
secret_key = "…"
canonical_id = "…"     # optional, as are display_name, email and session_token
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from rucket_platform.errors import TargetError, UnreadableFile
from rucket_platform.settings_file.text_file import read_toml
from rucket_platform.targets.target import Account

if TYPE_CHECKING:
    from pathlib import Path

_FIELDS = {
    "name": "name",
    "access_key": "access_key_id",
    "secret_key": "secret_access_key",
    "canonical_id": "canonical_id",
    "display_name": "display_name",
    "email": "email",
    "session_token": "session_token",
}
_REQUIRED = ("name", "access_key", "secret_key")


def read_users_file(path: Path) -> tuple[Account, ...]:
    """Return the accounts in file order.

    Raises:
        TargetError: The file is unreadable or an entry is invalid. The message contains no
            secrets.
    """
    try:
        content = read_toml(path)
    except UnreadableFile as error:
        raise TargetError(f"cannot read the users file: {error}") from error
    entries = content.get("users")
    if set(content) != {"users"} or not isinstance(entries, list) or not entries:
        raise TargetError(f"{path} must contain [[users]] entries and nothing else")
    accounts = tuple(_account(path, number, entry) for number, entry in enumerate(entries))
    names = [account.name for account in accounts]
    if len(set(names)) < len(names):
        raise TargetError(f"{path} names a user twice")
    return accounts


def _account(path: Path, number: int, entry: Any) -> Account:
    location = f"{path}: users[{number}]"
    if not isinstance(entry, dict):
        raise TargetError(f"{location} is not a table")
    if unknown := sorted(set(entry) - set(_FIELDS)):
        raise TargetError(
            f"{location} has the unknown key {unknown[0]}. The known keys are {', '.join(_FIELDS)}"
        )
    for key in _REQUIRED:
        if not entry.get(key):
            raise TargetError(f"{location} has no {key}")
    if invalid := [key for key, value in entry.items() if not isinstance(value, str)]:
        raise TargetError(f"{location}: {invalid[0]} is not a string")
    return Account(**{_FIELDS[key]: value for key, value in entry.items()})
