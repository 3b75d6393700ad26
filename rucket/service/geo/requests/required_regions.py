"""Calls a region that a request for an object cannot do without."""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.service.geo.sending.confirmation import ask_patiently
from rucket.service.geo.sending.reachability import is_paused

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer


async def ask_required[T](
    context: ServiceContext, peer: Peer, work: Callable[[Peer], Awaitable[T]]
) -> T:
    """Like `ask_patiently`, but also calls the peer while replication is paused.

    An operator who pauses the streams does not expect the locks of applications to stop working.
    """
    if context.index.read(is_paused):
        return await work(peer)
    return await ask_patiently(context, peer, work)
