"""Decides which other regions a client request waits for.

A peer is *reachable* if it responds within `RESPONSE_TIMEOUT_S`, and is neither paused nor known to
be unresponsive. The guarantees between regions cover the reachable peers. A request never fails
because a peer is unreachable, so a region that is cut off keeps working.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from rucket.model.errors import OperatingError
from rucket.ports.jobs import JobName
from rucket.service.geo.progress.stream_notes import STATE, STREAM_PREFIX, UNREACHABLE
from rucket.state.job_controls import PAUSED

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

T = TypeVar("T")


def reachable_peers(context: ServiceContext, peers: Iterable[Peer]) -> list[Peer]:
    """Returns the peers that are worth a call, without contacting any of them."""
    with context.index.snapshot() as snapshot:
        if PAUSED[JobName.REGION_REPLICATION].exists(snapshot):
            return []
        states = [(peer, STATE.read(snapshot, STREAM_PREFIX + peer.name)) for peer in peers]
    return [
        peer
        for peer, stream in states
        if not peer.is_unresponsive and (stream is None or stream.state != UNREACHABLE)
    ]


async def ask_reachable(
    context: ServiceContext, peers: Iterable[Peer], work: Callable[[Peer], Awaitable[T]]
) -> dict[str, T]:
    """Runs `work` for all reachable peers at once, and returns the results by region.

    A peer whose work raises an `OperatingError` is left out. `work` must call the peer with
    `Peer.ask`, which bounds the wait.
    """

    async def attempt(peer: Peer) -> dict[str, T]:
        try:
            return {peer.name: await work(peer)}
        except OperatingError:
            return {}

    spawn = context.tasks.spawn
    attempts = [spawn(attempt(peer), "ask region") for peer in reachable_peers(context, peers)]
    results: dict[str, T] = {}
    for each in attempts:
        results |= await each
    return results
