"""Requests the data of a lost version from the other regions."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from rucket.model.encoding.crc32c import crc32c
from rucket.model.errors import OperatingError, RegionRejectedError, RegionUnreachableError
from rucket.model.messages.comparison_messages import CompareRequest
from rucket.model.messages.refetch_messages import DataReply

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket.model.messages.refetch_messages import DataRead
    from rucket.ports.regions import PeerRegion
    from rucket.ports.tasks import Tasks
    from rucket.service.context import ServiceContext

_UNREACHABLE_S: Final = 5.0
"""How long an unreachable region is skipped, so that each version does not wait for a timeout."""


class DataUnavailableError(OperatingError):
    """No region can supply the correct data of a version at the moment."""


class DataSources:
    """The regions from which data can be fetched.

    Args:
        tasks: A task runner with dedicated threads, because a peer may be slow.
        pause_s: Returns the pause that keeps a transfer of some bytes within the bandwidth limit.
    """

    def __init__(
        self,
        context: ServiceContext,
        tasks: Tasks,
        peers: Mapping[str, PeerRegion],
        pause_s: Callable[[int], float] = lambda _: 0.0,
    ) -> None:
        self.names = tuple(peers)
        self._context = context
        self._tasks = tasks
        self._peers = peers
        self._pause_s = pause_s
        self._unreachable: dict[str, tuple[float, str]] = {}

    async def read(self, request: DataRead, names: Sequence[str]) -> tuple[str, bytes]:
        """Returns the first of the named regions that supplies the range, and the data.

        Raises:
            DataUnavailableError: No region supplied the range.
        """
        failures = []
        for name in names:
            reply = await self._request(name, request)
            if not reply.failure:
                await self._context.tasks.sleep(self._pause_s(len(reply.data)))
                return name, reply.data
            failures.append(f"{name}: {reply.failure}")
        raise DataUnavailableError("; ".join(failures))

    async def _request(self, name: str, request: DataRead) -> DataReply:
        context = self._context
        until_s, failure = self._unreachable.get(name, (0.0, ""))
        if failure and context.clock.monotonic_s() < until_s:
            return DataReply(failure=failure)
        message = CompareRequest(context.settings.region, request)
        try:
            response = await self._tasks.run_blocking(self._peers[name].compare, message)
        except RegionUnreachableError as error:
            self._unreachable[name] = context.clock.monotonic_s() + _UNREACHABLE_S, str(error)
            return DataReply(failure=str(error))
        except RegionRejectedError as error:
            return DataReply(failure=str(error))
        if not isinstance(reply := response.body, DataReply):
            return DataReply(failure="its response contained no data")
        is_intact = len(reply.data) == request.size_bytes and crc32c(reply.data) == reply.crc
        if reply.failure or is_intact:
            return reply
        return DataReply(failure="the data was corrupted in transit")
