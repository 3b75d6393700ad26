"""The port for randomness."""

from __future__ import annotations

from typing import Protocol


class Random(Protocol):
    """A source of random bytes. In simulation, the source is deterministic."""

    def token_bytes(self, size_bytes: int) -> bytes:
        """Returns `size_bytes` random bytes that are suitable for keys and IDs."""
        ...

    def uniform(self, low: float, high: float) -> float:
        """Returns a random number between `low` and `high`, for use as jitter."""
        ...
