"""Computes the weighted pseudorandom scores, called *straws*, that select the nodes for each blob.

A larger weight tends to give a longer straw. All nodes rely on identical results, so these
functions must never change.

Source: the straw2 algorithm in Ceph 0.94, `bucket_straw2_choose`.
"""

from __future__ import annotations

import math
import struct
from typing import Final

_MASK: Final = (1 << 64) - 1
_WORD: Final = struct.Struct("<Q")
_FINAL_ROUNDS: Final = 3


def straw_length(hash_value: int, weight: float) -> float:
    """Returns the straw length for a hash value below 2**64."""
    return math.log((hash_value + 1) / 2**64) / weight


def mixed(seed: int, number: int) -> int:
    """Derives a pseudorandom value from a seed and a counter, much more cheaply than a hash.

    Source: SplitMix64 in Steele et al., "Fast Splittable Pseudorandom Number Generators" (2014).
    """
    mixed = (seed + (number + 1) * 0x9E3779B97F4A7C15) & _MASK
    mixed = (mixed ^ mixed >> 30) * 0xBF58476D1CE4E5B9 & _MASK
    mixed = (mixed ^ mixed >> 27) * 0x94D049BB133111EB & _MASK
    return mixed ^ mixed >> 31


def straw_of(draw: int, name: str, weight: float) -> float:
    """Returns the weighted pseudorandom score of a node or failure domain for a given draw."""
    return straw_length(sip_hash(name.encode(), draw), weight)


def sip_hash(data: bytes, key: int = 0) -> int:
    """Computes SipHash-1-3, which mixes well and is fast for short inputs.

    Both `key` and the result are below 2**64.

    Source: Aumasson & Bernstein, "SipHash: a fast short-input PRF" (2012), with one round per word
    and three final rounds.
    """
    a, b = key ^ 0x736F6D6570736575, 0x646F72616E646F6D
    c, d = key ^ 0x6C7967656E657261, 0x7465646279746573
    end = len(data) - len(data) % _WORD.size
    last = int.from_bytes(data[end:], "little") | (len(data) & 0xFF) << 56
    for word in (*(each for (each,) in _WORD.iter_unpack(data[:end])), last):
        a, b, c, d = _mix(a, b, c, d ^ word)
        a ^= word
    c ^= 0xFF
    for _ in range(_FINAL_ROUNDS):
        a, b, c, d = _mix(a, b, c, d)
    return a ^ b ^ c ^ d


def _mix(a: int, b: int, c: int, d: int) -> tuple[int, int, int, int]:
    """Performs one round of SipHash (SipRound)."""
    a = (a + b) & _MASK
    b = ((b << 13 | b >> 51) & _MASK) ^ a
    a = (a << 32 | a >> 32) & _MASK
    c = (c + d) & _MASK
    d = ((d << 16 | d >> 48) & _MASK) ^ c
    a = (a + d) & _MASK
    d = ((d << 21 | d >> 43) & _MASK) ^ a
    c = (c + b) & _MASK
    b = ((b << 17 | b >> 47) & _MASK) ^ c
    c = (c << 32 | c >> 32) & _MASK
    return a, b, c, d
