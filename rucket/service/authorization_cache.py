"""Caches resolved identities for as long as the authorization epoch is unchanged."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from rucket.state.access.authorization_epoch import authorization_epoch

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from rucket.ports.index import Snapshot


ENTRIES_MAX: Final = 16_384


class AuthorizationCache:
    """A cache of values that are derived from users, access keys and entities.

    Every change to those rows advances the authorization epoch in the same transaction, which
    invalidates the cache. A cached value therefore always matches what a lookup in the snapshot
    would return.
    """

    def __init__(self) -> None:
        self._current: tuple[int, dict[Hashable, Any]] = 0, {}

    def get[T](self, snapshot: Snapshot, key: Hashable, find: Callable[[Snapshot], T]) -> T:
        """Returns the cached value for a key, and calls `find(snapshot)` on a cache miss.

        None is not cached, so unknown keys cannot fill the cache.
        """
        epoch = authorization_epoch(snapshot)
        if not epoch:
            return find(snapshot)
        cached_epoch, values = self._current
        if epoch != cached_epoch or len(values) >= ENTRIES_MAX:
            values = {}
            self._current = epoch, values
        value: T | None = values.get(key)
        if value is None and (value := find(snapshot)) is not None:
            values[key] = value
        return value  # type: ignore[return-value]  # None only if `find` returned None.
