"""Decides which regions a request cannot do without, and how long the request waits for them.

Every peer must confirm unless an operator has declared it away. A request waits for a peer only
during the first `WAIT_S` of an outage. An ordinary restart therefore fails no request, and a long
outage delays none.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.errors import (
    OperatingError,
    RegionRejectedError,
    RegionUnreachableError,
    ServiceUnavailable,
)
from rucket.service.geo.progress.stream_notes import (
    AWAY,
    REFUSED,
    STATE,
    STATE_SINCE,
    STREAM_PREFIX,
    UNREACHABLE,
)
from rucket.service.geo.sending.reachability import is_paused

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Mapping

    from rucket.service.context import ServiceContext
    from rucket.service.geo.sending.peers import Peer

WAIT_S: Final = 10.0
NOTHING_CHANGED: Final = "Nothing was changed in any region."

_RETRY_PAUSE_S: Final = 0.25
_MS_PER_S: Final = 1000
_PAUSED: Final = "replication is paused here. Run `rucket admin job resume region-replication`"


def required_peers(context: ServiceContext, peers: Iterable[Peer]) -> list[Peer]:
    """Returns the peers that are not declared away."""
    with context.index.snapshot() as snapshot:
        return [peer for peer in peers if not AWAY.exists(snapshot, STREAM_PREFIX + peer.name)]


async def ask_patiently[T](
    context: ServiceContext, peer: Peer, work: Callable[[Peer], Awaitable[T]]
) -> T:
    """Runs `work`, and repeats it until the peer's outage has lasted for `WAIT_S`.

    `work` must be safe to repeat, and must bound each of its calls, as `Peer.ask` does.

    Raises:
        RegionUnreachableError, RegionRejectedError: The last attempt failed.
    """
    if context.index.read(is_paused):
        raise RegionUnreachableError(_PAUSED)
    clock = context.clock
    latest_s = clock.monotonic_s() + WAIT_S  # Other requests may succeed while this one fails.
    while True:
        started_s = clock.monotonic_s()
        try:
            result = await work(peer)
        except RegionUnreachableError, RegionRejectedError:
            deadline_s = min(latest_s, _outage_start_s(context, peer, started_s) + WAIT_S)
            if clock.monotonic_s() >= deadline_s or not required_peers(context, [peer]):
                raise
        else:
            peer.responded_s, peer.failures_s = clock.monotonic_s(), None
            return result
        await context.tasks.sleep(_RETRY_PAUSE_S)


async def ask_each[T](
    context: ServiceContext, peers: Iterable[Peer], work: Callable[[Peer], Awaitable[T]]
) -> tuple[dict[str, T], dict[str, OperatingError]]:
    """Calls `ask_patiently` for all peers at once. Returns the results and the errors by region."""
    results: dict[str, T] = {}
    failures: dict[str, OperatingError] = {}

    async def attempt(peer: Peer) -> None:
        try:
            results[peer.name] = await ask_patiently(context, peer, work)
        except OperatingError as error:
            failures[peer.name] = error

    for each in [context.tasks.spawn(attempt(peer), "ask region") for peer in peers]:
        await each
    return results, failures


def _outage_start_s(context: ServiceContext, peer: Peer, attempt_s: float) -> float:
    """Records a failed attempt, and returns the time of the first failure in this outage."""
    now_s, first_s = context.clock.monotonic_s(), attempt_s
    with context.index.snapshot() as snapshot:
        stream = STATE.read(snapshot, STREAM_PREFIX + peer.name)
        since_ms = STATE_SINCE.read(snapshot, STREAM_PREFIX + peer.name)
    since_s = now_s - (context.clock.wall_ms() - since_ms) / _MS_PER_S
    # After a longer pause, or a change of the stream's state, the peer may have worked in between.
    if peer.failures_s is not None and peer.failures_s[1] >= max(attempt_s - WAIT_S, since_s):
        first_s = min(first_s, peer.failures_s[0])
    peer.failures_s = first_s, now_s
    if stream is not None and stream.state in (UNREACHABLE, REFUSED) and since_s > peer.responded_s:
        return min(first_s, since_s)
    return first_s


def unconfirmed(failures: Mapping[str, object], outcome: str) -> ServiceUnavailable:
    """Builds the error for a request that some regions have not confirmed.

    Args:
        failures: The cause, by the name of the region.
        outcome: Complete sentences that say whether the change has happened anywhere.
    """
    causes = " ".join(
        f"Region {name} does not confirm changes: {str(cause).rstrip('.')}."
        for name, cause in sorted(failures.items())
    )
    return ServiceUnavailable(
        f"{causes} {outcome} Repeat the request later. If that region is down and has no clients, "
        f"an operator can run `rucket geo away {' '.join(sorted(failures))}`."
    )
