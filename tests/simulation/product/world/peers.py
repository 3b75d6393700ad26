"""The client of another region, in place of `rucket.net.regions.region_client`."""

from __future__ import annotations

from inspect import iscoroutinefunction
from typing import TYPE_CHECKING, Any

from rucket.model.errors import OperatingError, RegionRejectedError
from rucket.model.messages.backlog_messages import BacklogQuery, BacklogReport
from rucket.model.messages.comparison_messages import CompareReply, CompareRequest
from rucket.model.messages.conflict_messages import ErasureReply, ErasureRequest
from rucket.model.messages.key_messages import ConditionalWrite, KeyReply, KeyRequest, WriteDecision
from rucket.model.messages.region_messages import (
    FORWARDED_HEADER,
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
from tests.simulation.http_exchange import HttpRequest, HttpResponse
from tests.simulator.process import SimulatedTasks

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable

    from rucket.ports.regions import ForwardedRequest
    from tests.simulation.product.world.ways import Ways


class _Forwarded:
    """A forwarded request and its response: the `ForwardedStream` and `ForwardedResponse` ports."""

    wants_body = True

    def __init__(self, send: Callable[[bytes], Awaitable[HttpResponse]]) -> None:
        self._send = send
        self._body = b""
        self.status = 0
        self.headers: list[tuple[str, str]] = []

    def write(self, data: bytes) -> None:
        self._body += data

    async def finish(self) -> _Forwarded:
        response = await self._send(self._body)
        self.status, self._body = response.status, response.body
        self.headers = list(response.headers.items())
        return self

    def read(self) -> bytes:
        body, self._body = self._body, b""
        return body

    def close(self) -> None:
        self._body = b""

    abort = close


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

    async def commit_write(self, write: ConditionalWrite) -> WriteDecision:
        body = await self._send_request("POST", "/writes", encode_message(write))
        return decode_message(body, WriteDecision)

    async def erase_conflicts(self, request: ErasureRequest) -> ErasureReply:
        body = await self._send_request("POST", "/conflicts", encode_message(request))
        return decode_message(body, ErasureReply)

    async def read_backlog(self) -> BacklogReport:
        body = await self._send_request("POST", "/backlog", encode_message(BacklogQuery()))
        return decode_message(body, BacklogReport)

    def open_stream(self, request: ForwardedRequest) -> _Forwarded:
        async def send(body: bytes) -> HttpResponse:
            headers = {**request.headers, FORWARDED_HEADER: request.remote}
            sent = HttpRequest(request.method, request.raw_path, request.raw_query, headers, body)
            return await self._ways.request(self._source, self.name, sent)

        return _Forwarded(send)

    async def forward(self, request: ForwardedRequest) -> _Forwarded:
        stream = self.open_stream(request)
        stream.write(request.body)
        return await stream.finish()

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
