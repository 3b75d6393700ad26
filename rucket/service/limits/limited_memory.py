"""The part of a gateway's body memory that uploads with a byte limit may use.

A paced upload holds its buffers for a long time. When this part is exhausted, such uploads continue
with small buffers, and the rest of the memory remains for other uploads.
"""

from __future__ import annotations

import copy
from typing import TYPE_CHECKING, Final, override

from rucket.service.data.upload_memory import UploadMemory

if TYPE_CHECKING:
    from rucket.service.context import ServiceContext

_SHARE: Final = 1 / 8


class _LimitedMemory(UploadMemory):
    """Counts each buffer against its own limit and against the limit of the gateway."""

    def __init__(self, whole: UploadMemory) -> None:
        super().__init__(int(whole.size_bytes_max * _SHARE))
        self._whole = whole

    @property
    @override
    def is_full(self) -> bool:
        return super().is_full or self._whole.is_full

    @override
    def acquire(self, size_bytes: int) -> bool:
        if not super().acquire(size_bytes):
            return False
        if self._whole.acquire(size_bytes):
            return True
        super().release(size_bytes)
        return False

    @override
    def hold(self, size_bytes_before: int, size_bytes: int) -> bool:
        may_grow = super().hold(size_bytes_before, size_bytes)
        return self._whole.hold(size_bytes_before, size_bytes) and may_grow

    @override
    def release(self, size_bytes: int) -> None:
        super().release(size_bytes)
        self._whole.release(size_bytes)


def with_limited_memory(context: ServiceContext) -> ServiceContext:
    """Returns a context that differs only in its memory. Use it with `ServiceContext.singleton`."""
    limited = copy.copy(context)  # `dataclasses.replace` would reset the caches and the singletons.
    object.__setattr__(limited, "upload_memory", _LimitedMemory(context.upload_memory))
    return limited
