"""Offers the sites of a real store to the requests of the guarantee checker."""

from __future__ import annotations

import asyncio
import re
import time
from itertools import count
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any, Final
from urllib.parse import urlsplit

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials as BotoCredentials

from rucket_platform.clients.retries import Cause, Retries, classify
from rucket_platform.clients.transport import NoResponse, Transport
from rucket_platform.histories.regions.workload.documents import element
from rucket_platform.histories.regions.workload.sites import Credentials, Response
from rucket_platform.verify.results import CheckEnded, Status
from rucket_platform.verify.runner import in_background

if TYPE_CHECKING:
    from collections.abc import Coroutine, Sequence

    from rucket_platform.clients.connection import Connection
    from rucket_platform.histories.regions.workload.sites import Request
    from rucket_platform.verify.scratch import Scratch
    from rucket_platform.verify.subject import Region

_TIMEOUT_S: Final = 30.0


class RealSites:
    """One node of each site. The links between the sites are never cut.

    Attributes:
        clock_error_s: Set this value once it has been measured.
        slowest_s: The duration of the slowest request since this value was reset.
    """

    delay_s = 0.0
    bulk_size_bytes = 256 * 1024

    def __init__(self, regions: Sequence[Region], scratch: Scratch) -> None:
        self.by_name = {it.name or urlsplit(it.target.endpoint).netloc: it for it in regions}
        self.connections = {name: it.connection() for name, it in self.by_name.items()}
        self.regions = tuple(self.by_name)
        first = self.connections[self.regions[0]]
        self.root = Credentials(first.access_key_id, first.secret_access_key)
        self.scratch = scratch
        self.clock_error_s = self.slowest_s = 0.0
        # Guarantee 4 allows 503, so these retries must not count against the store.
        self._retries = Retries(scratch.stopping)
        self._repeated: list[Request] = []
        self._transports = {
            name: Transport(connection, _TIMEOUT_S) for name, connection in self.connections.items()
        }

    def close(self) -> None:
        """Close all connections."""
        for transport in self._transports.values():
            transport.close()

    def now_s(self) -> float:
        """See `Sites.now_s`."""
        return time.monotonic()

    def running_s(self) -> float:
        """Return the time for timeouts, which stands still while this process gets no CPU."""
        return self.scratch.watchdog.now_s()

    async def sleep(self, duration_s: float) -> None:
        """See `Sites.sleep`."""
        await asyncio.sleep(duration_s)
        self.scratch.watchdog.note_progress()

    async def gather(self, coroutines: Sequence[Coroutine[Any, Any, object]]) -> None:
        """See `Sites.gather`. No request is still in flight when an error is raised."""
        for result in await asyncio.gather(*coroutines, return_exceptions=True):
            if isinstance(result, BaseException):
                raise result

    async def send(
        self, region: str, request: Request, credentials: Credentials | None
    ) -> Response | None:
        """See `Sites.send`. A request is repeated while the store is busy."""
        return await asyncio.wrap_future(
            in_background(lambda: self._send(region, request, credentials))
        )

    def may_have_applied_twice(self, request: Request) -> bool:
        """Return whether a change was repeated after a 503, which need not mean a refusal."""
        return any(it is request for it in self._repeated)

    def _send(
        self, region: str, request: Request, credentials: Credentials | None
    ) -> Response | None:
        response = None
        for attempt in count(1):
            response = self._send_once(region, request, credentials)
            if response is None or response.status < 400:
                break
            code = element(response.body.decode(errors="replace"), "Code")
            delay = response.headers.get("retry-after", "")
            pause_s = self._retries.pause_s(attempt, response.status, code, delay)
            if pause_s is None or classify(response.status, code) is not Cause.THROTTLED:
                break
            if code == "ServiceUnavailable" and request.method not in {"GET", "HEAD"}:
                self._repeated.append(request)
            self.scratch.stopping.wait(pause_s)
        return response

    def _send_once(
        self, region: str, request: Request, credentials: Credentials | None
    ) -> Response | None:
        if self.scratch.stopping.is_set():
            raise CheckEnded("The run has ended.", Status.UNCHECKED)
        connection = self.connections[region]
        url = _url_of(connection, request.target)
        given = {"host": _host_of(url), **request.headers}
        signed = AWSRequest(request.method, url, given, request.body)
        if credentials is not None:
            keys = BotoCredentials(*credentials)
            if credentials == self.root:
                keys = BotoCredentials(
                    connection.access_key_id, connection.secret_access_key, connection.session_token
                )
            S3SigV4Auth(keys, request.service, connection.s3_region).add_auth(signed)
        headers = {name.lower(): value for name, value in signed.headers.items()}
        prepared = SimpleNamespace(
            method=request.method, url=url, headers=headers, body=request.body or None
        )
        started_s = time.monotonic()
        try:
            with self.scratch.watchdog.request(connection.endpoint):
                return Response(*self._transports[region].send(prepared))
        except NoResponse:
            return None
        finally:
            self.slowest_s = max(self.slowest_s, time.monotonic() - started_s)


def _url_of(connection: Connection, target: str) -> str:
    """Return the URL for a path-style target, in the addressing style of a connection."""
    bucket = re.split("[/?]", target)[1]
    if not connection.domain_for(bucket):
        return connection.endpoint + target
    return f"{connection.bucket_url(bucket)}/{target[len(bucket) + 1 :].removeprefix('/')}"


def _host_of(url: str) -> str:
    parts = urlsplit(url)
    return parts.netloc.removesuffix(":443" if parts.scheme == "https" else ":80")
