"""The share of their usual sizes that the caches of this process may use."""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from collections.abc import Callable


class FunctionCache[T]:
    """Caches the results of a function. `call` is replaced whenever the scale changes."""

    def __init__(self, function: Callable[..., T], usual_count: int) -> None:
        self._function = function
        self._usual_count = usual_count
        self.call: Callable[..., T] = function

    def resize(self, scale: CacheScale) -> None:
        """Starts again with an empty cache of the scaled size."""
        self.call = lru_cache(scale.of(self._usual_count))(self._function)


class CacheScale:
    """Scales the large caches. A process sets the scale before it builds any of them."""

    def __init__(self) -> None:
        self._percent = 100
        self._functions: list[FunctionCache[Any]] = []

    def set_percent(self, percent: int) -> None:
        """Applies `server.cache_percent`."""
        self._percent = percent
        for cache in self._functions:
            cache.resize(self)

    def of(self, usual_size: int) -> int:
        """Returns the size for a cache, in the unit of `usual_size`."""
        return -(-usual_size * self._percent // 100)

    def cache[T](self, function: Callable[..., T], usual_count: int) -> FunctionCache[T]:
        """Returns a cache for a module to keep. Modules are imported before the scale is known."""
        cache = FunctionCache(function, usual_count)
        cache.resize(self)
        self._functions.append(cache)
        return cache


CACHE_SCALE: Final = CacheScale()
