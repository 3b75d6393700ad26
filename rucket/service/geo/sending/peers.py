"""Calls other regions on behalf of a client request, and waits for a quorum of them to respond."""

from __future__ import annotations

import math
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from rucket.model.errors import OperatingError, RegionRejectedError, RegionUnreachableError
from rucket.ports.regions import NodeChoice, Throttled
from rucket.service.geo.sending.call_queue import CallQueue

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Sequence

    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Promise, Task, Tasks


RESPONSE_TIMEOUT_S: Final = 3.0
"""The time within which a reachable region responds (`rucket.service.geo.sending.reachability`)."""

_PENDING_CALLS_MAX: Final = 4096
_DATA_CALLS_MAX: Final = 4
_PROBE_PAUSE_S: Final = 0.5
_CHECK_AFTER_S: Final = 0.5
_NEXT_NODE_AFTER_S: Final = 0.7
_NODES_ASKED_MAX: Final = 4
_REFUSALS_RETRIED: Final = 2
_REFUSAL_PAUSE_S: Final = 0.1


class Peer:
    """Another region, with dedicated thread pools so that it cannot block other work.

    A forwarded request can wait for a conditional write, and a conditional write waits for
    messages. With a shared pool, two busy regions could deadlock by filling their pools with calls
    that wait for each other. Each of these three kinds of call therefore has a separate pool.

    Args:
        questions: Runs the calls of `ask`, which must not wait behind transfers of data. A peer
            that transfers no data can leave those calls in `messages`.

    Attributes:
        messages: Runs calls that the other region completes without calling any region.
        decisions: Runs conditional writes that the other region commits.
        requests: Runs forwarded client requests.
        is_unresponsive: Whether `ask` has timed out, and the region has not responded since.
        responded_s, failures_s: The time of the last success, and of the first and last failure
            since then (`rucket.service.geo.sending.confirmation`).
    """

    def __init__(
        self,
        region: PeerRegion,
        messages: Tasks,
        decisions: Tasks,
        requests: Tasks,
        questions: Tasks | None = None,
    ) -> None:
        self.name = region.name
        self.region = region
        self.messages = messages
        self.decisions = decisions
        self.requests = requests
        self.is_unresponsive = False
        self.responded_s = -math.inf
        self.failures_s: tuple[float, float] | None = None
        self._pending_count = 0
        self._questions = CallQueue(region.name, questions or messages)
        self._data_calls: list[Task[None]] = []
        self._failed_data_calls: list[Task[None]] = []

    @property
    def is_busy(self) -> bool:
        """Whether so many calls of `ask` wait for their turn that requests should be refused."""
        return self._questions.is_long

    @property
    def may_ask_for_data(self) -> bool:
        """Whether the link has room for a call of `ask_for_data`.

        A transfer continues after its timeout, so the copies for retries could fill a slow link.
        """
        self._data_calls = [each for each in self._data_calls if not each.done()]
        self._failed_data_calls = [each for each in self._failed_data_calls if not each.done()]
        return len(self._data_calls) < _DATA_CALLS_MAX and not self._failed_data_calls

    async def ask[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Makes a call that a client request can do without. The call must be safe to repeat.

        After a timeout, handshakes run in the background until the region responds again, so that
        no further request waits for it.

        Raises:
            RegionUnreachableError: The region is unresponsive. The call may still take effect.
            RegionRejectedError: The region refused the call several times.
        """
        return await self._retry_refusals(partial(self._ask_once, work, *arguments))

    async def ask_for_data[T](self, work: Callable[..., T], *arguments: Any) -> T:
        """Like `ask`, for a call whose response contains the data of objects.

        Data can be late on a slow link to a healthy region. A timeout therefore does not make the
        region unresponsive. Otherwise, the client's retry would skip the region with newer data.
        Check `may_ask_for_data` first.
        """
        self._check_responsive()
        return await self._retry_refusals(partial(self._fetch, partial(work, *arguments)))

    async def _fetch[T](self, work: Callable[[], T]) -> T:
        result: Promise[T] = self.messages.promise()
        call = self._start(self.messages, result, work)
        self._data_calls.append(call)
        try:
            return await self._await_any_node(result, work)
        except RegionUnreachableError:
            self._failed_data_calls.append(call)
            raise

    async def _retry_refusals[T](self, attempt: Callable[[], Awaitable[T]]) -> T:
        for _ in range(_REFUSALS_RETRIED):  # An overloaded node refuses calls for a moment.
            with suppress(RegionRejectedError):
                return await attempt()
            await self.messages.sleep(_REFUSAL_PAUSE_S)
        return await attempt()

    async def wait_while_responsive[T](
        self, start: Callable[[], Awaitable[T]], discard: Callable[[T], None] = lambda _: None
    ) -> T:
        """Like `ask`, for work that can take long even in a healthy region, such as a read.

        The wait ends early only if the region does not respond to a handshake either.

        Args:
            start: Begins the work, which must have its own timeout and must be safe to repeat.
            discard: Releases a result that has arrived too late.

        Raises:
            RegionUnreachableError: The region is unresponsive. The work may still take effect.
        """
        self._check_responsive()
        self._check_pending_count()
        result: Promise[T] = self.messages.promise()

        async def run() -> None:
            try:
                value = await start()
            except Exception as error:  # noqa: BLE001 -- raised in the caller
                result.set_exception(error)
            else:
                if result.done():
                    discard(value)
                result.set_result(value)
            finally:
                self._pending_count -= 1

        def begin() -> None:
            self._pending_count += 1
            self.messages.spawn(run(), "call region")

        begin()
        watch = self.messages.spawn(self._watch(result, begin), "watch region")
        try:
            return await result
        finally:
            watch.cancel()

    async def _watch[T](self, result: Promise[T], repeat: Callable[[], None]) -> None:
        """Fails `result` once the region stops responding to handshakes."""
        may_repeat = isinstance(self.region, NodeChoice) and self.region.node_count > 1
        await self.messages.sleep(_CHECK_AFTER_S)
        while True:
            try:
                with suppress(RegionRejectedError):
                    await self._ask_once(self.region.handshake, "")
            except RegionUnreachableError as error:
                result.set_exception(error)
                return
            if may_repeat:  # The first attempt may be waiting for a silent node.
                may_repeat = False
                repeat()
            await self.messages.sleep(RESPONSE_TIMEOUT_S)

    def _check_responsive(self) -> None:
        if self.is_unresponsive:
            raise RegionUnreachableError(f"region {self.name} is not responding")

    def _check_pending_count(self) -> None:
        if self._pending_count >= _PENDING_CALLS_MAX:
            raise RegionUnreachableError(f"too many calls to region {self.name} are pending")

    async def _ask_once[T](self, work: Callable[..., T], *arguments: Any) -> T:
        self._check_responsive()
        async with self._questions.turn():
            self._check_responsive()  # An earlier call may have timed out meanwhile.
            try:
                return await self._call_any_node(partial(work, *arguments))
            except RegionUnreachableError as error:
                if isinstance(error.__cause__, TimeoutError) and not self.is_unresponsive:
                    self.is_unresponsive = True
                    self.messages.spawn(self._probe(), "probe region")
                raise

    async def _call_any_node[T](self, work: Callable[[], T]) -> T:
        """Makes a call that neither this process's other calls nor its rate limit can time out."""
        if isinstance(self.region, Throttled):
            work = partial(self.region.without_delay, work)
        result: Promise[T] = self.messages.promise()
        self._questions.start(result, work)
        return await self._await_any_node(result, work)

    async def _await_any_node[T](self, result: Promise[T], work: Callable[[], T]) -> T:
        """Repeats a late call at further nodes, so that one silent node does not hide a cluster."""
        if not isinstance(self.region, NodeChoice) or self.region.node_count == 1:
            return await self._wait(self.messages, RESPONSE_TIMEOUT_S, result)
        repeating = self.messages.spawn(self._repeat(self.region, result, work), "call other nodes")
        try:
            return await self._wait(self.messages, RESPONSE_TIMEOUT_S, result)
        finally:
            repeating.cancel()

    async def _repeat[T](
        self, nodes: NodeChoice, result: Promise[T], work: Callable[[], T]
    ) -> None:
        for offset in range(1, min(nodes.node_count, _NODES_ASKED_MAX)):
            await self.messages.sleep(_NEXT_NODE_AFTER_S)
            self._questions.repeat(result, partial(nodes.at_other_node, offset, work))

    async def _probe(self) -> None:
        """Waits until a call no longer times out. A call that fails at once delays no request."""
        try:
            while True:
                try:
                    await self._call_any_node(partial(self.region.handshake, ""))
                except OperatingError as error:
                    if isinstance(error.__cause__, TimeoutError):
                        await self.messages.sleep(_PROBE_PAUSE_S)
                        continue
                else:
                    self.failures_s = None  # The next failure begins another outage.
                return
        finally:
            self.is_unresponsive = False

    async def call[T](
        self, pool: Tasks, timeout_s: float, work: Callable[..., T], *arguments: Any
    ) -> T:
        """Make a blocking call to the region, using one of this peer's thread pools.

        Raises:
            RegionUnreachableError: the call timed out, and may still take effect. Also raised
                without making the call if too many earlier calls are pending.
        """
        result: Promise[T] = pool.promise()
        self._start(pool, result, partial(work, *arguments))
        return await self._wait(pool, timeout_s, result)

    def _start[T](self, pool: Tasks, result: Promise[T], work: Callable[[], T]) -> Task[None]:
        self._check_pending_count()

        async def run() -> None:
            # A thread cannot be cancelled, so a call counts as pending even after its timeout.
            try:
                result.set_result(await pool.run_blocking(work))
            except Exception as error:  # noqa: BLE001 -- raised in the caller
                result.set_exception(error)
            finally:
                self._pending_count -= 1

        self._pending_count += 1
        return pool.spawn(run(), "call region")

    async def _wait[T](self, pool: Tasks, timeout_s: float, result: Promise[T]) -> T:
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
