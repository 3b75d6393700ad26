"""Adds the security headers and the message framing to every response."""

from __future__ import annotations

from http import HTTPStatus
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from rucket.ports.asgi import Message, Receive, Scope, Send

_DEFAULT_HEADERS: Final = {
    b"content-security-policy": b"default-src 'none'; script-src 'self'; style-src 'self'; "
    b"img-src 'self'; media-src 'self'; font-src 'self'; connect-src 'self'; form-action 'self'; "
    b"base-uri 'none'; frame-ancestors 'none'",
    b"cache-control": b"no-store",
    b"cross-origin-resource-policy": b"same-origin",
    b"cross-origin-opener-policy": b"same-origin",
    b"referrer-policy": b"no-referrer",
    b"x-content-type-options": b"nosniff",
}
_CHUNKED: Final = (b"transfer-encoding", b"chunked")
_CLOSE: Final = (b"connection", b"close")
_STATUSES_WITHOUT_BODY: Final = frozenset({HTTPStatus.NO_CONTENT, HTTPStatus.NOT_MODIFIED})


class ResponseSender:
    """Passes a response on to the HTTP server.

    A body of unknown length is sent in chunks. HTTP/1.0, which nginx uses by default, has no
    chunked encoding, so in that case the body is ended by closing the connection.
    """

    def __init__(self, scope: Scope, send: Send) -> None:
        self._scope = scope
        self._send = send
        self._is_chunked = False
        self._has_unread_body = any(
            name == b"transfer-encoding" or (name == b"content-length" and value != b"0")
            for name, value in scope["headers"]
        )

    def wrap_receive(self, receive: Receive) -> Receive:
        """Wraps `receive` to record whether the request's body has been read.

        The HTTP server closes a connection that has unread input. The response must announce this,
        or the client would send its next request to the closed connection.
        """

        async def tracking_receive() -> Message:
            message = await receive()
            if not message.get("more_body"):
                self._has_unread_body = False
            return message

        return tracking_receive

    async def __call__(self, message: Message) -> None:
        """Sends one ASGI message."""
        if message["type"] == "http.response.start":
            message["headers"] = self._headers(message)
        elif self._scope["method"] == "HEAD":
            message["body"] = b""
        elif self._is_chunked:
            body = message.get("body", b"")
            chunk = b"%x\r\n%b\r\n" % (len(body), body) if body else b""
            message["body"] = chunk if message.get("more_body") else chunk + b"0\r\n\r\n"
        await self._send(message)

    def _headers(self, message: Message) -> list[tuple[bytes, bytes]]:
        headers = list(message["headers"])
        names = {name for name, _ in headers}
        headers += [pair for pair in _DEFAULT_HEADERS.items() if pair[0] not in names]
        if b"content-length" not in names and message["status"] not in _STATUSES_WITHOUT_BODY:
            self._is_chunked = self._scope["http_version"] != "1.0"
            headers.append(_CHUNKED if self._is_chunked else _CLOSE)
        if self._has_unread_body and _CLOSE not in headers:
            headers.append(_CLOSE)
        return headers
