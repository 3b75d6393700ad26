"""Sends the requests of a boto3 client through an httpx transport, such as a host's agent."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

import httpx
from botocore.awsrequest import AWSResponse
from botocore.exceptions import EndpointConnectionError

if TYPE_CHECKING:
    from collections.abc import Iterator

    from botocore.awsrequest import AWSPreparedRequest

_TIMEOUT_S: Final = 30.0


class _Body:
    """The part of a urllib3 response that botocore reads."""

    def __init__(self, content: bytes) -> None:
        self._content = content

    def stream(self) -> Iterator[bytes]:
        yield self._content


def send_through(client: Any, transport: httpx.BaseTransport | None) -> None:
    """Make `client` use `transport`, if there is one. Bodies must fit in memory."""

    def send(request: AWSPreparedRequest, **_: object) -> AWSResponse:
        headers, body = dict(request.headers.items()), request.body
        assert body is None or isinstance(body, bytes | str)
        try:
            with httpx.Client(transport=transport, trust_env=False, timeout=_TIMEOUT_S) as sender:
                reply = sender.request(request.method, request.url, content=body, headers=headers)
        except httpx.HTTPError as error:
            raise EndpointConnectionError(endpoint_url=request.url, error=error) from error
        reply_headers: Any = reply.headers
        return AWSResponse(request.url, reply.status_code, reply_headers, _Body(reply.content))

    if transport is not None:
        client.meta.events.register("before-send", send)
