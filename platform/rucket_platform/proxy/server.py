"""Accepts S3 requests, records them, and passes each one to an `Exchange`."""

from __future__ import annotations

import asyncio
import logging
import time
from contextlib import asynccontextmanager
from typing import TYPE_CHECKING

from aiohttp import ClientError, web
from aiohttp.http import HttpProcessingError

from rucket_platform.errors import FaultError, ServerUnreachable
from rucket_platform.proxy.bodies import Disconnect
from rucket_platform.proxy.exchange import Exchange
from rucket_platform.proxy.operations import identify, operation_methods
from rucket_platform.proxy.recording import Recording
from rucket_platform.proxy.responses import error_response
from rucket_platform.proxy.rule_set import RuleSet
from rucket_platform.proxy.rules import Fault
from rucket_platform.proxy.stale_reads import StaleCache
from rucket_platform.proxy.upstream import HEADER_BYTES_MAX, HEADER_COUNT_MAX, Upstream
from rucket_platform.settings_file.server_config import join_address

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable
    from ssl import SSLContext

    from rucket_platform.proxy.recording import RecordedRequest
    from rucket_platform.proxy.upstream import UpstreamSettings

IN_FLIGHT_MAX = 1000
SHUTDOWN_TIMEOUT_S = 0.1
_ABANDONED_TIMEOUT_S = 60.0  # The time for the store to respond to a request without a client.

# aiohttp's message about a malformed request quotes the request, which may contain credentials.
_logger = logging.getLogger(__name__)
_logger.addFilter(
    lambda record: not (record.exc_info and isinstance(record.exc_info[1], HttpProcessingError))
)


class FaultProxy:
    """The S3 endpoint of the proxy.

    Args:
        on_finished: Called with the record of each request when the request has ended.
    """

    def __init__(
        self,
        settings: UpstreamSettings,
        on_finished: Callable[[RecordedRequest], None] = lambda _: None,
    ) -> None:
        self.rules = RuleSet()
        self.recording = Recording()
        self._settings = settings
        self._on_finished = on_finished
        self._cache = StaleCache()
        self._in_flight = 0
        self._delayed: set[asyncio.Task[web.StreamResponse]] = set()

    def discard_delayed(self) -> None:
        """End the requests that a delay rule has matched. Any thread may call this method."""
        for task in self._delayed.copy():
            task.get_loop().call_soon_threadsafe(task.cancel)

    @asynccontextmanager
    async def serve(
        self, host: str, port: int, tls: SSLContext | None = None
    ) -> AsyncIterator[str]:
        """Accept requests until the context ends, and yield the URL. Port 0 is any free port."""
        operation_methods()  # Load the service model now, so that the first request is not slow.
        upstream = Upstream(self._settings)
        server = web.Server(
            lambda request: self._handle(request, upstream),
            handler_cancellation=True,
            auto_decompress=False,
            access_log=None,
            logger=_logger,
            max_line_size=HEADER_BYTES_MAX,
            max_field_size=HEADER_BYTES_MAX,
            max_headers=HEADER_COUNT_MAX,
        )
        runner = web.ServerRunner(server, shutdown_timeout=SHUTDOWN_TIMEOUT_S)
        try:
            async with listening(runner, host, port, tls) as url:
                yield url
        finally:
            self.discard_delayed()
            await asyncio.gather(*self._delayed, return_exceptions=True)
            await upstream.close()

    async def _handle(self, request: web.BaseRequest, upstream: Upstream) -> web.StreamResponse:
        target, headers = request.raw_path, request.headers
        if not target.startswith("/"):
            return _refusal("InvalidRequest", "Use the proxy as an S3 endpoint, not an HTTP proxy.")
        if self._in_flight >= IN_FLIGHT_MAX:
            return _refusal("SlowDown", f"The proxy allows {IN_FLIGHT_MAX} concurrent requests.")
        host_bucket = upstream.host_bucket(headers.get("Host", ""))
        call = identify(request.method, target, headers, host_bucket)
        record = self.recording.add(request.method, call, headers)
        rules = [rule for rule in self.rules.active() if rule.matches(call)]
        exchange = Exchange(request, call, record, rules, upstream, self._cache)
        delays_s = [each.rule.delay_s or 0 for each in rules if each.rule.fault is Fault.DELAY]
        if not delays_s:
            return await self._respond(exchange)
        # aiohttp cancels this handler when the client leaves, but a delayed request must continue.
        task = asyncio.create_task(self._respond(exchange))
        self._delayed.add(task)
        task.add_done_callback(self._delayed.discard)
        try:
            return await asyncio.shield(task)
        except asyncio.CancelledError:
            timeout_s = 0 if exchange.spool is None else max(delays_s) + _ABANDONED_TIMEOUT_S
            timer = task.get_loop().call_later(timeout_s, task.cancel)
            task.add_done_callback(lambda _: timer.cancel())
            raise

    async def _respond(self, exchange: Exchange) -> web.StreamResponse:
        request, record, started_s = exchange.request, exchange.record, time.monotonic()
        self._in_flight += 1
        try:
            try:
                response = await exchange.respond()
            except ServerUnreachable as error:
                response = _refusal("BadGateway", str(error))
        except Disconnect, ClientError, ConnectionError, web.RequestPayloadError:
            if request.transport is not None:
                request.transport.close()
            return web.Response()  # aiohttp discards the response on a closed connection.
        else:
            record.status = response.status
            return response
        finally:
            self._in_flight -= 1
            record.duration_ms = round((time.monotonic() - started_s) * 1000, 3)
            self._on_finished(record)


@asynccontextmanager
async def listening(
    runner: web.BaseRunner, host: str, port: int, tls: SSLContext | None = None
) -> AsyncIterator[str]:
    """Run an aiohttp server until the context ends, and yield its URL.

    Raises:
        FaultError: The address cannot be bound.
    """
    await runner.setup()
    try:
        try:
            await web.TCPSite(runner, host, port, ssl_context=tls, backlog=IN_FLIGHT_MAX).start()
        except OSError as error:
            raise FaultError(
                f"cannot listen on {join_address(host, port)}: {error.strerror}. Choose another "
                "address, or port 0 for any free port"
            ) from error
        yield f"{'https' if tls else 'http'}://{join_address(*runner.addresses[0][:2])}"
    finally:
        await runner.cleanup()


def _refusal(code: str, message: str) -> web.Response:
    """Return an error that closes the connection, because the request body has not been read."""
    response = error_response(code, message=message)
    response.force_close()
    return response
