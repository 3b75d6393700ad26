"""Finds the pages of Rucket's listing that a pass has changed.

Only the pass can write to the bucket, so its final comparison needs no other pages again.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import NamedTuple


class KeyRange(NamedTuple):
    """The keys after `after_key` up to `last_key`, and a token from which a listing has them."""

    token: str
    after_key: str
    last_key: str


class ChangedPages:
    """Needs two strings for each page of 1,000 versions."""

    def __init__(self) -> None:
        self._tokens = [""]
        self._last_keys: list[str] = []
        self._changed: dict[int, str] = {}

    def add_page(self, last_key: str, next_token: str) -> None:
        """Records a page after which the listing continues."""
        self._last_keys.append(last_key)
        self._tokens.append(next_token)

    def note_change(self, key: str) -> None:
        """Records that the pass may have changed a key's versions."""
        number = bisect_left(self._last_keys, key)
        self._changed[number] = max(key, self._changed.get(number, ""))

    def ranges(self) -> list[KeyRange]:
        """Returns ranges that cover all changed keys."""
        return [
            KeyRange(self._tokens[number], self._last_keys[number - 1] if number else "", key)
            for number, key in sorted(self._changed.items())
        ]
