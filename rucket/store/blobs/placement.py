"""Chooses the device for a new blob, a replica or a fragment. This module performs no I/O.

For a new blob, the choice is random, with a probability proportional to weight times free space.
Devices of equal weight therefore become full at the same time regardless of size, and processes
need no coordination.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import dataclass
from hashlib import blake2b
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket.model.algorithms.cache_scale import CACHE_SCALE
from rucket.model.algorithms.method_cache import cache_method
from rucket.store.blobs.blob_ids import DEVICE_NUMBER_MAX
from rucket.store.blobs.mirrors.mirror_format import PREFIX_SIZE_BYTES

if TYPE_CHECKING:
    from rucket.ports.random import Random

SPACE_MARGIN_BYTES: Final = 2 * 1024 * 1024
"""Free space required in addition to the blob, for checksums, directories and other writes."""

ReportedClasses = Sequence[tuple[str, ...] | None]
"""The storage classes that the cluster's nodes have reported, indexed by device number.

An entry is None if no node has reported the number, or if the cluster has no dedicated devices.
"""

UNKNOWN_CLASSES: Final[ReportedClasses] = (None,) * (DEVICE_NUMBER_MAX + 1)

_CACHED_RANKINGS_MAX: Final = 4096


@dataclass(frozen=True, slots=True)
class Candidate:
    """A device that can accept a blob.

    Attributes:
        weight: The placement weight, which must be positive.
    """

    number: int
    weight: float
    free_bytes: int


def choose_device(
    candidates: Sequence[Candidate],
    size_bytes_expected: int | None,
    random: Random,
    preferred: int | None = None,
) -> Candidate:
    """Chooses one of the candidate devices. The list must not be empty.

    The device numbered `preferred` takes priority. Devices without enough free space are
    excluded. If that excludes all devices, the device with the most free space is returned, so that
    the write is still attempted.
    """
    needed = (size_bytes_expected or 0) + SPACE_MARGIN_BYTES
    eligible = [candidate for candidate in candidates if candidate.free_bytes >= needed]
    if len(eligible) == 1:
        return eligible[0]
    for candidate in eligible:
        if candidate.number == preferred:
            return candidate
    if not eligible:
        return max(candidates, key=lambda candidate: candidate.free_bytes)
    shares = [candidate.weight * candidate.free_bytes for candidate in eligible]
    point = random.uniform(0.0, sum(shares))
    for candidate, share in zip(eligible, shares, strict=True):
        point -= share
        if point < 0:
            return candidate
    return eligible[-1]


class DeviceShare(NamedTuple):
    """A device and its relative share of the replicas. A share of 0 means no new replicas."""

    number: int
    share: float
    storage_classes: frozenset[str]


class ReplicaSpread:
    """Ranks a fixed set of devices for each blob, and caches the rankings.

    The ranking uses weighted rendezvous hashing on the blob ID. A device's share is its weight
    multiplied by its capacity. All processes compute the same ranking, so a read finds a replica on
    the first device that it tries. Adding or removing a device normally leaves the other devices in
    the same relative order. All blobs of a segment have the same ranking, so they share a mirror.
    """

    def __init__(
        self, devices: Sequence[DeviceShare], reported: ReportedClasses = UNKNOWN_CLASSES
    ) -> None:
        self._devices = devices
        self._reported = reported
        self._classes = {device.number: device.storage_classes for device in devices}
        self._active = {device.number: device.storage_classes for device in devices if device.share}
        self._ranked = cache_method(self._rank, CACHE_SCALE.of(_CACHED_RANKINGS_MAX))

    def ranked(self, blob_id: bytes) -> Sequence[int]:
        """Returns the numbers of all devices, starting with the device that should hold a blob."""
        return self._ranked(blob_id[:PREFIX_SIZE_BYTES], self._reported[blob_id[1]])

    def _rank(self, prefix: bytes, reported: tuple[str, ...] | None) -> Sequence[int]:
        # The device number in the ID stands for the blob's classes (`rucket.model.device_numbers`).
        if reported is None or prefix[1] in self._active:
            preferred_classes = self._classes.get(prefix[1], frozenset())
        else:
            preferred_classes = max(
                (each for each in self._active.values() if not each.isdisjoint(reported)),
                key=lambda each: (len(each.intersection(reported)), -len(each)),
                default=frozenset(),
            )

        def order(device: DeviceShare) -> tuple[bool, bool, bool, float]:
            digest = blake2b(prefix + bytes([device.number]), digest_size=6).digest()
            draw = (int.from_bytes(digest, "big") + 0.5) / (1 << 48)
            classes = device.storage_classes
            distance = -math.log(draw) / (device.share or 1.0)
            return not device.share, classes != preferred_classes, bool(classes), distance

        return tuple(device.number for device in sorted(self._devices, key=order))
