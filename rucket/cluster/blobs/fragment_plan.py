"""Decides which holders keep their fragments and which fragments must be built. No I/O.

Placement names the holders of an erasure-coded blob, but a holder may have any fragment number. A
placement change therefore never makes two nodes exchange fragments: a holder keeps the fragment
that it has, and only a new holder builds one. In this module, a holder is a slot
(`rucket.cluster.slots`).

Each node queries the holders and computes the plan on its own. Completing a fragment on one node
does not change the fragment numbers assigned to other nodes, so nodes can repair the same blob at
different times.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.cluster.slots import node_of

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket.cluster.blobs.census import Census


def fragment_keepers(holders: Sequence[str], census: Census) -> dict[int, str]:
    """Maps the number of each existing fragment to the holder that should keep it.

    If several holders have the same fragment, the holder whose position equals the fragment number
    keeps it. If there is no such holder, the holder with the lowest name keeps it. This order is
    strict, so two nodes never both discard the same fragment.
    """
    keepers: dict[int, str] = {}
    for name in sorted(census.fragment_numbers.keys() & set(holders)):
        number = census.fragment_numbers[name]
        if number not in keepers or holders[number] == name:
            keepers[number] = name
    return keepers


def fragments_to_build(holders: Sequence[str], census: Census) -> dict[str, int]:
    """Assigns a fragment number to each holder that has no fragment or only a duplicate.

    An unreachable holder is treated as if it had no fragment. This reserves the fragment number
    that matches the holder's position, which is the fragment it most likely has.
    """
    keepers = fragment_keepers(holders, census)
    builders = [name for name in holders if name and name not in keepers.values()]
    held = set(census.fragment_numbers.values())
    # Numbers that no node has come first, because only they add redundancy.
    free = sorted(
        (number for number in range(len(holders)) if number not in keepers),
        key=lambda number: (number in held, holders[number] not in builders, number),
    )[: len(builders)]
    plan = {holders[number]: number for number in free if holders[number] in builders}
    other_numbers = [number for number in free if number not in plan.values()]
    other_builders = [name for name in builders if name not in plan]
    other_builders.sort(key=lambda name: node_of(name) in census.unreachable)
    return plan | dict(zip(other_builders, other_numbers, strict=True))
