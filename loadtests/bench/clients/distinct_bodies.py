"""Object bodies that differ for every key, so that a deduplicating store must write all of them.

Garage stores identical 1 MiB blocks only once. A body of up to one block consists of random bytes
that all bodies share, followed by a suffix that depends on the key. Thousands of such bodies need
almost no memory, and the shared bytes are hashed only once. A larger body also starts at a
key-dependent offset in the shared bytes, so that all its blocks differ.
"""

import hashlib
import random
from dataclasses import dataclass
from functools import cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from hashlib import _Hash as Hash

BLOCK_BYTES = 1024 * 1024


@dataclass(frozen=True, slots=True)
class DistinctBody:
    """An incompressible body and its hash. The body is a shared prefix plus a per-key suffix."""

    shared: memoryview
    suffix: bytes
    sha256: str

    @property
    def data(self) -> bytes:
        """A copy of the whole body."""
        return b"".join((self.shared, self.suffix))


def distinct_body(key: str, size_bytes: int) -> DistinctBody:
    """Return the reproducible body of the object with the given key."""
    suffix = hashlib.sha256(key.encode()).digest()[:size_bytes]
    shared_size = size_bytes - len(suffix)
    if size_bytes <= BLOCK_BYTES:
        shared, hasher = _random_bytes(shared_size), _hash_of_random_bytes(shared_size).copy()
    else:
        offset = int.from_bytes(suffix) % BLOCK_BYTES
        shared = _random_bytes(shared_size + BLOCK_BYTES)[offset : offset + shared_size]
        hasher = hashlib.sha256(shared)
    hasher.update(suffix)
    return DistinctBody(shared, suffix, hasher.hexdigest())


@cache
def _random_bytes(size_bytes: int) -> memoryview:
    # `randbytes` cannot return 256 MiB in one call.
    source, step_bytes = random.Random(size_bytes), 64 * 1024 * 1024
    sizes = (min(step_bytes, size_bytes - start) for start in range(0, size_bytes, step_bytes))
    return memoryview(b"".join(map(source.randbytes, sizes)))


@cache
def _hash_of_random_bytes(size_bytes: int) -> Hash:
    return hashlib.sha256(_random_bytes(size_bytes))
