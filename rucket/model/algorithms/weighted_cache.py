"""A cache for results that are expensive to compute, and whose sizes vary widely."""

from __future__ import annotations

from rucket.model.algorithms.cache_scale import CACHE_SCALE


class WeightedCache[K, V]:
    """Keeps the recently used values, up to a total weight.

    The cache has two generations, and drops the old generation when the young generation is full.
    Threads may share it without a lock, because a race can only lose or miscount an entry.
    """

    def __init__(self, weight_max: int) -> None:
        self._generation_weight_max = weight_max // 2
        self._weight = 0
        self._young: dict[K, tuple[V, int]] = {}
        self._old: dict[K, tuple[V, int]] = {}

    def get(self, key: K) -> V | None:
        """Returns the cached value, or None."""
        entry = self._young.get(key)
        if entry is None and (entry := self._old.get(key)) is not None:
            self.put(key, *entry)
        return None if entry is None else entry[0]

    def put(self, key: K, value: V, weight: int) -> None:
        """Caches a value, unless it outweighs a whole generation."""
        weight_max = CACHE_SCALE.of(self._generation_weight_max)
        if weight > weight_max:
            return
        if self._weight + weight > weight_max:
            self._old, self._young, self._weight = self._young, {}, 0
        self._young[key] = value, weight
        self._weight += weight
