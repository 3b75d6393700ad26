"""Ranks a node's devices for a replica or fragment. This module performs no I/O.

The ranking uses weighted rendezvous hashing on the blob ID. A device's share is its weight
multiplied by its capacity. All processes compute the same ranking, so a read finds a replica on the
first device that it tries. Adding or removing a device normally leaves the other devices in the
same relative order. All blobs of a segment have the same ranking, so they share a mirror.
"""

from __future__ import annotations

import math
from functools import lru_cache
from hashlib import blake2b
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.store.blobs.mirrors.mirror_format import PREFIX_SIZE_BYTES

if TYPE_CHECKING:
    from collections.abc import Sequence

_CACHED_RANKINGS_MAX: Final = 4096


class DeviceShare(NamedTuple):
    """A device and its relative share of the replicas. A share of 0 means no new replicas."""

    number: int
    share: float
    storage_classes: frozenset[str]


class ReplicaSpread:
    """Ranks a fixed set of devices for each blob, and caches the rankings."""

    def __init__(self, devices: Sequence[DeviceShare]) -> None:
        self._devices = devices
        self._classes = {device.number: device.storage_classes for device in devices}
        self._ranked = lru_cache(maxsize=_CACHED_RANKINGS_MAX)(self._rank)

    def ranked(self, blob_id: bytes) -> Sequence[int]:
        """Returns the numbers of all devices, starting with the device that should hold a blob."""
        return self._ranked(blob_id[:PREFIX_SIZE_BYTES])

    def _rank(self, prefix: bytes) -> Sequence[int]:
        # A replica does not carry its storage class. If the nodes are configured alike, the local
        # device with the number in the ID serves the same classes as the blob's first device.
        preferred_classes = self._classes.get(prefix[1], frozenset())

        def order(device: DeviceShare) -> tuple[bool, bool, bool, float]:
            digest = blake2b(prefix + bytes([device.number]), digest_size=6).digest()
            draw = (int.from_bytes(digest, "big") + 0.5) / (1 << 48)
            classes = device.storage_classes
            distance = -math.log(draw) / (device.share or 1.0)
            return not device.share, classes != preferred_classes, bool(classes), distance

        return tuple(device.number for device in sorted(self._devices, key=order))
