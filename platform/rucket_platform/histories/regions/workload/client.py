"""Sends the requests of all stories, and records them with their responses."""

from __future__ import annotations

import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Final

from rucket_platform.histories.regions.calls import ANONYMOUS, ROOT, Call, Kind, RegionHistory
from rucket_platform.histories.regions.workload.sites import Response

if TYPE_CHECKING:
    from collections.abc import Sequence

    from rucket_platform.histories.regions.workload.sites import Credentials, Request, Sites

_NO_RESPONSE: Final = Response(0, {}, b"")
_ERROR_CODE: Final = re.compile(rb'<Code>(\w+)</Code>|"[Cc]ode": ?"(\w+)"')
_ERROR_MESSAGE: Final = re.compile(rb'<Message>(.*?)</Message>|"[Mm]essage": ?"((?:[^"\\]|\\.)*)"')
_TRANSIENT_CODES: Final = frozenset({"ServiceUnavailable", "SlowDown"})


class SetupError(Exception):
    """A request has failed without which a story cannot run."""


class Client:
    """The connection of the stories to the regions.

    Attributes:
        credentials: The key of each actor.
        regions: The regions that have clients at the moment.
    """

    def __init__(self, sites: Sites) -> None:
        self.sites = sites
        self.regions = sites.regions
        self.history = RegionHistory()
        self.credentials: dict[str, Credentials | None] = {ROOT: sites.root, ANONYMOUS: None}
        self._write_count = 0

    def new_value(self) -> str:
        """Returns a value that no other request has."""
        self._write_count += 1
        return f"w{self._write_count}"

    async def send(self, call: Call, request: Request, *, further: Sequence[Call] = ()) -> Response:
        """Sends a request, and fills in the times and the outcome of its call.

        Args:
            further: The calls for the other items that the request changes.
        """
        calls = (call, *further)
        self.history.calls += calls
        started_s = self.sites.now_s()
        for each in calls:
            each.started_s = started_s
        return await self.resume(call, request, further=further)

    async def resume(
        self, call: Call, request: Request, *, further: Sequence[Call] = ()
    ) -> Response:
        """Sends the next request of a call that needs several, such as a multipart upload."""
        response = await self.sites.send(call.region, request, self.credentials[call.actor])
        response = response or _NO_RESPONSE
        ended_s, (status, code) = self.sites.now_s(), _outcome(request, response)
        is_unavailable = status == HTTPStatus.SERVICE_UNAVAILABLE
        match = _ERROR_MESSAGE.search(response.body) if is_unavailable else None
        for each in (call, *further):
            each.ended_s, each.status, each.code = ended_s, status, code
            each.message = (match[1] or match[2] or b"").decode(errors="replace") if match else ""
        return response

    async def require(self, call: Call, request: Request) -> Response:
        """Sends a request that must succeed.

        Raises:
            SetupError: It has failed.
        """
        response = await self.send(call, request)
        if not call.is_done:
            raise SetupError(f"{call}: {response.body[:300]!r}")
        return response

    async def administer(self, region: str, action: str, request: Request) -> Response:
        """Makes a change that no rule models, and that must succeed."""
        return await self.require(Call(Kind.ADMINISTER, action, region), request)


def _outcome(request: Request, response: Response) -> tuple[int, str]:
    """Returns the status and the error code. Some operations report errors with status 200."""
    is_error = response.status >= HTTPStatus.MULTIPLE_CHOICES
    has_error = request.method != "GET" and b"<Error>" in response.body
    match = _ERROR_CODE.search(response.body) if is_error or has_error else None
    code = (match[1] or match[2]).decode() if match else ""
    if is_error or not has_error:
        return response.status, code
    if code in _TRANSIENT_CODES:
        return HTTPStatus.SERVICE_UNAVAILABLE.value, code
    status = HTTPStatus.INTERNAL_SERVER_ERROR if code == "InternalError" else HTTPStatus.BAD_REQUEST
    return status.value, code
