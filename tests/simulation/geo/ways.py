"""The ways between simulated regions, in place of `rucket.net.regions.region_client`: the same
requests reach the real application of the other region, if they do.

::

    stream ── run_blocking ──> request ~~~~~> gateway of the other region
                                  <~~~~~ answer          ~~~ may be cut, in one direction only

A request, or its answer, may be lost; what its sender has given up may arrive much later.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import replace
from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any

from rucket.model.errors import OperatingError, RegionRejectedError, RegionUnreachableError
from rucket.model.messages.comparison_messages import CompareReply, CompareRequest
from rucket.model.messages.key_messages import KeyReply, KeyRequest
from rucket.model.messages.region_messages import (
    PATH,
    Batch,
    BatchResponse,
    RegionHandshake,
    UploadRequest,
    UploadState,
    decode_message,
    encode_message,
    encode_piece,
)
from rucket.ports.transport import ConnectionLostError
from tests.simulation.http_exchange import HttpRequest, exchange
from tests.simulator.process import Process, SimulatedTasks

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.simulation.geo.region_world import RegionWorld
    from tests.simulation.http_exchange import HttpResponse
    from tests.simulator.scheduler import Scheduler

_TIMEOUT_S = 10.0
_SILENCE_S = 60.0
_DELAYS_S = (0.001, 0.02, 0.2)
_LATE_S_MAX = 5.0


class Ways:
    """All ways between some regions.

    Attributes:
        regions: by name.
        cut: from where to where nothing arrives.
        is_silent: whether a cut link drops packets, so that a request fails only after a minute.
        loss_rate: how often a request, or an answer, is lost otherwise.
        late_rate: how often a request that seems lost arrives later, even over a cut link.
        piece_delay_s: the additional time that each piece of a large version takes.
    """

    def __init__(self, scheduler: Scheduler) -> None:
        self.regions: dict[str, RegionWorld] = {}
        self.cut: set[tuple[str, str]] = set()
        self.loss_rate = self.piece_delay_s = 0.0
        self.late_rate = 0.5
        self.is_silent = False
        self._random = scheduler.random_stream("ways")
        self._network = Process(scheduler, "ways")
        self._tasks = SimulatedTasks(self._network)

    async def request(self, source: str, target: str, request: HttpRequest) -> HttpResponse:
        """The answer of a region to another one.

        Raises:
            RegionUnreachableError: there is none; it may have done what it was asked.
        """
        request = replace(request, peer_name=source)
        if self.piece_delay_s and request.raw_path.startswith(f"{PATH}/uploads/".encode()):
            await self._tasks.sleep(self.piece_delay_s)
        await self._travel(source, target, request)
        gateway = self.regions[target].pick_gateway()
        if gateway is None:
            raise RegionUnreachableError(f"nobody is there in {target}")
        try:
            response = await self._tasks.within(_TIMEOUT_S, exchange(gateway, request))
        except (ConnectionLostError, TimeoutError) as error:
            raise RegionUnreachableError(f"{target} doesn't answer: {error!r}") from error
        await self._travel(target, source)
        return response

    async def _travel(self, source: str, target: str, request: HttpRequest | None = None) -> None:
        await self._tasks.sleep(self._random.choice(_DELAYS_S) * self._random.random())
        if (source, target) not in self.cut and self._random.random() >= self.loss_rate:
            return
        if request is not None and self._random.random() < self.late_rate:
            self._tasks.spawn(self._arrive_late(target, request), "late request")
        if self.is_silent:
            await self._tasks.sleep(_SILENCE_S)
        raise RegionUnreachableError(f"nothing gets from {source} to {target}")

    async def _arrive_late(self, target: str, request: HttpRequest) -> None:
        await self._tasks.sleep(self._random.random() * _LATE_S_MAX)
        gateway = self.regions[target].pick_gateway()
        if gateway is not None:
            with suppress(ConnectionLostError):  # nobody waits for the answer
                await exchange(gateway, request)


class Way:
    """The `PeerRegion` port, but that its calls are awaited: `TasksWithWays` does so."""

    def __init__(self, ways: Ways, source: str, target: str) -> None:
        self.name = target
        self._ways = ways
        self._source = source

    async def handshake(self, own_name: str) -> RegionHandshake:
        """See `PeerRegion.handshake`."""
        return decode_message(await self._send_request("GET", "", query=own_name), RegionHandshake)

    async def send_changes(self, batch: Batch) -> BatchResponse:
        """See `PeerRegion.send_changes`."""
        return decode_message(
            await self._send_request("POST", "/changes", encode_message(batch)), BatchResponse
        )

    async def open_upload(self, request: UploadRequest) -> UploadState:
        """See `PeerRegion.open_upload`."""
        data = await self._send_request("POST", "/uploads", encode_message(request))
        return decode_message(data, UploadState)

    async def compare(self, request: CompareRequest) -> CompareReply:
        """See `PeerRegion.compare`."""
        data = await self._send_request("POST", "/compare", encode_message(request))
        return decode_message(data, CompareReply)

    async def send_piece(self, name: str, upload_id: bytes, number: int, data: bytes) -> None:
        """See `PeerRegion.send_piece`."""
        await self._send_request(
            "PUT", f"/uploads/{name}/{upload_id.hex()}/{number}", encode_piece(data)
        )

    async def read_keys(self, request: KeyRequest) -> KeyReply:
        """See `PeerRegion.read_keys`."""
        data = await self._send_request("POST", "/keys", encode_message(request))
        return decode_message(data, KeyReply)

    async def _send_request(
        self, method: str, path: str, body: bytes = b"", query: str = ""
    ) -> bytes:
        headers = {"content-length": str(len(body))}
        request = HttpRequest(method, (PATH + path).encode(), query.encode(), headers, body)
        response = await self._ways.request(self._source, self.name, request)
        if response.status != 200:
            raise RegionRejectedError(f"region {self.name} refuses: {response.body!r}")
        return response.body


class TasksWithWays(SimulatedTasks):
    """Tasks that can do blocking work which waits for other processes, as a thread would: also when
    nobody awaits it any more.
    """

    async def run_blocking(self, work: Callable[..., Any], *arguments: Any) -> Any:
        """See `Tasks.run_blocking`."""
        if not iscoroutinefunction(work):
            return await super().run_blocking(work, *arguments)
        done = self.promise()

        async def execute() -> None:
            try:
                done.set_result(await work(*arguments))
            except OperatingError as error:
                done.set_exception(error)

        self.spawn(execute(), getattr(work, "func", work).__name__)
        return await done
