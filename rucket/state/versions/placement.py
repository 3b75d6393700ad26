"""Computes the placement group of an object. No I/O.

The group depends only on the bucket and the key. It is stored with the object because it is part of
the released format. Clusters do not use it, because they place data by blob ID. The group is
``BLAKE2b(bucket id as u64, big-endian, then the key as UTF-8; 8 bytes)`` as a big-endian number,
modulo the number of groups. docs/internals/decisions/0003-placement-groups.md explains why Rucket
does not use SipHash-1-3.
"""

from __future__ import annotations

import hashlib
import struct

PLACEMENT_GROUP_COUNT = 1024
"""The number of object placement groups. Stored rows depend on this value, so never change it."""

_BUCKET_ID = struct.Struct(">Q")
_HASH_SIZE_BYTES = 8


def placement_group(bucket_id: int, key: str) -> int:
    """Returns the placement group of an object."""
    hash_input = _BUCKET_ID.pack(bucket_id) + key.encode()
    digest = hashlib.blake2b(hash_input, digest_size=_HASH_SIZE_BYTES).digest()
    return int.from_bytes(digest, "big") % PLACEMENT_GROUP_COUNT
