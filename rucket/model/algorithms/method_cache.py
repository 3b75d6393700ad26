"""Caches the results of a method without creating a reference cycle."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING
from weakref import WeakMethod

if TYPE_CHECKING:
    from collections.abc import Callable


def cache_method[T](method: Callable[..., T], count_max: int) -> Callable[..., T]:
    """Returns an LRU cache that only the method's own object may keep.

    A plain `lru_cache` refers back to the object, so both would outlive their last use.
    """
    reference = WeakMethod(method)

    def call(*arguments: object) -> T:
        alive = reference()
        assert alive is not None, "the cache must not outlive its object"
        return alive(*arguments)

    return lru_cache(count_max)(call)
