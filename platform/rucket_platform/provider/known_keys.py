"""Finds those of a user's access keys that the stack has created, and whose secrets it has."""

from __future__ import annotations

import logging
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Sequence

Key = dict[str, str]

_logger = logging.getLogger(__name__)


def known_keys(
    recorded: Sequence[Key], read_saved: Callable[[], list[Key]], existing: Collection[str]
) -> list[Key]:
    """Return the keys that the server has, oldest first.

    A restored state lacks the keys of later rotations, so the keys that the nodes have saved
    count too.

    Raises:
        SubstrateError: The saved keys are needed, but cannot be read.
    """
    keys = existing_keys(recorded, existing)
    if len(keys) == len(existing):
        return keys
    return existing_keys([*read_saved(), *recorded], existing)


def surplus_keys(keys: Sequence[Key], count: int, read_saved: Callable[[], list[Key]]) -> list[Key]:
    """Return the keys to delete, so that `count` keys remain.

    A key that was never saved comes from an `up` that failed, so it goes before the oldest key.
    """
    if len(keys) <= count:
        return []
    saved = {key["access_key_id"] for key in read_saved()}
    return sorted(keys, key=lambda key: key["access_key_id"] in saved)[: len(keys) - count]


def existing_keys(keys: Iterable[Key], existing: Collection[str]) -> list[Key]:
    """Return the keys that the server has, in order and without duplicates."""
    found: dict[str, Key] = {}
    for key in keys:
        if key.get("access_key_id") in existing:
            found.setdefault(key["access_key_id"], key)
    return list(found.values())


def report_unmanaged(user: str, keys: Iterable[Key], existing: Iterable[str]) -> None:
    """Name a user's other keys, which clients may still use although the stack adds a new key."""
    if others := sorted({*existing} - {key["access_key_id"] for key in keys}):
        _logger.warning(
            "User %s also has access keys that the stack does not manage: %s. They keep working. "
            "Delete any that you no longer need.",
            user,
            ", ".join(others),
        )
