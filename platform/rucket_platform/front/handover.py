"""Moves all clients from a healthy region to another region that has all of their writes.

::

    hold new requests ─> let the others finish ─> ask the target ─> move
                              ^                        │
                              └── data has passed ─────┘

The target confirms the writes that were acknowledged before it was asked. If no data has passed
since then, no client has received a later acknowledgement. Safety therefore does not depend on the
guesses of `rucket_platform.front.traffic`.
"""

from __future__ import annotations

import asyncio
import random
from typing import TYPE_CHECKING, Final, NamedTuple

from rucket_platform.clients.health import has_all_writes

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket_platform.front.listener import Listener
    from rucket_platform.front.regions import Region, Regions

DRAIN_S_MAX: Final = 5.0
HOLD_S_MAX: Final = 10.0
_RESPONSE_TIMEOUT_S: Final = 5.0
_POLL_S: Final = 0.02
_RETRY_S: Final = 0.1


class PostponedError(Exception):
    """The clients stay where they are. The message gives the reason."""


class RequestsRunningError(PostponedError):
    """Requests were still in flight at the deadline."""


class Handover(NamedTuple):
    """A completed move.

    Attributes:
        pause_s: How long new requests were held.
        interrupted_count: The number of requests that were in flight, and were ended.
    """

    pause_s: float
    interrupted_count: int


async def confirm_writes(target: Region, sources: Sequence[Region]) -> bool | None:
    """Return whether `target` has all writes of `sources`, or None if it cannot tell."""
    if not target.is_up:
        return False
    nodes = [node for node in target.nodes if node.is_healthy and node.s3_region]
    if not nodes:
        return None
    endpoint, names = random.choice(nodes).endpoint, [source.s3_region for source in sources]
    return await asyncio.to_thread(has_all_writes, endpoint, names, timeout_s=_RESPONSE_TIMEOUT_S)


async def hand_over(
    regions: Regions,
    listener: Listener,
    target: Region,
    has_writes: Callable[[], Awaitable[bool]],
    *,
    interrupts: bool,
) -> Handover:
    """Move the clients to `target`. They are held for at most `HOLD_S_MAX`.

    Args:
        has_writes: Returns whether `target` has all writes that have been acknowledged so far.
        interrupts: Whether to end the requests that outlast `DRAIN_S_MAX`, instead of giving up.

    Raises:
        PostponedError: The clients were not moved, and their held requests continue.
    """
    now_s, source = asyncio.get_running_loop().time, regions.active
    started_s, interrupted_count = now_s(), 0
    with listener.holding():
        while now_s() < started_s + HOLD_S_MAX:
            busy_count = listener.busy_count
            if busy_count and now_s() < started_s + DRAIN_S_MAX:
                await asyncio.sleep(_POLL_S)
                continue
            if interrupts and now_s() >= started_s + DRAIN_S_MAX:
                interrupted_count += busy_count
                listener.interrupt()
            elif busy_count:
                raise RequestsRunningError(
                    f"requests were still running after {DRAIN_S_MAX:g} s (count: {busy_count})"
                )
            forwarded_count = listener.forwarded_count
            try:
                is_confirmed = await asyncio.wait_for(
                    has_writes(), started_s + HOLD_S_MAX - now_s()
                )
            except TimeoutError:
                break
            if regions.active is not source or not target.is_up:
                raise PostponedError("a region failed during the switch")
            if listener.forwarded_count != forwarded_count:
                if not interrupts and now_s() >= started_s + DRAIN_S_MAX:
                    raise RequestsRunningError(
                        f"requests were still running after {DRAIN_S_MAX:g} s"
                    )
            elif is_confirmed:
                regions.move_to(target)
                return Handover(now_s() - started_s, interrupted_count)
            await asyncio.sleep(_RETRY_S)
    raise PostponedError(
        f"the last writes did not arrive in region {target.name} within {HOLD_S_MAX:g} s"
    )
