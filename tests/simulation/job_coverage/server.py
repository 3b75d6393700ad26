"""A simulated server with a root client, for runs that wait for the effect of one job."""

from __future__ import annotations

import base64
import hashlib
import inspect
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from rucket.wire.app import make_app
from rucket.wire.s3.request_audit import RequestAudit
from tests.simulation.s3_client import S3Client
from tests.simulation.world import CREDENTIALS, World
from tests.simulation.world_settings import WorldSettings
from tests.simulator.errors import SimulationError
from tests.simulator.trace import Trace

if TYPE_CHECKING:
    from collections.abc import Callable, Coroutine, Mapping

    from rucket.ports.asgi import Application
    from rucket.service.context import ServiceContext
    from rucket.wire.s3.protocol.request_observer import RequestReport
    from tests.simulation.http_exchange import HttpResponse

_POLL_S = 0.5
_POLL_COUNT = 50


class NoEffectError(SimulationError):
    """The expected effect of a job did not occur."""


async def wait_for(sleep: Callable[[float], Any], condition: Callable[[], Any]) -> None:
    """Waits for a condition, which may be a coroutine function."""
    for _ in range(_POLL_COUNT):
        result = condition()
        if await result if inspect.isawaitable(result) else result:
            return
        await sleep(_POLL_S)
    raise NoEffectError(f"{condition.__qualname__} is false after {_POLL_COUNT * _POLL_S:g} s")


class Server(World):
    """A single server without random faults."""

    _clock_step_ms_max = 0

    def __init__(self, name: str, config: Mapping[str, Any]) -> None:
        settings = WorldSettings(
            self._make_app, gateway_count=1, garbage_interval_s=1.0, config=config
        )
        super().__init__(name, Trace(None), settings)
        self.reports: list[RequestReport] = []
        self._client = S3Client(
            CREDENTIALS,
            self.client_tasks,
            self.machine.clock,
            self.pick_gateway,
            random=SimpleNamespace(random=lambda: 1.0),
            may_fail=lambda: False,
        )

    def _make_app(self, context: ServiceContext, observer: Any) -> Application:
        audit = RequestAudit(context, [], "none") if self.config.audit.sink_names else None
        recorder = SimpleNamespace(finished=self.reports.append, crashed=observer.crashed)
        return make_app(context, recorder, audit=audit)

    def run(self, steps: Coroutine[Any, Any, Any]) -> Any:
        """Starts the server if necessary, and runs it until the steps have finished."""
        self.prepare_disk()
        self.node.start_unless_running()
        return self.scheduler.run(self.clients, steps)

    async def send(self, request: str, body: bytes = b"") -> HttpResponse:
        """Sends a request such as ``PUT /bucket?cors=``."""
        method, target = request.split()
        path, _, query = target.partition("?")
        digest = hashlib.md5(body, usedforsecurity=False).digest()
        headers = {"content-md5": base64.b64encode(digest).decode()} if body else {}
        return (await self._client.send(method, path, query, headers, body))[1]

    async def do(self, request: str, body: bytes = b"") -> bytes:
        """Sends a request that must succeed, and returns the body of the response."""
        response = await self.send(request, body)
        assert response.status < 300, f"{request}: {response.body!r}"
        return response.body

    async def until(self, condition: Callable[[], Any]) -> None:
        """See `wait_for`."""
        await wait_for(self.client_tasks.sleep, condition)

    async def until_status(self, request: str, status: int) -> None:
        """Repeats a request until its response has the status."""

        async def has_status() -> bool:
            return (await self.send(request)).status == status

        await self.until(has_status)

    def files(self, part: str) -> set[str]:
        """The files whose paths contain a string."""
        names = self.machine.device.names
        return {path for path in names.all() if part in path and not names.is_directory(path)}
