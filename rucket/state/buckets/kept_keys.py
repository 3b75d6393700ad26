"""Records the keys that keep their leading slash in a bucket that strips slashes. No I/O.

A bucket may hold both ``/a`` and ``a`` from before it stripped slashes. Once ``/a`` is removed, a
repetition of that request would address ``a``. The two keys therefore stay distinct.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

from rucket.state.regions.entities import EntityKind, latest_or_present
from rucket.state.replay_versions import GUARANTEES_VERSION
from rucket.state.rows import Codec

if TYPE_CHECKING:
    from rucket.model.entities import EntityWrite
    from rucket.model.records import BucketInfo
    from rucket.ports.index import Snapshot

KEPT_KEY: Final = EntityKind(
    113, "kept-key", ("bucket", "key_digest"), Codec(int), latest_or_present, GUARANTEES_VERSION
)
"""The value is the bucket's creation time, so that a new bucket with that name is not affected."""


def is_kept(snapshot: Snapshot, bucket: BucketInfo, key: str) -> bool:
    """Returns whether a key keeps its leading slash, even if no object has that key."""
    return (KEPT_KEY.get(snapshot, bucket.name, _digest(key)) or 0) >= bucket.created_hlc


def keep(bucket: BucketInfo, key: str) -> EntityWrite:
    """Returns the write after which `is_kept` holds."""
    return KEPT_KEY.write(bucket.name, bucket.created_hlc, _digest(key))


def _digest(key: str) -> str:
    return hashlib.sha256(key.encode()).hexdigest()
