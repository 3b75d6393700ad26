"""A value that is derived from the cluster secret, while that secret is being changed."""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

_ID_LENGTH: Final = 16


class _RotatingKey(bytes):
    """Code that writes uses the value as plain bytes. Code that reads calls `accepted_keys`."""

    accepted: tuple[bytes, ...]


def rotating_key(keys: Sequence[bytes]) -> bytes:
    """Returns the first key, for which `accepted_keys` returns all the keys."""
    if len(keys) == 1:
        return keys[0]
    key = _RotatingKey(keys[0])
    key.accepted = tuple(keys)
    return key


def accepted_keys(key: bytes) -> tuple[bytes, ...]:
    """Returns a key and the other keys that are accepted in its place, each as plain bytes."""
    return key.accepted if isinstance(key, _RotatingKey) else (key,)


def sealing_key_id(key: bytes) -> str:
    """Returns the public ID of a sealing key. Backups identify their store by this ID."""
    return hashlib.sha256(b"rucket backups of " + key).hexdigest()[:_ID_LENGTH]
