"""The free space that a node advertises to its peers. Performs no I/O.

The advertised value is the size of the largest replica or fragment that the node accepts. Writers
treat a node as if it were down if their replica would not fit.
"""

from __future__ import annotations

from typing import Final

AMPLE_BYTES: Final = 8 * 1024**3
"""Exceeds the size of any blob. A node whose free space is unknown is assumed to have this much."""

_SIGNIFICANT_BITS: Final = 3


def advertised_bytes(space_bytes: int) -> int:
    """Rounds free space down, so that the advertised value rarely changes."""
    space_bytes = min(max(space_bytes, 0), AMPLE_BYTES)
    shift = max(0, space_bytes.bit_length() - _SIGNIFICANT_BITS)
    return space_bytes >> shift << shift
