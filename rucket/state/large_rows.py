"""Decodes the rows of objects with many parts once, instead of once per request. No I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.algorithms.weighted_cache import WeightedCache

if TYPE_CHECKING:
    from collections.abc import Callable


SMALL_SIZE_BYTES_MAX: Final = 2048
CACHED_SIZE_BYTES_MAX: Final = 6 * 1024 * 1024
"""The limit on the encoded size of each decoder's rows. Decoded rows are five times as large."""

_SAMPLE_SIZE_BYTES: Final = 64


class LargeRowDecoder[T]:
    """Caches decoded rows by their bytes, so an entry can never be stale.

    Hashing a row of 10,000 parts would cost as much as the rest of a request. A row is therefore
    found by a sample of its bytes and then compared, which is free if it is the same object.

    Args:
        is_worth_caching: Returns whether a row was expensive to decode.
    """

    def __init__(
        self, decode: Callable[[bytes], T], is_worth_caching: Callable[[T], bool] = lambda _: True
    ) -> None:
        self._decode = decode
        self._is_worth_caching = is_worth_caching
        self._rows = WeightedCache[tuple[int, bytes, bytes], tuple[bytes, T]](CACHED_SIZE_BYTES_MAX)

    def decode(self, value: bytes) -> T:
        """Decodes a row. Raises the errors of `Codec.decode`."""
        key = len(value), value[:_SAMPLE_SIZE_BYTES], value[-_SAMPLE_SIZE_BYTES:]
        entry = self._rows.get(key)
        if entry is not None and entry[0] == value:
            return entry[1]
        decoded = self._decode(value)
        if self._is_worth_caching(decoded):
            self._rows.put(key, (value, decoded), len(value))
        return decoded
