"""Calls other regions on behalf of a client request, and waits for a quorum of them to respond."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any, Final, TypeVar

from rucket.model.errors import OperatingError, RegionRejectedError, RegionUnreachableError

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Promise, Tasks

T = TypeVar("T")

RESPONSE_TIMEOUT_S: Final = 3.0
"""The time within which a reachable region responds (`rucket.service.geo.sending.reachability`)."""

_PENDING_CALLS_MAX: Final = 4096
_PROBE_PAUSE_S: Final = 0.5
_REFUSALS_RETRIED: Final = 2
_REFUSAL_PAUSE_S: Final = 0.1


class Peer:
    """Another region, with dedicated thread pools so that it cannot block other work.

    A forwarded request can wait for a conditional write, and a conditional write waits for
    messages. With a shared pool, two busy regions could deadlock by filling their pools with calls
    that wait for each other. Each of these three kinds of call therefore has a separate pool.

    Attributes:
        messages: Runs calls that the other region completes without calling any region.
        decisions: Runs conditional writes that the other region commits.
        requests: Runs forwarded client requests.
        is_unresponsive: Whether `ask` has timed out, and the region has not responded since.
    """

    def __init__(
        self, region: PeerRegion, messages: Tasks, decisions: Tasks, requests: Tasks
    ) -> None:
        self.name = region.name
        self.region = region
        self.messages = messages
        self.decisions = decisions
        self.requests = requests
        self.is_unresponsive = False
        self._pending_count = 0

    async def ask(self, work: Callable[..., T], *arguments: Any) -> T:
        """Makes a call that a client request can do without.

        After a timeout, handshakes run in the background until the region responds again, so that
        no further request waits for it.

        Raises:
            RegionUnreachableError: The region is unresponsive. The call may still take effect.
            RegionRejectedError: The region refused the call several times.
        """
        for _ in range(_REFUSALS_RETRIED):  # An overloaded node refuses calls for a moment.
            with suppress(RegionRejectedError):
                return await self._ask_once(work, *arguments)
            await self.messages.sleep(_REFUSAL_PAUSE_S)
        return await self._ask_once(work, *arguments)

    async def _ask_once(self, work: Callable[..., T], *arguments: Any) -> T:
        if self.is_unresponsive:
            raise RegionUnreachableError(f"region {self.name} is not responding")
        try:
            return await self.call(self.messages, RESPONSE_TIMEOUT_S, work, *arguments)
        except RegionUnreachableError as error:
            if isinstance(error.__cause__, TimeoutError) and not self.is_unresponsive:
                self.is_unresponsive = True
                self.messages.spawn(self._probe(), "probe region")
            raise

    async def _probe(self) -> None:
        """Waits until a call no longer times out. A call that fails at once delays no request."""
        try:
            while True:
                try:
                    await self.call(self.messages, RESPONSE_TIMEOUT_S, self.region.handshake, "")
                except OperatingError as error:
                    if isinstance(error.__cause__, TimeoutError):
                        await self.messages.sleep(_PROBE_PAUSE_S)
                        continue
                return
        finally:
            self.is_unresponsive = False

    async def call(
        self, pool: Tasks, timeout_s: float, work: Callable[..., T], *arguments: Any
    ) -> T:
        """Make a blocking call to the region, using one of this peer's thread pools.

        Raises:
            RegionUnreachableError: the call timed out, and may still take effect. Also raised
                without making the call if too many earlier calls are pending.
        """
        if self._pending_count >= _PENDING_CALLS_MAX:
            raise RegionUnreachableError(f"too many calls to region {self.name} are pending")
        result: Promise[T] = pool.promise()

        async def run() -> None:
            # A thread cannot be cancelled, so a call counts as pending even after its timeout.
            try:
                result.set_result(await pool.run_blocking(work, *arguments))
            except Exception as error:  # noqa: BLE001 -- raised in the caller
                result.set_exception(error)
            finally:
                self._pending_count -= 1

        self._pending_count += 1
        pool.spawn(run(), "call region")
        try:
            return await pool.within(timeout_s, result)
        except TimeoutError as error:
            message = f"region {self.name} did not respond within {timeout_s:g} s"
            raise RegionUnreachableError(message) from error


def majority_of(peers: Sequence[Peer]) -> int:
    """Return how many other regions form a majority together with this region."""
    return (len(peers) + 1) // 2


async def reach_quorum(
    tasks: Tasks,
    peers: Sequence[Peer],
    needed: int,
    work: Callable[[Peer], Awaitable[bool]],
    timeout_s: float,
) -> bool:
    """Run `work` for all peers at once, and return whether `needed` of them succeeded in time.

    An `OperatingError` counts as a failure. Unfinished work keeps running after this function
    returns.
    """
    if needed <= 0 or not peers:
        return needed <= 0
    reached: Promise[bool] = tasks.promise()
    results: list[bool] = []

    async def run(peer: Peer) -> None:
        try:
            results.append(await work(peer))
        except OperatingError:
            results.append(False)
        if sum(results) >= needed or len(results) == len(peers):
            reached.set_result(sum(results) >= needed)

    for peer in peers:
        tasks.spawn(run(peer), "region quorum")
    try:
        return await tasks.within(timeout_s, reached)
    except TimeoutError:
        return False
