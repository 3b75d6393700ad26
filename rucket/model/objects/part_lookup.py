"""Finds a part, an extent or a stream of an object without walking all of them.

The index returns the same decoded tuples for as long as a large row is unchanged and in use
(`rucket.state.large_rows`). The tables that are derived from a tuple are therefore cached by the
tuple's identity. Each entry keeps its tuple alive, so that the identity cannot be reused.
"""

from __future__ import annotations

from itertools import accumulate
from typing import TYPE_CHECKING, Any, Final

from rucket.model.algorithms.weighted_cache import WeightedCache

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from rucket.model.records import Extent, PartSummary, Stream


INDEXED_COUNT_MIN: Final = 32
"""A shorter list is cheaper to walk than to cache."""

_CACHED_ITEMS_MAX: Final = 200_000

_tables: Final = WeightedCache[tuple[object, ...], tuple[object, Any]](_CACHED_ITEMS_MAX)


def derived[T](name: object, sources: tuple[object, ...], count: int, build: Callable[[], T]) -> T:
    """Returns the result of `build`, which may be cached.

    Args:
        name: Distinguishes the results that are derived from the same sources.
        sources: The immutable objects that determine the result.
        count: The number of items in the result.
    """
    if count < INDEXED_COUNT_MIN:
        return build()
    key = name, *map(id, sources)
    entry = _tables.get(key)
    if entry is None:
        entry = sources, build()
        _tables.put(key, entry, count)
    result: T = entry[1]
    return result


def start_offsets(items: Sequence[PartSummary | Stream]) -> Sequence[int]:
    """Returns the offset at which each item starts, followed by the total size."""

    def build() -> Sequence[int]:
        return list(accumulate((each.size_bytes for each in items), initial=0))

    return derived("offsets", (items,), len(items), build)


def extent_offsets(extents: Sequence[Extent]) -> Sequence[int]:
    """Like `start_offsets`, but with the sizes that the extents would have without compression."""

    def build() -> Sequence[int]:
        return list(accumulate((each.original_size_bytes for each in extents), initial=0))

    return derived("extent offsets", (extents,), len(extents), build)


def find_part(parts: Sequence[PartSummary], part_number: int) -> tuple[PartSummary, int] | None:
    """Returns the part that has a number, and the offset at which the part starts."""

    def build() -> dict[int, int]:
        return {part.part_number: position for position, part in enumerate(parts)}

    position = derived("numbers", (parts,), len(parts), build).get(part_number)
    return None if position is None else (parts[position], start_offsets(parts)[position])
