"""Lets nodes and regions compare their root keys without sending them.

The root key comes from each node's settings and is not replicated. If the keys differ, a client
loses access in a failover, and a key that was replaced after a leak still works elsewhere.
"""

from __future__ import annotations

import hmac
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.service.context import ServiceSettings

_SIZE_BYTES: Final = 4


def root_key_checksum(settings: ServiceSettings, shared_key: bytes) -> bytes:
    """Returns a short HMAC of the root key, or nothing if there is no root user or shared key.

    Args:
        shared_key: A key that only the compared parties have. Without that key, the checksum does
            not help to guess the root key.
    """
    for user in settings.users:
        if user.is_root and shared_key:
            text = f"rucket root key\0{user.access_key_id}\0{user.secret_access_key}"
            return hmac.digest(shared_key, text.encode(), "sha256")[:_SIZE_BYTES]
    return b""
