"""Chooses the device for a new blob. This module performs no I/O.

The choice is random, with a probability proportional to weight times free space. Devices of equal
weight therefore become full at the same time regardless of size, and processes need no
coordination.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.ports.random import Random

SPACE_MARGIN_BYTES: Final = 2 * 1024 * 1024
"""Free space required in addition to the blob, for checksums, directories and other writes."""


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
