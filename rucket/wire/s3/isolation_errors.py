"""The error that ends an isolated read (`rucket.wire.s3.isolated_reads`)."""

from __future__ import annotations

from rucket.ports.asgi import Fallback


class NotIsolatedError(Exception):
    """The operation needs an input that cannot be recorded, or has to wait."""

    def __init__(self, fallback: Fallback = Fallback.UNTRACKED) -> None:
        self.fallback = fallback
