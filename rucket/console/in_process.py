"""Calls an ASGI application in this process, and streams the response with backpressure."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from starlette.requests import ClientDisconnect

from rucket.ports.asgi import ClientGoneError

if TYPE_CHECKING:
    from collections.abc import AsyncIterable, AsyncIterator

    from rucket.ports.asgi import Application, Message, Scope


class BrokenResponseError(OSError):
    """The application stopped before its response was complete."""


class Stream:
    """A response whose body has not been read yet. Creating this object starts the request.

    Attributes:
        status: the HTTP status, which is known after `wait_for_headers`.
        headers: the response headers with lowercase names, which are known after
            `wait_for_headers`.
        task: the task that runs the application.
    """

    def __init__(
        self, application: Application, scope: Scope, body: bytes | AsyncIterable[bytes]
    ) -> None:
        self.status = 0
        self.headers: dict[str, str] = {}
        self._body = body if isinstance(body, bytes) else aiter(body)
        self._is_body_sent = False
        self._chunk: bytes | None = None
        self._is_complete = False
        self._is_closed = False
        self._changed = asyncio.Event()
        self.task = asyncio.ensure_future(application(scope, self._receive, self._send))
        self.task.add_done_callback(lambda _: self._notify())

    async def wait_for_headers(self) -> None:
        """Waits for the status and the headers.

        Raises:
            BrokenResponseError: the application sent no response.
        """
        while not self.status:
            await self._wait_for_application()

    async def __aiter__(self) -> AsyncIterator[bytes]:
        while self._chunk is not None or not self._is_complete:
            if self._chunk is None:
                await self._wait_for_application()
                continue
            chunk, self._chunk = self._chunk, None
            self._notify()
            yield chunk

    async def read(self) -> bytes:
        """Returns the whole body.

        Raises:
            BrokenResponseError: the body is incomplete.
        """
        return b"".join([chunk async for chunk in self])

    async def close(self) -> None:
        """Discards the rest of the response and waits for the application.

        To the application, the client appears to have disconnected. The application is never
        cancelled, so a write in progress runs to completion.
        """
        self._is_closed = True
        self._notify()
        if not self.task.done():
            await asyncio.wait([self.task])

    async def _wait_for_application(self) -> None:
        if self.task.done():
            cause = None if self.task.cancelled() else self.task.exception()
            raise BrokenResponseError("the API's response is incomplete") from cause
        await self._changed.wait()

    def _notify(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()

    async def _receive(self) -> Message:
        while self._is_body_sent and not self._is_closed:
            await self._changed.wait()
        if self._is_closed:
            return {"type": "http.disconnect"}
        if isinstance(self._body, bytes):
            self._is_body_sent = True
            return {"type": "http.request", "body": self._body, "more_body": False}
        try:
            chunk = await anext(self._body, None)
        except ClientDisconnect, OSError:
            return {"type": "http.disconnect"}
        self._is_body_sent = chunk is None
        return {"type": "http.request", "body": chunk or b"", "more_body": chunk is not None}

    async def _send(self, message: Message) -> None:
        while self._chunk is not None and not self._is_closed:
            await self._changed.wait()
        if self._is_closed:
            raise ClientGoneError("the browser has disconnected")
        if message["type"] == "http.response.start":
            self.status = message["status"]
            self.headers = {
                name.decode("latin-1"): value.decode("latin-1")
                for name, value in message["headers"]
            }
        if "body" in message:
            self._chunk = bytes(message["body"]) or None
            self._is_complete = not message.get("more_body", False)
        self._notify()
