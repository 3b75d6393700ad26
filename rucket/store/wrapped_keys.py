"""The form in which a backup's manifest contains the sealing key."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class WrappedKeys:
    """Key material that is encrypted once with each secret of the operator.

    Attributes:
        key_ids: The public IDs of the sealing keys, starting with the key that was in use.
        by_root_secret, by_master_key: The hexadecimal ciphertext. Empty if the backup was created
            without that secret.
    """

    key_ids: tuple[str, ...]
    by_root_secret: str = ""
    by_master_key: str = ""


def parse_wrapped_keys(content: dict[str, Any] | None) -> WrappedKeys | None:
    """Converts a manifest's field. Raises KeyError, TypeError or ValueError if it is invalid."""
    if content is None:
        return None
    first_id, *other_ids = map(str, content["key_ids"])
    copies = (bytes.fromhex(content[name]).hex() for name in ("by_root_secret", "by_master_key"))
    return WrappedKeys((first_id, *other_ids), *copies)
