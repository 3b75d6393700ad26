"""A `Tasks` implementation that propagates the request context to worker threads."""

from __future__ import annotations

from contextvars import copy_context
from typing import TYPE_CHECKING, Any, override

from rucket.runtime.asyncio_tasks import AsyncioTasks

if TYPE_CHECKING:
    from collections.abc import Callable


class ContextTasks(AsyncioTasks):
    """Like `AsyncioTasks`, but blocking work sees the context variables of its caller."""

    @override
    async def run_blocking[T](self, work: Callable[..., T], *arguments: Any) -> T:
        return await super().run_blocking(copy_context().run, work, *arguments)

    @override
    async def run_on_device[T](self, device: int, work: Callable[..., T], *arguments: Any) -> T:
        return await super().run_on_device(device, copy_context().run, work, *arguments)

    @override
    async def run_cacheable_on_device[T](
        self, device: int, work: Callable[..., T], *arguments: Any
    ) -> T:
        return await super().run_cacheable_on_device(device, copy_context().run, work, *arguments)
