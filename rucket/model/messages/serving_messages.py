"""The part of the region status that shows whether a region serves clients."""

from __future__ import annotations

import enum

import msgspec


@enum.unique
class ServingState(enum.StrEnum):
    """Whether a region serves clients."""

    SERVING = "serving"
    CATCHING_UP = "catching-up"


class ServingView(msgspec.Struct, frozen=True):
    """Whether this region serves clients.

    Attributes:
        reason: The `Reason` for the current or last catch-up. Empty if there was none.
        since_ms: When the state began, or 0 if that is unknown.
        is_override: Whether an operator has ended the last catch-up early.
        waits: What the catch-up waits for. Each text can follow the word "because".
        version_count, size_bytes: The object versions that are here so far, during a catch-up.
    """

    state: ServingState
    reason: str = ""
    since_ms: int = 0
    is_override: bool = False
    waits: tuple[str, ...] = ()
    version_count: int | None = None
    size_bytes: int | None = None
