"""Decides which other regions a client request waits for.

A peer is *reachable* if it responds within `RESPONSE_TIMEOUT_S`, and is neither paused nor known to
be unresponsive. Requests for objects consult only the reachable peers, so a region that is cut off
keeps serving them. `rucket.service.geo.sending.confirmation` covers the requests that need a peer.

Two sources show that a peer is unresponsive. The stream to that peer stores its state, which all
processes can read, and each process remembers its own timeouts (`Peer.is_unresponsive`). Every call
that a request can do without consults both sources through this module.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from rucket.model.errors import OperatingError
from rucket.ports.jobs import JobName
from rucket.service.geo.progress.stream_notes import STATE, STREAM_PREFIX, UNREACHABLE
from rucket.state.job_controls import PAUSED

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable

    from rucket.ports.index import Snapshot
    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer


def is_stream_unreachable(snapshot: Snapshot, region: str) -> bool:
    """Returns whether the stream to a region gets no response. A paused stream cannot tell."""
    stream = STATE.read(snapshot, STREAM_PREFIX + region)
    return stream is not None and stream.state == UNREACHABLE and not is_paused(snapshot)


def responsive_peers(context: ServiceContext, peers: Iterable[Peer]) -> list[Peer]:
    """Returns the peers that are not known to be unresponsive, even while replication is paused."""
    with context.index.snapshot() as snapshot:
        return [
            peer
            for peer in peers
            if not peer.is_unresponsive and not is_stream_unreachable(snapshot, peer.name)
        ]


def reachable_peers(context: ServiceContext, peers: Iterable[Peer]) -> list[Peer]:
    """Returns the peers that are worth a call, without contacting any of them."""
    return [] if context.index.read(is_paused) else responsive_peers(context, peers)


def is_paused(snapshot: Snapshot) -> bool:
    """Returns whether an operator has paused replication in this region."""
    return PAUSED[JobName.REGION_REPLICATION].exists(snapshot)


async def ask_reachable[T](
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
