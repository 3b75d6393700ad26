"""Delivers a committed conditional write to the other regions before its client gets a response.

A region that has the winner repeats no commit if it becomes the bucket's home later. The request
waits as long as a region responds and its transfer makes progress. It does not wait for a region
that is down, or that cannot store the write.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

import msgspec

from rucket.model.errors import OperatingError
from rucket.model.messages.region_messages import Result
from rucket.service.geo.requests.global_writes import GlobalWrites
from rucket.service.geo.requests.placement import placement_of
from rucket.service.geo.sending.confirmation import required_peers
from rucket.service.geo.sending.delivery import MERGED, RETRY_PAUSE_S
from rucket.service.geo.sending.peers import RESPONSE_TIMEOUT_S
from rucket.service.geo.sending.reachability import responsive_peers
from rucket.state.changes import changes_of
from rucket.state.commands import CompleteMultipartUpload

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from rucket.model.records import BucketInfo, Record
    from rucket.service.context import ServiceContext
    from rucket.service.geo.requests.key_sync import KeySync
    from rucket.service.geo.sending.outgoing import OutgoingChanges
    from rucket.service.geo.sending.peers import Peer
    from rucket.state.changes import Change
    from rucket.state.outcomes import Committed

_ATTEMPTS_MAX: Final = 2
_CLOCK_WAITS_MAX: Final = int(RESPONSE_TIMEOUT_S / RETRY_PAUSE_S)


async def ask_involved[T](
    context: ServiceContext, peers: Iterable[Peer], work: Callable[[Peer], Awaitable[T]]
) -> dict[str, T | OperatingError]:
    """Runs `work` at once for the peers that a conditional write involves, by region.

    The state of a stream is seconds old, so it would hide a peer that has just returned, and that
    may have become the home. That state therefore excuses only a peer that is away.
    """
    peers = list(peers)
    asked = {*required_peers(context, peers), *responsive_peers(context, peers)}

    async def attempt(peer: Peer) -> T | OperatingError:
        try:
            return await work(peer)
        except OperatingError as error:
            return error

    spawn = context.tasks.spawn
    attempts = {peer.name: spawn(attempt(peer), "ask region") for peer in peers if peer in asked}
    return {name: await each for name, each in attempts.items()}


class WinnerDelivery:
    """Delivers the conditional writes of a gateway."""

    def __init__(self, context: ServiceContext, outgoing: OutgoingChanges, keys: KeySync) -> None:
        self._context = context
        self._keys = keys
        self._writes = GlobalWrites(context, outgoing, ())

    async def deliver(
        self, peers: Iterable[Peer], bucket: BucketInfo, command: Record, outcome: Committed
    ) -> dict[str, str]:
        """Returns the regions that have stored the write, each with the home that it reports."""
        if isinstance(command, CompleteMultipartUpload):
            # A repeated request names the version that the first request created.
            command = msgspec.structs.replace(command, commit_id=outcome.version_id)
        changes = changes_of(command, outcome.hlc)

        async def deliver_to(peer: Peer) -> str | None:
            send = partial(self._send, peer, bucket, changes)
            for _ in range(_ATTEMPTS_MAX):
                with suppress(OperatingError):
                    return await peer.wait_while_responsive(send)
            return None

        results = await ask_involved(self._context, peers, deliver_to)
        return {name: home for name, home in results.items() if isinstance(home, str)}

    async def _send(self, peer: Peer, bucket: BucketInfo, changes: Sequence[Change]) -> str | None:
        """Returns the home that the peer reports after the merge, or None if it lacks the write."""
        for _ in range(_CLOCK_WAITS_MAX):
            reply, is_complete = await self._keys.offer(peer, bucket.name, changes)
            if is_complete and MERGED.issuperset(reply.results):
                return reply.home_region
            if Result.AHEAD not in reply.results:
                break
            await self._context.tasks.sleep(RETRY_PAUSE_S)
        else:
            if placement_of(bucket).consistency != "Global":
                return None  # A wrong clock in one region must not stall the locks of all others.
        if not await self._writes.deliver(peer, bucket, changes):
            return None
        reply, _ = await self._keys.offer(peer, bucket.name, ())
        return reply.home_region
