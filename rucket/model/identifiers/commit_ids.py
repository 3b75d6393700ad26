"""Flags encoded in commit IDs, so that rows and messages need no extra fields for them.

A command that must not be replicated has an ID whose second half is a hash of the random first
half. The object version that the command creates has the same ID. Replicas have such IDs, because
they must not be replicated back to their source. Lifecycle deletions also have such IDs, because
each bucket has its own lifecycle rules.

With multi-region replication, an ID starts with the rank of the region that created it. If two
versions have the same HLC timestamp, the smaller ID wins.
"""

from __future__ import annotations

import hashlib
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Iterable

_RANDOM_SIZE_BYTES: Final = 8
_PURPOSE: Final = b"rucket: stays"
_RANKS_MAX: Final = 16


def unreplicated_id(commit_id: bytes) -> bytes:
    """Converts a random commit ID into one that excludes its command from replication."""
    prefix = commit_id[:_RANDOM_SIZE_BYTES]
    return prefix + _unreplicated_suffix(prefix)


def is_unreplicated_id(commit_id: bytes) -> bool:
    """Whether replication skips the command or version with this ID."""
    prefix = commit_id[:_RANDOM_SIZE_BYTES]
    return commit_id[_RANDOM_SIZE_BYTES:] == _unreplicated_suffix(prefix)


def rank_of(region: str, regions: Iterable[str]) -> int:
    """Returns the rank of a region. The name that sorts last has the lowest rank and wins ties."""
    return _RANKS_MAX - 1 - sorted(regions).index(region)


def ranked_id(commit_id: bytes, rank: int) -> bytes:
    """Encodes a region's rank in the first four bits of a random commit ID."""
    return bytes([rank << 4 | commit_id[0] & 0x0F]) + commit_id[1:]


def _unreplicated_suffix(prefix: bytes) -> bytes:
    return hashlib.blake2b(prefix, digest_size=_RANDOM_SIZE_BYTES, person=_PURPOSE).digest()
