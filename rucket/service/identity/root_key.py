"""Lets nodes and regions compare their root keys without sending them.

The root key comes from each node's settings and is not replicated. If the keys differ, a client
loses access in a failover, and a key that was replaced after a leak still works elsewhere.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.service.context import ServiceSettings

_SIZE_BYTES: Final = 4


def root_key_checksum(settings: ServiceSettings) -> bytes:
    """Returns a short digest of the root key, or nothing if the settings have no root user.

    The digest helps to guess a weak secret, so send it only to authenticated nodes and regions.
    """
    for user in settings.users:
        if user.is_root:
            text = f"rucket root key\0{user.access_key_id}\0{user.secret_access_key}"
            return hashlib.sha256(text.encode()).digest()[:_SIZE_BYTES]
    return b""
